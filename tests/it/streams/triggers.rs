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
async fn an_interval_closes_when_its_own_table_has_passed_it() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (0, 1) (999999, 1) (1499999, 1) b VALUES (1500000, 1)", &[]),
        ("INSERT INTO a VALUES (5, 1)", &[]),
        ("INSERT INTO a VALUES (1500000, 1)", &["a,0,3"]),
        ("INSERT INTO a VALUES (6, 1) b VALUES (6, 1) c VALUES (6, 1)", &["a,0,4", "b,0,1"]),
        ("DELETE FROM a WHERE ts < 7", &["a,0,1", "b,0,1"]),
    ];
    check(&stream("WATERMARK 500s", "INTERVAL(1000s)"), steps).await;
}

#[tokio::test]
async fn the_last_window_of_a_silent_table_closes() {
    for window in ["INTERVAL(1s)", "SESSION(ts, 1s)"] {
        let (_server, db) = prepared().await;
        run(&db, &[&stream("", window), "INSERT INTO a VALUES (0, 1) (999, 1)"]).await;
        wait_for(window, || async { results(&db).await == ["a,0,2"] }).await;
    }
}

#[tokio::test]
async fn a_late_row_updates_only_its_open_sliding_windows() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (1000, 1) (2000, 1)", &["a,0,1", "a,1000,2", "a,2000,1"]),
        ("INSERT INTO a VALUES (1500, 1)", &["a,0,1", "a,1000,3", "a,2000,1"]),
    ];
    check(&stream("TRIGGER AT_ONCE IGNORE EXPIRED 1", "INTERVAL(2s) SLIDING(1s)"), steps).await;
}

#[tokio::test]
async fn a_session_closes_after_its_gap() {
    let steps: &[(&str, &[&str])] = &[
        ("INSERT INTO a VALUES (0, 1) (1000000, 1)", &[]),
        ("INSERT INTO c VALUES (NOW + 8h, 1)", &[]),
        ("INSERT INTO a VALUES (2000001, 1)", &["a,0,2"]),
        // It joins both sessions, so the first is open again.
        ("INSERT INTO a VALUES (1500000, 1)", &["a,0,2"]),
        ("INSERT INTO a VALUES (9000000, 1)", &["a,0,4"]),
    ];
    check(&stream("", "SESSION(ts, 1000s)"), steps).await;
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
    check(&stream("IGNORE EXPIRED 1", "STATE_WINDOW(v)"), steps).await;
}

#[tokio::test]
async fn state_event_and_count_windows_wait_for_the_watermark_of_their_own_table() {
    for (window, last_open) in [
        ("STATE_WINDOW((v < 2))", 1019),
        ("EVENT_WINDOW START WITH v = 1 END WITH v = 0", 1009),
        ("COUNT_WINDOW(2)", 1009),
    ] {
        let [open, closing] =
            [last_open, last_open + 1].map(|time| format!("INSERT INTO a VALUES ({time}, 2)"));
        let steps: &[(&str, &[&str])] = &[
            ("INSERT INTO a VALUES (0, 1) (10, 0) (20, 2) b VALUES (9000, 1)", &[]),
            (&open, &[]),
            (&closing, &["a,0,2"]),
        ];
        check(&stream("WATERMARK 1s", window), steps).await;
    }
}

#[tokio::test]
async fn open_windows_of_the_history_close_after_a_restart() {
    for window in ["INTERVAL(1000s)", "SESSION(ts, 1000s)"] {
        let (mut server, db) = prepared().await;
        let history = "INSERT INTO a VALUES (0, 1) (5000000, 1) b VALUES (5000000, 1) (5000001, 1)";
        run(&db, &[history, &stream("FILL_HISTORY 1", window)]).await;
        assert_eq!(results(&db).await, ["a,0,1"]);

        server.kill();
        server.start_again();
        let db = connect(&server).await;
        run(&db, &["INSERT INTO d.b VALUES (9000000, 1)"]).await;
        assert_eq!(results(&db).await, ["a,0,1", "b,5000000,2"], "{window}");
    }
}

#[tokio::test]
async fn a_row_from_a_wrong_clock_stops_no_device_before_or_after_a_restart() {
    let (mut server, db) = prepared().await;
    let rows = [
        "INSERT INTO a VALUES (0, 1)",
        "INSERT INTO c VALUES (NOW + 3650d, 1)",
        "INSERT INTO a VALUES (1000000, 1) (2000000, 1)",
    ];
    run(&db, &[&stream("IGNORE EXPIRED 1", "INTERVAL(1000s)")]).await;
    run(&db, &rows).await;
    assert_eq!(results(&db).await, ["a,0,1", "a,1000000,1"]);

    server.kill();
    server.start_again();
    let db = connect(&server).await;
    run(&db, &["INSERT INTO d.c VALUES (3000000, 1)", "INSERT INTO d.c VALUES (4000000, 1)"]).await;
    assert_eq!(results(&db).await, ["a,0,1", "a,1000000,1", "c,3000000,1"]);
    let status = "SELECT ignored_rows, future_rows, future_table FROM information_schema.ins_streams";
    assert_eq!(sorted_rows(&db, status).await, ["0,1,c"]);
}

#[tokio::test]
async fn max_delay_writes_closed_windows_at_once_and_open_ones_later() {
    let (_server, db) = prepared().await;
    let slow = stream("TRIGGER MAX_DELAY 1h", "STATE_WINDOW(v)")
        .replace("STREAM s", "STREAM slow")
        .replace("INTO r", "INTO later");
    let insert = "INSERT INTO a VALUES (0, 1) (1000000, 2)";
    run(&db, &[&slow, &stream("TRIGGER MAX_DELAY 5s", "INTERVAL(1000s)"), insert]).await;
    wait_for("the open window", || async { results(&db).await == ["a,0,1", "a,1000000,1"] }).await;
    assert_eq!(sorted_rows(&db, "SELECT w, n FROM later").await, ["0,1"]);
}
