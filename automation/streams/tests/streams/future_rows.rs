//! Streams with rows that are ahead of the clock. Each run continues from the checkpoints, as after a restart.

use std::sync::Arc;

use model::Clock as _;
use streams::StreamSupervisor;

use super::Fixture;

const HOUR_MS: i64 = 3_600_000;
const HOUR_NS: i64 = HOUR_MS * 1_000_000;
/// In hours.
const DECADE: i64 = 87_600;
const SUMS: &str = "SELECT _wstart AS w, SUM(v) AS total FROM s PARTITION BY tbname";
const TOTALS: &str = "SELECT total FROM r ORDER BY w, total";

/// Writes rows at whole hours from the start of the test.
struct Hours {
    f: Fixture,
    start_ms: i64,
}

impl Hours {
    async fn new() -> Self {
        let f = Fixture::open(tempfile::tempdir().unwrap(), Arc::new(wal::StdDisk), |_| {}).await;
        let start_ms = f.engine.clock().now_ns() / 1_000_000;
        Self { f: f.populated().await, start_ms }
    }

    async fn create(&self, options: &str, window: &str) {
        self.f.sql(&format!("CREATE STREAM st {options} INTO r AS {SUMS} {window}")).await;
    }

    /// Each row is an hour and a value.
    async fn write(&self, table: &str, rows: &[(i64, i32)]) {
        let rows = rows.iter().map(|(hour, value)| format!("({}, {value})", self.start_ms + hour * HOUR_MS));
        self.f.sql(&format!("INSERT INTO {table} USING s TAGS (1) VALUES {}", String::from_iter(rows))).await;
    }

    async fn status(&self, column: &str) -> String {
        self.f.sql(&format!("SELECT {column} FROM information_schema.ins_streams")).await.concat()
    }

    /// Runs the stream until it has caught up and has these results.
    async fn expect(&self, totals: &[&str]) {
        let mut supervisor = StreamSupervisor::start(&self.f.engine);
        self.f.await_rows(TOTALS, totals).await;
        self.f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;
        supervisor.stop().await;
        assert_eq!(self.f.sql(TOTALS).await, totals);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_future_row_is_named_and_stops_no_table() {
    let cases: [(&str, &[&str]); 5] = [
        ("INTERVAL(30m)", &["1", "2", "3"]),
        ("SESSION(ts, 30m)", &["1", "2", "3"]),
        ("STATE_WINDOW(v)", &["1", "2", "3"]),
        ("EVENT_WINDOW START WITH v % 2 = 1 END WITH v > 3", &["5", "8"]),
        ("COUNT_WINDOW(2)", &["5", "5"]),
    ];
    for (window, totals) in cases {
        let h = Hours::new().await;
        h.create("IGNORE EXPIRED 1", window).await;
        h.write("wrong", &[(-9, 1), (DECADE, 99)]).await;
        h.write("other", &[(-8, 2), (-7, 3)]).await;
        h.write("wrong", &[(-6, 4)]).await;
        h.write("other", &[(-5, 5)]).await;
        h.expect(totals).await;
        assert_eq!([h.status("expired_rows").await, h.status("future_rows").await], ["0", "1"], "{window}");
        assert!(h.status("message").await.contains("table wrong"), "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_time_zone_makes_no_row_late() {
    let h = Hours::new().await;
    h.create("IGNORE EXPIRED 1", "INTERVAL(30m)").await;
    h.write("ahead", &[(14, 9)]).await;
    h.write("ahead", &[(1, 1)]).await;
    h.write("other", &[(-3, 2)]).await;
    h.expect(&["1"]).await;
    assert_eq!([h.status("expired_rows").await, h.status("future_rows").await], ["0", "0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_future_row_is_written_when_its_time_has_come() {
    let h = Hours::new().await;
    h.write("forecast", &[(-9, 1), (48, 3), (50, 4)]).await;
    h.create("FILL_HISTORY 1", "INTERVAL(30m)").await;
    h.expect(&[]).await;
    h.write("forecast", &[(-8, 2)]).await;
    h.expect(&["1"]).await;
    assert_eq!([h.status("future_rows").await, h.status("future_table").await], ["2", "forecast"]);

    // As if the clock had been behind. No further row arrives.
    h.f.engine.clock().jump_ns(72 * HOUR_NS);
    h.expect(&["1", "2", "3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_once_writes_the_window_of_a_future_row_until_it_is_deleted() {
    let h = Hours::new().await;
    h.create("TRIGGER AT_ONCE", "INTERVAL(30m)").await;
    h.write("wrong", &[(DECADE, 99)]).await;
    h.expect(&["99"]).await;
    h.f.sql("DELETE FROM wrong WHERE ts > NOW").await;
    h.expect(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn max_delay_writes_the_window_of_a_future_row_after_a_restart() {
    let h = Hours::new().await;
    h.create("TRIGGER MAX_DELAY 1h", "INTERVAL(30m)").await;
    h.write("wrong", &[(DECADE, 99)]).await;
    h.expect(&[]).await;
    h.f.engine.clock().jump_ns(2 * HOUR_NS);
    h.expect(&["99"]).await;
    h.f.sql("DELETE FROM wrong WHERE ts > NOW").await;
    h.expect(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_result_of_a_future_row_stops_no_downstream_stream() {
    let h = Hours::new().await;
    h.create("TRIGGER AT_ONCE", "INTERVAL(30m)").await;
    let query = "SELECT _wstart AS w, SUM(total) AS total FROM r PARTITION BY tbname INTERVAL(30m)";
    h.f.sql(&format!("CREATE STREAM chained INTO r2 AS {query}")).await;
    let mut supervisor = StreamSupervisor::start(&h.f.engine);
    h.write("wrong", &[(DECADE, 99)]).await;
    h.f.await_rows("SELECT future_rows FROM information_schema.ins_streams", &["1", "1"]).await;
    h.write("other", &[(-8, 2), (-7, 3)]).await;
    h.f.await_rows("SELECT total FROM r2", &["2"]).await;
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_stream_notices_that_the_clock_has_reached_a_future_row() {
    let h = Hours::new().await;
    h.create("", "INTERVAL(30m)").await;
    h.write("forecast", &[(-9, 1), (48, 2), (50, 3)]).await;
    let mut supervisor = StreamSupervisor::start(&h.f.engine);
    h.f.await_rows("SELECT future_rows FROM information_schema.ins_streams", &["2"]).await;
    h.f.engine.clock().jump_ns(72 * HOUR_NS);
    // The table may or may not count as silent before the stream has found its newest row.
    h.f.await_rows("SELECT total FROM r WHERE total < 3 ORDER BY w", &["1", "2"]).await;
    h.f.engine.clock().jump_ns(HOUR_NS);
    h.f.await_rows(TOTALS, &["1", "2", "3"]).await;
    supervisor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_checkpoint_recovers_without_writing_history() {
    // The future row came after another row, or was the first.
    for first_hour in [-3, DECADE] {
        let h = Hours::new().await;
        h.write("other", &[(-50, 50)]).await;
        h.create("", "INTERVAL(30m)").await;
        h.write("wrong", &[(DECADE, 99)]).await;
        h.write("other", &[(2, 1), (3, 2), (4, 3)]).await;

        // What release 0.3.0 has stored after these rows.
        let mnode = h.f.engine.mnode();
        let stream = mnode.claim_stream(mnode.streams().await.unwrap()[0].id).await.unwrap();
        let mut progress = stream.progress;
        for (vgroup, offset) in &mut progress.offsets {
            *offset = h.f.engine.vnode(*vgroup).unwrap().log_end().await.unwrap();
        }
        progress.min_time = Some(h.start_ms + first_hour * HOUR_MS - HOUR_MS);
        progress.max_time = Some(h.start_ms + DECADE * HOUR_MS);
        mnode.checkpoint_stream(stream.id, stream.epoch, progress).await.unwrap();

        let mut supervisor = StreamSupervisor::start(&h.f.engine);
        h.f.await_rows(TOTALS, &["1", "2"]).await;
        h.f.await_rows("SELECT future_table FROM information_schema.ins_streams", &["wrong"]).await;
        supervisor.stop().await;
        h.write("other", &[(5, 4)]).await;
        h.expect(&["1", "2", "3"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_were_late_by_a_clock_years_ahead_are_filled_in() {
    let h = Hours::new().await;
    h.create("IGNORE EXPIRED 1", "INTERVAL(30m)").await;
    h.write("device", &[(-9, 1)]).await;
    h.f.engine.clock().jump_ns(DECADE * HOUR_NS);
    h.write("device", &[(DECADE, 99)]).await;
    h.write("device", &[(-8, 2), (-7, 3)]).await;
    h.expect(&["1"]).await;
    assert_eq!(h.status("expired_rows").await, "2");
    assert!(h.status("message").await.contains("2 late rows"));

    h.f.engine.clock().jump_ns(-DECADE * HOUR_NS);
    let mut supervisor = StreamSupervisor::start(&h.f.engine);
    let unfinished = "SELECT stream_name FROM information_schema.ins_streams \
                      WHERE message LIKE '%late row%' OR message LIKE 'computing%'";
    h.f.await_rows(unfinished, &[]).await;
    h.f.await_rows(TOTALS, &["1", "2"]).await;
    supervisor.stop().await;
    h.expect(&["1", "2"]).await;
    assert_eq!(h.status("expired_rows").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_message_names_only_a_future_row_that_is_stored() {
    let h = Hours::new().await;
    h.create("TRIGGER AT_ONCE", "INTERVAL(30m)").await;
    h.write("early", &[(DECADE, 1)]).await;
    h.expect(&["1"]).await;
    h.write("wrong", &[(DECADE + 1, 2)]).await;
    h.expect(&["1", "2"]).await;
    h.f.sql("DELETE FROM wrong WHERE ts > NOW").await;
    h.expect(&["1"]).await;
    assert!(h.status("message").await.contains("table early"));
    h.f.sql("DELETE FROM early WHERE ts > NOW").await;
    h.expect(&[]).await;
    assert!(!h.status("message").await.contains("wrong rows"));
}
