//! When results are written: triggers, the watermark and late rows.

use client::Connection;

use super::sorted_rows;
use super::windows::{prepared, run};
use crate::support::{connect, wait_for};

fn stream(options: &str, window: &str) -> String {
    let select =
        format!("SELECT _wstart AS w, tbname AS part, COUNT(*) AS n FROM m PARTITION BY tbname {window}");
    format!("CREATE STREAM s {options} INTO r AS {select}")
}

async fn results(db: &Connection) -> Vec<String> {
    sorted_rows(db, "SELECT part, w, n FROM d.r").await
}

/// Runs each statement in turn, and compares the target after it.
async fn check(create: &str, steps: &[(&str, &[&str])]) {
    let (_server, db) = prepared().await;
    run(&db, &[create]).await;
    for (sql, expected) in steps {
        run(&db, &[sql]).await;
        assert_eq!(results(&db).await, *expected, "after {sql}");
    }
}

#[tokio::test]
async fn an_interval_closes_when_the_watermark_of_any_table_reaches_its_end() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (0, 1) (999, 1) b VALUES (1499, 1)", &[]),
        ("INSERT INTO a VALUES (5, 1)", &[]),
        ("INSERT INTO b VALUES (1500, 1)", &["a,0,3"]),
        // Late.
        ("INSERT INTO a VALUES (6, 1) c VALUES (6, 1)", &["a,0,3"]),
        ("DELETE FROM a WHERE ts < 7", &["a,0,1"]),
    ];
    check(&stream("WATERMARK 500a", "INTERVAL(1s)"), steps).await;
}

#[tokio::test]
async fn a_late_row_updates_only_its_open_sliding_windows() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (1000, 1) (2000, 1)", &["a,0,1", "a,1000,2", "a,2000,1"]),
        ("INSERT INTO a VALUES (1500, 1)", &["a,0,1", "a,1000,3", "a,2000,1"]),
    ];
    check(&stream("TRIGGER AT_ONCE", "INTERVAL(2s) SLIDING(1s)"), steps).await;
}

#[tokio::test]
async fn a_session_closes_after_its_gap() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (0, 1) (1000, 1)", &[]),
        ("INSERT INTO b VALUES (2000, 1)", &[]),
        ("INSERT INTO b VALUES (2001, 1)", &["a,0,2"]),
        ("INSERT INTO c VALUES (9000, 1)", &["a,0,2", "b,2000,2"]),
        ("INSERT INTO b VALUES (1000, 1)", &["a,0,2", "b,1000,3"]),
    ];
    check(&stream("IGNORE EXPIRED 0", "SESSION(ts, 1s)"), steps).await;
}

#[tokio::test]
async fn a_state_closes_with_the_next_state_also_in_a_table_that_lags() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (0, 1) (10, 1)", &[]),
        ("INSERT INTO a VALUES (900, 2)", &["a,0,2"]),
        ("INSERT INTO b VALUES (0, 1) (10, 2)", &["a,0,2", "b,0,1"]),
        // Late.
        ("INSERT INTO a VALUES (5, 3)", &["a,0,2", "b,0,1"]),
    ];
    check(&stream("", "STATE_WINDOW(v)"), steps).await;
}

#[tokio::test]
async fn event_and_count_windows_close_when_the_watermark_passes_their_last_row() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (0, 1) (10, 0) (20, 1)", &[]),
        ("INSERT INTO b VALUES (1009, 1)", &[]),
        ("INSERT INTO c VALUES (1010, 1)", &["a,0,2"]),
        ("INSERT INTO c VALUES (9000, 1)", &["a,0,2"]),
    ];
    for window in ["EVENT_WINDOW START WITH v = 1 END WITH v = 0", "COUNT_WINDOW(2)"] {
        check(&stream("WATERMARK 1s", window), steps).await;
    }
}

#[tokio::test]
async fn open_windows_of_the_history_close_after_a_restart() {
    for window in ["INTERVAL(1s)", "SESSION(ts, 1s)"] {
        let (mut server, db) = prepared().await;
        let history = "INSERT INTO a VALUES (0, 1) (5000, 1) b VALUES (5000, 1) (5001, 1)";
        run(&db, &[history, &stream("FILL_HISTORY 1", window)]).await;
        assert_eq!(results(&db).await, ["a,0,1"]);

        server.kill();
        server.start_again();
        let db = connect(&server).await;
        run(&db, &["INSERT INTO d.c VALUES (9000, 1)"]).await;
        assert_eq!(results(&db).await, ["a,0,1", "a,5000,1", "b,5000,2"], "{window}");
    }
}

#[tokio::test]
async fn a_row_from_a_wrong_clock_stops_no_device_before_or_after_a_restart() {
    let (mut server, db) = prepared().await;
    let rows = [
        "INSERT INTO a VALUES (0, 1)",
        "INSERT INTO c VALUES (NOW + 3650d, 1)",
        "INSERT INTO a VALUES (60000, 1) (120000, 1)",
    ];
    run(&db, &[&stream("", "INTERVAL(1m)")]).await;
    run(&db, &rows).await;
    assert_eq!(results(&db).await, ["a,0,1", "a,60000,1"]);

    server.kill();
    server.start_again();
    let db = connect(&server).await;
    run(&db, &["INSERT INTO d.c VALUES (180000, 1)", "INSERT INTO d.b VALUES (240000, 1)"]).await;
    assert_eq!(results(&db).await, ["a,0,1", "a,120000,1", "a,60000,1", "c,180000,1"]);
    let status = "SELECT ignored_rows, future_rows, future_table FROM information_schema.ins_streams";
    assert_eq!(sorted_rows(&db, status).await, ["0,1,c"]);
}

#[tokio::test]
async fn max_delay_writes_closed_windows_at_once_and_open_ones_later() {
    let (_server, db) = prepared().await;
    let slow = stream("TRIGGER MAX_DELAY 1h", "STATE_WINDOW(v)")
        .replace("STREAM s", "STREAM slow")
        .replace("INTO r", "INTO later");
    let insert = "INSERT INTO a VALUES (0, 1) (1000, 2)";
    run(&db, &[&slow, &stream("TRIGGER MAX_DELAY 5s", "INTERVAL(1s)"), insert]).await;
    wait_for("the open window", || async { results(&db).await == ["a,0,1", "a,1000,1"] }).await;
    assert_eq!(sorted_rows(&db, "SELECT w, n FROM later").await, ["0,1"]);
}
