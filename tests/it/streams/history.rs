//! Stored rows: filling them in, leaving them out, recomputing from them, and their expiry.

use client::Connection;

use super::windows::{prepared, run};
use super::{caught_up, sorted_rows};
use crate::support::{connect, number, query, wait_for};

const EVERY_CHANGE: &str = "TRIGGER AT_ONCE IGNORE EXPIRED 0";

async fn last_error(db: &Connection, stream: &str) -> String {
    let sql = format!("SELECT last_error FROM information_schema.ins_streams WHERE stream_name = '{stream}'");
    sorted_rows(db, &sql).await.concat()
}

/// Gives `a` enough rows for a backfill in several pieces.
async fn insert_large_history(db: &Connection) {
    let values = String::from_iter((0..1_000).map(|row| format!("({row}, {})", row % 7)));
    query(db, &format!("INSERT INTO a VALUES {values} b VALUES (5, 50) (127999, 60) c VALUES (6, 70)")).await;
    for doubling in 0..7 {
        query(db, &format!("INSERT INTO a SELECT ts + {}a, v FROM a", 1_000 << doubling)).await;
    }
}

#[tokio::test]
async fn a_new_state_does_not_write_the_last_window_of_the_history() {
    for trigger in ["AT_ONCE", "WINDOW_CLOSE"] {
        let (_server, db) = prepared().await;
        let select =
            "SELECT _wstart AS w, tbname AS part, COUNT(*) AS n FROM m PARTITION BY tbname STATE_WINDOW(v)";
        let create = format!("CREATE STREAM s TRIGGER {trigger} IGNORE EXPIRED 0 INTO r AS {select}");
        run(&db, &["INSERT INTO a VALUES (0, 1) (10, 1) b VALUES (50, 1)", &create]).await;
        run(&db, &["INSERT INTO a VALUES (100, 1) (110, 2)"]).await;
        run(&db, &["INSERT INTO b VALUES (200, 2) (210, 3)"]).await;
        let closed = "SELECT part, w, n FROM r WHERE w IN (0, 50, 200)";
        assert_eq!(sorted_rows(&db, closed).await, ["a,0,3", "b,200,1"], "{trigger}");

        // A window that has been written stays, even without its new rows.
        run(&db, &["DELETE FROM a WHERE ts = 100"]).await;
        assert_eq!(sorted_rows(&db, closed).await, ["a,0,2", "b,200,1"], "{trigger}");
    }
}

#[tokio::test]
async fn a_backfill_continues_after_kill_9() {
    let (mut server, db) = prepared().await;
    insert_large_history(&db).await;
    query(&db, "CREATE STREAM s FILL_HISTORY 1 INTO r AS SELECT ts, v FROM m PARTITION BY tbname").await;
    wait_for("the first piece", || async { number(&db, "SELECT COUNT(*) FROM r").await > 0 }).await;
    server.kill();
    server.start_again();
    let db = connect(&server).await;
    caught_up(&db).await;
    let totals = |table| format!("SELECT COUNT(*), SUM(v), LAST(ts) FROM d.{table}");
    assert_eq!(sorted_rows(&db, &totals("r")).await, sorted_rows(&db, &totals("m")).await);
}

#[tokio::test]
async fn tables_that_are_dropped_during_a_recomputation_leave_all_windows() {
    let (mut server, db) = prepared().await;
    insert_large_history(&db).await;
    let select = "SELECT _wstart AS w, SUM(v) AS total FROM d.m INTERVAL(10s)";
    run(&db, &[&format!("CREATE STREAM s {EVERY_CHANGE} FILL_HISTORY 1 INTO r AS {select}")]).await;
    query(&db, "DROP TABLE b").await;
    query(&db, "DROP TABLE c").await;
    server.kill();
    server.start_again();
    let db = connect(&server).await;
    caught_up(&db).await;
    assert_eq!(sorted_rows(&db, "SELECT w, total FROM d.r").await, sorted_rows(&db, select).await);
}

#[tokio::test]
async fn a_source_may_have_more_tables_than_a_query_lists() {
    let (_server, db) = prepared().await;
    let insert = |time: i64| {
        let rows = (0..4_200).map(|table| format!(" t{table} USING m TAGS (1) VALUES ({time}, {table})"));
        format!("INSERT INTO{}", String::from_iter(rows))
    };
    let select =
        "SELECT _wstart AS w, tbname AS part, SUM(v) AS total FROM m PARTITION BY tbname INTERVAL(1s)";
    run(&db, &[&insert(0), &format!("CREATE STREAM s {EVERY_CHANGE} FILL_HISTORY 1 INTO r AS {select}")])
        .await;
    run(&db, &[&insert(1), "DROP TABLE t7", "INSERT INTO t4199 VALUES (1000, 1)"]).await;
    let results = sorted_rows(&db, "SELECT w, part, total FROM r").await;
    assert_eq!(results.len(), 4_200);
    assert_eq!(results, sorted_rows(&db, select).await);
}

#[tokio::test]
async fn a_window_that_outlasts_keep_is_cut_in_two() {
    let (_server, db) = prepared().await;
    let setup = [
        "CREATE DATABASE short VGROUPS 1 DURATION 1 KEEP 100",
        "CREATE STABLE short.m (ts TIMESTAMP, v INT) TAGS (g INT)",
        "CREATE TABLE short.a USING short.m TAGS (1) short.b USING short.m TAGS (2)",
    ];
    run(&db, &setup).await;
    let streams = [
        ("m PARTITION BY tbname STATE_WINDOW(v)", &["1", "1", "1", "1", "3"][..]),
        ("m PARTITION BY g SESSION(ts, 46d)", &["1", "1", "1", "4"]),
        ("a STATE_WINDOW(v)", &["1", "1", "3"]),
    ];
    for (index, (rest, _)) in streams.iter().enumerate() {
        let select = format!("SELECT _wstart, COUNT(*) AS n FROM short.{rest}");
        query(&db, &format!("CREATE STREAM s{index} {EVERY_CHANGE} INTO r{index} AS {select}")).await;
    }
    run(&db, &["INSERT INTO short.a VALUES (NOW - 50d, 1) (NOW - 5d, 1) (NOW - 4d, 1) short.b VALUES (NOW - 90d, 1)"]).await;
    run(&db, &["FLUSH DATABASE short", "ALTER DATABASE short KEEP 10", "TRIM DATABASE short"]).await;
    // All rows of `b` have expired, so its next row begins a new window.
    run(&db, &["INSERT INTO short.a VALUES (NOW - 3d, 1) (NOW - 2d, 2) short.b VALUES (NOW, 1)"]).await;
    for (index, (rest, counts)) in streams.into_iter().enumerate() {
        assert_eq!(sorted_rows(&db, &format!("SELECT n FROM r{index}")).await, counts, "{rest}");
    }
}

#[tokio::test]
async fn skipped_results_are_written_after_the_target_is_widened() {
    let (_server, db) = prepared().await;
    let setup = [
        "CREATE STABLE r (ts TIMESTAMP, word VARCHAR(2)) TAGS (g INT)",
        "CREATE STREAM s INTO r AS SELECT ts, CAST(v AS VARCHAR(8)) FROM a",
        "INSERT INTO a VALUES (1, 1) (2, 222)",
    ];
    run(&db, &setup).await;
    run(&db, &["ALTER STABLE r MODIFY COLUMN word VARCHAR(8)", "INSERT INTO a VALUES (900000, 3)"]).await;
    assert_eq!(sorted_rows(&db, "SELECT word FROM r").await, ["1", "222", "3"]);
}

#[tokio::test]
async fn a_number_that_does_not_fit_the_target_is_skipped_and_reported() {
    let (_server, db) = prepared().await;
    let setup = [
        "CREATE STABLE r (ts TIMESTAMP, total INT, mean INT) TAGS (g INT)",
        &format!(
            "CREATE STREAM s {EVERY_CHANGE} INTO r AS SELECT _wstart, SUM(v), AVG(v) FROM a INTERVAL(1s)"
        ),
        "INSERT INTO a VALUES (1, 1500000000) (2, 1500000000) (1001, 2) (1002, 3)",
    ];
    run(&db, &setup).await;
    assert_eq!(sorted_rows(&db, "SELECT total, mean FROM r").await, ["5,3"]);
    assert!(last_error(&db, "s").await.contains("'3000000000' does not fit total INT"));
    assert!(number(&db, "SELECT skipped_results FROM information_schema.ins_streams").await > 0);
}

#[tokio::test]
async fn a_table_with_the_name_of_a_child_is_reported_and_left_alone() {
    let (_server, db) = prepared().await;
    let create = "CREATE STREAM s INTO r AS SELECT ts, v, tbname AS part FROM m PARTITION BY tbname";
    run(&db, &[create, "INSERT INTO a VALUES (1, 1)"]).await;
    let child = sorted_rows(&db, "SELECT tbname FROM r").await.concat();
    let replace = [
        format!("DROP TABLE {child}"),
        format!("CREATE TABLE {child} (ts TIMESTAMP, other INT)"),
        format!("INSERT INTO {child} VALUES (1, 9)"),
    ];
    run(&db, &replace.each_ref().map(String::as_str)).await;
    run(&db, &["INSERT INTO a VALUES (2, 2) b VALUES (2, 3)", "DELETE FROM a WHERE ts = 1"]).await;
    assert_eq!(sorted_rows(&db, "SELECT part, v FROM r").await, ["b,3"]);
    assert_eq!(sorted_rows(&db, &format!("SELECT * FROM {child}")).await, ["1,9"]);
    assert!(last_error(&db, "s").await.contains("drop the table"));

    run(&db, &[&format!("DROP TABLE {child}"), "INSERT INTO a VALUES (2, 4)"]).await;
    assert_eq!(sorted_rows(&db, "SELECT part, v FROM r").await, ["a,4", "b,3"]);
}
