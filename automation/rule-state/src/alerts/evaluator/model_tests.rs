//! Compares the evaluator with the rule, applied to one table's whole history.

use std::ops::RangeInclusive;

use model::Value;
use model::alert::{Hold, HoldKind};
use query::topic::alert_filter;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::driver::{A, B, Driver, History, SECOND, Written, at, b, definition};

const TABLES: [&str; 2] = ["t", "u"];
const END: i64 = 150;

/// The condition is true if one or both of `a` and `b` are above 5.
#[derive(Clone, Copy)]
struct Case {
    needs_both: bool,
    duration: i64,
    /// With `needs_both`, the alarm then stays until neither is. Otherwise CLEAR WHEN is always true.
    has_clear: bool,
}

impl Case {
    fn driver(self) -> Driver {
        let condition = if self.needs_both { "a > 5 AND b > 5" } else { "a > 5 OR b > 5" };
        let mut definition = definition(condition, self.duration.unsigned_abs());
        if self.has_clear {
            let clear = if self.needs_both { "a < 5 AND b < 5" } else { "true" };
            definition.sql = format!("SELECT 1 FROM d.m{}", alert_filter(condition, Some(clear)));
            definition.alert.as_mut().unwrap().clear_condition = Some(clear.to_owned());
        }
        Driver::new(definition)
    }

    /// Row `n` is received at second `n`.
    fn expected(self, log: &[Written]) -> History {
        let mut history = History::new();
        for table in TABLES {
            let rows = Vec::from_iter((0..).zip(log.iter().copied()).filter(|(_, row)| row.table == table));
            history.insert(table.to_owned(), self.alarms(&readings(&rows)));
        }
        history.retain(|_, alarms| !alarms.is_empty());
        history
    }

    fn alarms(self, readings: &[Reading]) -> Vec<(i64, Option<i64>)> {
        let holds = |it: &Reading| if self.needs_both { it.high == 2 } else { it.high > 0 };
        let mut alarms = Vec::<(i64, Option<i64>)>::new();
        // Each episode is a series of true readings, and the false one that ends it.
        for episode in readings.split_inclusive(|it| !holds(it)) {
            let end = episode.last().filter(|last| !holds(last));
            let (mut start, mut is_raised) = (episode[0].time, false);
            for reading in episode {
                is_raised |=
                    (reading.time - start).max(reading.received - episode[0].received) >= self.duration;
                if !is_raised && holds(reading) {
                    start = start.min(reading.time);
                }
            }
            if holds(&episode[0])
                && (is_raised || end.is_none())
                && alarms.last().is_none_or(|(_, end)| end.is_some())
            {
                alarms.push((start, None));
            }
            if let Some((start, cleared @ None)) = alarms.last_mut() {
                *cleared = end.filter(|end| !self.has_clear || end.high == 0).map(|end| end.time.max(*start));
            }
        }
        alarms
    }
}

struct Reading {
    time: i64,
    received: i64,
    /// How many of the latest values are above 5.
    high: usize,
}

/// `rows` have their receive times.
fn readings(rows: &[(i64, Written)]) -> Vec<Reading> {
    let (mut latest, mut readings) = ([0, 0], Vec::new());
    for (index, &(received, row)) in rows.iter().enumerate() {
        let newest = |column: usize| {
            let earlier =
                rows[..index].iter().filter(|(at, it)| it.ts <= *at && [it.a, it.b][column].is_some());
            earlier.map(|(_, it)| it.ts).max().unwrap_or(i64::MIN)
        };
        let mut is_new = false;
        for (column, value) in [row.a, row.b].into_iter().enumerate() {
            if let Some(value) = value.filter(|_| row.ts >= newest(column)) {
                (latest[column], is_new) = (value, true);
            }
        }
        if is_new {
            let time = row.ts.min(received).max(newest(0)).max(newest(1));
            readings.push(Reading {
                time,
                received,
                high: latest.iter().filter(|value| **value > 5).count(),
            });
        }
    }
    readings
}

/// Partial rows, each of which is late or in the future with the probability `disorder`.
fn random_case(seed: u64, disorder: f64) -> (Case, Vec<Written>, StdRng) {
    let mut rng = StdRng::seed_from_u64(seed);
    let duration = rng.random_range(0..3_i64) * 3;
    let case = Case { needs_both: seed.is_multiple_of(2), duration, has_clear: seed % 4 > 1 };
    let high = if case.needs_both { 0.7 } else { 0.4 };
    let log = Vec::from_iter((0..END).map(|second| {
        let [a, b] = [(); 2].map(|()| Some(if rng.random_bool(high) { 9 } else { 1 }));
        let (a, b) = [(a, None), (None, b), (a, b)][rng.random_range(0..3_usize)];
        let shift =
            if rng.random_bool(disorder) { [-1, -4, -900, 86_400][rng.random_range(0..4_usize)] } else { 0 };
        Written { table: TABLES[rng.random_range(0..2_usize)], a, b, ..at(second + shift) }
    }));
    (case, log, rng)
}

#[test]
fn the_same_readings_give_the_same_alarms_live_in_one_upload_and_after_an_outage() {
    for seed in 0..30 {
        let (case, log, _) = random_case(seed, 0.0);
        let [mut live, mut upload, mut outage] = [(); 3].map(|()| case.driver());
        for row in &log {
            live.fire_timers(row.ts);
            live.live(*row);
        }
        upload.write(86_400, &Vec::from_iter(log.iter().rev().copied()));
        for row in &log {
            if row.ts == 50 {
                outage.restart(50, 100);
            }
            outage.write(if (50..100).contains(&row.ts) { 100 } else { row.ts }, &[*row]);
        }
        let expected = case.expected(&log);
        assert!(!expected.is_empty(), "seed={seed}");
        for (name, mut driver) in [("live", live), ("upload", upload), ("outage", outage)] {
            driver.fire_timers(100_000);
            assert_eq!(driver.history, expected, "seed={seed} {name}");
        }
    }
}

#[test]
fn late_and_future_rows_follow_the_rule_through_crashes() {
    for seed in 0..60 {
        let (case, log, mut rng) = random_case(seed, 0.25);
        let (mut driver, mut saved, mut now) = (case.driver(), 0, 0);
        while let Some(row) = log.get(usize::try_from(driver.version).unwrap()) {
            let received = driver.version.cast_signed();
            now = received.max(now);
            driver.read(received, &[*row]);
            if rng.random_bool(0.5) {
                driver.evaluator.fire_timers(received * SECOND);
            }
            let mut transitions = driver.evaluator.take_transitions();
            let crashes = rng.random_bool(0.05);
            if crashes {
                transitions.truncate(rng.random_range(0..=transitions.len()));
            }
            driver.store(transitions);
            if crashes {
                driver.open(now);
                driver.version = saved;
            } else if rng.random_bool(0.15) {
                driver.save(now);
                saved = driver.version;
            }
        }
        driver.fire_timers(100_000);
        assert_eq!(driver.history, case.expected(&log), "seed={seed}");
        let rows_of =
            |table| Vec::from_iter((0..).zip(log.iter().copied()).filter(|(_, row)| row.table == table));
        let read: usize = TABLES.into_iter().map(|table| readings(&rows_of(table)).len()).sum();
        let future = log.iter().filter(|row| row.ts > END).count();
        let counts = [driver.evaluator.ignored_rows(), driver.evaluator.future_rows()];
        assert_eq!(counts, [log.len() - read, future].map(|count| count as u64), "seed={seed}");
    }
}

#[test]
fn exactly_the_late_rows_outside_a_pause_are_noted_for_a_recheck() {
    for seed in 0..20 {
        let (_, log, _) = random_case(seed, 0.25);
        let (mut driver, resumed) = (Driver::new(definition("a > 5", 0)), 50);
        driver.alert().hold = Some(pause_until(resumed));
        driver.open(0);
        for (received, row) in (0..).zip(&log) {
            let ignored = driver.evaluator.ignored_rows();
            driver.write(received, &[*row]);
            let late = driver.evaluator.take_late().0;
            let noted = late.get(row.table).map(|it| (it.first, it.last, it.may_raise));
            let expected = (row.ts * 1_000, row.ts * 1_000, row.a > Some(5));
            let is_due = driver.evaluator.ignored_rows() > ignored && received >= resumed;
            assert_eq!(noted, is_due.then_some(expected), "seed={seed}");
        }
    }
}

#[test]
fn no_data_in_a_column_alarms_in_the_gaps_between_its_values_through_restarts() {
    const DURATION: i64 = 4;
    for seed in 0..20 {
        let (_, log, mut rng) = random_case(seed, 0.0);
        let mut driver = Driver::new(definition("", DURATION.unsigned_abs()));
        driver.alert().column = Some("b".into());
        driver.open(0);
        for row in &log {
            driver.fire_timers(row.ts);
            driver.live(*row);
            if rng.random_bool(0.05) {
                driver.restart(row.ts, row.ts);
            }
        }
        driver.fire_timers(100_000);
        for table in TABLES {
            let times =
                Vec::from_iter(log.iter().filter(|it| it.table == table && it.b.is_some()).map(|it| it.ts));
            let gaps =
                times.iter().enumerate().map(|(index, ts)| (ts + DURATION, times.get(index + 1).copied()));
            let expected = Vec::from_iter(gaps.filter(|(start, end)| end.is_none_or(|end| end >= *start)));
            assert_eq!(driver.history[table], expected, "seed={seed}");
        }
    }
}

/// Reads the rows of a log without disorder from second `from` to before `until`, each at its own time.
fn play(driver: &mut Driver, log: &[Written], from: i64, until: i64) {
    driver.version = from.unsigned_abs();
    for row in log.iter().filter(|row| (from..until).contains(&row.ts)) {
        driver.fire_timers(row.ts);
        driver.live(*row);
    }
}

const fn pause_until(end: i64) -> Hold {
    Hold { kind: HoldKind::Paused, until_ms: Some(end * 1_000) }
}

#[test]
fn a_pause_leaves_the_alarms_of_its_last_duration_that_outlast_it_also_through_a_crash() {
    for seed in 0..40 {
        let (case, log, mut rng) = random_case(seed, 0.0);
        let change = rng.random_range(10..100_i64);
        let end = change + rng.random_range(1..6_i64);
        let crash = change + rng.random_range(0..20_i64);
        // With CLEAR WHEN, an alarm that the first duration has raised would outlast its readings.
        let duration = if case.has_clear { case.duration } else { rng.random_range(0..3_i64) * 3 };
        let mut driver = Case { duration, ..case }.driver();
        driver.alert().hold = Some(pause_until(end));
        driver.open(0);
        play(&mut driver, &log, 0, change);
        driver.alert().duration_ms = case.duration.unsigned_abs() * 1_000;
        driver.restart(change, change);
        play(&mut driver, &log, change, crash);
        driver.open(END);
        play(&mut driver, &log, change, END);
        driver.fire_timers(100_000);

        let mut expected = case.expected(&log);
        for alarms in expected.values_mut() {
            alarms.retain(|(_, cleared)| cleared.is_none_or(|cleared| cleared >= end));
        }
        expected.retain(|_, alarms| !alarms.is_empty());
        assert_eq!(driver.history, expected, "seed={seed}");
    }
}

#[test]
fn a_condition_that_is_replaced_in_a_pause_raises_only_after_a_reading_and_loses_no_clear() {
    let (start, end) = (20_i64, 28_i64);
    for seed in 0..30 {
        let (_, log, mut rng) = random_case(seed, 0.0);
        let change = rng.random_range(start..=end);
        let mut driver = Case { needs_both: false, duration: 0, has_clear: false }.driver();
        play(&mut driver, &log, 0, start);
        driver.alert().hold = Some(pause_until(end));
        driver.restart(start, start);
        play(&mut driver, &log, start, change);
        driver.definition = definition("a > 6 OR b > 6", 0);
        driver.alert().hold = Some(pause_until(end));
        driver.restart(change, change);
        play(&mut driver, &log, change, end);
        driver.fire_timers(end);

        for table in TABLES {
            let rows =
                Vec::from_iter((0..end).zip(log.iter().copied()).filter(|(_, row)| row.table == table));
            let all = readings(&rows);
            let was_active = all.iter().rfind(|it| it.received < start).is_some_and(|it| it.high > 0);
            let expected = all.last().is_some_and(|it| it.high > 0 && (was_active || it.received >= change));
            let last = driver.history.get(table).and_then(|alarms| alarms.last());
            assert_eq!(last.is_some_and(|(_, cleared)| cleared.is_none()), expected, "seed={seed} {table}");
        }
    }
}

enum Statement {
    Insert(Written),
    /// Of one table or of both. The alert reads it when `lag` more statements have run.
    Delete {
        table: Option<&'static str>,
        seconds: RangeInclusive<i64>,
        lag: usize,
    },
}

/// Statement `n` is received `n` seconds after this, which is after every timestamp.
const FIRST_RECEIVED: i64 = 1_000;

/// The second and the value of the newest row of `table` up to `until` that has `column`, once `log` has run.
fn stored(log: &[Statement], table: &str, column: usize, until: i64) -> Option<(i64, i32)> {
    let mut values = std::collections::BTreeMap::new();
    for statement in log {
        match statement {
            Statement::Insert(row) if row.table == table => {
                values.extend([row.a, row.b][column].map(|value| (row.ts, value)));
            }
            Statement::Delete { table: name, seconds, .. } if name.is_none_or(|name| name == table) => {
                values.retain(|second, _| !seconds.contains(second));
            }
            _ => {}
        }
    }
    values.into_iter().rfind(|(second, _)| *second <= until)
}

/// The rule: a fold over the log, in which the newest stored value before a deleted range replaces a remembered one in it.
fn fold(log: &[Statement], table: &str) -> Vec<Reading> {
    let (mut latest, mut readings) = ([None::<(i64, i32)>; 2], Vec::new());
    for (index, statement) in log.iter().enumerate() {
        match statement {
            Statement::Insert(row) if row.table == table => {
                let mut is_new = false;
                for (latest, value) in latest.iter_mut().zip([row.a, row.b]) {
                    if let Some(value) = value.filter(|_| latest.is_none_or(|(second, _)| second <= row.ts)) {
                        (*latest, is_new) = (Some((row.ts, value)), true);
                    }
                }
                readings.extend(is_new.then(|| Reading {
                    time: latest.iter().flatten().map(|(second, _)| *second).max().unwrap(),
                    received: FIRST_RECEIVED + i64::try_from(index).unwrap(),
                    high: latest.iter().flatten().filter(|(_, value)| *value > 5).count(),
                }));
            }
            Statement::Delete { table: name, seconds, lag } if name.is_none_or(|name| name == table) => {
                for (column, latest) in latest.iter_mut().enumerate() {
                    if latest.is_some_and(|(second, _)| seconds.contains(&second)) {
                        *latest = stored(
                            &log[..log.len().min(index + 1 + lag)],
                            table,
                            column,
                            seconds.start() - 1,
                        );
                    }
                }
            }
            _ => {}
        }
    }
    readings
}

#[test]
fn a_deleted_value_gives_way_to_the_newest_stored_one_before_the_range_with_any_lag_and_through_restarts() {
    for seed in 0..60 {
        let (case, rows, mut rng) = random_case(seed, 0.0);
        let (case, lag_max) =
            (Case { duration: 0, has_clear: false, ..case }, [0, 5, 1_000][rng.random_range(0..3_usize)]);
        let (mut log, mut second) = (Vec::new(), 100_i64);
        for row in rows {
            second += rng.random_range(-2..6_i64);
            log.push(Statement::Insert(Written { ts: second, ..row }));
            if rng.random_bool(0.2) {
                let first = second - rng.random_range(0..12_i64);
                let (table, lag) = (rng.random_bool(0.7).then_some(row.table), rng.random_range(0..=lag_max));
                log.push(Statement::Delete {
                    table,
                    seconds: first..=first + rng.random_range(0..20_i64),
                    lag,
                });
                second = first - rng.random_range(0..4_i64);
            }
        }

        let (mut driver, mut saved, mut now) = (case.driver(), 0, FIRST_RECEIVED);
        driver.evaluator.note_seeded();
        driver.save(now);
        while let Some(index) = usize::try_from(driver.version).ok().filter(|index| *index < log.len()) {
            let received = FIRST_RECEIVED + driver.version.cast_signed();
            now = received.max(now);
            match &log[index] {
                Statement::Insert(row) => drop(driver.write(received, &[*row])),
                Statement::Delete { table, seconds, lag } => {
                    driver.version += 1;
                    let ticks = seconds.start() * 1_000..=seconds.end() * 1_000;
                    driver.evaluator.delete(*table, &ticks, received * SECOND);
                    let has_run = &log[..log.len().min(index + 1 + lag)];
                    for ((id, until), tables) in driver.evaluator.wanted_seeds().clone() {
                        for table in tables.unwrap() {
                            if let Some((second, value)) =
                                stored(has_run, &table, usize::from(id == B), until / 1_000)
                            {
                                driver.evaluator.seed(&table, id, (second * 1_000, Value::Int(value.into())));
                            }
                        }
                    }
                    driver.evaluator.note_seeded();
                }
            }
            // A clean restart, or a crash.
            if rng.random_bool(0.15) {
                driver.restart(now, now);
                saved = driver.version;
            } else if rng.random_bool(0.05) {
                driver.open(now);
                driver.version = saved;
            }
        }

        let readings = TABLES.map(|table| fold(&log, table));
        let alarms = TABLES.iter().zip(&readings).map(|(table, it)| (table.to_string(), case.alarms(it)));
        let expected = History::from_iter(alarms.filter(|(_, alarms)| !alarms.is_empty()));
        assert!(!expected.is_empty(), "seed={seed}");
        assert_eq!(driver.history, expected, "seed={seed}");
        let late = END.unsigned_abs() - readings.iter().map(|it| it.len() as u64).sum::<u64>();
        assert_eq!(driver.evaluator.ignored_rows(), late, "seed={seed}");
    }
}

#[test]
fn rows_that_are_written_again_after_a_delete_are_all_readings() {
    for seed in 0..20 {
        let mut rng = StdRng::seed_from_u64(seed);
        let first = rng.random_range(1..20_i64);
        let [old, new] = [0, first].map(|from| {
            Vec::from_iter((from..20).map(|ts| Written { a: Some(rng.random_range(0..12_i32)), ..at(ts) }))
        });
        let mut driver = Driver::new(definition("a > 5", 0));
        driver.evaluator.note_seeded();
        driver.write(20, &old);
        driver.evaluator.delete(Some("t"), &(first * 1_000..=19_000), 21 * SECOND);

        // The storage already has the new rows.
        let (_, until) = *driver.evaluator.wanted_seeds().keys().next().unwrap();
        let stored = old.iter().filter(|row| row.ts < first).chain(&new);
        let found = stored.filter(|row| row.ts * 1_000 <= until).max_by_key(|row| row.ts).unwrap();
        driver.evaluator.seed("t", A, (found.ts * 1_000, Value::Int(i64::from(found.a.unwrap()))));
        driver.evaluator.note_seeded();
        driver.write(22, &new);

        let verdicts = Vec::from_iter(old.iter().chain(&new).map(|row| row.a > Some(5)));
        let episodes = verdicts.split(|holds| !*holds).filter(|episode| !episode.is_empty()).count();
        let alarms = driver.history.get("t").map_or(0, Vec::len);
        assert_eq!((alarms, driver.evaluator.ignored_rows()), (episodes, 0), "seed={seed}");
    }
}

#[test]
fn a_missing_value_is_the_last_one_read_also_with_a_backlog_and_a_clock_that_runs_ahead() {
    for seed in 0..40_u64 {
        let (case, log, mut rng) = random_case(seed, 0.0);
        let (ahead, end) = ([0, 30][rng.random_range(0..2_usize)], rng.random_range(100..END));
        let is_replaced = seed % 4 < 2;
        let mut driver = if is_replaced { Driver::new(definition("a > 5", 0)) } else { case.driver() };
        driver.evaluator.note_seeded();
        // The receive time and the row of each stored value of `b`.
        let mut stored = Vec::new();
        for row in log.iter().filter(|row| row.ts < end) {
            let written = Written { table: "t", ts: row.ts + ahead, ..*row };
            driver.write(row.ts, &[written]);
            stored.extend(row.b.map(|_| (row.ts, written)));
        }
        if is_replaced {
            // The checkpoint of an alert that has not caught up keeps its old time.
            driver.save(0);
            driver.definition = definition("a > 5 AND b > 5", 0);
            driver.open(1_000);
        } else {
            let (_, deleted) = stored.pop().unwrap();
            driver.evaluator.delete(Some("t"), &(deleted.ts * 1_000..=i64::MAX), end * SECOND);
        }

        let (_, until) = *driver.evaluator.wanted_seeds().keys().next().unwrap();
        let (received, last) = stored.pop().unwrap();
        assert!(last.ts * 1_000 <= until, "seed={seed}");
        driver.evaluator.seed("t", B, (last.ts * 1_000, Value::Int(i64::from(last.b.unwrap()))));
        driver.write(1_000, &[b(received - 1, 9), b(last.ts, 9)]);
        assert_eq!(driver.evaluator.ignored_rows(), 1, "seed={seed}");
    }
}
