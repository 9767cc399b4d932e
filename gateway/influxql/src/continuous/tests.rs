use std::collections::BTreeSet;
use std::ops::Range;

use chrono::DateTime;
use mnode::{ContinuousStatus, MissedRange};
use model::{Code, Error};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::progress::{MISSED_MAX, Now, Progress, Step};
use super::stored::parse;
use super::timing::Timing;

const MINUTE_NS: i64 = 60_000_000_000;
const HOUR_NS: i64 = 60 * MINUTE_NS;

fn timing(resample: &str, grouping: &str) -> model::Result<Timing> {
    let select = format!("SELECT mean(v) INTO t FROM m GROUP BY {grouping}");
    Timing::of(&parse(&format!("CREATE CONTINUOUS QUERY q ON d {resample} BEGIN {select} END")).unwrap())
}

/// The times that a successful run computes, if one is due.
fn run(progress: &mut Progress, time_ns: i64, is_trusted: bool) -> Result<Option<Range<i64>>, Code> {
    let now = Now { time_ns, is_trusted };
    match progress.step(now) {
        None => Ok(None),
        Some(Step::Fail(error)) => Err(error.code()),
        Some(Step::Compute(range)) => {
            progress.finish(now, &range, (!range.is_empty()).then_some(&Ok(1)));
            Ok(Some(range).filter(|range| !range.is_empty()))
        }
    }
}

/// A query in minutes. Intervals are known by their starts.
struct Model {
    interval: i64,
    every: i64,
    span: i64,
    /// Where intervals and runs start.
    origin: i64,
    created: i64,
    last_run: Option<i64>,
    /// Those that a run has computed after their end.
    complete: BTreeSet<i64>,
}

impl Model {
    /// A run is due at each multiple of EVERY. It computes the intervals that started at most FOR before it was due, and
    /// at least EVERY or one interval ago.
    fn run(&mut self, now: i64) -> Option<Vec<i64>> {
        let due = match self.last_run {
            None => now,
            Some(last) => (last + 1..=now).find(|time| (time - self.origin) % self.every == 0)?,
        };
        self.last_run = Some(now);
        Some(self.starts(due - self.span..now - self.every.min(self.interval) + 1))
    }

    fn starts(&self, times: Range<i64>) -> Vec<i64> {
        times.filter(|time| (time - self.origin) % self.interval == 0).collect()
    }

    fn starts_ns(&self, times: Range<i64>) -> Vec<i64> {
        self.starts(times.start / MINUTE_NS..times.end / MINUTE_NS)
    }

    /// Those that have ended since the creation, and are not complete.
    fn missed(&self, now: i64) -> Vec<i64> {
        let mut ended = self.starts(self.created - self.interval + 1..now - self.interval + 1);
        ended.retain(|start| !self.complete.contains(start));
        ended
    }
}

#[test]
fn runs_and_missed_intervals_follow_the_model() {
    let (mut exact, mut joined) = (0, 0);
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let (interval, offset) = (rng.random_range(1..=12), rng.random_range(-15..=15));
        let every = rng.random_bool(0.6).then(|| rng.random_range(1..=20));
        let least_span = every.unwrap_or(0).max(interval);
        let span = rng.random_bool(0.5).then(|| least_span + rng.random_range(0..20));
        let (zone, zone_minutes) = if rng.random() { ("tz('Asia/Kolkata')", 330) } else { ("", 0) };
        let resample = [every.map(|it| format!(" EVERY {it}m")), span.map(|it| format!(" FOR {it}m"))];
        let resample: String = resample.into_iter().flatten().collect();
        let resample = if resample.is_empty() { resample } else { format!("RESAMPLE{resample}") };
        let timing = timing(&resample, &format!("time({interval}m, {offset}m) {zone}")).unwrap();

        let created = 29_000_000 + rng.random_range(0..100);
        let mut model = Model {
            interval,
            every: every.unwrap_or(interval),
            span: span.unwrap_or(least_span),
            origin: offset % interval - zone_minutes,
            created,
            last_run: None,
            complete: BTreeSet::new(),
        };
        let start = |status| Progress::new(timing, created * MINUTE_NS, status);
        let (mut progress, mut minute, mut has_joined) = (start(ContinuousStatus::default()), created, false);
        for _ in 0..200 {
            match rng.random_range(0..40) {
                // An outage, a slow earlier query, or neither.
                0 => {
                    (progress, model.last_run) = (start(progress.status), None);
                    minute += rng.random_range(0..50);
                }
                1 => minute += rng.random_range(0..50),
                _ => minute += 1,
            }
            let now = Now { time_ns: minute * MINUTE_NS, is_trusted: true };
            let (step, expected) = (progress.step(now), model.run(minute));
            assert_eq!(step.is_some(), expected.is_some(), "seed {seed}");
            let (Some(Step::Compute(range)), Some(expected)) = (step, expected) else { continue };
            assert_eq!(model.starts_ns(range.clone()), expected, "seed {seed}");
            let written = if rng.random_bool(0.1) { Err(Error::of(Code::Overloaded)) } else { Ok(1) };
            if written.is_ok() {
                model.complete.extend(expected.iter().filter(|&&start| start + interval <= minute));
            }
            progress.finish(now, &range, (!range.is_empty()).then_some(&written));

            let ranges = &progress.status.missed;
            let missed = Vec::from_iter(ranges.iter().flat_map(|it| model.starts_ns(it.start_ns..it.end_ns)));
            if has_joined || ranges.len() == MISSED_MAX {
                assert!(ranges.len() <= MISSED_MAX, "seed {seed}");
                assert!(
                    model.missed(minute).iter().all(|it| missed.binary_search(it).is_ok()),
                    "seed {seed}"
                );
                (has_joined, joined) = (true, joined + 1);
            } else {
                assert_eq!(missed, model.missed(minute), "seed {seed}");
                exact += ranges.len();
            }
        }
    }
    assert!(exact > 1_000 && joined > 100, "{exact} {joined}");
}

fn at(date: &str) -> i64 {
    DateTime::parse_from_rfc3339(&format!("2026-{date}:00:00Z")).unwrap().timestamp_nanos_opt().unwrap()
}

#[test]
fn days_follow_a_clock_change() {
    for (interval, starts) in [
        ("1d", ["03-27T23", "03-28T23", "03-29T22", "03-30T22"]),
        ("1d", ["10-23T22", "10-24T22", "10-25T23", "10-26T23"]),
        ("1d, 6h", ["03-27T05", "03-28T05", "03-29T04", "03-30T04"]),
        ("1d, 6h", ["10-23T04", "10-24T04", "10-25T05", "10-26T05"]),
    ] {
        let [first, second, third, last] = starts.map(at);
        for resample in ["", "RESAMPLE EVERY 1h"] {
            let timing = timing(resample, &format!("time({interval}) tz('Europe/Berlin')")).unwrap();
            let mut progress = Progress::new(timing, first, ContinuousStatus::default());
            let mut ended = Vec::new();
            for time_ns in (first / MINUTE_NS..=last / MINUTE_NS).map(|minute| minute * MINUTE_NS) {
                let range = run(&mut progress, time_ns, true).unwrap();
                ended.extend(range.filter(|range| time_ns > first && range.end == time_ns));
            }
            if resample.is_empty() {
                assert_eq!(ended, [first..second, second..third, third..last]);
            }
            assert_eq!(
                (progress.status.settled_ns, progress.status.missed),
                (Some(last), vec![]),
                "{resample}"
            );
        }
    }
}

#[test]
fn a_wrong_clock_recomputes_nothing_and_its_time_is_reported_as_missed() {
    let hours = |range: Range<i64>| Ok(Some(range.start * HOUR_NS..range.end * HOUR_NS));
    let mut progress =
        Progress::new(timing("", "time(1h)").unwrap(), 100 * HOUR_NS, ContinuousStatus::default());
    let mut jump = |hour: i64, is_trusted: bool| {
        progress.note_jump(hour * HOUR_NS);
        (run(&mut progress, hour * HOUR_NS, is_trusted), progress.status.missed.clone())
    };
    let missed =
        |start: i64, end: i64| vec![MissedRange { start_ns: start * HOUR_NS, end_ns: end * HOUR_NS }];
    assert_eq!(jump(100, true), (hours(99..100), vec![]));
    assert_eq!(jump(20, false), (Err(Code::ClockUncertain), vec![]));
    assert_eq!(jump(900, false), (hours(899..900), missed(100, 899)));
    assert_eq!(jump(104, false), (hours(103..104), missed(100, 103)));
    assert_eq!(jump(20, true), (hours(19..20), vec![]), "the operator has confirmed it");
}

#[test]
fn queries_that_can_never_run_have_no_timing() {
    assert!(timing("", "time(1h, now())").unwrap_err().message().contains("invalid time dimension offset"));
    let raw = parse("CREATE CONTINUOUS QUERY q ON d BEGIN SELECT v INTO t FROM m END").unwrap();
    assert!(Timing::of(&raw).unwrap_err().message().contains("must be aggregate queries"));
}

#[test]
fn the_longest_durations_do_not_overflow() {
    for resample in ["", "RESAMPLE EVERY 1ns", "RESAMPLE FOR 15250w"] {
        let timing = timing(resample, "time(15250w, -15249w) tz('Asia/Tokyo')").unwrap();
        let mut progress = Progress::new(timing, 0, ContinuousStatus::default());
        for time_ns in [at("01-01T00"), i64::MAX] {
            run(&mut progress, time_ns, true).unwrap();
            assert!(progress.status.settled_ns.is_some_and(|settled_ns| settled_ns <= time_ns));
        }
    }
}
