//! What streams leave out, and the tags of their targets.

use streams::StreamSupervisor;

use super::Fixture;

const HOURLY: &str = "SELECT _wstart AS ts, SUM(v) AS total FROM s PARTITION BY k INTERVAL(1h)";

impl Fixture {
    /// Runs the streams until they have caught up. Each call continues from the checkpoints, as after a restart.
    pub(super) async fn run_streams(&self) {
        let mut supervisor = StreamSupervisor::start(&self.engine);
        self.await_rows("SELECT stream_name FROM information_schema.ins_streams WHERE `lag` > 0", &[]).await;
        supervisor.stop().await;
    }

    /// Rows that were late, untreated and past KEEP, their sum, and skipped results.
    async fn counts(&self, stream: &str) -> [u64; 5] {
        let sql = format!(
            "SELECT expired_rows, untreated_rows, past_keep_rows, ignored_rows, skipped_results \
             FROM information_schema.ins_streams WHERE stream_name = '{stream}'"
        );
        let mut counts = [0; 5];
        for (index, count) in counts.iter_mut().enumerate() {
            *count = self.column(&self.root, &sql, index).await.unwrap()[0].parse().unwrap();
        }
        counts
    }

    /// Writes one row at each of the `minutes` after 1970.
    async fn write_minutes(&self, table: &str, minutes: &[i64]) {
        let rows = String::from_iter(minutes.iter().map(|minute| format!("({}, 1)", minute * 60_000)));
        self.sql(&format!("INSERT INTO {table} USING s TAGS ({}) VALUES {rows}", table.len())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_that_is_closed_right_closes_after_its_end() {
    let f = Fixture::new().await;
    f.sql(&format!("CREATE STREAM h IGNORE EXPIRED 1 INTO hourly AS {HOURLY} CLOSED RIGHT")).await;
    let totals = "SELECT SUM(total) FROM hourly INTERVAL(1h)";
    f.write_minutes("a", &[30, 60, 120]).await;
    f.run_streams().await;
    assert_eq!(f.sql(totals).await, ["2"]);

    // After minute 120, only the first row of the second write is late.
    for minutes in [&[120][..], &[59, 119], &[121]] {
        f.write_minutes("a", minutes).await;
    }
    f.run_streams().await;
    assert_eq!(f.sql(totals).await, ["2", "2"]);
    assert_eq!(f.counts("h").await, [1, 0, 0, 1, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn late_and_untreated_rows_are_counted_once() {
    let f = Fixture::new().await;
    assert_eq!(f.note(&format!("CREATE STREAM h IGNORE EXPIRED 1 INTO hourly AS {HOURLY}")).await, None);
    f.sql(&format!("CREATE STREAM all_rows INTO complete AS {HOURLY}")).await;
    f.write_minutes("a", &[0, 60, 130]).await;
    f.run_streams().await;
    assert_eq!(f.counts("h").await, [0; 5]);

    // The window from minute 120 on is still open. The last write has irregular gaps.
    f.write_minutes("bb", &[10]).await;
    f.write_minutes("bb", &[130]).await;
    f.write_minutes("bb", &[30, 60, 90, 120]).await;
    f.write_minutes("bb", &[100, 101, 119, 125]).await;
    f.run_streams().await;
    assert_eq!([f.counts("h").await, f.counts("all_rows").await], [[6, 0, 0, 6, 0], [0; 5]]);
    assert_eq!(f.sql("SELECT DISTINCT k FROM complete ORDER BY k").await, ["1", "2"]);

    f.sql("PAUSE STREAM h").await;
    f.write_minutes("a", &[140, 141]).await;
    f.write_minutes("ccc", &[142]).await;
    f.sql("RESUME STREAM IGNORE UNTREATED h").await;
    f.write_minutes("a", &[150]).await;
    f.write_minutes("a", &[5]).await;
    for _ in 0..2 {
        f.run_streams().await;
        assert_eq!(f.counts("h").await, [7, 3, 0, 10, 0]);
    }
    let message = f.sql("SELECT message FROM information_schema.ins_streams WHERE stream_name = 'h'").await;
    assert!(message[0].starts_with("ignored 7 late rows"), "{message:?}");
    let exported = f.services.statistics(None).await.unwrap().streams;
    assert_eq!(
        Vec::from_iter(exported.iter().map(|(name, of)| (name.as_str(), of.ignored.rows()))),
        [("all_rows", 0), ("h", 10)]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_before_a_stream_makes_no_row_late() {
    let f = Fixture::new().await;
    f.sql("CREATE KAFKA MAPPING k INTO d.m TABLE 't_${key}' COLUMNS (*)").await;
    let produce = async |key, count| {
        f.produce(&f.root, &vec![(Some(key), r#"{"v":1}"#); count]).await.unwrap().await;
    };
    produce("a", 50_000).await;
    let query = "SELECT _wstart, COUNT(*) AS n FROM m PARTITION BY tbname INTERVAL(1s)";
    for (name, history) in [("fresh", 0), ("filled", 1)] {
        f.sql(&format!("CREATE STREAM {name} TRIGGER AT_ONCE IGNORE EXPIRED 1 FILL_HISTORY {history} INTO {name} AS {query}"))
            .await;
    }
    produce("a", 1).await;
    for round in 1..=2 {
        produce("b", 5).await;
        f.sql(&format!("INSERT INTO t_b (ts, v) VALUES (NOW + {round}s, 1)")).await;
        f.run_streams().await;
        for name in ["fresh", "filled"] {
            assert_eq!(f.counts(name).await, [0; 5]);
            let total = f.sql(&format!("SELECT SUM(n) FROM {name} WHERE tag_tbname = 't_b'")).await;
            assert_eq!(total, f.sql("SELECT COUNT(*) FROM t_b").await);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_results_that_the_target_cannot_hold_are_counted() {
    let f = Fixture::new().await;
    f.sql("CREATE DATABASE recent VGROUPS 1 KEEP 30d").await;
    f.sql("CREATE STABLE narrow (ts TIMESTAMP, digits VARCHAR(1)) TAGS (k INT)").await;
    f.sql("CREATE STREAM short INTO recent.r AS SELECT ts, v FROM s").await;
    f.sql("CREATE STREAM text INTO narrow AS SELECT ts, v FROM s").await;
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (NOW - 40d, 10) (NOW - 35d, 20) (NOW - 31d, 30) (NOW, 4)")
        .await;
    f.sql("INSERT INTO a VALUES (NOW - 1d, 5)").await;
    f.run_streams().await;
    assert_eq!([f.counts("short").await, f.counts("text").await], [[0, 0, 3, 3, 0], [0, 0, 0, 0, 3]]);

    let create = |name: &str, option: &str, database: &str| {
        format!("CREATE STREAM {name} {option} INTO {database}.{name} AS {HOURLY}")
    };
    let note = f.note(&create("p", "", "d")).await.unwrap();
    assert!(note.contains("5 stored rows") && note.contains("FILL_HISTORY 1"), "{note}");
    assert_eq!(f.note(&create("q", "FILL_HISTORY 1", "d")).await, None);
    let note = f.note(&create("o", "FILL_HISTORY 1", "recent")).await.unwrap();
    assert!(note.contains("3 stored rows") && note.contains("KEEP"), "{note}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_tag_grows_with_the_source() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE air (ts TIMESTAMP, v INT) TAGS (station VARCHAR(2))").await;
    for (name, keys) in [("by_station", "station"), ("by_table", "tbname, station")] {
        let query = format!("SELECT COUNT(*) FROM air PARTITION BY {keys} INTERVAL(1h)");
        f.sql(&format!("CREATE STREAM {name} TRIGGER AT_ONCE INTO {name} AS {query}")).await;
    }
    f.sql("ALTER STABLE air MODIFY TAG station VARCHAR(20)").await;
    f.sql("INSERT INTO x USING air TAGS ('ab') VALUES (0, 1) y USING air TAGS ('a long name') VALUES (0, 1)")
        .await;
    f.run_streams().await;
    for name in ["by_station", "by_table"] {
        assert_eq!(
            f.sql(&format!("SELECT station FROM {name} ORDER BY station")).await,
            ["a long name", "ab"]
        );
        assert_eq!(f.counts(name).await, [0; 5]);
    }
    assert_eq!(f.sql("SELECT DISTINCT status FROM information_schema.ins_streams").await, ["ready"]);
}
