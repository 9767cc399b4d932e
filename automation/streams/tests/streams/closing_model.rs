//! Streams without options against a model of "Closing windows" in `docs/create-stream.md`. `STREAM_SEED=N` replays one seed,
//! and `STREAM_SEEDS=N` runs that many.
//!
//! The model counts in minutes. The clock shows a few seconds past the minute, so that the test's own duration decides nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Clock as _;
use routing::SystemClock;
use streams::StreamSupervisor;

use super::Fixture;
use super::random::{Random, seeds};

const MINUTE_MS: i64 = 60_000;
const START: i64 = 30_000_000;
/// The length of an interval. A session's gap is half a minute shorter.
const LENGTH: i64 = 10;
/// The clock advances by this much. It is no divisor of [`LENGTH`], so no silence ends within the error of a step.
const STEP: i64 = 3;
const STEPS: i64 = 16;
/// The name, the tag, how far the clock is ahead, and after how many steps the rows are uploaded.
const DEVICES: [(&str, i64, i64, i64); 6] = [
    ("punctual", 1, 0, 1),
    ("batched", 1, 0, 3),
    ("lagging", 2, -7, 1),
    ("pausing", 2, 0, 1),
    ("ahead", 3, 480, 2),
    ("behind", 3, -500_000, 1),
];
/// Their history is loaded one after the other.
const LOADED: [&str; 2] = ["old", "older"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Keys {
    None,
    Tag,
    Table,
}

#[derive(Default)]
struct Table {
    tag: i64,
    rows: BTreeSet<i64>,
    advanced: i64,
}

/// The number of rows by partition and start.
type Results = BTreeMap<(String, i64), usize>;

#[derive(Debug)]
struct Stream {
    keys: Keys,
    is_session: bool,
    results: Results,
}

impl Stream {
    fn select(&self) -> String {
        let (part, keys) = match self.keys {
            Keys::None => ("''", ""),
            Keys::Tag => ("CAST(k AS VARCHAR(8))", "PARTITION BY k"),
            Keys::Table => ("tbname", "PARTITION BY tbname"),
        };
        let window = if self.is_session { "SESSION(ts, 570s)" } else { "INTERVAL(10m)" };
        format!("SELECT _wstart AS w, COUNT(*) AS n, CONCAT({part}, ':') AS part FROM s {keys} {window}")
    }

    /// Writes the closed windows. Returns those whose result has changed.
    fn update(&mut self, tables: &BTreeMap<&str, Table>, now: i64) -> Vec<(String, i64)> {
        let mut partitions = BTreeMap::<String, Vec<(i64, &str)>>::new();
        for (name, table) in tables {
            let part = match self.keys {
                Keys::None => String::new(),
                Keys::Tag => table.tag.to_string(),
                Keys::Table => (*name).to_owned(),
            };
            partitions.entry(part).or_default().extend(table.rows.iter().map(|row| (*row, *name)));
        }
        let mut changed = Vec::new();
        for (part, mut rows) in partitions {
            rows.sort_unstable();
            let is_session = self.is_session;
            let is_joined =
                |a: i64, b: i64| if is_session { b - a < LENGTH } else { a / LENGTH == b / LENGTH };
            for window in rows.chunk_by(|a, b| is_joined(a.0, b.0)) {
                let (first, last) = (window[0].0, window[window.len() - 1].0);
                let start = if is_session { first } else { first - first % LENGTH };
                let end = if is_session { last + LENGTH } else { start + LENGTH };
                let has_passed = |table: &Table| {
                    table.rows.last() >= Some(&end) || (end <= now && table.advanced + LENGTH <= now)
                };
                if window.iter().all(|(_, name)| has_passed(&tables[name])) {
                    self.results.retain(|(of, key), _| *of != part || !(start + 1..=last).contains(key));
                    if self
                        .results
                        .insert((part.clone(), start), window.len())
                        .is_some_and(|n| n != window.len())
                    {
                        changed.push((part.clone(), start));
                    }
                }
            }
        }
        changed
    }
}

struct Run {
    f: Fixture,
    now: i64,
    tables: BTreeMap<&'static str, Table>,
    streams: Vec<Stream>,
}

impl Run {
    async fn write(&mut self, uploads: &[(&'static str, i64, Vec<i64>)]) {
        let mut sql = "INSERT INTO".to_owned();
        for (name, tag, rows) in uploads.iter().filter(|(.., rows)| !rows.is_empty()) {
            let table = self.tables.entry(name).or_default();
            if rows.last() > table.rows.last() {
                table.advanced = self.now;
            }
            table.tag = *tag;
            table.rows.extend(rows);
            let values = String::from_iter(rows.iter().map(|row| format!("({}, 1)", row * MINUTE_MS)));
            sql += &format!(" {name} USING s TAGS ({tag}) VALUES {values}");
        }
        self.f.sql(&sql).await;
        self.f.await_rows("SELECT DISTINCT `lag` FROM information_schema.ins_streams", &["0"]).await;
        self.check().await;
    }

    async fn pass(&mut self, minutes: i64) {
        self.now += minutes;
        let clock = self.f.engine.clock();
        clock.advance_ns(self.now * MINUTE_MS * 1_000_000 - clock.now_ns());
        self.check().await;
    }

    async fn check(&mut self) {
        for (number, stream) in self.streams.iter_mut().enumerate() {
            for (part, start) in stream.update(&self.tables, self.now) {
                let may_change = stream.keys != Keys::Table || part == "pausing";
                assert!(may_change, "{part} has a second result for {start}");
            }
            let text =
                |((part, start), n): (&(String, i64), &usize)| format!("{part}:{}:{n}", start * MINUTE_MS);
            let mut expected = Vec::from_iter(stream.results.iter().map(text));
            expected.sort();
            let sql = lines(&format!("results.r{number}"));
            self.f.await_rows(&sql, &Vec::from_iter(expected.iter().map(String::as_str))).await;
        }
    }
}

fn lines(from: &str) -> String {
    let line = "CONCAT(part, CAST(CAST(w AS BIGINT) AS VARCHAR(20)), ':', CAST(n AS VARCHAR(8)))";
    format!("SELECT {line} AS line FROM {from} ORDER BY line")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_closes_when_each_of_its_tables_has_passed_it() {
    for seed in seeds("STREAM_SEED") {
        let clock = Arc::new(SystemClock::simulated(START * MINUTE_MS * 1_000_000));
        let f = Fixture::open_with_clock(tempfile::tempdir().unwrap(), Arc::new(wal::StdDisk), clock, |_| {});
        let f = Box::pin(f).await;
        // With one vgroup, the rows of a step arrive together.
        f.sql("CREATE DATABASE d VGROUPS 1").await;
        f.sql("CREATE DATABASE results VGROUPS 1").await;
        f.sql("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
        let kinds = [
            (Keys::Table, false),
            (Keys::Tag, false),
            (Keys::None, false),
            (Keys::Table, true),
            (Keys::Tag, true),
        ];
        let streams =
            Vec::from(kinds.map(|(keys, is_session)| Stream { keys, is_session, results: Results::new() }));
        for (number, stream) in streams.iter().enumerate() {
            f.sql(&format!("CREATE STREAM s{number} INTO results.r{number} AS {}", stream.select())).await;
        }
        let mut supervisor = StreamSupervisor::start(&f.engine);
        let (mut run, mut random) = (Run { f, now: START, tables: BTreeMap::new(), streams }, Random(seed));

        for name in LOADED {
            let rows = (START - 200..START - 100).filter(|_| random.index(6) == 0);
            run.write(&[(name, 4, rows.collect())]).await;
        }
        let pause = random.within(2..8);
        for step in 1..=STEPS {
            run.pass(STEP).await;
            let uploads = DEVICES.into_iter().filter(|(name, .., period)| {
                step % period == 0 && !(*name == "pausing" && (pause..pause + 5).contains(&step))
            });
            let uploads = Vec::from_iter(uploads.map(|(name, tag, ahead, period)| {
                // The last row keeps each pause shorter than a window.
                let minutes = (run.now - period * STEP + 1..run.now).filter(|_| random.index(2) == 0);
                (name, tag, Vec::from_iter(minutes.chain([run.now]).map(|minute| minute + ahead)))
            }));
            run.write(&uploads).await;
            // It has rows for a window that its silence has closed.
            if step == pause + 4 {
                run.write(&[("pausing", 2, vec![START + (pause - 1) * STEP + 1])]).await;
            }
        }

        run.pass(600).await;
        for (number, stream) in run.streams.iter().enumerate() {
            let expected = run.f.sql(&lines(&format!("({})", stream.select()))).await;
            assert_eq!(
                run.f.sql(&lines(&format!("results.r{number}"))).await,
                expected,
                "seed {seed}: {stream:?}"
            );
        }
        supervisor.stop().await;
    }
}
