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
        f.write_readings("a", &[(1, 10), (2, 11), (100_000, 50)]).await;
        let select = format!("SELECT _wstart AS w, INCREASE(v) AS total FROM {rest}");
        f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE FILL_HISTORY 1 INTO r AS {select}")).await;
        f.expect_totals(&["1", "39"]).await;
        f.write_readings("a", &[(3, 15)]).await;
        f.expect_totals(&["5", "35"]).await;
        f.write_readings("a", &[(3, 20)]).await;
        f.expect_totals(&["10", "30"]).await;
        f.delete_minute("s", 3).await;
        f.expect_totals(&["1", "39"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_consumption_reaches_past_the_next_values() {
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
async fn a_reading_on_the_hour_counts_before_it_unless_windows_are_closed_left() {
    for (side, totals, shown) in [("", "35", " CLOSED RIGHT"), (" CLOSED LEFT", "15", " CLOSED LEFT")] {
        let f = Fixture::new().await;
        f.write_readings("a", &[(0, 100), (60, 110), (90, 115), (120, 145)]).await;
        let (first, end) = (START_MS + 60 * MINUTE_MS, START_MS + 120 * MINUTE_MS);
        let create = format!(
            "CREATE STREAM st TRIGGER AT_ONCE FILL_HISTORY 1 INTO r AS SELECT _wstart AS w, INCREASE(v) AS total \
             FROM s WHERE ts >= {first} AND ts < {end} INTERVAL(1h)"
        );
        f.sql(&format!("{create}{side}")).await;
        f.expect_totals(&[totals]).await;
        let statement = f.column(&f.root, "SHOW CREATE STREAM st", 1).await.unwrap();
        assert_eq!(statement, [format!("{create}{shown}")]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_with_several_meters_is_reported() {
    let f = Fixture::new().await;
    f.sql("CREATE TABLE keyed (ts TIMESTAMP, device INT PRIMARY KEY, v INT)").await;
    let select = "SELECT _wstart AS w, INCREASE(v) AS total FROM keyed INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM st TRIGGER AT_ONCE INTO r AS {select}")).await;
    for (rows, total, is_reported) in
        [("(@1s, 1, 10) (@2s, 1, 15)", "5", false), ("(@2s, 2, 90)", "80", true)]
    {
        f.sql(&format!("INSERT INTO keyed VALUES {}", rows.replace('@', &format!("{START_MS} + ")))).await;
        f.expect_totals(&[total]).await;
        let message = f.sql("SELECT `message` FROM information_schema.ins_streams").await.concat();
        assert_eq!(message.contains("several devices"), is_reported, "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_says_that_a_counter_goes_on_in_another_table() {
    let f = Fixture::new().await;
    f.write_readings("a", &[(1, 1_000), (2, 1_010)]).await;
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    for (first, is_noted) in [(5, false), (1_020, true)] {
        f.write_readings("b", &[(3, first)]).await;
        let outcome = f.engine.execute(&f.root, &cx, "SELECT CONSUMPTION(v, 50) FROM s GROUP BY k").await;
        let Outcome::Rows(mut result) = outcome.unwrap() else { panic!("no rows") };
        let note = result.take_note();
        result.query.collect().await.unwrap();
        assert_eq!(note().contains("begins after another"), is_noted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_neighbour_survives_a_restart() {
    let f = Fixture::new().await;
    f.write_readings("a", &[(1, 10), (2, 11), (601, 50)]).await;
    let select = "SELECT _wstart AS w, INCREASE(v) AS total FROM s PARTITION BY tbname INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM st TRIGGER MAX_DELAY 1h FILL_HISTORY 1 INTO r AS {select}")).await;
    f.expect_totals(&["1", "39"]).await;
    // The window of the next reading is open, so it still waits at the checkpoint.
    f.write_readings("a", &[(3, 15)]).await;
    f.run_streams().await;
    f.expect_totals(&["5", "35"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_readings_count_with_the_default_options() {
    let f = Fixture::new().await;
    f.write_readings("a", &[(-600, 1), (-500, 4)]).await;
    let select =
        "SELECT _wstart AS w, INCREASE(v) AS total FROM s PARTITION BY tbname INTERVAL(1h) CLOSED LEFT";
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
        ("hours", "INCREASE(v) AS total FROM s PARTITION BY tbname INTERVAL(1h) CLOSED LEFT"),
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
