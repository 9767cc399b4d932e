//! Compares the keys and the schedule with a model that looks back through all runs.

use change_tasks::{Period, Schedule};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

const NS_PER_MS: i64 = 1_000_000;
const EVERY_MS: i64 = 1_000;
const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// A complete run.
struct Past {
    time_ms: i64,
    /// Whether the run before it was complete too, without a restart in between.
    follows: bool,
    returned: BTreeMap<String, ()>,
}

/// When the runs began that all have `key`, if they have lasted for `duration_ms`.
fn due_since(runs: &[Past], key: &str, duration_ms: i64) -> Option<i64> {
    let streak = Vec::from_iter(runs.iter().rev().take_while(|run| run.returned.contains_key(key)));
    let (first, later) = streak.split_last()?;
    let held_ms: i64 = later.iter().filter(|run| run.follows).map(|_| EVERY_MS).sum();
    (held_ms >= duration_ms).then_some(first.time_ms)
}

fn check(seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let duration_ms: i64 = rng.random_range(0..5_i64) * EVERY_MS;
    let start =
        |waiting| (Keys::new(duration_ms.unsigned_abs(), waiting), Schedule::new(Period::new(1_000, 0)));
    let (mut keys, mut schedule) = start(BTreeMap::new());
    // The start of each stored alarm, and the keys whose alarms a user has cleared since the last run.
    let (mut alarms, mut cleared) = (BTreeMap::<String, i64>::new(), BTreeSet::<String>::new());
    let (mut runs, mut time_ms, mut follows) = (Vec::<Past>::new(), 0, false);
    for _ in 0..200 {
        time_ms += EVERY_MS;
        match rng.random_range(0..10) {
            0 if cleared.is_empty() => {
                (keys, schedule) = start(keys.waiting().clone());
                keys.set_active(alarms.keys().cloned().collect());
                (time_ms, follows) = (time_ms + 60 * EVERY_MS, false);
            }
            1 => {
                schedule.note_run(time_ms * NS_PER_MS, None);
                follows = false;
                continue;
            }
            2 => {
                cleared.extend(alarms.pop_first().map(|(key, _)| key));
                keys.set_active(alarms.keys().cloned().collect());
            }
            _ => {}
        }
        let names = NAMES.into_iter().filter(|_| rng.random_bool(0.8));
        let returned = BTreeMap::from_iter(names.map(|name| (name.to_owned(), ())));
        let run =
            Run { time_ms, passed_ms: schedule.note_run(time_ms * NS_PER_MS, Some(NS_PER_MS)) / NS_PER_MS };
        // With CLEAR WHEN, only some of the other keys clear.
        let clearing = Vec::from_iter(NAMES.into_iter().filter(|_| seed < 200 || rng.random_bool(0.3)));
        let held = Vec::from_iter(NAMES.into_iter().filter(|key| {
            alarms.contains_key(*key) && (returned.contains_key(*key) || !clearing.contains(key))
        }));
        let again = Vec::from_iter(
            NAMES.into_iter().filter(|key| cleared.contains(*key) && returned.contains_key(*key)),
        );
        let changes = keys.step(run, &returned, &|key| clearing.contains(&key));
        runs.push(Past { time_ms, follows, returned });
        follows = true;
        for Change { key, start_ms } in changes {
            let Some(start_ms) = start_ms else {
                assert!(alarms.remove(&key).is_some(), "seed {seed}: {key} is cleared twice");
                continue;
            };
            let expected =
                if cleared.contains(&key) { Some(time_ms) } else { due_since(&runs, &key, duration_ms) };
            assert_eq!(Some(start_ms), expected, "seed {seed}: {key} at {time_ms}");
            assert!(alarms.insert(key, start_ms).is_none(), "seed {seed}: an alarm is raised twice");
        }
        cleared.clear();
        for key in NAMES {
            let stays = seed >= 200 && (held.contains(&key) || again.contains(&key));
            let is_due = stays || due_since(&runs, key, duration_ms).is_some();
            assert_eq!(alarms.contains_key(key), is_due, "seed {seed}: {key} at {time_ms}");
        }
    }
}

#[test]
fn alarms_follow_the_runs_through_failures_restarts_and_clears() {
    (0..400).for_each(check);
}
