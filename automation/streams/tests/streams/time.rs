//! The time zone of a stream, and streams under a wrong clock.

use model::Zone;
use streams::StreamSupervisor;

use super::Fixture;

const YEAR_NS: i64 = 365 * 86_400 * 1_000_000_000;

#[tokio::test]
async fn a_stream_shows_its_statement_and_time_zone() {
    let f = Fixture::new().await;
    let sql = "CREATE STREAM sums INTO results AS SELECT SUM(v) FROM s INTERVAL(1d)";
    let cx = f.engine.context(Some("d".into()), Zone::parse("Europe/Berlin").unwrap());
    f.engine.execute(&f.root, &cx, sql).await.unwrap();
    let shown = f.rows(&f.root, "SHOW CREATE STREAM sums", [0, 1, 2]).await.unwrap();
    assert_eq!(shown, [["sums", sql, "Europe/Berlin"]]);
    assert_eq!(f.sql("SELECT time_zone FROM information_schema.ins_streams").await, ["Europe/Berlin"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn windows_that_a_wrong_clock_hid_are_computed_after_its_correction() {
    let f = Fixture::new().await;
    f.sql("ALTER DATABASE d KEEP 30d").await;
    f.sql(
        "CREATE STREAM sums TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO results AS \
         SELECT _wstart AS ts, SUM(v) AS total FROM s PARTITION BY tbname INTERVAL(1m)",
    )
    .await;
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (NOW - 1h, 1)").await;

    // The stream passes the row while KEEP hides it.
    f.engine.clock().jump_ns(YEAR_NS);
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;

    f.engine.clock().jump_ns(-YEAR_NS);
    f.sql("INSERT INTO a VALUES (NOW, 2)").await;
    f.await_rows("SELECT total FROM results ORDER BY ts", &["1", "2"]).await;
    supervisor.stop().await;
}
