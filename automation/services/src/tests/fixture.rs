//! A single node with its engine and services. The tests of `automation/streams` include this file too.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arrow::util::display::array_value_to_string;
use engine::{Engine, IntegrationLimits, Limits, Outcome, Session};
use model::rules::{Chain, ChainCompiler, Import, Imported, NodeId, RuleCatalog};
use model::source_pack::{KafkaRecord, Message, Messages};
use model::{Error, Origin, Result, Zone};
use node::local::LocalNode;
use node::local::data_dir::DataDir;
use query::engine::EngineSettings;

use crate::{MqttStoreSettings, PendingOutcomes, ServiceSettings, Services};

pub(super) const PASSWORD: &str = "Secret_123";
/// The timestamp of the first record that [`Fixture::produce`] sends.
const FIRST_MS: i64 = 1_700_000_000_000;

/// Has the database `d` with three vgroups and the super table `s`, and the user `u` without privileges.
pub(super) struct Fixture {
    pub engine: Arc<Engine>,
    pub services: Arc<Services>,
    pub root: Session,
    pub _node: LocalNode,
    pub _dir: tempfile::TempDir,
}

impl Fixture {
    pub(super) async fn new() -> Self {
        Self::with(|_| {}).await
    }

    pub(super) async fn with(edit: impl FnOnce(&mut routing::Components)) -> Self {
        Self::open(tempfile::tempdir().unwrap(), Arc::new(wal::StdDisk), edit).await.populated().await
    }

    /// Opens what `dir` holds, and creates nothing.
    pub(super) async fn open(
        dir: tempfile::TempDir,
        disk: Arc<dyn wal::Disk>,
        edit: impl FnOnce(&mut routing::Components),
    ) -> Self {
        Self::open_with_clock(dir, disk, Arc::default(), edit).await
    }

    pub(super) async fn open_with_clock(
        dir: tempfile::TempDir,
        disk: Arc<dyn wal::Disk>,
        clock: Arc<routing::SystemClock>,
        edit: impl FnOnce(&mut routing::Components),
    ) -> Self {
        let limits = Limits {
            memory_bytes: 256 << 20,
            queries: EngineSettings { parallelism: 1, memory_bytes: 64 << 20 },
            query_spill_bytes: 1 << 30,
            result_idle_timeout: Duration::from_mins(10),
            session_idle_timeout: Duration::from_hours(1),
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

    pub(super) async fn populated(self) -> Self {
        self.sql("CREATE DATABASE d VGROUPS 3 KEEP 36500").await;
        self.sql("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
        self.sql(&format!("CREATE USER u PASS '{PASSWORD}'")).await;
        self
    }

    pub(super) async fn sql(&self, sql: &str) -> Vec<String> {
        self.try_sql(&self.root, sql).await.unwrap()
    }

    pub(super) async fn note(&self, sql: &str) -> Option<String> {
        let cx = self.engine.context(Some("d".into()), Zone::UTC);
        match self.engine.execute(&self.root, &cx, sql).await.unwrap() {
            Outcome::Noted(note) => Some(note),
            _ => None,
        }
    }

    /// The first column of the result.
    pub(super) async fn try_sql(&self, session: &Session, sql: &str) -> Result<Vec<String>> {
        self.column(session, sql, 0).await
    }

    pub(super) async fn column(&self, session: &Session, sql: &str, index: usize) -> Result<Vec<String>> {
        Ok(self.rows(session, sql, [index]).await?.into_flattened())
    }

    /// Some columns of one run. Another run may return the rows in another order.
    pub(super) async fn rows<const N: usize>(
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

    /// Sends keys and values to the Kafka mapping `k`, one millisecond apart.
    pub(super) async fn produce(
        &self,
        session: &Session,
        all: &[(Option<&str>, &str)],
    ) -> Result<PendingOutcomes> {
        let mut messages = Messages::default();
        for (&(key, value), time_ms) in all.iter().zip(FIRST_MS..) {
            let key = key.map(str::as_bytes);
            let record = Some(KafkaRecord { key, partition: 0, offset: -1, timestamp_ms: Some(time_ms) });
            messages.push(Message { topic: "k", payload: value.as_bytes(), record });
            messages.push_header("site", b"north");
        }
        let mapping = Arc::clone(self.engine.metadata().kafka().mapping("k").unwrap());
        let has_begun = AtomicBool::default();
        self.services.producers.begin(session, "app", &mapping, Arc::new(messages), &has_begun).await
    }
}

pub(super) async fn log_in(engine: &Engine, user: &str, password: &str) -> Session {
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

    fn test_script(&self, _: &str) -> Result<String> {
        unreachable!()
    }
}
