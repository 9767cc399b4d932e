//! Streams of CONSUMPTION and COUNTER_EVENT over faulty meters whose rows do not expire.

use std::collections::BTreeMap;

use super::meter::Meter;
use super::server::Server;
use super::source::{Change, Rows, Source, TABLES};
use super::windows::window_of;
use crate::random::{Random, seeds};

const LIMIT: i64 = 50;
const HOURS: i64 = 48;
const ROUNDS: usize = 6;
/// The target, the key of the partitions, the hours of a window, and whether the stream counts events.
const STREAMS: [(&str, &str, i64, bool); 3] =
    [("hourly", "tbname", 1, false), ("shared", "k", 3, false), ("faults", "tbname", 1, true)];

/// An hour and a value.
pub(super) type Reading = (i64, i64);

/// The results of all tables by the start of their window. A table's first reading has no step, and a step
/// belongs to the hour before its reading.
fn totals(source: &Source, hours: i64, counts_events: bool) -> BTreeMap<i64, i64> {
    let mut totals = BTreeMap::new();
    for table in &source.tables {
        let (mut meter, shift) = (Meter::new(LIMIT), i64::from(!counts_events));
        for (&hour, &value) in &table.rows {
            let term = match meter.step(hour * 60, value) {
                stepped if counts_events => i64::from(stepped.is_some_and(|(_, event)| !event.is_empty())),
                Some((amount, _)) => amount,
                None => continue,
            };
            *totals.entry(window_of(hour - shift, hours).start).or_default() += term;
        }
    }
    totals
}

/// The meter catches up every four hours, so that it depends on the time of a repeated value whether it fits.
fn reading(random: &mut Random, hour: i64) -> i64 {
    let value = 1_000 + hour / 4 * 130;
    match random.index(10) {
        0 => 0,
        1 | 2 => 65_535,
        3 => value - random.within(1..9),
        4 => random.within(1..LIMIT),
        _ => value,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn results_follow_late_readings_and_deletes() {
    for seed in seeds("STREAM_SEED") {
        let (mut source, mut random) = (Source::new(HOURS, 2_400), Random(seed));
        let mut server = Server::start(seed, &source).await;
        for (target, key, hours, counts_events) in STREAMS {
            let total = if counts_events { "COUNT(COUNTER_EVENT(v, 50))" } else { "CONSUMPTION(v, 50)" };
            let sql = format!(
                "CREATE STREAM to_{target} TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO {target} AS \
                 SELECT _wstart AS w, {total} AS total FROM raw.m PARTITION BY {key} INTERVAL({hours}h) \
                 HAVING {total} IS NOT NULL"
            );
            server.run(&sql).await;
        }
        let mut supervisor = server.start_streams();
        for round in 0..ROUNDS {
            let (mut rows, writes) = (Rows::new(), if round == 0 { HOURS } else { 2 });
            for table in 0..TABLES {
                for _ in 0..writes {
                    let hour = random.within(0..HOURS);
                    rows.insert((table, hour), reading(&mut random, hour));
                }
            }
            let (table, first) = (random.index(TABLES), random.within(0..HOURS));
            for change in [Change::Write(rows), Change::Delete(Some(table), first..=first + 1)] {
                server.change(&change).await;
                source.apply(&change);
            }
            server.await_lag_0().await;
            for (target, _, hours, counts_events) in STREAMS {
                let expected = totals(&source, hours, counts_events);
                assert_eq!(server.totals(target).await, expected, "{target} after round {round}");
            }
        }
        supervisor.stop().await;
    }
}
