//! Windows close rightly after a restart and a DELETE.

use model::Clock as _;
use streams::StreamSupervisor;

use super::Fixture;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const COUNTS: &str = "SELECT n FROM r ORDER BY w";

/// Returns the start of today too.
async fn start() -> (Fixture, i64) {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    f.sql("CREATE TABLE a USING m TAGS (1) b USING m TAGS (2)").await;
    let today = f.engine.clock().now_ns() / 1_000_000 / DAY_MS * DAY_MS;
    (f, today)
}

async fn create(f: &Fixture, window: &str) {
    f.sql(&format!("CREATE STREAM st INTO r AS SELECT _wstart AS w, COUNT(*) AS n FROM m {window}")).await;
}

async fn write(f: &Fixture, sql: &str) {
    f.sql(sql).await;
    f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_clock_makes_a_restart_recompute_no_other_table() {
    let (f, today) = start().await;
    f.sql(&format!("INSERT INTO a VALUES ({}, 1) ({}, 1)", today - 20 * DAY_MS, today - 10 * DAY_MS)).await;
    create(&f, "PARTITION BY tbname INTERVAL(1h)").await;
    let (mut supervisor, past) = (StreamSupervisor::start(&f.engine), today - 30 * DAY_MS);
    write(&f, &format!("INSERT INTO a VALUES (NOW, 1) b VALUES ({past}, 1) ({}, 1)", past + 1)).await;
    supervisor.stop().await;

    let mut supervisor = StreamSupervisor::start(&f.engine);
    write(&f, &format!("INSERT INTO b VALUES ({}, 1)", past + HOUR_MS)).await;
    assert_eq!(f.sql(COUNTS).await, ["2"]);
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_row_passes_no_window() {
    let (f, _) = start().await;
    create(&f, "PARTITION BY tbname SESSION(ts, 30m)").await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    for sql in ["INSERT INTO a VALUES (NOW + 8h, 1)", "DELETE FROM a", "INSERT INTO a VALUES (NOW - 1s, 1)"] {
        write(&f, sql).await;
    }
    assert_eq!(f.sql(COUNTS).await, [""; 0]);
    write(&f, "INSERT INTO a VALUES (NOW, 1) (NOW + 1h, 1)").await;
    assert_eq!(f.sql(COUNTS).await, ["2"]);
    supervisor.stop().await;
}
