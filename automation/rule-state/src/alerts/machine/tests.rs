use std::collections::BTreeMap;

use model::Version;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

const SECOND: i64 = 1_000_000_000;

const fn verdict(holds: bool) -> Verdict {
    if holds { Verdict::Raise } else { Verdict::Clear }
}

/// A machine whose timestamps are in milliseconds, with the table `t`. Times are given in seconds.
struct Driver {
    machine: Machine,
    version: u64,
}

impl Driver {
    fn new(is_no_data: bool, duration: i64) -> Self {
        let rule =
            Rule { is_no_data, has_clear: false, duration_ns: duration * SECOND, precision: Precision::Ms };
        Self { machine: Machine::new(rule, Vec::new(), Vec::new(), 0), version: 0 }
    }

    fn row(&mut self, ts: i64, received: i64) -> Row<'static> {
        self.version += 1;
        let position = Position::new(Version(self.version), 0);
        Row { table: "t", ticks: ts * 1_000, position, received_ns: received * SECOND }
    }

    /// `+` for each raised alarm, and `-` for each cleared one.
    fn changes(&mut self) -> String {
        self.machine
            .take_transitions()
            .iter()
            .map(|it| if it.start_ms.is_some() { '+' } else { '-' })
            .collect()
    }

    fn read(&mut self, ts: i64, received: i64, holds: bool) -> String {
        let row = self.row(ts, received);
        self.machine.read(row, verdict(holds), &String::new);
        self.changes()
    }

    fn hear(&mut self, received: i64) -> String {
        let row = self.row(received, received);
        self.machine.hear(row);
        self.changes()
    }

    fn fire_timers(&mut self, now: i64) -> String {
        self.machine.fire_timers(now * SECOND);
        self.changes()
    }
}

#[test]
fn only_a_change_of_the_verdict_changes_the_alarm() {
    let mut d = Driver::new(false, 0);
    let rows = [(1, false), (2, true), (3, true), (3, false), (4, true)];
    assert_eq!(rows.map(|(ts, holds)| d.read(ts, 9, holds)), ["", "+", "", "-", "+"]);
    d.machine.set_foreign_clears(1);
    assert_eq!([d.read(5, 9, true), d.read(6, 9, true)], ["+", ""], "it may have been cleared by hand");
}

#[test]
fn a_new_excursion_waits_again_once_a_user_has_cleared_the_alarm_that_was_kept() {
    let mut d = Driver::new(false, 10);
    d.machine.phases.rule.has_clear = true;
    let keep = |d: &mut Driver, second| {
        let row = d.row(second, second);
        d.machine.read(row, Verdict::Keep, &String::new);
        d.changes()
    };
    assert_eq!([d.read(0, 0, true), d.read(10, 10, true), keep(&mut d, 11)], ["", "+", ""]);
    assert_eq!([d.read(12, 12, true), d.read(22, 22, true), keep(&mut d, 23)], ["", "", ""]);
    d.machine.set_foreign_clears(1);
    assert_eq!([d.read(30, 30, true), keep(&mut d, 31), d.fire_timers(49)], ["", "", ""]);
    assert_eq!([d.read(50, 50, true), d.read(60, 60, true), d.read(61, 61, false)], ["", "+", "-"]);
}

#[test]
fn late_rows_raise_no_alarm_that_a_later_reading_has_ended() {
    for (later, expected) in [(Verdict::Keep, "+"), (Verdict::Clear, "")] {
        let mut d = Driver::new(false, 10);
        assert_eq!([d.read(0, 0, false), d.read(50, 50, true)], ["", ""]);
        // This reading comes while the stored rows up to second 50 are checked.
        let row = d.row(51, 51);
        d.machine.read(row, later, &String::new);
        d.machine.backdate("t", 20_000..=50_000, Some(""));
        assert_eq!(d.fire_timers(55), expected, "{later:?}");
    }
}

#[test]
fn late_rows_raise_no_alarm_while_the_last_reading_clears_it() {
    // Writes that the alert has not read yet have replaced that reading.
    for last in [40, 50] {
        let mut d = Driver::new(false, 0);
        assert_eq!(d.read(last, 50, false), "");
        d.machine.backdate("t", 20_000..=50_000, Some(""));
        assert_eq!([d.fire_timers(55), d.read(50, 56, true)], ["", "+"], "{last}");
    }
}

#[test]
fn the_first_live_reading_raises_a_historical_alarm_again() {
    let mut d = Driver::new(false, 0);
    assert_eq!([1, 2, 5_000, 5_001].map(|ts| d.read(ts, 5_001, true)), ["+", "", "+", ""]);
}

#[test]
fn a_duration_passes_on_the_clock_or_between_true_rows() {
    let mut d = Driver::new(false, 10);
    assert_eq!([d.read(0, 0, true), d.read(9, 9, false), d.fire_timers(50)], ["", "", ""]);
    assert_eq!(
        (d.read(50, 50, true), d.fire_timers(59), d.machine.waiting()),
        (String::new(), String::new(), 1)
    );
    assert_eq!([d.fire_timers(60), d.read(61, 61, false)], ["+", "-"]);
    assert_eq!([d.read(62, 100, true), d.read(72, 100, true), d.read(73, 100, false)], ["", "+", "-"]);
    assert_eq!(
        [d.read(110, 110, true), d.read(125, 125, false)],
        ["", "+-"],
        "a backlog gives the same alarms"
    );
}

#[test]
fn silence_counts_uptime_since_the_last_row() {
    let mut d = Driver::new(true, 10);
    d.machine.add("t", 0);
    assert_eq!(
        [d.fire_timers(9), d.fire_timers(10), d.fire_timers(99), d.hear(100), d.hear(105)],
        ["", "+", "", "-", ""]
    );
    assert_eq!(d.fire_timers(114), "");
    d.machine.set_outages(std::slice::from_ref(&(114 * SECOND..200 * SECOND)));
    assert_eq!([d.fire_timers(200), d.fire_timers(201)], ["", "+"]);
    d.machine.drop_table("t", Position::new(Version(9), 0), 211 * SECOND);
    assert_eq!((d.changes(), d.machine.next_timer_ns()), ("-".to_owned(), None));
}

#[test]
fn a_reading_that_arrives_at_an_end_of_an_outage_does_not_make_it_count() {
    // The timestamps and receive times of the true readings, and then of a false one.
    for (true_rows, (ts, received), expected) in [
        (&[(9, 9), (11, 11)][..], (101, 101), ""),
        (&[(9, 9)][..], (99, 99), ""),
        (&[(11, 11)][..], (99, 99), ""),
        (&[(9, 9)][..], (90, 101), "+-"),
        (&[(9, 9), (12, 100)][..], (101, 101), "+-"),
        (&[(9, 9), (30, 30)][..], (50, 50), "+-"),
    ] {
        let mut d = Driver::new(false, 30);
        d.machine.set_outages(std::slice::from_ref(&(10 * SECOND..100 * SECOND)));
        for &(ts, received) in true_rows {
            assert_eq!(d.read(ts, received, true), "");
        }
        assert_eq!(d.read(ts, received, false), expected, "{true_rows:?} {ts}");
    }
}

#[test]
fn a_restart_does_not_raise_what_a_user_has_cleared() {
    for is_no_data in [false, true] {
        let mut d = Driver::new(is_no_data, 10);
        let alarms = vec![("t".to_owned(), LastAlarm::ClearedByOther(20 * SECOND))];
        d.machine = Machine::new(d.machine.phases.rule, Vec::new(), alarms, 30 * SECOND);
        let replayed = if is_no_data { d.hear(1) } else { d.read(1, 1, true) };
        assert_eq!([replayed, d.fire_timers(99)], ["", ""]);
        assert_eq!(if is_no_data { d.hear(100) + &d.fire_timers(110) } else { d.read(100, 100, true) }, "+");
    }
}

/// One WAL record: a row with its timestamp and verdict, or else DROP TABLE.
type Record = (&'static str, Option<(i64, bool)>);

/// The alarms, and for each table the start of each one raised and `None` for each one cleared.
#[derive(Default)]
struct Alarms {
    last: BTreeMap<String, LastAlarm>,
    history: BTreeMap<String, Vec<Option<i64>>>,
}

impl Alarms {
    fn apply(&mut self, transitions: impl IntoIterator<Item = Transition>) {
        for Transition { table, position, start_ms, .. } in transitions {
            if start_ms.is_some() != matches!(self.last.get(&*table), Some(LastAlarm::Active(_))) {
                let last = if start_ms.is_some() {
                    LastAlarm::Active(position)
                } else {
                    LastAlarm::Cleared(position)
                };
                self.last.insert(table.to_string(), last);
                self.history.entry(table.to_string()).or_default().push(start_ms);
            }
        }
    }
}

/// Record `n` is received at second `n`. A crash loses the state since the checkpoint and some transitions.
fn run(rule: Rule, log: &[Record], crashes: f64, rng: &mut StdRng) -> BTreeMap<String, Vec<Option<i64>>> {
    let (mut alarms, mut checkpoint) =
        (Alarms::default(), (0, postcard::to_vec(&Vec::<Table>::new()).unwrap()));
    'restart: loop {
        let tables = postcard::from_bytes(&checkpoint.1).unwrap();
        let mut machine = Machine::new(rule, tables, Vec::from_iter(alarms.last.clone()), 0);
        for (index, (table, row)) in log.iter().enumerate().skip(checkpoint.0) {
            let (position, received_ns) =
                (Position::new(Version(index as u64 + 1), 0), index as i64 * SECOND);
            match *row {
                Some((ticks, holds)) => {
                    machine.read(Row { table, ticks, position, received_ns }, verdict(holds), &String::new)
                }
                None => {
                    machine.fire_timers(received_ns);
                    machine.drop_table(table, position, received_ns);
                }
            }
            if rng.random_bool(0.5) {
                machine.fire_timers(received_ns);
            }
            let transitions = machine.take_transitions();
            if rng.random_bool(crashes) {
                let applied = rng.random_range(0..=transitions.len());
                alarms.apply(transitions.into_iter().take(applied));
                continue 'restart;
            }
            alarms.apply(transitions);
            if rng.random_bool(0.1) {
                checkpoint = (index + 1, postcard::to_vec(&Vec::from_iter(machine.tables())).unwrap());
            }
        }
        machine.fire_timers(i64::MAX);
        alarms.apply(machine.take_transitions());
        return alarms.history;
    }
}

#[test]
fn crashes_neither_repeat_nor_lose_an_alarm() {
    for seed in 0..200 {
        let mut rng = StdRng::seed_from_u64(seed);
        let duration_ns = rng.random_range(0..3_i64) * 4 * SECOND;
        let rule = Rule { is_no_data: false, has_clear: false, duration_ns, precision: Precision::Ms };
        let log = Vec::from_iter((0..300).map(|second: i64| {
            let row = (second * 1_000 - rng.random_range(0..5_000_i64), rng.random_bool(0.6));
            (["a", "b", "c"][rng.random_range(0..3)], rng.random_bool(0.97).then_some(row))
        }));
        let expected = run(rule, &log, 0.0, &mut rng);
        assert!(expected.values().map(Vec::len).sum::<usize>() > 4, "seed={seed}");
        assert_eq!(run(rule, &log, 0.05, &mut rng), expected, "seed={seed}");
    }
}
