use model::Version;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::alerts::machine::{Machine, Row, Rule};
use crate::alerts::transition::Position;

const SECOND: i64 = 1_000_000_000;
const RULE: Rule =
    Rule { is_no_data: true, has_clear: false, duration_ns: 5 * SECOND, precision: Precision::Ms };
const TABLES: [&str; 3] = ["a", "b", "c"];

/// What survives a crash.
#[derive(Default)]
struct Disk {
    /// Each row's table and second.
    rows: Vec<(&'static str, i64)>,
    /// Those that are active, or were cleared since the checkpoint.
    alarms: BTreeMap<String, StoredAlarm>,
    /// The table of each alarm that was raised.
    raised: Vec<String>,
    events: Vec<ActivityChange>,
    saved_rows: usize,
    saved_events: usize,
    saved_tables: Vec<Table>,
}

impl Disk {
    fn open(&mut self, second: i64) -> (Machine, Activity) {
        let uncertain = Activity::uncertain(&self.saved_tables, &self.alarms);
        let recent = self.events[self.saved_events..].iter().filter(|it| uncertain.contains(&it.table));
        let mut logged = BTreeMap::new();
        for event in recent {
            logged.insert(event.table.clone(), event.is_active);
        }
        let mut activity = Activity::recover(&self.saved_tables, &self.alarms, &logged);
        self.events.extend(activity.catch_up(&self.alarms));
        let alarms = Vec::from_iter(self.alarms.iter().map(|(name, alarm)| (name.clone(), alarm.state)));
        let mut machine = Machine::new(RULE, self.saved_tables.clone(), alarms, second * SECOND);
        activity.inactive().for_each(|name| machine.assume_alarm(name));
        TABLES.iter().for_each(|name| machine.add(name, second * SECOND));
        (machine, activity)
    }

    fn change_alarm(&mut self, transition: &Transition) {
        let (table, row_ms) = (transition.table.to_string(), transition.ticks);
        let active = self.alarms.get(&table).copied().filter(|it| matches!(it.state, LastAlarm::Active(_)));
        let (state, start_ms) = match (transition.start_ms, active) {
            (Some(start_ms), None) => {
                self.raised.push(table.clone());
                (LastAlarm::Active(transition.position), start_ms)
            }
            (None, Some(active)) => (LastAlarm::Cleared(transition.position), active.start_ms),
            _ => return,
        };
        self.alarms.insert(table, StoredAlarm { state, start_ms, row_ms });
    }

    fn save(&mut self, machine: &Machine) {
        let bytes = postcard::to_vec(&Vec::from_iter(machine.tables())).unwrap();
        self.saved_tables = postcard::from_bytes(&bytes).unwrap();
        (self.saved_rows, self.saved_events) = (self.rows.len(), self.events.len());
        self.alarms.retain(|_, alarm| matches!(alarm.state, LastAlarm::Active(_)));
    }
}

/// Runs an alert for ten minutes, with crashes before and after the changes of alarms, and a user who clears some. At the end
/// every table gets a row.
fn run(rng: &mut StdRng) -> Disk {
    const END: i64 = 600;
    let mut disk = Disk::default();
    let ((mut machine, mut activity), mut read) = (disk.open(0), 0);
    for second in 1..=END {
        let is_last = second == END;
        disk.rows
            .extend(TABLES.into_iter().filter(|_| is_last || rng.random_bool(0.15)).map(|it| (it, second)));
        for (index, &(table, at)) in disk.rows.iter().enumerate().skip(read) {
            let position = Position::new(Version(index as u64 + 1), 0);
            machine.hear(Row { table, ticks: at * 1_000, position, received_ns: at * SECOND });
        }
        read = disk.rows.len();
        machine.fire_timers(second * SECOND);
        let mut crashes = || !is_last && rng.random_bool(0.04);
        let mut has_crashed = crashes();
        for transition in machine.take_transitions() {
            if !has_crashed {
                disk.change_alarm(&transition);
                has_crashed = crashes();
            }
            if !has_crashed {
                disk.events.extend(activity.follow(&transition, Precision::Ms));
                has_crashed = crashes();
            }
        }
        if has_crashed {
            (machine, activity) = disk.open(second);
            read = disk.saved_rows;
            continue;
        }
        for alarm in disk.alarms.values_mut() {
            if matches!(alarm.state, LastAlarm::Active(_)) && rng.random_bool(0.1) {
                alarm.state = LastAlarm::ClearedByOther(second * SECOND + 1);
            }
        }
        if rng.random_bool(0.1) {
            disk.save(&machine);
        }
    }
    disk
}

#[test]
fn each_silence_has_one_event_at_each_end_through_crashes_and_cleared_alarms() {
    for seed in 0..100 {
        let disk = run(&mut StdRng::seed_from_u64(seed));
        assert!(disk.raised.len() > 10, "seed={seed}");
        for table in TABLES {
            let silences = disk.raised.iter().filter(|raised| *raised == table).count();
            let events = disk.events.iter().filter(|event| event.table == table);
            let states = Vec::from_iter(events.map(|event| event.is_active));
            assert_eq!(states, [false, true].repeat(silences), "seed={seed} table={table}");
        }
    }
}

#[test]
fn after_an_outage_only_the_tables_whose_state_differs_get_an_event() {
    let (active, cleared) = (LastAlarm::Active(Position(1)), LastAlarm::Cleared(Position(2)));
    let alarms = |states: [LastAlarm; 4]| {
        let alarms = states.map(|state| StoredAlarm { state, start_ms: 7, row_ms: Some(9) });
        BTreeMap::from_iter(["a", "b", "c", "d"].map(str::to_owned).into_iter().zip(alarms))
    };
    let mut activity = Activity::recover(&[], &BTreeMap::new(), &BTreeMap::new());
    assert_eq!(activity.catch_up(&alarms([active, active, cleared, cleared])).len(), 2);
    let missing = activity.catch_up(&alarms([active, cleared, active, cleared]));
    let missing = Vec::from_iter(missing.iter().map(|event| (event.table.as_str(), event.is_active)));
    assert_eq!(missing, [("b", true), ("c", false)]);
}

#[test]
fn events_have_the_times_of_the_silence_and_a_drop_has_none() {
    let mut activity = Activity::recover(&[], &BTreeMap::new(), &BTreeMap::new());
    let mut follow = |start_ms: Option<i64>, ticks: Option<i64>| {
        let transition = Transition {
            table: "a".into(),
            position: Position(0),
            start_ms,
            values: String::new(),
            ticks,
            time_ms: 0,
            age_ms: 0,
            tags: None,
        };
        activity.follow(&transition, Precision::Us).map(|it| (it.is_active, it.row_ms, it.inactive_ms))
    };
    assert_eq!(follow(Some(7), None), Some((false, 0, 7)));
    assert_eq!(follow(None, Some(9_000)), Some((true, 9, 7)));
    assert_eq!(follow(Some(14), Some(9_000)), Some((false, 9, 14)));
    assert_eq!(follow(None, None), None);
    assert_eq!(follow(Some(30), None), Some((false, 0, 30)), "a new table has the name");
}
