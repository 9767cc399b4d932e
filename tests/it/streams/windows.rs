//! The results of each kind of window, after changes that move, merge and remove windows.

use client::Connection;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{caught_up, sorted_rows};
use crate::support::{Server, connect, consumer, query, read_to_the_end};

const EVERY_CHANGE: &str = "TRIGGER AT_ONCE IGNORE EXPIRED 0";

/// A server with the children `a`, `b` and `c` of `m`, which accepts timestamps near 0.
pub(super) async fn prepared() -> (Server, Connection) {
    let server = Server::start();
    let db = connect(&server).await;
    let setup = [
        "CREATE DATABASE d VGROUPS 1 KEEP 36500",
        "USE d",
        "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT)",
        "CREATE TABLE a USING m TAGS (1) b USING m TAGS (1) c USING m TAGS (2)",
    ];
    run(&db, &setup).await;
    (server, db)
}

/// Runs the statements, and waits for the streams.
pub(super) async fn run(db: &Connection, statements: &[&str]) {
    for sql in statements {
        query(db, sql).await;
    }
    caught_up(db).await;
}

/// Creates a stream into `r0`, `r1` and so on for each query. All select `w`, `part` and `n`.
async fn create_streams(db: &Connection, options: &str, queries: &[String]) {
    for (number, select) in queries.iter().enumerate() {
        query(db, &format!("CREATE STREAM s{number} {options} INTO r{number} AS {select}")).await;
    }
}

async fn assert_targets_equal(db: &Connection, queries: &[String], after: &str) {
    caught_up(db).await;
    for (number, select) in queries.iter().enumerate() {
        let actual = sorted_rows(db, &format!("SELECT w, part, n FROM r{number}")).await;
        assert_eq!(actual, sorted_rows(db, select).await, "{select}\nafter {after}");
    }
}

fn counting(part: &str, rest: &str) -> String {
    format!("SELECT _wstart AS w, {part} AS part, COUNT(*) AS n FROM {rest}")
}

#[tokio::test]
async fn window_options_and_partitions_equal_the_batch_query() {
    let (_server, db) = prepared().await;
    let queries = [
        counting("tbname", "m PARTITION BY tbname STATE_WINDOW(v, 1)"),
        counting("tbname", "m PARTITION BY tbname STATE_WINDOW(v, 2, 0) TRUE_FOR(COUNT 2)"),
        counting("tbname", "m PARTITION BY tbname, g COUNT_WINDOW(3, 1, v) HAVING SUM(v) > 2"),
        counting("v", "m PARTITION BY tbname, v COUNT_WINDOW(2)"),
        counting("v % 2", "m PARTITION BY tbname, v % 2 STATE_WINDOW(v)"),
        counting("v", "m PARTITION BY v SESSION(ts, 2m)"),
        counting("0", "m WHERE g = 1 SESSION(ts, 1m)"),
        counting("0", "a COUNT_WINDOW(3, 2)"),
        counting("0", "a EVENT_WINDOW START WITH v = 2 END WITH v = 0"),
        counting("0", "a WHERE v > 0 STATE_WINDOW(v)"),
    ];
    create_streams(&db, EVERY_CHANGE, &queries).await;
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..4 {
        let mut history = Vec::new();
        for _ in 0..10 {
            let (table, time) =
                (["a", "a", "b", "c"][random.random_range(0..4)], random.random_range(0..40) * 60_000);
            let value = ["0", "1", "1", "2", "NULL"][random.random_range(0..5)];
            history.push(match random.random_range(0..10) {
                0 => format!("DELETE FROM {table} WHERE ts BETWEEN {time} AND {}", time + 200_000),
                _ => format!("INSERT INTO {table} VALUES ({time}, {value})"),
            });
            query(&db, history.last().unwrap()).await;
        }
        assert_targets_equal(&db, &queries, &history.join("; ")).await;
    }
}

#[tokio::test]
async fn dropped_tables_and_changed_tags_move_their_results() {
    let (_server, db) = prepared().await;
    let queries = [
        counting("g", "m PARTITION BY tbname, g INTERVAL(1s)"),
        counting("tbname", "m WHERE g = 1 PARTITION BY tbname COUNT_WINDOW(2)"),
        counting("g", "m PARTITION BY g SESSION(ts, 1s)"),
    ];
    create_streams(&db, EVERY_CHANGE, &queries).await;
    for changes in [
        &["INSERT INTO a VALUES (0, 1) (5000, 1) b VALUES (500, 1) c VALUES (9000, 1)"][..],
        &["ALTER TABLE a SET TAG g = 2", "ALTER TABLE c SET TAG g = 1"],
        &["DROP TABLE b"],
        &["DROP TABLE c", "INSERT INTO c USING m TAGS (1) VALUES (7000, 1)"],
    ] {
        run(&db, changes).await;
        assert_targets_equal(&db, &queries, &changes.join("; ")).await;
    }
}

#[tokio::test]
async fn only_changed_results_are_written() {
    let (_server, db) = prepared().await;
    let select = "SELECT _wstart, MAX(v) AS high FROM m PARTITION BY tbname INTERVAL(1s)";
    run(
        &db,
        &[&format!("CREATE STREAM s {EVERY_CHANGE} INTO r AS {select}"), "CREATE TOPIC t AS SELECT * FROM r"],
    )
    .await;
    run(&db, &["INSERT INTO a VALUES (0, 5) (1000, 6)"]).await;
    run(&db, &["INSERT INTO a VALUES (1, 4) (1000, NULL)"]).await;
    assert_eq!(sorted_rows(&db, "SELECT _rowts, high FROM r").await, ["0,5", "1000,NULL"]);

    let reader = consumer(&db, "g", &[("auto.offset.reset", "earliest")]);
    reader.subscribe(["t"]).await.unwrap();
    let messages = read_to_the_end(&reader).await.unwrap();
    assert_eq!(messages.iter().map(client::Message::rows_len).sum::<usize>(), 3);
}

#[tokio::test]
async fn history_is_left_out_unless_it_is_asked_for() {
    let (_server, db) = prepared().await;
    run(&db, &["INSERT INTO a VALUES (0, 0) (1, 0) (60000, 1) b VALUES (60000, 1)"]).await;
    let queries = ["INTERVAL(1s)", "COUNT_WINDOW(2)", "SESSION(ts, 1s)", "STATE_WINDOW(v)"];
    let queries = queries.map(|window| counting("tbname", &format!("m PARTITION BY tbname {window}")));
    create_streams(&db, EVERY_CHANGE, &queries).await;
    run(&db, &["INSERT INTO a VALUES (60001, 1)", "DELETE FROM b"]).await;
    for number in 0..queries.len() {
        assert_eq!(sorted_rows(&db, &format!("SELECT w, part, n FROM r{number}")).await, ["60000,a,2"]);
    }
}

#[tokio::test]
async fn a_large_history_is_filled_in_pieces() {
    let (_server, db) = prepared().await;
    let values = String::from_iter((0..1_000).map(|row| format!("({row}, {})", row % 7)));
    query(&db, &format!("INSERT INTO a VALUES {values} b VALUES (5, 5)")).await;
    for doubling in 0..7 {
        query(&db, &format!("INSERT INTO a SELECT ts + {}a, v FROM a", 1_000 << doubling)).await;
    }
    run(&db, &["CREATE STREAM s FILL_HISTORY 1 INTO r AS SELECT ts, v FROM m PARTITION BY tbname"]).await;
    let totals = |table| format!("SELECT COUNT(*), SUM(v), LAST(ts) FROM {table}");
    assert_eq!(sorted_rows(&db, &totals("r")).await, sorted_rows(&db, &totals("m")).await);

    run(&db, &["DELETE FROM m WHERE ts > 10"]).await;
    assert_eq!(sorted_rows(&db, &totals("r")).await, ["12,32,10"]);
}

#[tokio::test]
async fn rows_with_a_composite_key_are_removed_singly() {
    let (_server, db) = prepared().await;
    let setup = [
        "CREATE TABLE keyed (ts TIMESTAMP, k INT PRIMARY KEY, v INT)",
        "CREATE STREAM s INTO r AS SELECT ts, k, v FROM keyed WHERE v > 0",
        "INSERT INTO keyed VALUES (1, 1, 10) (1, 2, 20) (1, 3, 30)",
    ];
    run(&db, &setup).await;
    run(&db, &["INSERT INTO keyed VALUES (1, 2, 0)"]).await;
    assert_eq!(sorted_rows(&db, "SELECT ts, k, v FROM r").await, ["1,1,10", "1,3,30"]);
}

#[tokio::test]
async fn a_result_that_cannot_be_stored_is_reported_and_other_tables_stay() {
    let (_server, db) = prepared().await;
    let setup = [
        "CREATE STABLE r (ts TIMESTAMP, word VARCHAR(2)) TAGS (g INT)",
        "INSERT INTO own USING r TAGS (0) VALUES (1, 'me')",
        "CREATE STREAM s INTO r AS SELECT ts, CAST(v AS VARCHAR(8)) FROM a",
        "INSERT INTO a VALUES (1, 1) (2, 222) (3, 3)",
    ];
    run(&db, &setup).await;
    assert_eq!(sorted_rows(&db, "SELECT ts, word FROM r").await, ["1,1", "1,me", "3,3"]);
    let errors = sorted_rows(&db, "SELECT last_error FROM information_schema.ins_streams").await;
    assert!(errors[0].contains("word") && errors[0].contains("not stored"), "{errors:?}");
}

#[tokio::test]
async fn results_outlive_source_rows_that_expire() {
    let (_server, db) = prepared().await;
    let setup = [
        "CREATE DATABASE short VGROUPS 1 DURATION 1 KEEP 100",
        "CREATE STABLE short.m (ts TIMESTAMP, v INT) TAGS (g INT)",
        "CREATE TABLE short.a USING short.m TAGS (1) short.b USING short.m TAGS (1)",
    ];
    run(&db, &setup).await;
    let queries = ["INTERVAL(1h)", "COUNT_WINDOW(2)"];
    let queries = queries
        .map(|window| counting("tbname", &format!("short.m WHERE g > 0 PARTITION BY tbname {window}")));
    create_streams(&db, EVERY_CHANGE, &queries).await;
    run(
        &db,
        &["INSERT INTO short.a VALUES (NOW - 50d, 1) (NOW - 49d, 1) (NOW - 2d, 1) (NOW - 1d, 1) (NOW, 1)"],
    )
    .await;
    let results = async || {
        [sorted_rows(&db, "SELECT w, n FROM r0").await, sorted_rows(&db, "SELECT w, n FROM r1").await]
    };
    let before = results().await;

    run(&db, &["FLUSH DATABASE short", "ALTER DATABASE short KEEP 10", "TRIM DATABASE short"]).await;
    assert_eq!(sorted_rows(&db, "SELECT COUNT(*) FROM short.m").await, ["3"]);
    // A changed tag recomputes the whole table.
    run(&db, &["ALTER TABLE short.a SET TAG g = 2"]).await;
    assert_eq!(results().await, before);
}
