//! The engine without a socket, over vnode clients that behave like remote ones.

mod bi_mode;
mod block;
mod block_crashes;
mod block_deletes;
mod consumer;
mod documents;
mod extend;
mod grant_statements;
mod guessed_key_model;
mod health;
mod hidden_key;
mod hidden_key_model;
mod information_schema;
mod insert_file;
mod names;
mod no_effect;
mod plan_cache;
mod points_model;
mod recording;
mod remote_vnodes;
mod restore_model;
mod restricted;
mod row_reader;
mod schemaless;
mod sessions;
mod slips;
mod split;
mod split_consumers;
mod split_model;
mod standard_writes;
mod start_offsets;
mod system_stable;
mod table_keep;
mod tags;
mod taken_tables;
mod text_to_number;
mod tiering;
mod tokens;
mod typed;
mod unread_period;
mod user_options;
mod warm_up;

use std::sync::Arc;
use std::time::Duration;

use arrow::util::display::array_value_to_string;
use model::{Origin, Result, SqlDialect, Zone};
use node::local::LocalNode;
use node::local::data_dir::DataDir;
use query::engine::EngineSettings;
use routing::Components;

use self::recording::RecordingRouter;
use crate::{Engine, IntegrationLimits, Limits, Outcome, Session, SqlSettings};

const PASSWORD: &str = "Secret_123";

/// Has the database `d` with three vgroups and the super table `s`, and the user `u` without privileges.
struct Fixture {
    engine: Arc<Engine>,
    router: Arc<RecordingRouter>,
    root: Session,
    node: LocalNode,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Self {
        Self::with_settings(SqlSettings::default()).await
    }

    async fn with_settings(settings: SqlSettings) -> Self {
        let fixture = Self::open(tempfile::tempdir().unwrap(), settings).await;
        fixture.sql("CREATE DATABASE d VGROUPS 3 KEEP 36500").await;
        fixture.sql("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
        fixture.sql(&format!("CREATE USER u PASS '{PASSWORD}'")).await;
        fixture
    }

    /// Opens the same data again, with the default settings.
    async fn restart(self) -> Self {
        self.node.close().await.unwrap();
        // The old engine's tasks may keep the closed node, and so the lock on its directory, for a moment.
        let dir = tempfile::tempdir().unwrap();
        let entries: Vec<_> =
            std::fs::read_dir(self.dir.path()).unwrap().map(|entry| entry.unwrap()).collect();
        for entry in entries.iter().filter(|entry| entry.file_name() != "LOCK") {
            std::fs::rename(entry.path(), dir.path().join(entry.file_name())).unwrap();
        }
        Self::open(dir, SqlSettings::default()).await
    }

    async fn open(dir: tempfile::TempDir, settings: SqlSettings) -> Self {
        let limits = Limits {
            memory_bytes: 256 << 20,
            queries: EngineSettings { parallelism: 1, memory_bytes: 64 << 20 },
            query_spill_bytes: 1 << 30,
            result_idle_timeout: Duration::from_mins(10),
            session_idle_timeout: Duration::from_hours(1),
            blocking_threads: 4,
            integrations: IntegrationLimits::default(),
        };
        let node = LocalNode::open(
            DataDir::open(dir.path()).unwrap(),
            Arc::new(wal::StdDisk),
            Arc::default(),
            limits.storage_bytes(),
        )
        .await
        .unwrap();
        node.mnode().raise_level_if_alone().await.unwrap();
        let router = Arc::new(RecordingRouter::new(node.components(String::new()).router));
        let engine = Engine::with_settings(
            Components { router: router.clone(), ..node.components(String::new()) },
            &limits,
            settings,
        )
        .unwrap();
        let root = log_in(&engine, "root", mnode::DEFAULT_PASSWORD).await;
        Self { engine, router, root, node, dir }
    }

    async fn sql(&self, sql: &str) -> Vec<String> {
        self.try_sql(&self.root, sql).await.unwrap()
    }

    /// The first column of the result.
    async fn try_sql(&self, session: &Session, sql: &str) -> Result<Vec<String>> {
        self.column(session, sql, 0).await
    }

    async fn column(&self, session: &Session, sql: &str, index: usize) -> Result<Vec<String>> {
        self.column_in(SqlDialect::Tdengine, session, sql, index).await
    }

    async fn column_in(
        &self,
        dialect: SqlDialect,
        session: &Session,
        sql: &str,
        index: usize,
    ) -> Result<Vec<String>> {
        let cx = self.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
        let mut values = Vec::new();
        if let Outcome::Rows(rows) = self.engine.execute(session, &cx, sql).await? {
            for batch in rows.query.collect().await? {
                values.extend(
                    (0..batch.num_rows()).map(|row| array_value_to_string(batch.column(index), row).unwrap()),
                );
            }
        }
        Ok(values)
    }
}

async fn log_in(engine: &Engine, user: &str, password: &str) -> Session {
    engine.session(&engine.log_in(user, password, Origin::Client, None).await.unwrap()).unwrap()
}

/// The one seed in `SEED`, or as many as `SEEDS` says, or else `default_count`.
fn seeds(default_count: u64) -> std::ops::Range<u64> {
    let variable = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    variable("SEED").map_or(0..variable("SEEDS").unwrap_or(default_count), |seed| seed..seed + 1)
}

/// `head`, then `item` for 60 tables, with `#` replaced by the table's number.
fn for_60_tables(head: &str, item: &str) -> String {
    let items: String = (0..60).map(|table| item.replace('#', &table.to_string())).collect();
    format!("{head} {}", items.trim_end_matches(','))
}

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
}
