//! What a transaction block destroys.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Result, SqlDialect, Zone};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Fixture;
use super::recording::Script;
use crate::{Outcome, TransactionBlock};

/// Has one row in the normal table `t`, and one in the child `c`.
async fn filled() -> Fixture {
    let fixture = Fixture::new().await;
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, v INT) COMMENT 'old'").await;
    fixture.sql("INSERT INTO t VALUES ('2024-01-01', 1) c USING s TAGS (7) VALUES ('2024-01-01', 1)").await;
    fixture
}

/// Runs statements as the PostgreSQL port does in a block. Returns the last outcome.
pub(super) async fn run(fixture: &Fixture, block: &mut TransactionBlock, script: &str) -> Result<Outcome> {
    let cx = fixture.engine.context(Some("d".into()), Zone::UTC).with_dialect(SqlDialect::Standard);
    let mut last = Outcome::Done;
    for sql in script.split("; ") {
        last = match fixture.engine.admit_to_block(&fixture.root, &cx, block, sql).await?.deferred {
            Some(outcome) => outcome,
            None => fixture.engine.execute(&block.attach(&fixture.root), &cx, sql).await?,
        };
    }
    Ok(last)
}

const REPLACE: &str =
    "DROP TABLE t; CREATE TABLE t (ts timestamptz, w int8); INSERT INTO t VALUES ('2024-01-02', 2)";

#[tokio::test]
async fn a_rollback_leaves_the_old_tables() {
    let fixture = filled().await;
    let definition = fixture.column(&fixture.root, "SHOW CREATE TABLE t", 1).await.unwrap();
    for script in [
        "DROP TABLE t, c",
        "DROP TABLE s; INSERT INTO t VALUES ('2024-01-01', 1)",
        "DROP DATABASE d",
        "DROP TABLE t, c; SELECT 1",
        "DROP TABLE t; CREATE TABLE t (ts timestamptz, v int) COMMENT 'old'",
        "DROP TABLE t; CREATE TABLE t (ts timestamptz, w text)",
        "DROP STABLE s; CREATE STABLE s (ts TIMESTAMP, w INT) TAGS (g INT)",
        "DROP DATABASE d; CREATE DATABASE d VGROUPS 1; USE d",
    ] {
        let mut block = TransactionBlock::default();
        run(&fixture, &mut block, script).await.unwrap();
        fixture.engine.roll_back_block(block).await;
        assert_eq!(fixture.sql("SELECT v FROM t").await, ["1"], "{script}");
        assert_eq!(fixture.sql("SELECT k FROM s").await, ["7"], "{script}");
        assert_eq!(fixture.sql("SHOW TABLES").await.len(), 2, "{script}");
    }
    assert_eq!(fixture.column(&fixture.root, "SHOW CREATE TABLE t", 1).await.unwrap(), definition);
}

#[tokio::test]
async fn a_rollback_restores_tags_exactly() {
    let (fixture, mut block) = (Fixture::new().await, TransactionBlock::default());
    fixture.sql("CREATE STABLE j (ts TIMESTAMP, v INT) TAGS (k JSON)").await;
    fixture.sql(r#"INSERT INTO c USING j TAGS ('{"a":"b"}') VALUES ('2024-01-01', 1)"#).await;
    fixture.sql("CREATE STABLE g (ts TIMESTAMP, v INT) TAGS (lat DOUBLE)").await;
    fixture.sql("INSERT INTO e USING g TAGS (52.123456789) VALUES ('2024-01-01', 1)").await;
    run(&fixture, &mut block, "DROP TABLE c, e; SELECT 1").await.unwrap();
    let warnings = fixture.engine.roll_back_block(block).await;
    assert!(warnings.concat().contains("ran on the super table while c was dropped"), "{warnings:?}");
    assert_eq!(fixture.sql("SELECT v FROM j WHERE k->'a' = 'b'").await, ["1"]);
    assert_eq!(fixture.sql("SELECT lat FROM g").await, ["52.123456789"]);
}

/// The name of the table that begins with `prefix`.
async fn named(fixture: &Fixture, prefix: &str) -> String {
    fixture.sql("SHOW TABLES").await.into_iter().find(|name| name.starts_with(prefix)).unwrap()
}

#[tokio::test]
async fn a_rollback_sets_the_rows_of_the_successor_aside() {
    let (fixture, mut block) = (filled().await, TransactionBlock::default());
    run(&fixture, &mut block, REPLACE).await.unwrap();
    let warnings = fixture.engine.roll_back_block(block).await;

    assert_eq!(fixture.sql("SELECT v FROM t").await, ["1"]);
    let aside = named(&fixture, "t_undone_").await;
    assert_eq!(fixture.sql(&format!("SELECT w FROM {aside}")).await, ["2"]);
    assert!(warnings.concat().contains(aside.as_str()), "{warnings:?}");
    assert_eq!(fixture.sql("SHOW TABLES").await.len(), 3);
}

#[tokio::test]
async fn a_rollback_leaves_the_table_of_another_client() {
    let (fixture, mut block) = (filled().await, TransactionBlock::default());
    run(&fixture, &mut block, "DROP TABLE t; SELECT 1").await.unwrap();
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, v INT) COMMENT 'old'").await;
    fixture.sql("INSERT INTO t VALUES ('2024-01-01', 2)").await;
    let warnings = fixture.engine.roll_back_block(block).await;

    assert_eq!(fixture.sql("SELECT v FROM t").await, ["2"]);
    let copy = named(&fixture, "t_saved_").await;
    assert_eq!(fixture.sql(&format!("SELECT v FROM {copy}")).await, ["1"]);
    assert!(warnings.concat().contains(copy.as_str()), "{warnings:?}");
}

/// Runs `action` before a request of `method`, once `skipped` of them have passed.
fn interrupt(
    script: &Arc<Mutex<Script>>,
    method: &'static str,
    skipped: usize,
    action: BoxFuture<'static, ()>,
) {
    let shared = Arc::clone(script);
    let next: BoxFuture<'static, ()> = match skipped.checked_sub(1) {
        Some(left) => Box::pin(async move { interrupt(&shared, method, left, action) }),
        None => action,
    };
    script.lock().interruption = Some((method, next));
}

/// Lets that request hang for ever, as a crash would. The result resolves when it does.
pub(super) fn stop_at(fixture: &Fixture, method: &'static str, skipped: usize) -> oneshot::Receiver<()> {
    let (stopped, has_stopped) = oneshot::channel();
    let stop = async move {
        stopped.send(()).unwrap();
        std::future::pending::<()>().await;
    };
    interrupt(&fixture.router.script, method, skipped, Box::pin(stop));
    has_stopped
}

/// Replaces `t` and rolls that back, while another client runs `change` before one of the block's requests. Returns
/// whether the client was told that it has changed a row, or `None` if there were too few requests.
async fn race(fixture: &Fixture, change: &'static str, method: &'static str, skipped: usize) -> Option<bool> {
    for table in fixture.sql("SHOW TABLES").await {
        fixture.sql(&format!("DROP TABLE {table}")).await;
    }
    fixture.sql("CREATE TABLE t (ts TIMESTAMP, v INT) COMMENT 'old'").await;
    fixture.sql("INSERT INTO t VALUES ('2024-01-01', 1)").await;
    let (engine, session) = (Arc::clone(&fixture.engine), fixture.root.clone());
    let (answer, mut answered) = oneshot::channel();
    let other = async move {
        let cx = engine.context(Some("d".into()), Zone::UTC);
        let outcome = engine.execute(&session, &cx, change).await;
        let has_changed = matches!(outcome, Ok(Outcome::Affected(1) | Outcome::Warned { affected: 1, .. }));
        answer.send(has_changed).unwrap();
    };
    interrupt(&fixture.router.script, method, skipped, Box::pin(other));

    let mut block = TransactionBlock::default();
    if let Err(error) = run(fixture, &mut block, "DROP TABLE t; CREATE TABLE t (ts timestamptz, v int)").await
    {
        assert!(error.to_string().contains("while its rows change"), "{error}");
    }
    fixture.engine.roll_back_block(block).await;
    fixture.router.script.lock().interruption = None;
    answered.try_recv().ok()
}

#[tokio::test]
async fn a_rollback_loses_no_change_of_another_client_at_any_step() {
    let fixture = Fixture::new().await;
    for (change, changed) in [
        ("INSERT INTO t VALUES ('2024-01-01', 2)", vec!["2"]),
        ("INSERT INTO t VALUES ('2024-01-02', 2)", vec!["1", "2"]),
        ("DELETE FROM t", vec![]),
    ] {
        for method in ["define", "begin_write"] {
            let mut skipped = 0;
            while let Some(has_changed) = race(&fixture, change, method, skipped).await {
                let case = format!("{change} before {method} {skipped}");
                let mut others = fixture.sql("SHOW TABLES").await;
                others.retain(|name| name != "t");
                if let Some(aside) = others.first() {
                    // The row went to the block's new table.
                    assert!(has_changed && aside.starts_with("t_undone_"), "{case}: {others:?}");
                    assert_eq!(fixture.sql(&format!("SELECT v FROM {aside}")).await, ["2"], "{case}");
                }
                let expected = if has_changed && others.is_empty() { changed.clone() } else { vec!["1"] };
                assert_eq!(fixture.sql("SELECT v FROM t ORDER BY ts").await, expected, "{case}");
                skipped += 1;
            }
            assert!(skipped >= 2, "{method}");
        }
    }
}

#[tokio::test]
async fn a_commit_removes_no_rows_that_came_after_their_statement() {
    let (fixture, mut block) = (filled().await, TransactionBlock::default());
    run(&fixture, &mut block, "DROP STABLE s; DELETE FROM t").await.unwrap();
    fixture.sql("INSERT INTO t VALUES ('2024-01-02', 2)").await;
    fixture.engine.commit_block(&fixture.root, block).await.unwrap();
    assert_eq!(fixture.sql("SELECT v FROM t").await, ["2"]);
}

#[tokio::test]
async fn a_commit_leaves_the_new_tables_and_no_copy() {
    let (fixture, mut block) = (filled().await, TransactionBlock::default());
    run(&fixture, &mut block, REPLACE).await.unwrap();
    run(&fixture, &mut block, "DROP STABLE s").await.unwrap();
    fixture.engine.commit_block(&fixture.root, block).await.unwrap();
    assert_eq!(fixture.sql("SELECT w FROM t").await, ["2"]);
    assert_eq!(fixture.sql("SHOW TABLES").await, ["t"]);
}

#[tokio::test]
async fn a_super_table_or_database_is_replaced_only_at_commit() {
    let fixture = filled().await;
    let replace = "DROP STABLE s; CREATE STABLE s (ts TIMESTAMP, w INT) TAGS (k INT)";
    fixture.sql("CREATE STABLE used (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    fixture.sql("CREATE TOPIC reader AS STABLE used").await;
    for (script, code) in [
        ("DROP TABLE s; CREATE TABLE IF NOT EXISTS s (ts timestamptz, v int)", Code::NotSupported),
        ("TRUNCATE s", Code::NotSupported),
        ("DROP STABLE s; CREATE STABLE s (ts TIMESTAMP, v WRONG) TAGS (k INT)", Code::Syntax),
        ("DROP STABLE s; INSERT INTO c USING used TAGS (1) VALUES ('2024-01-02', 3)", Code::NotSupported),
        ("DROP STABLE s; DROP STABLE used", Code::TopicMustDrop),
    ] {
        let error = run(&fixture, &mut TransactionBlock::default(), script).await.unwrap_err();
        assert_eq!(error.code(), code, "{script}");
    }
    for next in ["INSERT INTO c VALUES ('2024-01-02', 3)", "CREATE TABLE e USING s TAGS (1)", "DROP STABLE s"]
    {
        let error =
            run(&fixture, &mut TransactionBlock::default(), &format!("{replace}; {next}")).await.unwrap_err();
        assert!(error.help().contains("COMMIT right after"), "{next}");
    }
    fixture.sql("DROP TOPIC reader").await;
    let script = "DROP DATABASE d; CREATE DATABASE d REPLICA 3";
    assert!(run(&fixture, &mut TransactionBlock::default(), script).await.is_err());
    assert_eq!(fixture.sql("SELECT v FROM s").await, ["1"]);

    let mut block = TransactionBlock::default();
    run(&fixture, &mut block, replace).await.unwrap();
    fixture.engine.commit_block(&fixture.root, block).await.unwrap();
    assert!(fixture.sql("SELECT w FROM s").await.is_empty());
    assert_eq!(fixture.sql("SHOW STABLES").await.len(), 2);
}

#[tokio::test]
async fn a_column_is_not_dropped_for_a_statement_that_is_refused() {
    let fixture = filled().await;
    fixture.sql("ALTER TABLE t ADD COLUMN w INT").await;
    for next in
        ["ALTER TABLE t ADD v integer", "ALTER TABLE t ADD IF NOT EXISTS v int", "ALTER TABLE t ADD x serial"]
    {
        let mut block = TransactionBlock::default();
        let error =
            run(&fixture, &mut block, &format!("ALTER TABLE t DROP COLUMN v; {next}")).await.unwrap_err();
        assert_eq!(error.code(), Code::NotSupported, "{error}");
        fixture.engine.roll_back_block(block).await;
        assert_eq!(fixture.sql("SELECT v FROM t").await, ["1"], "{next}");
    }
    let mut block = TransactionBlock::default();
    run(
        &fixture,
        &mut block,
        "ALTER TABLE t DROP COLUMN v; ALTER TABLE t ADD v text; ALTER TABLE t DROP COLUMN w",
    )
    .await
    .unwrap();
    assert_eq!(fixture.sql("DESCRIBE t").await, ["ts", "w", "v"]);
    fixture.engine.commit_block(&fixture.root, block).await.unwrap();
    assert_eq!(fixture.sql("DESCRIBE t").await, ["ts", "v"]);

    let (mut block, cx) = (TransactionBlock::default(), fixture.engine.context(Some("d".into()), Zone::UTC));
    run(&fixture, &mut block, "ALTER TABLE t ADD w int; ALTER TABLE t DROP COLUMN v").await.unwrap();
    fixture.engine.prepare_in_block(&fixture.root, &cx, &mut block, "SELECT * FROM t").await.unwrap();
    assert_eq!(fixture.sql("DESCRIBE t").await, ["ts", "w"]);
}
