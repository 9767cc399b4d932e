//! Streams whose windows depend on the rows next to them. Each run continues from the checkpoints, as after a restart.

use engine::Outcome;
use model::Zone;
use streams::StreamSupervisor;

use super::Fixture;

const MINUTE_MS: i64 = 60_000;
/// 2024-03-30 00:00 in Berlin. The next day has 23 hours.
const START_MS: i64 = 1_711_753_200_000;
const TOTALS: &str = "SELECT total FROM r ORDER BY w, total";

impl Fixture {
    /// Each row is a minute and a value.
    async fn write_readings(&self, table: &str, rows: &[(i64, i32)]) {
        let rows = rows.iter().map(|(minute, value)| format!("({}, {value})", START_MS + minute * MINUTE_MS));
        self.sql(&format!("INSERT INTO {table} USING s TAGS (1) VALUES {}", String::from_iter(rows))).await;
    }

    async fn delete_minute(&self, table: &str, minute: i64) {
        self.sql(&format!("DELETE FROM {table} WHERE ts = {}", START_MS + minute * MINUTE_MS)).await;
    }

    /// Runs the streams until they have caught up and `r` has these results.
    async fn expect_totals(&self, totals: &[&str]) {
        let mut supervisor = StreamSupervisor::start(&self.engine);
        self.await_rows(TOTALS, totals).await;
        self.await_rows("SELECT DISTINCT `lag` FROM information_schema.ins_streams", &["0"]).await;
        supervisor.stop().await;
        assert_eq!(self.sql(TOTALS).await, totals);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_reaches_the_window_of_the_next_reading() {
    for rest in [
        "s PARTITION BY tbname INTERVAL(1h)",
        "s PARTITION BY k INTERVAL(1h)",
        "s SESSION(ts, 30m)",
        "a INTERVAL(1h)",
    ] {
        let f = Fixture::new().await;
        f.write_readings("a", &[(0, 10), (1, 11), (100_000, 50)]).await;
        let select = format!("SELECT _wstart AS w, INCREASE(v) AS total FROM {rest}");
        f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE FILL_HISTORY 1 INTO r AS {select}")).await;
        f.expect_totals(&["1", "39"]).await;
        f.write_readings("a", &[(2, 15)]).await;
        f.expect_totals(&["5", "35"]).await;
        f.write_readings("a", &[(2, 20)]).await;
        f.expect_totals(&["10", "30"]).await;
        f.delete_minute("s", 2).await;
        f.expect_totals(&["1", "39"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_consumption_reaches_the_third_different_value() {
    for rest in ["s PARTITION BY tbname INTERVAL(1h)", "s SESSION(ts, 30m)"] {
        let f = Fixture::new().await;
        f.write_readings("a", &[(0, 1_000), (240, 1_010), (300, 0), (360, 99_999), (420, 1_200)]).await;
        let select = format!("SELECT _wstart AS w, CONSUMPTION(v, 50) AS total FROM {rest}");
        f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE FILL_HISTORY 1 INTO r AS {select}")).await;
        f.expect_totals(&["", "10", "0", "0", "0"]).await;
        // The meter has then had six hours for its last rise.
        f.write_readings("a", &[(60, 1_010)]).await;
        f.expect_totals(&["", "10", "0", "0", "0", "190"]).await;
        f.delete_minute("a", 60).await;
        f.expect_totals(&["", "10", "0", "0", "0"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_drop_that_increase_takes_for_a_reset_is_reported() {
    let f = Fixture::new().await;
    let select = "SELECT _wstart AS w, INCREASE(v) AS total FROM s INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE INTO r AS {select}")).await;
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    // A reset, a small drop, and a rise after a restart.
    for (rows, totals, is_reported) in [
        (&[(0, 1_000), (1, 900)][..], &["900"][..], false),
        (&[(2, 899)][..], &["1799"][..], true),
        (&[(600, 900)][..], &["1799", "1"][..], true),
    ] {
        f.write_readings("a", rows).await;
        f.expect_totals(totals).await;
        let message = f.sql("SELECT `message` FROM information_schema.ins_streams").await.concat();
        assert_eq!(message.contains("for a reset, the latest at"), is_reported, "{message}");

        let Outcome::Rows(mut result) = f.engine.execute(&f.root, &cx, select).await.unwrap() else {
            panic!("no rows")
        };
        let note = result.take_note();
        result.query.collect().await.unwrap();
        assert_eq!(note().contains("CONSUMPTION"), is_reported);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_neighbour_survives_a_restart() {
    let f = Fixture::new().await;
    f.write_readings("a", &[(0, 10), (1, 11), (600, 50)]).await;
    let select = "SELECT _wstart AS w, INCREASE(v) AS total FROM s PARTITION BY tbname INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM st TRIGGER MAX_DELAY 1h FILL_HISTORY 1 INTO r AS {select}")).await;
    f.expect_totals(&["1", "39"]).await;
    // The window of the next reading is open, so it still waits at the checkpoint.
    f.write_readings("a", &[(2, 15)]).await;
    f.run_streams().await;
    f.expect_totals(&["5", "35"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_readings_count_with_the_default_options() {
    let f = Fixture::new().await;
    f.write_readings("a", &[(-600, 1), (-500, 4)]).await;
    let select = "SELECT _wstart AS w, INCREASE(v) AS total FROM s PARTITION BY tbname INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM st INTO r AS {select}")).await;
    // The first window has the step from the history.
    f.write_readings("a", &[(0, 10), (180, 40)]).await;
    f.expect_totals(&["6"]).await;
    f.write_readings("a", &[(30, 12), (90, 20)]).await;
    f.write_readings("a", &[(240, 41)]).await;
    f.expect_totals(&["8", "8", "20"]).await;
    f.delete_minute("a", -500).await;
    f.expect_totals(&["11", "8", "20"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_row_corrects_a_closed_average() {
    let f = Fixture::new().await;
    let select =
        "SELECT _wstart AS w, CAST(ROUND(TWA(v)) AS INT) AS total FROM s PARTITION BY tbname INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM st INTO r AS {select}")).await;
    let mut supervisor = StreamSupervisor::start(&f.engine);
    f.write_readings("a", &[(0, 0)]).await;
    f.await_rows("SELECT `lag` FROM information_schema.ins_streams", &["0"]).await;
    f.engine.clock().advance_ns(60 * MINUTE_MS * 1_000_000);
    f.await_rows(TOTALS, &["0"]).await;
    supervisor.stop().await;
    // Its own window stays open.
    f.write_readings("a", &[(330, 330)]).await;
    f.expect_totals(&["30"]).await;
    // The second window begins at the value 300.
    f.write_readings("a", &[(360, 360)]).await;
    f.expect_totals(&["30", "330"]).await;
    f.delete_minute("a", 330).await;
    f.write_readings("a", &[(360, 720)]).await;
    f.expect_totals(&["60"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hours_add_up_to_days_across_a_clock_change() {
    let f = Fixture::new().await;
    let readings = Vec::from_iter((0..=72_i32).map(|hour| (i64::from(hour) * 60, hour * 10)));
    f.write_readings("a", &readings).await;
    let berlin = f.engine.context(Some("d".into()), Zone::parse("Europe/Berlin").unwrap());
    for (target, rest) in [
        ("hours", "INCREASE(v) AS total FROM s PARTITION BY tbname INTERVAL(1h)"),
        ("r", "SUM(total) AS total FROM hours INTERVAL(1d)"),
    ] {
        let sql = format!(
            "CREATE STREAM to_{target} IGNORE EXPIRED 0 FILL_HISTORY 1 INTO {target} AS SELECT _wstart AS w, {rest}"
        );
        f.engine.execute(&f.root, &berlin, &sql).await.unwrap();
    }
    f.expect_totals(&["230", "230", "240"]).await;
    f.write_readings("a", &[(23 * 60 + 30, 235)]).await;
    f.expect_totals(&["235", "225", "240"]).await;
}
