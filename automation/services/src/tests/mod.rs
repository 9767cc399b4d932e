//! The services on the engine of a single node, without a socket.

mod alarm_history;
mod alarms;
mod alert_clauses;
mod alert_model;
mod alert_runs;
mod alert_statements;
mod bursts;
mod dead_letters;
mod final_windows;
mod future_rows;
mod ignored_rows;
mod integrations;
mod kafka_producers;
mod mappings;
mod materialized_views;
mod mqtt_catalog;
mod mqtt_gateway;
mod mqtt_large;
mod mqtt_store;
mod one_series;
mod query_alerts;
mod query_notes;
mod random;
mod rejected_values;
mod resends;
mod restricted_alarms;
mod restricted_statements;
mod result_notes;
mod rule_calls;
mod session_catalog;
mod session_queues;
mod source_lines;
mod source_packs;
mod source_power_loss;
mod source_statements;
mod stream_model;
mod stream_neighbours;
mod stream_power_loss;
mod streams;

use std::sync::Arc;
use std::time::Duration;

use arrow::util::display::array_value_to_string;
use engine::{Engine, IntegrationLimits, Limits, Outcome, Session};
use model::rules::{Chain, ChainCompiler, Import, Imported, NodeId, RuleCatalog};
use model::{ClusterLevel, Error, Origin, Result, Zone};
use node::local::LocalNode;
use node::local::data_dir::DataDir;
use query::engine::EngineSettings;

use crate::{MqttStoreSettings, ServiceSettings, Services};

const PASSWORD: &str = "Secret_123";

/// Has the database `d` with three vgroups and the super table `s`, and the user `u` without privileges.
struct Fixture {
    engine: Arc<Engine>,
    services: Arc<Services>,
    root: Session,
    _node: LocalNode,
    _dir: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Self {
        Self::with(|_| {}).await
    }

    async fn with(edit: impl FnOnce(&mut routing::Components)) -> Self {
        Self::open(tempfile::tempdir().unwrap(), Arc::new(wal::StdDisk), edit).await.populated().await
    }

    /// Opens what `dir` holds, and creates nothing.
    async fn open(
        dir: tempfile::TempDir,
        disk: Arc<dyn wal::Disk>,
        edit: impl FnOnce(&mut routing::Components),
    ) -> Self {
        Self::open_with_clock(dir, disk, Arc::default(), edit).await
    }

    async fn open_with_clock(
        dir: tempfile::TempDir,
        disk: Arc<dyn wal::Disk>,
        clock: Arc<routing::SystemClock>,
        edit: impl FnOnce(&mut routing::Components),
    ) -> Self {
        let limits = Limits {
            memory_bytes: 256 << 20,
            queries: EngineSettings { parallelism: 1, memory_bytes: 64 << 20 },
            query_spill_bytes: 1 << 30,
            result_idle_timeout: Duration::from_secs(600),
            session_idle_timeout: Duration::from_secs(3_600),
            blocking_threads: 4,
            integrations: IntegrationLimits::default(),
        };
        let node = LocalNode::open(DataDir::open(dir.path()).unwrap(), disk, clock, limits.storage_bytes())
            .await
            .unwrap();
        node.mnode().raise_level_if_alone().await.unwrap();
        let settings = ServiceSettings {
            chain_compiler: Arc::new(NoFiles),
            mqtt: MqttStoreSettings::default(),
            sql: engine::SqlSettings::default(),
        };
        let mut components = node.components(String::new());
        edit(&mut components);
        let services = Services::new(components, &limits, settings).unwrap();
        let engine = Arc::clone(&services.engine);
        let root = log_in(&engine, "root", mnode::DEFAULT_PASSWORD).await;
        Self { engine, services, root, _node: node, _dir: dir }
    }

    async fn populated(self) -> Self {
        self.sql("CREATE DATABASE d VGROUPS 3 KEEP 36500").await;
        self.sql("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
        self.sql(&format!("CREATE USER u PASS '{PASSWORD}'")).await;
        self
    }

    async fn sql(&self, sql: &str) -> Vec<String> {
        self.try_sql(&self.root, sql).await.unwrap()
    }

    /// The first column of the result.
    async fn try_sql(&self, session: &Session, sql: &str) -> Result<Vec<String>> {
        self.column(session, sql, 0).await
    }

    async fn column(&self, session: &Session, sql: &str, index: usize) -> Result<Vec<String>> {
        Ok(self.rows(session, sql, [index]).await?.into_flattened())
    }

    /// Some columns of one run. Another run may return the rows in another order.
    async fn rows<const N: usize>(
        &self,
        session: &Session,
        sql: &str,
        columns: [usize; N],
    ) -> Result<Vec<[String; N]>> {
        let cx = self.engine.context(Some("d".into()), Zone::UTC);
        let mut all = Vec::new();
        if let Outcome::Rows(rows) = self.engine.execute(session, &cx, sql).await? {
            for batch in rows.query.collect().await? {
                let cell = |index, row| array_value_to_string(batch.column(index), row).unwrap();
                all.extend((0..batch.num_rows()).map(|row| columns.map(|index| cell(index, row))));
            }
        }
        Ok(all)
    }
}

async fn log_in(engine: &Engine, user: &str, password: &str) -> Session {
    engine.session(&engine.log_in(user, password, Origin::Client, None).await.unwrap()).unwrap()
}

/// The tests use only the default chain, and never read or write its file.
#[derive(Debug)]
struct NoFiles;

impl ChainCompiler for NoFiles {
    fn import(&self, _: &str, _: &Import<'_>) -> Result<Imported, Vec<Error>> {
        unreachable!()
    }

    fn export(&self, _: &Chain, _: &RuleCatalog) -> Result<String> {
        unreachable!()
    }

    fn node_ids(&self, chain: &Chain) -> Result<Vec<NodeId>> {
        Ok(vec![NodeId { chain: chain.id, node: 1 }])
    }

    fn test_script(&self, _: &str, _: ClusterLevel) -> Result<String> {
        unreachable!()
    }
}

#[tokio::test]
async fn dropping_the_services_releases_them_and_fails_their_statements() {
    let Fixture { engine, services, root, _node, _dir } = Fixture::new().await;
    let cx = engine.context(None, Zone::UTC);
    engine.execute(&root, &cx, "SHOW MQTT DEVICES").await.unwrap();

    drop(services);
    assert_eq!(Arc::strong_count(&engine), 1);
    // The guard of the rule state must not be skipped either.
    for sql in ["SHOW MQTT DEVICES", "DROP DATABASE d"] {
        assert_eq!(engine.execute(&root, &cx, sql).await.unwrap_err().code(), model::Code::ShuttingDown);
    }
}
