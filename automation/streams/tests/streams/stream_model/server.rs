//! The node under test, on a simulated clock. It has the source `raw.m`, and the targets in `d`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::service::ServiceHooks as _;
use futures::TryStreamExt as _;
use model::Clock as _;
use model::horizon::StoredHorizons;
use node::restore::{finish_restore, plan_restore};
use routing::{FileRange, SystemClock};
use stored_types::pb::horizons as pb;
use stored_types::v2::decode;
use streams::StreamSupervisor;
use tempfile::TempDir;

use super::power::{RebootedDisk, Snapshot};
use super::results::{FinalHours, Row};
use super::source::{BUCKET_HOURS, CHILD, Change, KeepOf, Rows, Source, TABLES};
use super::stream::{STREAMS, Window};
use super::windows::window_of;
use crate::Fixture;

const HOUR_MS: i64 = 3_600_000;
/// Hour 0 is 2100-01-01. A restore reads the system's clock, which must not be later.
const START_MS: i64 = 4_102_444_800_000;
const PAST_THE_HOUR_MS: i64 = 600_000;
/// Each poll plans a query, so frequent ones take much of the CPU in a debug build.
const LAG_POLL_PERIOD: Duration = Duration::from_millis(100);

pub(super) struct Server {
    /// `None` during a restart.
    fixture: Option<Fixture>,
    power_losses: u64,
    seed: u64,
    history: Vec<String>,
}

impl Server {
    /// Creates the tables of `source`, which has no rows yet.
    pub async fn start(seed: u64, source: &Source) -> Self {
        let fixture = open(tempfile::tempdir().unwrap(), clock_ns(source.now), 0).await;
        let mut server = Self { fixture: Some(fixture), power_losses: 0, seed, history: Vec::new() };
        let keep = source.keep(KeepOf::Database);
        // With one vgroup, a kill cannot leave a part of a write.
        // All past results are in the current bucket, so a short KEEP only hides them.
        server.run("CREATE DATABASE d VGROUPS 1 DURATION 365d KEEP 36500").await;
        server.run(&format!("CREATE DATABASE raw VGROUPS 2 DURATION {BUCKET_HOURS}h KEEP {keep}h")).await;
        server.run("CREATE STABLE raw.m (ts TIMESTAMP, v INT) TAGS (k INT)").await;
        for table in 0..TABLES {
            server.run(&format!("CREATE TABLE raw.t{table} USING raw.m TAGS (0)")).await;
        }
        server
    }

    fn fixture(&self) -> &Fixture {
        self.fixture.as_ref().unwrap()
    }

    /// Adds a comment to the history.
    pub fn note(&mut self, text: &str) {
        self.history.push(format!("-- {text}"));
    }

    pub async fn run(&mut self, sql: &str) {
        self.history.push(format!("{sql};"));
        self.fixture().sql(sql).await;
    }

    pub async fn change(&mut self, change: &Change) {
        self.note(&format!("{change:?}"));
        let fixture = self.fixture();
        if let Err(error) = fixture.try_sql(&fixture.root, &sql_of(change)).await {
            // The database's KEEP was at its minimum already.
            assert_eq!(error.code(), model::Code::OptionsNotChanged, "{error}");
        }
    }

    pub fn set_clock(&mut self, hour: i64) {
        self.note(&format!("hour {hour}"));
        let clock = self.fixture().engine.clock();
        clock.advance_ns(clock_ns(hour) - clock.now_ns());
    }

    /// Flushes the source, which also deletes what is due. A restart or restore has paused deletion until then.
    pub async fn flush(&mut self) {
        self.fixture().engine.clock().end_grace();
        self.run("FLUSH DATABASE raw").await;
    }

    pub async fn trim(&mut self, trim: &str) {
        self.flush().await;
        self.run(trim).await;
    }

    /// Waits until the streams have advanced their horizons.
    pub async fn await_horizons(&self) {
        self.fixture().engine.clock().end_grace();
        assert_eq!(self.fixture().services.await_horizons("raw").await.unwrap(), None);
    }

    pub fn start_streams(&self) -> StreamSupervisor {
        StreamSupervisor::start(&self.fixture().engine)
    }

    pub async fn await_lag_0(&self) {
        let sql = "SELECT `lag` FROM information_schema.ins_streams";
        let caught_up = async {
            let is_done = |lags: Vec<String>| !lags.is_empty() && lags.iter().all(|lag| lag == "0");
            while !is_done(self.fixture().sql(sql).await) {
                tokio::time::sleep(LAG_POLL_PERIOD).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(1), caught_up).await.expect(sql);
    }

    /// Waits until each stream has stored that this hour of the first table is final. Its `lag` reaches 0 before that.
    pub async fn await_final(&self, hour: i64) {
        let stored = async {
            for number in 0..STREAMS.len() {
                while !self.final_hours(number).await[0].as_ref().is_some_and(|hours| hours.contains(&hour)) {
                    tokio::time::sleep(LAG_POLL_PERIOD).await;
                }
            }
        };
        tokio::time::timeout(Duration::from_mins(1), stored).await.expect("the hour must become final");
    }

    pub async fn await_rows(&self, sql: &str, expected: &[&str]) {
        self.fixture().await_rows(sql, expected).await;
    }

    /// The `min_time` in the checkpoint of the only stream.
    pub async fn stored_min_time(&self) -> Option<i64> {
        self.fixture().engine.mnode().streams().await.unwrap()[0].progress.min_time
    }

    /// Replaces it. The stream must not be running.
    pub async fn store_min_time(&self, min_time: Option<i64>) {
        let mnode = self.fixture().engine.mnode();
        let id = mnode.streams().await.unwrap()[0].id;
        let mut stream = mnode.claim_stream(id).await.unwrap();
        stream.progress.min_time = min_time;
        mnode.checkpoint_stream(id, stream.epoch, stream.progress).await.unwrap();
    }

    /// Waits until the window of `s0` that begins at `start` has `count` rows.
    pub async fn await_count(&self, start: i64, count: usize) {
        let (sql, count) = (format!("SELECT n FROM r0 WHERE w = {}", time_ms(start)), count.to_string());
        self.fixture().await_rows(&sql, &[count.as_str()]).await;
    }

    /// The stored final ranges of a stream.
    pub async fn final_hours(&self, number: usize) -> FinalHours {
        let f = self.fixture();
        let target = f.engine.metadata().stream(&format!("s{number}")).unwrap().target_uid;
        let sql = format!(
            "SELECT chunk FROM _executor.stream_horizons_{:x} ORDER BY row_key DESC LIMIT 1",
            target.0
        );
        let hex = f.try_sql(&f.root, &sql).await.unwrap_or_default().concat();
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        let stored: StoredHorizons = decode::<pb::StoredHorizons, _>(&Vec::from_iter(bytes)).unwrap();
        let hour = |time_ms: i64| (time_ms - START_MS + HOUR_MS - 1).div_euclid(HOUR_MS);
        // The range of an INTERVAL can end within its last window.
        let length = if let Window::Interval(hours) = STREAMS[number].window { hours } else { 1 };
        std::array::from_fn(|table| {
            let own =
                stored.tables.iter().find(|of| table_of(&of.name) == Some(table)).and_then(|of| of.range);
            let range = stored.shared.or(own)?;
            Some(hour(range.first)..window_of(hour(range.last_inclusive + 1) - 1, length).end)
        })
    }

    /// The column `total` of a target by the hour in `w`, added up over its children.
    pub async fn totals(&self, target: &str) -> BTreeMap<i64, i64> {
        let (f, sql) = (self.fixture(), format!("SELECT CAST(w AS BIGINT), total FROM {target}"));
        let mut totals = BTreeMap::<i64, i64>::new();
        for [start, total] in f.rows(&f.root, &sql, [0, 1]).await.unwrap() {
            *totals.entry(hour_of(&start)).or_default() += total.parse::<i64>().unwrap();
        }
        totals
    }

    pub async fn source_rows(&self) -> Rows {
        let f = self.fixture();
        let rows =
            f.rows(&f.root, "SELECT tbname, CAST(ts AS BIGINT), v FROM raw.m", [0, 1, 2]).await.unwrap();
        let mut parsed = Rows::new();
        for [table, time, value] in rows {
            parsed.insert((table_of(&table).unwrap(), hour_of(&time)), value.parse().unwrap());
        }
        parsed
    }

    /// The sorted results of a stream.
    pub async fn results(&self, number: usize) -> Vec<Row> {
        let (f, sql) = (self.fixture(), STREAMS[number].results_sql(number));
        let mut results = Vec::new();
        for [start, end, table, tag, count, total] in f.rows(&f.root, &sql, [0, 1, 2, 3, 4, 5]).await.unwrap()
        {
            results.push(Row {
                table: table_of(&table),
                start: hour_of(&start),
                end: hour_of(&end),
                tag: tag.parse().unwrap(),
                count: count.parse().unwrap(),
                total: (!total.is_empty()).then(|| total.parse().unwrap()),
            });
        }
        results.sort_unstable();
        results
    }

    /// Takes a backup, and restores it into a new directory.
    pub async fn restored_copy(&self) -> TempDir {
        let (f, dir) = (self.fixture(), tempfile::tempdir().unwrap());
        let backup = f.engine.begin_backup(&f.root, false).await.unwrap();
        let plan = plan_restore(std::slice::from_ref(backup.listing()), None).unwrap();
        for planned in &plan.files {
            let range =
                FileRange { file: planned.file, offset: 0, len: backup.listing().files[planned.file].len };
            let chunks = f.engine.read_backup(&f.root, backup.id(), range).await.unwrap();
            let chunks: Vec<Bytes> = chunks.try_collect().await.unwrap();
            let content: Vec<u8> = chunks.concat();
            let path = dir.path().join(&planned.path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        finish_restore(dir.path(), &plan).await.unwrap();
        dir
    }

    /// Closes the node, and opens `other` or the same directory.
    pub async fn restart(&mut self, other: Option<TempDir>) {
        let (dir, now_ns) = self.close().await;
        self.fixture = Some(open(other.unwrap_or(dir), now_ns, self.power_losses).await);
    }

    /// The files of the source, and with `with_checkpoints` those of the mnode.
    pub async fn snapshot(&self, with_checkpoints: bool) -> Snapshot {
        let f = self.fixture();
        let (root, vgroups) = (f._dir.path(), f.sql("SHOW raw.VGROUPS").await);
        let mut dirs = Vec::from_iter(vgroups.iter().map(|vgroup| root.join("vnode").join(vgroup)));
        dirs.extend(with_checkpoints.then(|| root.join("mnode")));
        Snapshot::take(&dirs)
    }

    /// Restarts as after a power loss that has left `durable`.
    pub async fn restart_from(&mut self, durable: Snapshot) {
        let (dir, now_ns) = self.close().await;
        durable.put_back();
        self.power_losses += 1;
        self.fixture = Some(open(dir, now_ns, self.power_losses).await);
    }

    /// Returns the directory and the clock's time.
    async fn close(&mut self) -> (TempDir, i64) {
        let fixture = self.fixture.take().unwrap();
        let now_ns = fixture.engine.clock().now_ns();
        (fixture.close().await, now_ns)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\nreplay with STREAM_SEED={}", self.history.join("\n"), self.seed);
        }
    }
}

async fn open(dir: TempDir, now_ns: i64, power_losses: u64) -> Fixture {
    let clock = Arc::new(SystemClock::simulated(now_ns));
    Fixture::open_with_clock(dir, Arc::new(RebootedDisk { power_losses }), clock, |_| {}).await
}

fn sql_of(change: &Change) -> String {
    match change {
        Change::Write(rows) => {
            let rows = rows
                .iter()
                .map(|(&(table, hour), value)| format!(" raw.t{table} VALUES ({}, {value})", time_ms(hour)));
            format!("INSERT INTO{}", String::from_iter(rows))
        }
        Change::Delete(only, hours) => {
            let table = only.map_or_else(|| "m".to_owned(), |table| format!("t{table}"));
            let (first, last) = (time_ms(*hours.start()), time_ms(*hours.end()));
            format!("DELETE FROM raw.{table} WHERE ts >= {first} AND ts <= {last}")
        }
        Change::Retag(table, tag) => format!("ALTER TABLE raw.t{table} SET TAG k = {tag}"),
        Change::Keep(of, hours) => {
            let keep = if *hours == 0 { "0".to_owned() } else { format!("{hours}h") };
            match of {
                KeepOf::Database => format!("ALTER DATABASE raw KEEP {keep}"),
                KeepOf::Stable => format!("ALTER STABLE raw.m KEEP {keep}"),
                KeepOf::Child => format!("ALTER TABLE raw.t{CHILD} KEEP {keep}"),
            }
        }
    }
}

const fn time_ms(hour: i64) -> i64 {
    START_MS + hour * HOUR_MS
}

const fn clock_ns(hour: i64) -> i64 {
    (time_ms(hour) + PAST_THE_HOUR_MS) * 1_000_000
}

fn hour_of(time_ms: &str) -> i64 {
    let since_ms = time_ms.parse::<i64>().unwrap() - START_MS;
    assert_eq!(since_ms % HOUR_MS, 0, "{time_ms}");
    since_ms / HOUR_MS
}

fn table_of(name: &str) -> Option<usize> {
    name.strip_prefix('t').map(|index| index.parse().unwrap())
}
