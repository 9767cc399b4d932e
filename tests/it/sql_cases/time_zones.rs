//! Cases from the field about time zones.

use super::script::Session;

#[tokio::test(flavor = "multi_thread")]
async fn days_and_months_are_local_and_hours_are_not() {
    let mut session = Session::start().await;
    session
        .run(
            "zone Asia/Shanghai
             CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES ('2024-03-09T15:30:00Z', 1) ('2024-03-09T16:30:00Z', 2) ('2024-03-10T15:59:59Z', 3) ('2024-03-10T16:00:00Z', 4)",
        )
        .await;
    session
        .run_around_flush(
            "SELECT _wstart, COUNT(*) FROM t INTERVAL(1d) => 2024-03-08 16:00:00,1; 2024-03-09 16:00:00,2; 2024-03-10 16:00:00,1
             SELECT _wstart, COUNT(*) FROM t INTERVAL(1n) => 2024-02-29 16:00:00,4
             SELECT _wstart, COUNT(*) FROM t INTERVAL(24h) => 2024-03-09 00:00:00,2; 2024-03-10 00:00:00,2",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fill_keeps_a_day_of_25_hours() {
    let mut session = Session::start().await;
    session
        .run(
            "zone America/Chicago
             CREATE TABLE t (ts TIMESTAMP, v INT)
             series t 2024-11-01T05:00:00Z 3600 120",
        )
        .await;
    let range = "ts >= '2024-11-01T05:00:00Z' AND ts < '2024-11-06T06:00:00Z'";
    let days = "2024-11-01 05:00:00,24; 2024-11-02 05:00:00,24; 2024-11-03 05:00:00,25; \
                2024-11-04 06:00:00,24; 2024-11-05 06:00:00,23";
    let queries = ["", "FILL(PREV)", "FILL(NULL)"]
        .map(|fill| format!("SELECT _wstart, COUNT(*) FROM t WHERE {range} INTERVAL(1d) {fill} => {days}"));
    session.run_around_flush(&queries.join("\n")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_day_of_23_hours_after_a_gap() {
    let mut session = Session::start().await;
    session
        .run(
            "zone America/Los_Angeles
             CREATE TABLE t (ts TIMESTAMP, v INT)
             INSERT INTO t VALUES ('2023-03-10T20:00:00Z', 0)
             series t 2023-03-12T11:00:00Z 3600 20",
        )
        .await;
    session
        .run_around_flush(
            "SELECT _wstart, _wduration / 3600000, COUNT(*) FROM t INTERVAL(1d) => 2023-03-10 08:00:00,24,1; 2023-03-12 08:00:00,23,20",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timetruncate_in_zones_with_partial_hours() {
    let mut session = Session::start().await;
    session
        .run(
            "CREATE DATABASE nano PRECISION 'ns' KEEP 36500
             CREATE TABLE nano.t (ts TIMESTAMP, v INT)
             INSERT INTO nano.t VALUES ('2023-11-19T02:47:10.000000123+05:30', 1)",
        )
        .await;
    session
        .run(
            "zone Asia/Kolkata
             SELECT TIMETRUNCATE(ts, 1d) = '2023-11-18T18:30:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1d, 0) = '2023-11-18T00:00:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1w) = '2023-11-15T18:30:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1h) = '2023-11-18T21:00:00Z' FROM nano.t => true
             zone UTC
             SELECT TIMETRUNCATE(ts, 1d) = '2023-11-18T00:00:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1d, 0) = '2023-11-18T00:00:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1w) = '2023-11-16T00:00:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1h) = '2023-11-18T21:00:00Z' FROM nano.t => true
             zone Asia/Kathmandu
             SELECT TIMETRUNCATE(ts, 1d) = '2023-11-18T18:15:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1d, 0) = '2023-11-18T00:00:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1w) = '2023-11-15T18:15:00Z' FROM nano.t => true
             SELECT TIMETRUNCATE(ts, 1h) = '2023-11-18T21:00:00Z' FROM nano.t => true",
        )
        .await;
}
