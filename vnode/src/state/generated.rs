//! The last timestamp that the server has generated for each table, so that the next one can be later.
//!
//! Only a table whose last timestamp is recent or ahead of the clock needs an entry. The others share one upper bound.

use arrow_array::cast::AsArray as _;
use arrow_array::types::{TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType};
use arrow_array::{Array as _, ArrayRef};
use arrow_schema::{DataType, TimeUnit};
use hashbrown::HashMap;
use model::Precision;

use super::VnodeState;
use crate::block::RowBlock;

/// A generated timestamp that is further ahead of the clock came from a wrong clock. The table does not continue from it, because
/// its rows would have wrong times until the clock got there.
pub const GENERATED_AHEAD_MAX_NS: i64 = 2 * 3_600 * 1_000_000_000;
/// An entry stays this long, so that the shared bound does not shift rows that are still on their way.
const KEPT_NS: i64 = 1_000_000_000;
/// No entry is removed while there are fewer.
const SWEEP_ENTRIES_MIN: u64 = 1_024;

/// In the applied state, a function of the log. All times are nanoseconds since the epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GeneratedTimes {
    /// By [`table_key`].
    pub(crate) last_ns: HashMap<u64, i64>,
    /// No table without an entry has a later generated timestamp.
    pub(crate) others_ns: i64,
    /// The entries that the last sweep has left. The next one is due at twice as many.
    pub(crate) swept_to: u64,
}

/// The 64-bit FNV-1a hash of a name, because a table may get timestamps before it exists. Part of the stored format. Two
/// tables with one key would share a sequence of timestamps, which loses nothing.
pub(crate) fn table_key(name: &str) -> u64 {
    name.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

impl GeneratedTimes {
    /// The time that the table's next generated timestamp must exceed.
    pub(crate) fn bound_ns(&self, table: u64, now_ns: i64) -> i64 {
        let is_credible = |ns: &i64| *ns <= now_ns.saturating_add(GENERATED_AHEAD_MAX_NS);
        let own = self.last_ns.get(&table).copied();
        own.into_iter().chain([self.others_ns]).filter(is_credible).max().unwrap_or(0)
    }

    /// Notes the last timestamp of a table.
    pub(crate) fn record(&mut self, table: u64, time_ns: i64, now_ns: i64) {
        let last_ns = self.last_ns.entry(table).or_insert(time_ns);
        // A reservation can overtake a batched write. A far earlier time means that the table is back at the clock.
        if time_ns > *last_ns || last_ns.saturating_sub(time_ns) > GENERATED_AHEAD_MAX_NS / 2 {
            *last_ns = time_ns;
        }
        if self.last_ns.len() as u64 >= self.swept_to.saturating_mul(2).max(SWEEP_ENTRIES_MIN) {
            self.sweep(now_ns);
        }
    }

    fn sweep(&mut self, now_ns: i64) {
        let kept = now_ns.saturating_sub(KEPT_NS)..=now_ns.saturating_add(GENERATED_AHEAD_MAX_NS);
        if self.others_ns > *kept.end() {
            self.others_ns = *kept.start();
        }
        let past = self.last_ns.values().filter(|ns| *ns < kept.start());
        self.others_ns = past.copied().fold(self.others_ns, i64::max);
        self.last_ns.retain(|_, ns| kept.contains(&*ns));
        self.swept_to = self.last_ns.len() as u64;
        self.last_ns.shrink_to(2 * self.last_ns.len());
    }
}

impl VnodeState {
    /// Notes the timestamps of a block in which the server has generated them.
    pub(super) fn note_generated(&mut self, block: &RowBlock, now_ns: i64) {
        let Some((precision, ticks)) = block.columns.first().and_then(|(_, times)| ticks_of(times)) else {
            return;
        };
        for run in &block.runs {
            let last = (run.end as usize).checked_sub(1).and_then(|row| ticks.get(row));
            if let Some((name, last)) = self.tables.name(run.table).zip(last) {
                self.generated.record(table_key(name), precision.convert(*last, Precision::Ns), now_ns);
            }
        }
    }
}

/// The precision and the ticks of a timestamp column.
pub(crate) fn ticks_of(values: &ArrayRef) -> Option<(Precision, &[i64])> {
    let DataType::Timestamp(unit, _) = values.data_type() else { return None };
    let (precision, ticks) = match unit {
        TimeUnit::Second => return None,
        TimeUnit::Millisecond => {
            (Precision::Ms, values.as_primitive_opt::<TimestampMillisecondType>()?.values())
        }
        TimeUnit::Microsecond => {
            (Precision::Us, values.as_primitive_opt::<TimestampMicrosecondType>()?.values())
        }
        TimeUnit::Nanosecond => {
            (Precision::Ns, values.as_primitive_opt::<TimestampNanosecondType>()?.values())
        }
    };
    Some((precision, &ticks[..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_NS: i64 = 1_700_000_000_000_000_000;

    #[test]
    fn idle_tables_lose_their_entries_but_not_their_bound() {
        let (mut times, ahead_ns) = (GeneratedTimes::default(), NOW_NS + 600 * KEPT_NS);
        times.record(0, ahead_ns, NOW_NS);
        // A hundred new tables a second.
        let time_of = |table: u64| NOW_NS + table.cast_signed() * KEPT_NS / 100;
        (1..10_000).for_each(|table| times.record(table, time_of(table), time_of(table)));
        let now_ns = time_of(10_000);
        assert!(times.last_ns.len() as u64 <= SWEEP_ENTRIES_MIN);
        assert!((1..10_000).all(|table| (time_of(table)..now_ns).contains(&times.bound_ns(table, now_ns))));
        assert_eq!(times.bound_ns(0, now_ns), ahead_ns);
    }

    #[test]
    fn the_key_of_a_name_is_fixed() {
        assert_eq!(table_key("a"), 0xaf63_dc4c_8601_ec8c);
    }
}
