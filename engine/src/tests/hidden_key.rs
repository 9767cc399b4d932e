//! How a table gets its hidden key, and what shows the key.

use futures::future::join_all;
use model::{Code, Result, SqlDialect, Zone};

use super::block::stop_at;
use super::{Fixture, PASSWORD, log_in};
use crate::{Load, Outcome, SqlSettings, StatementContext, TransactionBlock};

const CREATE: &str = "CREATE TABLE t (ts timestamptz, status text, v float8)";
const EARLIER: &str = "INSERT INTO t VALUES ('2023-01-01', 'old', 0)";
const COLLIDING: &str = "INSERT INTO t VALUES ('2024-01-01', 'on', 1), ('2024-01-01', 'off', 2)";
const STATUSES: &str = "SELECT status FROM t ORDER BY v";

impl Fixture {
    /// That of a new load on the PostgreSQL port.
    pub(super) fn load_context(&self) -> StatementContext {
        let cx = self.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
        StatementContext { is_postgres: true, load: Some(Load::default()), ..cx }
    }

    /// Returns the warnings.
    pub(super) async fn load(&self, cx: &StatementContext, sql: &str) -> Result<String> {
        Ok(match self.engine.execute(&self.root, cx, sql).await? {
            Outcome::Warned { note, .. } => note,
            _ => String::new(),
        })
    }

    /// Each statement is a load.
    async fn loads(&self, statements: &[&str]) {
        for sql in statements {
            self.load(&self.load_context(), sql).await.unwrap();
        }
    }

    async fn comment(&self) -> String {
        self.sql("SELECT table_comment FROM information_schema.ins_tables WHERE table_name = 't'")
            .await
            .remove(0)
    }
}

#[tokio::test]
async fn the_key_is_hidden_and_computed_on_every_port() {
    let db = Fixture::new().await;
    db.loads(&[&format!("{CREATE} COMMENT 'own' TTL 9000")]).await;
    assert!(db.load(&db.load_context(), COLLIDING).await.unwrap().contains("now has a hidden key"));
    assert_eq!(db.comment().await, "own; keeps every different row, through the hidden key _tm_row");
    assert!(db.column(&db.root, "SHOW CREATE TABLE t", 1).await.unwrap()[0].ends_with("TTL 9000"));
    let db = db.restart().await;
    db.sql("INSERT INTO t VALUES ('2024-01-01', 'on', 1) ('2024-01-01', 'idle', 3)").await;
    db.sql("ALTER TABLE t ADD COLUMN w INT").await;
    db.sql("INSERT INTO t (v, ts, status) SELECT v, ts, status FROM t").await;
    assert_eq!(db.sql(STATUSES).await, ["on", "off", "idle"]);
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        for sql in ["SELECT * FROM t ORDER BY v", "SELECT * FROM (SELECT t.* FROM t) AS s ORDER BY v"] {
            assert_eq!(
                db.column_in(dialect, &db.root, sql, 1).await.unwrap(),
                ["on", "off", "idle"],
                "{sql}"
            );
        }
    }
    assert_eq!(
        db.column(&db.root, "SELECT LAST(*) FROM t", 1).await.unwrap(),
        db.sql("SELECT LAST(status) FROM t").await
    );
    let renamed =
        db.column_in(SqlDialect::Standard, &db.root, "SELECT b FROM t AS x (a, b, c) ORDER BY c", 0).await;
    assert_eq!(renamed.unwrap(), ["on", "off", "idle"]);
    // Export and replication copy the key, which a repeated load must compute again in every later release.
    assert_eq!(db.sql("DESCRIBE t").await, ["ts", "_tm_row", "status", "v", "w"]);
    assert_eq!(db.sql("SELECT _tm_row FROM t WHERE status = 'on'").await, ["7124538945305240870"]);
}

#[tokio::test]
async fn every_type_tells_rows_apart() {
    let db = Fixture::new().await;
    let types = [
        ("boolean", "true", "false"),
        ("int2", "1", "2"),
        ("real", "1.5", "NULL"),
        ("numeric(30, 2)", "1.01", "1.02"),
        ("numeric(9, 2)", "1.01", "1.02"),
        ("timestamptz", "'2020-01-01'", "'2020-01-02'"),
        ("bytea", r"'\x01'", r"'\x02'"),
        ("text", "''", "NULL"),
        ("nchar(4)", "'a'", "'b'"),
    ];
    for (data_type, one, other) in types {
        let insert = |value: &str| format!("INSERT INTO t VALUES ('2024-01-01', {value})");
        db.loads(&["DROP TABLE IF EXISTS t", &format!("CREATE TABLE t (ts timestamptz, c {data_type})")])
            .await;
        for _ in 0..2 {
            let cx = db.load_context();
            for value in [one, other, one] {
                db.load(&cx, &insert(value)).await.unwrap();
            }
            assert_eq!(db.sql("SELECT COUNT(*) FROM t").await, ["3"], "{data_type}");
        }
    }
}

#[tokio::test]
async fn a_table_that_cannot_get_the_key_refuses_the_load() {
    async fn check(db: &Fixture, session: &crate::Session, cause: &str) {
        let error = db.engine.execute(session, &db.load_context(), COLLIDING).await.unwrap_err();
        assert!(error.code() == Code::RowsCollide && error.to_string().contains(cause), "{error}");
        assert_eq!(db.sql(STATUSES).await, ["old"]);
    }

    let db = Fixture::open(tempfile::tempdir().unwrap(), SqlSettings::default()).await;
    db.sql("CREATE DATABASE d KEEP 36500").await;
    db.loads(&[CREATE, EARLIER]).await;
    db.sql(&format!("CREATE USER u PASS '{PASSWORD}'")).await;
    db.sql("GRANT WRITE ON d.* TO u").await;
    check(&db, &log_in(&db.engine, "u", PASSWORD).await, "READ").await;
    db.sql("ALTER TABLE t KEEP 30000d").await;
    check(&db, &db.root, "KEEP").await;
    db.sql("ALTER TABLE t KEEP 0").await;
    db.sql("CREATE TOPIC readings AS SELECT v FROM t").await;
    check(&db, &db.root, "topic").await;
    db.sql("DROP TOPIC readings").await;
    db.loads(&[COLLIDING]).await;
    assert_eq!(db.sql(STATUSES).await, ["old", "on", "off"]);
}

#[tokio::test]
async fn a_rollback_restores_identical_rows() {
    let db = Fixture::new().await;
    db.loads(&[CREATE, &format!("{COLLIDING}, ('2024-01-01', 'on', 1)")]).await;
    let reload = "DELETE FROM t; INSERT INTO t VALUES ('2024-01-01', 'idle', 3); DELETE FROM t";
    for script in ["DELETE FROM t", "DROP TABLE t; SELECT 1", reload] {
        let mut block = TransactionBlock::default();
        super::block::run(&db, &mut block, script).await.unwrap();
        db.engine.roll_back_block(block).await;
        db.loads(&[COLLIDING]).await;
        assert_eq!(db.sql(STATUSES).await, ["on", "on", "off"], "{script}");
    }
}

#[tokio::test]
async fn a_reload_that_fails_halfway_doubles_nothing() {
    let db = Fixture::new().await;
    db.loads(&[CREATE, "INSERT INTO t VALUES ('2024-01-01', 'old', 0)"]).await;
    // The first reload gives the table its hidden key.
    for _ in 0..2 {
        let mut block = TransactionBlock::default();
        super::block::run(&db, &mut block, "DELETE FROM t").await.unwrap();
        db.loads(&[COLLIDING]).await;
        db.engine.roll_back_block(block).await;
        assert_eq!(db.sql(STATUSES).await, ["old"]);
        let undone = db.sql("SHOW TABLES LIKE 't_undone%'").await.concat();
        assert_eq!(db.sql(&format!("SELECT status FROM {undone} ORDER BY v")).await, ["on", "off"]);
        db.sql(&format!("DROP TABLE {undone}")).await;
    }
}

#[tokio::test]
async fn rows_that_are_resent_after_a_savepoint_are_stored_once() {
    let db = Fixture::new().await;
    db.loads(&[CREATE]).await;
    let cx = db.load_context();
    for (sql, expected) in [(EARLIER, &["old"][..]), (COLLIDING, &["old", "on", "off"])] {
        db.load(&cx, sql).await.unwrap();
        cx.load.as_ref().unwrap().expect_resends().await;
        db.load(&cx, sql).await.unwrap();
        assert_eq!(db.sql(STATUSES).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_loads_keep_all_their_rows() {
    let db = Fixture::new().await;
    db.loads(&[CREATE, EARLIER]).await;
    let db = &db;
    let load = |number: usize| async move {
        let time = format!("'2024-01-01 00:00:{number:02}'");
        let second =
            if number.is_multiple_of(2) { time.clone() } else { format!("'2024-01-02 00:00:{number:02}'") };
        db.loads(&[&format!("INSERT INTO t VALUES ({time}, 'on', 1), ({second}, 'off', 2)")]).await;
    };
    join_all((0..8).map(load)).await;
    assert_eq!(db.sql("SELECT COUNT(*) FROM t").await, ["17"]);
    assert_eq!(db.sql("SHOW TABLES").await, ["t"]);
}

/// Stops the server before each DDL request or write of the change, as a crash would.
#[tokio::test]
async fn an_interrupted_change_loses_no_row() {
    let steps =
        (0..5).map(|skipped| ("define", skipped)).chain((0..3).map(|skipped| ("begin_write", skipped)));
    let mut incomplete = 0;
    for (method, skipped) in steps {
        let db = Fixture::new().await;
        db.loads(&[CREATE, EARLIER]).await;
        let has_stopped = stop_at(&db, method, skipped);
        tokio::select! {
            () = db.loads(&[COLLIDING]) => panic!("there is no {method} {skipped}"),
            _ = has_stopped => {}
        }
        let db = db.restart().await;
        let is_incomplete = db.comment().await.contains("incomplete");
        incomplete += usize::from(is_incomplete);
        if is_incomplete && method == "begin_write" {
            db.sql("ALTER TABLE t COMMENT 'changed meanwhile'").await;
            db.sql("ALTER TABLE t ADD COLUMN w INT").await;
        }
        db.engine.finish_abandoned_blocks().await;
        assert!(!db.comment().await.contains("incomplete"), "{method} {skipped}");
        assert_eq!(db.sql("SHOW TABLES").await, ["t"], "{method} {skipped}");
        db.loads(&[&COLLIDING.replace("VALUES", "(ts, status, v) VALUES")]).await;
        assert_eq!(db.sql(STATUSES).await, ["old", "on", "off"], "{method} {skipped}");
    }
    assert_eq!(incomplete, 2);
}

#[tokio::test]
async fn an_append_reads_nothing() {
    let db = Fixture::new().await;
    let insert = |device: &str, day: u8| format!("INSERT INTO t VALUES ('2024-01-0{day}', '{device}', 1)");
    db.loads(&["CREATE TABLE t (ts timestamptz, device text, v float8)", &insert("a", 2)]).await;
    let reads = async |sql: String| {
        db.router.take_requests();
        db.loads(&[&sql]).await;
        db.router.take_requests().iter().any(|(method, _)| !["lookup_tables", "begin_write"].contains(method))
    };
    assert!(!reads(insert("a", 3)).await);
    assert!(!reads(insert("a", 4)).await);
    assert!(reads(insert("a", 3)).await);
}
