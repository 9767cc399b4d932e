//! Streams whose source rows expire. Each run continues from the checkpoints, as after a restart.

mod acceptance;
mod changes;
mod loss;
mod readings;
mod renames;
mod upgrade;
mod variable;

use model::Clock as _;
use streams::StreamSupervisor;

use super::Fixture;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const DAILY: &str = "PARTITION BY tbname, k INTERVAL(1d)";
const SHARED: &str = "PARTITION BY k INTERVAL(1d)";

/// Has the source `raw.m`, and writes results to `d.r`. Days count from today.
struct Meters {
    f: Fixture,
    start_ms: i64,
}

impl Meters {
    async fn new() -> Self {
        let f = Fixture::new().await;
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
        // Before noon, yesterday's noon is more recent than the shortest KEEP allows.
        let hours = ((self.start_ms - self.time(day, 12)) / HOUR_MS).max(24);
        self.f.sql(&format!("ALTER {what} KEEP {hours}h")).await;
    }

    /// Deletes the days before `day`, as far as the streams allow once they have caught up.
    async fn expire(&self, what: &str, day: i64) {
        self.f.sql("FLUSH DATABASE raw").await;
        self.keep_from(what, day).await;
        self.trim().await;
    }

    async fn trim(&self) {
        let mut supervisor = StreamSupervisor::start(&self.f.engine);
        self.f.sql("TRIM DATABASE raw").await;
        supervisor.stop().await;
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
        self.results().await
    }

    async fn results(&self) -> String {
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
