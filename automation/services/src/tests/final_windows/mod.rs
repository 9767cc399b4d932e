//! Streams whose source rows expire. Each run continues from the checkpoints, as after a restart.

mod cuts;
mod reports;
mod steps;

use std::sync::Arc;
use std::time::Duration;

use engine::Outcome;
use model::stream::Backfill;
use model::{Clock as _, Code, Precision, Version, Zone, format_timestamp};
use vnode::changes::{Change, ChangesRequest};

use super::Fixture;
use crate::StreamSupervisor;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const DAILY: &str = "PARTITION BY tbname, k INTERVAL(1d)";

/// Has the source `raw.m`, and writes results to `d.r`. Days count from today.
struct Meters {
    f: Fixture,
    start_ms: i64,
}

impl Meters {
    async fn new() -> Self {
        let f = Fixture::open(tempfile::tempdir().unwrap(), Arc::new(wal::StdDisk), |_| {}).await;
        let f = f.populated().await;
        f.sql("CREATE DATABASE raw VGROUPS 2 DURATION 1d KEEP 100d").await;
        f.sql("CREATE STABLE raw.m (ts TIMESTAMP, v INT, s INT) TAGS (k INT)").await;
        Self { start_ms: f.engine.clock().now_ns() / 1_000_000, f }
    }

    fn time(&self, day: i64, hour: i64) -> i64 {
        (self.start_ms / DAY_MS + day) * DAY_MS + hour * HOUR_MS
    }

    async fn create(&self, names: &str, value: &str, window: &str) {
        self.create_with("AT_ONCE", names, value, window).await;
    }

    async fn create_with(&self, trigger: &str, names: &str, value: &str, window: &str) {
        let head =
            format!("CREATE STREAM st TRIGGER {trigger} IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r {names}");
        self.f.sql(&format!("{head} AS SELECT _wstart AS w, {value} AS total FROM raw.m {window}")).await;
    }

    /// Creates a stream of sums without FILL_HISTORY.
    async fn create_without_history(&self, window: &str) {
        let head = "CREATE STREAM st TRIGGER AT_ONCE IGNORE EXPIRED 0 INTO r";
        self.f.sql(&format!("{head} AS SELECT _wstart AS w, SUM(v) AS total FROM raw.m {window}")).await;
    }

    /// Each row is a day, an hour and a value. Its state is the day.
    async fn write(&self, table: &str, rows: &[(i64, i64, i32)]) {
        let rows =
            rows.iter().map(|&(day, hour, value)| format!("({}, {value}, {day})", self.time(day, hour)));
        self.f
            .sql(&format!("INSERT INTO raw.{table} USING raw.m TAGS (1) VALUES {}", String::from_iter(rows)))
            .await;
    }

    /// Makes KEEP end near noon of `day`. Rows of that day are never deleted.
    async fn keep_from(&self, what: &str, day: i64) {
        let hours = (self.start_ms - self.time(day, 12)) / HOUR_MS;
        self.f.sql(&format!("ALTER {what} KEEP {hours}h")).await;
    }

    /// Deletes the days before `day`.
    async fn expire(&self, what: &str, day: i64) {
        self.f.sql("FLUSH DATABASE raw").await;
        self.keep_from(what, day).await;
        self.f.sql("TRIM DATABASE raw").await;
    }

    /// As if KEEP had been the same since `day`.
    async fn backdate_keep(&self, day: i64) {
        let mnode = self.f.engine.mnode();
        let mut stream = mnode.claim_stream(mnode.streams().await.unwrap()[0].id).await.unwrap();
        stream.progress.finals.steady_since_ns = Some(self.time(day, 0) * 1_000_000);
        mnode.checkpoint_stream(stream.id, stream.epoch, stream.progress).await.unwrap();
    }

    async fn raise_keep(&self) {
        self.f.sql("ALTER DATABASE raw KEEP 100d").await;
    }

    async fn catch_up(&self) {
        let mut supervisor = StreamSupervisor::start(&self.f.engine);
        self.f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;
        supervisor.stop().await;
    }

    /// Runs the stream until it has caught up, and returns the tag and the value of each result.
    async fn run(&self) -> String {
        self.catch_up().await;
        let sql = "SELECT k, CAST(total AS BIGINT) FROM r ORDER BY w, k, total";
        let rows = self.f.rows(&self.f.root, sql, [0, 1]).await.unwrap();
        Vec::from_iter(rows.iter().map(|row| row.join(":"))).join(" ")
    }

    async fn status(&self, column: &str) -> String {
        self.f.sql(&format!("SELECT {column} FROM information_schema.ins_streams")).await.concat()
    }

    /// The sum of all results, and of those with the tag 2.
    async fn sums(&self) -> [String; 2] {
        self.run().await;
        let all = self.f.sql("SELECT SUM(total) FROM r").await.concat();
        [all, self.f.sql("SELECT SUM(total) FROM r WHERE k = 2").await.concat()]
    }
}

async fn eventually(is_true: impl AsyncFn() -> bool) {
    let polled = async {
        while !is_true().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polled).await.expect("the condition holds");
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_changes_a_window_whose_rows_were_deleted() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-9, 6, 100), (-8, 6, 200), (-2, 6, 4)]).await;
    assert_eq!(m.run().await, "1:100 1:200 1:4");
    m.expire("DATABASE raw", -5).await;
    m.raise_keep().await;

    m.write("a", &[(-8, 9, 1), (-2, 9, 1)]).await;
    assert_eq!(m.run().await, "1:100 1:200 1:5");
    assert_eq!([m.status("status").await, m.status("final_changes").await], ["ready", "1"]);
    assert!(m.status("message").await.contains("in table a"));

    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:100 1:200 2:5");
    m.f.sql("DROP STREAM st").await;
    m.create("", "SUM(v)", DAILY).await;
    assert_eq!(m.run().await, "1:100 1:200 2:5");
    m.f.sql("DROP TABLE raw.a").await;
    assert_eq!(m.run().await, "1:100 1:200");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_tag_moves_the_window_at_the_edge_only_once_keep_is_raised() {
    for (names, window) in [
        ("", "PARTITION BY k INTERVAL(1d)"),
        ("", "PARTITION BY k SESSION(ts, 13h)"),
        ("", DAILY),
        ("SUBTABLE(CONCAT('k', CAST(k AS VARCHAR(4))))", DAILY),
        ("TAGS (k INT)", "PARTITION BY tbname INTERVAL(1d)"),
        ("", "PARTITION BY tbname, k SESSION(ts, 13h)"),
        ("", "PARTITION BY tbname, k STATE_WINDOW(s)"),
        ("", "PARTITION BY tbname, k EVENT_WINDOW START WITH v > 0 END WITH v > 1 AND v <> 4"),
        ("", "PARTITION BY tbname, k COUNT_WINDOW(2)"),
    ] {
        let m = Meters::new().await;
        m.create(names, "SUM(v)", window).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4), (-2, 18, 8)]).await;
        m.write("b", &[(-5, 7, 16), (-2, 7, 32)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        assert_eq!(m.sums().await, ["63", "12"], "{names} {window}");
        assert_eq!(m.status("status").await, "ready", "{names} {window}");
        m.raise_keep().await;
        assert_eq!(m.sums().await, ["63", "15"], "{names} {window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_that_passed_the_edge_unprocessed_is_reported_and_not_written() {
    let m = Meters::new().await;
    m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4)]).await;
    m.create("", "SUM(v)", DAILY).await;
    m.keep_from("DATABASE raw", -5).await;
    assert_eq!(m.run().await, "1:4");
    assert!(m.status("message").await.contains("final windows"));
    m.raise_keep().await;
    assert_eq!(m.run().await, "1:3 1:4");
    assert!(!m.status("message").await.contains("final windows"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_at_the_edge_is_live_while_no_row_is_hidden() {
    let m = Meters::new().await;
    m.keep_from("DATABASE raw", -5).await;
    m.create("", "SUM(v)", "PARTITION BY k INTERVAL(1d)").await;
    m.write("a", &[(-5, 18, 10), (-1, 6, 100)]).await;
    assert_eq!(m.run().await, "1:10 1:100");
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "2:10 2:100");
}

#[tokio::test(flavor = "multi_thread")]
async fn history_that_never_expired_gets_its_windows() {
    for window in [DAILY, "PARTITION BY tbname, k SESSION(ts, 13h)", "PARTITION BY tbname, k COUNT_WINDOW(2)"]
    {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-9, 6, 1), (-9, 18, 2), (-2, 6, 4), (-2, 18, 8)]).await;
        m.run().await;
        m.expire("DATABASE raw", -5).await;
        m.raise_keep().await;
        m.write("a", &[(-20, 6, 16), (-20, 18, 32)]).await;
        assert_eq!(m.run().await, "1:48 1:3 1:12", "{window}");
        m.f.sql("DELETE FROM raw.a").await;
        assert_eq!(m.run().await, "1:3", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_keep_freezes_only_its_table_and_outlives_it() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
    m.write("b", &[(-9, 6, 10)]).await;
    m.run().await;
    m.expire("TABLE raw.a", -5).await;
    m.write("b", &[(-9, 9, 10)]).await;
    m.f.sql("ALTER TABLE raw.b SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:1 2:20 1:2");

    // The new table has lost nothing, but it has the child of the old one.
    m.f.sql("DROP TABLE raw.a").await;
    m.write("a", &[(-1, 6, 3)]).await;
    assert_eq!(m.run().await, "1:1 2:20 1:3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_keep_freezes_only_its_table_without_a_tag_for_tbname() {
    let m = Meters::new().await;
    m.create("TAGS (k INT)", "SUM(v)", "PARTITION BY tbname INTERVAL(1d)").await;
    m.write("a", &[(-9, 6, 1)]).await;
    m.write("b", &[(-9, 6, 10)]).await;
    m.run().await;
    m.expire("TABLE raw.a", -5).await;
    m.write("b", &[(-9, 9, 10)]).await;
    assert_eq!(m.run().await, "1:1 1:20");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_under_a_wrong_clock_is_made_up_after_a_restart() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-2, 6, 1)]).await;
    m.run().await;
    m.write("a", &[(-2, 9, 2)]).await;
    m.f.engine.clock().jump_ns(365 * DAY_MS * 1_000_000);
    assert_eq!(m.run().await, "1:1");
    m.f.engine.clock().jump_ns(-365 * DAY_MS * 1_000_000);
    m.write("a", &[(-1, 6, 4)]).await;
    assert_eq!(m.run().await, "1:3 1:4");
}

/// Windows over rows of the value 1 that end with a 2, each with a change that cuts them at noon of day -3.
const CUTS: [(&str, Option<i32>); 3] = [
    ("SESSION(ts, 13h)", None),
    ("STATE_WINDOW((v > 4))", Some(8)),
    ("EVENT_WINDOW START WITH v = 1 END WITH v > 1", Some(8)),
];

impl Meters {
    /// Has one final result of 13, for rows at 0 and 12 o'clock from day -6 to day -1.
    async fn with_long_window(window: &str) -> Self {
        let m = Self::new().await;
        m.create("", "SUM(v)", window).await;
        m.write_long_window().await;
        assert_eq!(m.run().await, "1:13", "{window}");
        m.expire("DATABASE raw", -5).await;
        m
    }

    async fn write_long_window(&self) {
        let rows = (0..12).map(|half| (half / 2 - 6, half % 2 * 12, if half == 11 { 2 } else { 1 }));
        self.write("a", &Vec::from_iter(rows)).await;
    }

    /// Runs the stream, which must give `results`, and warn of those up to an hour of a day.
    async fn assert_warns(&self, results: &str, (day, hour): (i64, i64), case: &str) {
        assert_eq!(self.run().await, results, "{case}");
        let time = format_timestamp(self.time(day, hour), Precision::Ms, Zone::UTC);
        let message = self.status("message").await;
        assert!(
            message.contains(&time) && message.contains("missing or overlap"),
            "{case}: {time}: {message}"
        );
        assert_ne!(self.status("final_changes").await, "0", "{case}");
    }

    /// Restarts the stream, which ends MAX_DELAY, and waits until the first rows of the long window are not delayed.
    async fn end_delay(&self) {
        self.catch_up().await;
        let (mut supervisor, mnode) = (StreamSupervisor::start(&self.f.engine), self.f.engine.mnode());
        eventually(async || {
            let closed_until = mnode.streams().await.unwrap()[0].progress.closed_until;
            closed_until.is_none_or(|time| time > self.time(-2, 12))
        })
        .await;
        supervisor.stop().await;
    }

    /// As if the stream had stopped at the start of a recomputation.
    async fn interrupt_pass(&self, since: i64) {
        let mnode = self.f.engine.mnode();
        let mut stream = mnode.claim_stream(mnode.streams().await.unwrap()[0].id).await.unwrap();
        stream.progress.backfill = Some(Backfill { since: Some(since), ..Backfill::default() });
        mnode.checkpoint_stream(stream.id, stream.epoch, stream.progress).await.unwrap();
    }

    /// Writes `value` at noon of day -3, or deletes that row.
    async fn cut(&self, value: Option<i32>) {
        if let Some(value) = value {
            self.write("a", &[(-3, 12, value)]).await;
        } else {
            self.f.sql(&format!("DELETE FROM raw.a WHERE ts = {}", self.time(-3, 12))).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_window_at_the_edge_outlives_the_only_table_with_hidden_rows() {
    for window in [DAILY, "PARTITION BY k INTERVAL(1d)"] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.f.sql("DROP TABLE raw.a").await;
        assert_eq!(m.run().await, "1:3", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_applies_a_delete_that_left_no_row_to_hide() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
    m.run().await;
    m.f.sql(&format!("DELETE FROM raw.a WHERE ts = {}", m.time(-9, 6))).await;
    m.keep_from("DATABASE raw", -5).await;
    assert_eq!(m.run().await, "1:1 1:2");
    m.raise_keep().await;
    assert_eq!(m.run().await, "1:2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_that_outgrows_keep_is_reported() {
    for window in ["SESSION(ts, 2d)", "STATE_WINDOW(v)", "COUNT_WINDOW(100)"] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", &format!("PARTITION BY tbname, k {window}")).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 1), (-4, 18, 1)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.write("a", &[(-3, 18, 1)]).await;
        assert_eq!(m.run().await, "1:3", "{window}");
        assert!(m.status("last_error").await.contains("KEEP"), "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interval_that_keep_cannot_hold_is_refused_or_named() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", "PARTITION BY k INTERVAL(1n)").await;
    let cx = m.f.engine.context(Some("d".into()), Zone::UTC);
    for (sql, is_noted) in [
        ("ALTER DATABASE raw KEEP 32d", false),
        ("ALTER DATABASE raw KEEP 31d", true),
        ("ALTER STABLE raw.m KEEP 30d", true),
    ] {
        let outcome = m.f.engine.execute(&m.f.root, &cx, sql).await.unwrap();
        assert_eq!(matches!(outcome, Outcome::Noted(note) if note.contains("stream st:")), is_noted, "{sql}");
        assert_eq!(m.status("message").await.contains("too long"), is_noted, "{sql}");
    }
    m.raise_keep().await;
    let create = "CREATE STREAM monthly INTO months AS SELECT _wstart, SUM(v) FROM raw.m INTERVAL(1n)";
    assert_eq!(m.f.try_sql(&m.f.root, create).await.unwrap_err().code(), Code::InvalidStreamQuery);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keep_of_the_target_table_limits_its_results() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.run().await;
    m.keep_from("STABLE r", -5).await;
    m.write("a", &[(-9, 6, 1), (-2, 6, 2)]).await;
    assert_eq!(m.run().await, "1:2");
    assert_eq!([m.status("status").await, m.status("past_keep_rows").await], ["ready", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_of_the_target_applies_the_changes_that_its_hidden_results_have_missed() {
    for window in [DAILY, "PARTITION BY k INTERVAL(1d)"] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-9, 6, 1), (-8, 6, 2)]).await;
        m.write("b", &[(-2, 6, 8)]).await;
        assert_eq!(m.run().await, "1:1 1:2 1:8", "{window}");
        for (change, results) in [
            (format!("INSERT INTO raw.a VALUES ({}, 4, 0)", m.time(-9, 6)), "1:4 1:2 1:8"),
            (format!("DELETE FROM raw.a WHERE ts = {}", m.time(-8, 6)), "1:4 1:8"),
            ("ALTER TABLE raw.a SET TAG k = 2".to_owned(), "2:4 1:8"),
            ("DROP TABLE raw.a".to_owned(), "1:8"),
        ] {
            m.keep_from("STABLE r", -5).await;
            m.catch_up().await;
            m.f.sql(&change).await;
            assert_eq!(m.run().await, "1:8", "{window} {change}");
            m.f.sql("ALTER STABLE r KEEP 0").await;
            assert_eq!(m.run().await, results, "{window} {change}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_of_the_target_spares_the_results_of_expired_rows() {
    for window in [DAILY, "PARTITION BY k INTERVAL(1d)"] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-20, 6, 1), (-9, 6, 2)]).await;
        m.write("b", &[(-2, 6, 8)]).await;
        m.catch_up().await;
        m.expire("DATABASE raw", -15).await;
        m.raise_keep().await;
        m.keep_from("STABLE r", -5).await;
        m.f.sql("DROP TABLE raw.a").await;
        assert_eq!(m.run().await, "1:8", "{window}");
        m.f.sql("ALTER STABLE r KEEP 0").await;
        assert_eq!(m.run().await, "1:1 1:8", "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_stream_counts_no_result_twice_that_the_first_has_moved() {
    for keys in ["tbname, k", "k"] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", &format!("PARTITION BY {keys} INTERVAL(1h)")).await;
        let head = "CREATE STREAM st2 TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r2";
        let query = "SELECT _wstart AS w, SUM(total) AS total FROM r PARTITION BY tbname INTERVAL(1d)";
        m.f.sql(&format!("{head} AS {query}")).await;
        m.write("a", &[(-5, 6, 1), (-5, 18, 2), (-2, 6, 4)]).await;
        for step in 0..3 {
            if step == 1 {
                m.keep_from("STABLE r", -5).await;
                m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
            } else if step == 2 {
                m.f.sql("ALTER STABLE r KEEP 0").await;
            }
            // The lag of the second stream does not include that of the first.
            m.f.run_streams().await;
            m.f.run_streams().await;
            assert_eq!(m.f.sql("SELECT total FROM r2 ORDER BY w").await, ["3", "4"], "{keys} {step}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_keep_spares_the_final_results_of_a_dropped_table() {
    for (window, results) in [(DAILY, "1:30 1:1"), ("PARTITION BY k INTERVAL(1d)", "1:10 1:1")] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", window).await;
        m.write("a", &[(-8, 6, 1), (-2, 6, 2)]).await;
        m.write("b", &[(-9, 6, 10)]).await;
        m.run().await;
        m.keep_from("DATABASE raw", -5).await;
        m.f.sql("DROP TABLE raw.a").await;
        assert_eq!(m.run().await, "1:10 1:1", "{window}");
        m.raise_keep().await;
        m.write("b", &[(-9, 9, 20)]).await;
        assert_eq!(m.run().await, results, "{window}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_is_judged_by_the_keep_at_its_time() {
    for window in [DAILY, "PARTITION BY k INTERVAL(1d)"] {
        for (what, is_flushed) in [("STABLE raw.m", false), ("STABLE raw.m", true), ("TABLE raw.a", false)] {
            let m = Meters::new().await;
            m.create("", "SUM(v)", window).await;
            m.write("a", &[(-8, 6, 1), (-5, 6, 2), (-5, 18, 4), (-2, 6, 8)]).await;
            m.run().await;
            if is_flushed {
                m.f.sql("FLUSH DATABASE raw").await;
            }
            m.keep_from(what, -5).await;
            m.f.sql("DROP TABLE raw.a").await;
            m.f.sql("ALTER STABLE raw.m KEEP 100d").await;
            // Expiry may have deleted the flushed day -8, but never day -5.
            assert_eq!(m.run().await, "1:1 1:6", "{window} {what}");
            assert_ne!(m.status("final_changes").await, "0", "{window} {what}");

            m.f.sql("DROP STREAM st").await;
            m.create("", "SUM(v)", window).await;
            assert_eq!(m.run().await, "1:1 1:6", "{window} {what}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_move_leaves_one_result_of_a_window_that_is_final_by_then() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.f.sql("CREATE TABLE raw.a USING raw.m TAGS (2)").await;
    m.write("a", &[(-9, 6, 1), (-8, 6, 2), (-7, 6, 4), (-2, 6, 8)]).await;
    m.run().await;
    let child = m.f.sql("SELECT tbname FROM r LIMIT 1").await.concat();
    m.f.sql("ALTER TABLE raw.a SET TAG k = 1").await;
    assert_eq!(m.run().await, "1:1 1:2 1:4 1:8");

    // As if the stream had stopped after it wrote two results, one of them with a late row.
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    m.write("a", &[(-8, 9, 16)]).await;
    m.f.sql(&format!("INSERT INTO `{child}` VALUES ({}, 1) ({}, 18)", m.time(-9, 0), m.time(-8, 0))).await;
    m.keep_from("DATABASE raw", -5).await;
    assert_eq!(m.run().await, "2:1 2:18 1:4 2:8");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_writes_a_result_before_it_deletes_the_old_one() {
    for keys in ["tbname, k", "k"] {
        let m = Meters::new().await;
        m.f.sql("CREATE DATABASE one VGROUPS 1").await;
        let query = format!("SELECT _wstart, SUM(v) FROM raw.m PARTITION BY {keys} INTERVAL(1d)");
        m.f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE INTO one.r AS {query}")).await;
        m.write("a", &[(-2, 6, 1)]).await;
        m.catch_up().await;
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        m.catch_up().await;

        let engine = &m.f.engine;
        let vgroup = engine.cache().catalog().database("one").unwrap().info.vgroups[0];
        let relation = engine.mnode().streams().await.unwrap()[0].target_uid;
        let request = ChangesRequest { relation, child: None, from: Version::ZERO, gap_ticks: i64::MAX };
        let batch = engine.vnode(vgroup).unwrap().read_changes(request).await.unwrap();
        let kinds =
            batch.records.iter().flat_map(|record| &record.changes).filter_map(|change| match change {
                Change::Rows { .. } => Some("write"),
                Change::Deleted { .. } => Some("delete"),
                _ => None,
            });
        assert_eq!(Vec::from_iter(kinds), ["write", "write", "delete"], "{keys}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_holds_no_window_back_while_no_row_has_expired() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", "PARTITION BY k INTERVAL(1d)").await;
    m.write("a", &[(-3, 6, 0), (-3, 9, 10)]).await;
    m.write("b", &[(-3, 6, 0), (-3, 9, 1)]).await;
    assert_eq!(m.run().await, "1:11");

    // As if FILL_HISTORY had not finished.
    let mnode = m.f.engine.mnode();
    let mut stream = mnode.claim_stream(mnode.streams().await.unwrap()[0].id).await.unwrap();
    stream.progress.backfill = Some(Backfill::default());
    mnode.checkpoint_stream(stream.id, stream.epoch, stream.progress).await.unwrap();

    m.f.sql("DROP TABLE raw.a").await;
    assert_eq!(m.run().await, "1:1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_message_names_the_last_window_without_a_result() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", DAILY).await;
    m.run().await;
    m.write("a", &[(-9, 6, 1), (-8, 6, 1), (-7, 6, 1), (-2, 6, 2)]).await;
    m.keep_from("DATABASE raw", -5).await;
    assert_eq!(m.run().await, "1:2");
    let last = format_timestamp(m.time(-7, 0), Precision::Ms, Zone::UTC);
    assert!(m.status("message").await.contains(&last));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recomputation_counts_no_result_that_is_under_its_old_key() {
    let m = Meters::new().await;
    m.create("", "INCREASE(v)", "PARTITION BY k INTERVAL(1d)").await;
    m.write("a", &[(-5, 6, 100), (-5, 9, 101), (-3, 6, 150), (-3, 9, 151)]).await;
    m.run().await;
    m.keep_from("DATABASE raw", -4).await;
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    assert_eq!(m.run().await, "1:1 1:50");
    let changes = m.status("final_changes").await;
    m.keep_from("DATABASE raw", -5).await;
    assert_eq!(m.run().await, "1:1 1:50");
    assert_eq!(m.status("final_changes").await, changes);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_move_between_shared_partitions_is_reported() {
    for is_expired in [false, true] {
        let m = Meters::new().await;
        m.create("", "SUM(v)", "PARTITION BY k INTERVAL(1d)").await;
        m.write("a", &[(-8, 6, 1), (-2, 6, 2)]).await;
        m.run().await;
        let child = m.f.sql("SELECT tbname FROM r LIMIT 1").await.concat();
        m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
        assert_eq!(m.run().await, "2:1 2:2");

        // As if the checkpoint had passed the tag change, and the stream had stopped before its deletes.
        m.f.sql(&format!("INSERT INTO `{child}` VALUES ({}, 1) ({}, 2)", m.time(-8, 0), m.time(-2, 0))).await;
        m.interrupt_pass(m.time(-8, 0)).await;
        if is_expired {
            m.expire("DATABASE raw", -5).await;
        } else {
            m.keep_from("DATABASE raw", -5).await;
        }
        m.assert_warns("1:1 2:1 2:2", (-8, 0), &format!("{is_expired}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_move_of_a_window_with_a_new_start_is_reported() {
    let m = Meters::new().await;
    m.create("", "SUM(v)", "PARTITION BY tbname, k SESSION(ts, 13h)").await;
    m.write("a", &[(-8, 6, 1), (-2, 6, 2)]).await;
    m.run().await;
    let child = m.f.sql("SELECT tbname FROM r LIMIT 1").await.concat();
    m.f.sql("ALTER TABLE raw.a SET TAG k = 2").await;
    m.run().await;

    // As if the stream had stopped after it wrote the result with the late row.
    m.f.sql("ALTER TABLE raw.a SET TAG k = 1").await;
    m.write("a", &[(-8, 3, 4)]).await;
    m.f.sql(&format!("INSERT INTO `{child}` VALUES ({}, 5)", m.time(-8, 3))).await;
    m.keep_from("DATABASE raw", -5).await;
    m.assert_warns("1:5 2:1 1:2", (-8, 6), "").await;
}
