//! Recomputing the range that a change affects turns the old result of a stream's query into the new one.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use arrow::record_batch::RecordBatch;
use model::Value;
use query::ast::Query;
use query::source::TimeRange;
use query::stream::{Cover, FittedPlan, Segment, WindowKind, value_at};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::store::Store;
use crate::stream_targets::{fitted, rows};

const TABLES: [&str; 3] = ["a", "b", "c"];
const SLOTS: i64 = 48;
const HOUR: i64 = 3_600_000;

/// The values of `v` and `state`, by table and timestamp.
type Data = BTreeMap<(&'static str, i64), [Option<i64>; 2]>;
/// Result rows by child table and timestamp.
type Target = BTreeMap<(String, i64), Vec<Value>>;

/// Rows lie at `origin + slot * step`.
#[derive(Clone, Copy)]
struct Timeline {
    zone: &'static str,
    origin: i64,
    step: i64,
}

const SECONDS: Timeline = Timeline { zone: "UTC", origin: -10_000, step: 1_000 };

impl Timeline {
    fn range(self, first: i64, last: i64) -> TimeRange {
        TimeRange { first: self.origin + first * self.step, last_inclusive: self.origin + last * self.step }
    }

    /// Inserts, updates and deletes rows in `range`.
    fn change(self, data: &mut Data, range: TimeRange, rng: &mut StdRng) {
        for table in TABLES {
            for time in (range.first..=range.last_inclusive).step_by(self.step.try_into().unwrap()) {
                if rng.random_bool(0.45) {
                    data.remove(&(table, time));
                } else {
                    data.insert(
                        (table, time),
                        [10, 2].map(|n| rng.random_bool(0.7).then(|| rng.random_range(0..n))),
                    );
                }
            }
        }
    }

    fn store(self, data: &Data) -> Store {
        let mut insert = String::from("INSERT INTO");
        for ((table, time), values) in data {
            let [v, state] = values.map(|value| value.map_or("NULL".to_owned(), |value| value.to_string()));
            write!(insert, " {table} VALUES ({time},{v},{state})").unwrap();
        }
        let mut store = Store::with(
            self.zone,
            &[
                "CREATE STABLE s (ts TIMESTAMP, v INT, state INT) TAGS (g INT, site VARCHAR(8))",
                "CREATE TABLE a USING s TAGS (1,'x') b USING s TAGS (1,'y') c USING s TAGS (NULL,'y')",
                &insert,
            ],
        );
        store.set_batch_rows(64);
        store
    }
}

fn each_row(
    store: &Store,
    plan: &FittedPlan,
    query: Query,
    mut visit: impl FnMut(&str, &RecordBatch, usize),
) {
    for batch in store.answer(query).unwrap().batches {
        for run in plan.partitions(&batch).unwrap() {
            let child = plan.child(&batch, run.start).unwrap();
            run.for_each(|row| visit(&child.name, &batch, row));
        }
    }
}

fn results(store: &Store, plan: &FittedPlan, query: Query) -> Target {
    let mut target = Target::new();
    each_row(store, plan, query, |child, batch, row| {
        let values =
            batch.columns()[..plan.columns().len()].iter().map(|c| value_at(c, row).unwrap()).collect();
        let key = (child.to_owned(), plan.window_of(batch, row).unwrap().0);
        assert_eq!(target.insert(key, values), None, "two results have one key");
    });
    target
}

/// The INTERVAL windows, or the rows of a projection, that overlap `dirty`.
fn cover(plan: &FittedPlan, dirty: TimeRange) -> Cover {
    plan.cover_starts(plan.starts(dirty)).unwrap()
}

/// Doubles the probed range until the affected results of `child` are known.
fn probe(store: &Store, plan: &FittedPlan, child: &str, dirty: TimeRange, step: i64) -> Cover {
    let (mut source, mut margin) = (dirty, step);
    loop {
        let mut segments: Vec<Segment> = Vec::new();
        each_row(store, plan, plan.probe(None, source), |name, batch, row| {
            segments.extend((name == child).then(|| plan.segment(batch, row).unwrap()));
        });
        let reach = plan.reach(dirty, source, &segments);
        let is_far = margin > SLOTS * step;
        match (reach.first, reach.last_inclusive) {
            (Some(first), Some(last_inclusive)) => {
                return Cover { source, keys: TimeRange { first, last_inclusive } };
            }
            (None, _) => source.first = if is_far { i64::MIN } else { dirty.first - margin },
            (_, None) => {
                source.last_inclusive = if is_far { i64::MAX } else { dirty.last_inclusive + margin }
            }
        }
        margin *= 2;
    }
}

fn affected(
    store: &Store,
    plan: &FittedPlan,
    target: &Target,
    child: &str,
    dirty: TimeRange,
    step: i64,
) -> Cover {
    match plan.window() {
        WindowKind::Rows | WindowKind::Interval => cover(plan, dirty),
        WindowKind::Count { size, slide } => {
            let earlier = target.keys().rev().filter(|(name, time)| name == child && *time < dirty.first);
            let start =
                earlier.map(|(_, time)| *time).nth(usize::try_from(size.div_ceil(slide)).unwrap() - 1);
            let keys = TimeRange { first: start.unwrap_or(i64::MIN), ..TimeRange::ALL };
            Cover { source: keys, keys }
        }
        _ => probe(store, plan, child, dirty, step),
    }
}

/// Floating-point sums depend on the order of their terms.
fn comparable<'r>(rows: impl IntoIterator<Item = &'r Vec<Value>>) -> Vec<String> {
    rows.into_iter().map(|row| row.iter().map(|value| format!("{value} ")).collect()).collect()
}

/// `select` has its key first, so that its rows are those of the target.
fn check(timeline: Timeline, options: &str, select: &str) {
    let mut rng = StdRng::seed_from_u64(select.bytes().map(u64::from).sum());
    let mut data = Data::new();
    timeline.change(&mut data, timeline.range(0, SLOTS), &mut rng);
    let mut store = timeline.store(&data);
    let plan = fitted(&store, &format!("INTO out {options} AS {select}")).unwrap();
    let mut target = results(&store, &plan, plan.query(None, TimeRange::ALL));
    let (mut ours, mut batch) =
        (comparable(target.values()), comparable(&rows(&store.query(select).unwrap())));
    ours.sort();
    batch.sort();
    assert!(!batch.is_empty(), "{select}");
    assert_eq!(ours, batch, "{select}");

    let engine = store.engine.clone();
    for _ in 0..6 {
        let first = rng.random_range(-1..=SLOTS);
        let dirty = timeline.range(first, first + rng.random_range(0..3));
        timeline.change(&mut data, dirty, &mut rng);
        store = timeline.store(&data);
        store.engine = engine.clone();
        let expected = results(&store, &plan, plan.query(None, TimeRange::ALL));
        let mut children: Vec<String> =
            target.keys().chain(expected.keys()).map(|key| key.0.clone()).collect();
        children.sort();
        children.dedup();
        for child in children {
            let Cover { source, keys } = affected(&store, &plan, &target, &child, dirty, timeline.step);
            let is_owned = |(name, time): &(String, i64)| *name == child && keys.contains(*time);
            target.retain(|key, _| !is_owned(key));
            let fresh = results(&store, &plan, plan.query(None, source));
            target.extend(fresh.into_iter().filter(|(key, _)| is_owned(key)));
        }
        assert!(target.keys().eq(expected.keys()), "{select} {dirty:?}\n{target:?}\n{expected:?}");
        assert_eq!(comparable(target.values()), comparable(expected.values()), "{select} {dirty:?}");
    }
}

#[test]
fn projections() {
    check(SECONDS, "", "SELECT * FROM s");
    check(
        SECONDS,
        "TAGS (g)",
        "SELECT ts, v * 2, tbname t FROM s m WHERE m.v > 2 OR site = 'x' PARTITION BY g",
    );
    check(SECONDS, "", "SELECT _rowts, v FROM a PARTITION BY state");
}

#[test]
fn intervals() {
    for select in [
        "SELECT _wstart, _wend, COUNT(*), SUM(v) + 1, STDDEV(v), SPREAD(ts) FROM s INTERVAL(5s, 2s)",
        "SELECT _wstart, g, AVG(v) FROM s PARTITION BY 2 INTERVAL(7s) SLIDING(3s) HAVING COUNT(v) > 3",
        "SELECT _wstart, IRATE(v), LEASTSQUARES(v, 1, 1), MODE(v) FROM s PARTITION BY tbname INTERVAL(4s)",
        "SELECT _wstart, IRATE(v) FROM a INTERVAL(4s) SLIDING(1s)",
        "SELECT _wstart, PERCENTILE(v, 50), COUNT(DISTINCT v) FROM a WHERE ts >= 3500 INTERVAL(6s)",
        "SELECT _wstart, LAST(*) FROM s PARTITION BY tbname, state INTERVAL(5s) FILL(NONE)",
        "SELECT _wstart, _wend, COUNT(*), SUM(v) FROM s PARTITION BY tbname INTERVAL(2s) CLOSED RIGHT",
        "SELECT _wstart, SUM(v) FROM s INTERVAL(5s, 1s) SLIDING(2s) CLOSED RIGHT",
    ] {
        check(SECONDS, "", select);
    }
}

#[test]
fn calendar_intervals() {
    // From 2024-03-26 across a clock change, and from 2023-12-01 across months of all lengths.
    let days = Timeline { zone: "Europe/Berlin", origin: 1_711_411_200_000, step: 5 * HOUR };
    let months = Timeline { zone: "America/New_York", origin: 1_701_388_800_000, step: 101 * HOUR };
    for (timeline, window) in [
        (days, "INTERVAL(1d)"),
        (days, "INTERVAL(1d) CLOSED RIGHT"),
        (days, "INTERVAL(2d, 150m) SLIDING(7h)"),
        (months, "INTERVAL(1n, 26d)"),
        (months, "INTERVAL(1n) SLIDING(17h)"),
    ] {
        check(timeline, "", &format!("SELECT _wstart, _wend, COUNT(*), SUM(v) FROM s {window}"));
    }
}

#[test]
fn sessions() {
    check(SECONDS, "", "SELECT _wstart, _wend, COUNT(*) FROM s WHERE v > 4 SESSION(ts, 1s)");
    let select =
        "SELECT _wstart, TWA(v), ELAPSED(ts) FROM s PARTITION BY tbname SESSION(ts, 2s) HAVING COUNT(*) > 1";
    check(SECONDS, "", select);
}

#[test]
fn states() {
    for window in ["(state)", "(state, 1)", "(state, 2)", "(state, 2, 0)", "(state, 1) TRUE_FOR(3s)"] {
        check(
            SECONDS,
            "",
            &format!("SELECT _wstart, _wend, state, COUNT(*), SUM(v) FROM a STATE_WINDOW{window}"),
        );
    }
    check(SECONDS, "", "SELECT _wstart, MAX(v), ts FROM s PARTITION BY tbname STATE_WINDOW(state)");
}

#[test]
fn events() {
    let select = "SELECT _wstart, _wend, SUM(v) FROM s PARTITION BY tbname EVENT_WINDOW START WITH v > 4 END WITH state = 1";
    check(SECONDS, "", select);
    check(SECONDS, "", &format!("{select} TRUE_FOR(COUNT 2)"));
}

#[test]
fn counts() {
    for select in [
        "SELECT _wstart, _wend, SUM(v) FROM s PARTITION BY tbname COUNT_WINDOW(3)",
        "SELECT _wstart, _wend, SUM(v) FROM a COUNT_WINDOW(5, 2, v) HAVING SUM(v) > 12",
    ] {
        check(SECONDS, "", select);
    }
}

#[test]
fn added_columns_do_not_change_which_windows_selectors_return() {
    for (options, select) in [
        ("TAGS (site)", "SELECT _wstart, LAST(v) FROM s PARTITION BY tbname INTERVAL(2s)"),
        ("", "SELECT _wstart, LAST(v) FROM s PARTITION BY tbname, g + 1 INTERVAL(2s)"),
        ("", "SELECT _wstart, LAST(v), site FROM s PARTITION BY tbname INTERVAL(2s)"),
        ("SUBTABLE(site)", "SELECT _wstart, MAX(v), ts FROM s PARTITION BY tbname INTERVAL(2s)"),
        ("", "SELECT _wstart, FIRST(v), LAST(v) FROM s PARTITION BY tbname COUNT_WINDOW(2)"),
        ("", "SELECT _wstart, MAX(v), ts, state + 1 FROM s PARTITION BY tbname COUNT_WINDOW(2)"),
    ] {
        check(SECONDS, options, select);
    }
}

#[test]
fn tables_narrow_the_query_and_start_at_their_own_times() {
    let data =
        TABLES.iter().flat_map(|table| (0..6).map(|time| ((*table, time), [Some(time), None]))).collect();
    let store = SECONDS.store(&data);
    let plan =
        fitted(&store, "INTO out AS SELECT SUM(v) FROM s PARTITION BY tbname COUNT_WINDOW(3)").unwrap();
    let windows = |query| {
        let mut found = Vec::new();
        each_row(&store, &plan, query, |_, batch, row| {
            let table = plan.source_table(batch, row).unwrap().unwrap();
            found.push(format!(
                "{table} {:?} {}",
                plan.window_of(batch, row).unwrap(),
                plan.rows_of(batch, row).unwrap()
            ));
        });
        found.sort();
        found
    };
    assert_eq!(windows(plan.query(Some(&["b".to_owned()]), TimeRange::ALL)), ["b (0, 2) 3", "b (3, 5) 3"]);
    assert_eq!(windows(plan.query(Some(&[]), TimeRange::ALL)), [""; 0]);
    let starts = [("a".to_owned(), 3), ("c".to_owned(), i64::MIN)];
    assert_eq!(windows(plan.query_from(&starts, 4)), ["a (3, 4) 2", "c (0, 2) 3", "c (3, 4) 2"]);
}

#[test]
fn queries_over_different_ranges_share_a_plan() {
    let store = SECONDS.store(&Data::from([(("a", 0), [Some(1), None])]));
    let plan =
        fitted(&store, "INTO out AS SELECT SUM(v) FROM s WHERE v > 0 PARTITION BY tbname INTERVAL(1s)")
            .unwrap();
    for slot in 0..3 {
        store.answer(plan.query(None, SECONDS.range(slot, slot + 1))).unwrap();
    }
    // The store runs each query twice.
    assert_eq!(store.engine.plan_cache_hits(), 5);
}

#[test]
fn covers_reach_the_ends_of_time_without_overflow() {
    let store = SECONDS.store(&Data::from([(("a", 0), [None, None])]));
    for window in
        ["INTERVAL(7s)", "INTERVAL(1d) SLIDING(5h)", "INTERVAL(1n, 3d)", "INTERVAL(7s) CLOSED RIGHT"]
    {
        let plan = fitted(&store, &format!("INTO out AS SELECT COUNT(*) FROM s {window}")).unwrap();
        assert_eq!(cover(&plan, TimeRange::ALL), Cover { source: TimeRange::ALL, keys: TimeRange::ALL });
        for time in [i64::MIN, i64::MIN + 1, -1, i64::MAX - 1, i64::MAX] {
            let cover = cover(&plan, TimeRange { first: time, last_inclusive: time });
            assert!(cover.source.contains(time) && !cover.keys.is_empty(), "{window} {time} {cover:?}");
        }
    }
    let plan = fitted(&store, "INTO out AS SELECT COUNT(*) FROM s INTERVAL(10s) SLIDING(5s)").unwrap();
    assert_eq!([9_999, 10_000].map(|watermark| plan.first_open(watermark)), [0, 5_000]);
    assert_eq!(plan.cover_starts(TimeRange { first: 1, last_inclusive: 4_999 }), None);
    assert_eq!(plan.step_ticks(), 5_000);
}

#[test]
fn a_row_at_the_end_of_a_window_that_is_closed_right_keeps_it_open() {
    let store = SECONDS.store(&Data::from([(("a", 0), [None, None])]));
    let plan = fitted(&store, "INTO out AS SELECT COUNT(*) FROM s INTERVAL(10s) CLOSED RIGHT").unwrap();
    let range = |first, last_inclusive| TimeRange { first, last_inclusive };
    assert_eq!([10_000, 10_001].map(|watermark| plan.first_open(watermark)), [0, 10_000]);
    assert_eq!(cover(&plan, range(10_000, 10_000)), Cover { source: range(1, 10_000), keys: range(0, 0) });
    assert_eq!(plan.first_row_from(10_000), 10_001);
}
