//! The last timestamp that the server has generated for each table, so that the next one can be later.
//!
//! Only a table whose last timestamp is recent or ahead of the clock needs an entry. The others share one upper bound.
//!
//! After the clock was set far back, the tables return to it if no timestamp was ever generated around its new time.
//! They later skip the times that were used before that step.

use arrow_array::cast::AsArray as _;
use arrow_array::types::{TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType};
use arrow_array::{Array as _, ArrayRef};
use arrow_schema::{DataType, TimeUnit};
use hashbrown::HashMap;
use model::invariant::Invariant as _;
use model::{Precision, Result};
use store::RowBlock;

use super::VnodeState;

/// Generated timestamps that begin further ahead of the clock came from a wrong clock. The tables do not continue from
/// them, because their rows would have wrong times until the clock got there.
pub const GENERATED_AHEAD_MAX_NS: i64 = 2 * 3_600 * 1_000_000_000;
/// An entry stays this long, so that the shared bound does not shift rows that are still on their way.
const KEPT_NS: i64 = 1_000_000_000;
/// No entry is removed while there are fewer.
const SWEEP_ENTRIES_MIN: u64 = 1_024;
/// In a longer list, the two closest spans are joined.
const SPANS_MAX: usize = 32;

/// In the applied state, a function of the log. All times are nanoseconds since the epoch.
///
/// A time is unused in a table if it is after the table's [bound](Self::bound_ns) and outside `ahead`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GeneratedTimes {
    /// By [`table_key`].
    pub(crate) last_ns: HashMap<u64, i64>,
    /// A bound for all tables.
    pub(crate) others_ns: i64,
    /// The entries that the last sweep has left. The next one is due at twice as many.
    pub(crate) swept_to: u64,
    /// With `ahead`, they contain the generated timestamps of all tables. Ascending.
    pub(crate) used: Vec<TimeSpan>,
    /// The spans that a step back of the clock has left in the future. Ascending.
    pub(crate) ahead: Vec<TimeSpan>,
}

/// A range of times that includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeSpan {
    pub(crate) first_ns: i64,
    pub(crate) last_ns: i64,
}

/// The 64-bit FNV-1a hash of a name, because a table may get timestamps before it exists. Part of the stored format. Two
/// tables with one key would share a sequence of timestamps, which loses nothing.
pub(crate) fn table_key(name: &str) -> u64 {
    name.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

impl GeneratedTimes {
    /// The time that the table's next generated timestamp must exceed.
    pub(crate) fn bound_ns(&self, table: u64) -> i64 {
        self.last_ns.get(&table).map_or(self.others_ns, |own| self.others_ns.max(*own))
    }

    /// Whether the table would get none of these times again.
    pub(crate) fn covers(&self, table: u64, span: TimeSpan) -> bool {
        let contains = |used: &TimeSpan| used.first_ns <= span.first_ns && span.last_ns <= used.last_ns;
        span.last_ns <= self.bound_ns(table) && self.used.iter().rev().any(contains)
    }

    /// From this time on, a timestamp must [`pass`](Self::pass) first.
    pub(crate) fn first_ahead_ns(&self) -> i64 {
        self.ahead.first().map_or(i64::MAX, |span| span.first_ns)
    }

    /// Moves all tables behind the spans ahead that begin by `time_ns`, and returns their bound.
    pub(crate) fn pass(&mut self, time_ns: i64) -> i64 {
        while let Some(span) = self.ahead.first().copied().filter(|span| span.first_ns <= time_ns) {
            self.ahead.remove(0);
            self.others_ns = self.others_ns.max(span.last_ns);
            add(&mut self.used, span);
        }
        self.others_ns
    }

    /// Moves the tables back before the spans that begin far ahead of the clock.
    pub(crate) fn follow_clock(&mut self, now_ns: i64) {
        let horizon_ns = now_ns.saturating_add(GENERATED_AHEAD_MAX_NS);
        if self.used.last().is_none_or(|span| span.first_ns <= horizon_ns) {
            return;
        }
        while let Some(span) = self.used.pop_if(|span| span.first_ns > horizon_ns) {
            add(&mut self.ahead, span);
        }
        let bound_ns = self.used.last().map_or(0, |span| span.last_ns);
        for last_ns in self.last_ns.values_mut().chain([&mut self.others_ns]) {
            *last_ns = bound_ns.min(*last_ns);
        }
    }

    /// Notes timestamps of one table, or of all.
    pub(crate) fn record(&mut self, table: Option<u64>, span: TimeSpan, now_ns: i64) {
        self.follow_clock(now_ns);
        self.pass(span.last_ns);
        add(&mut self.used, span);
        let last_ns = match table {
            Some(table) => self.last_ns.entry(table).or_insert(span.last_ns),
            None => &mut self.others_ns,
        };
        *last_ns = span.last_ns.max(*last_ns);
        if self.last_ns.len() as u64 >= self.swept_to.saturating_mul(2).max(SWEEP_ENTRIES_MIN) {
            self.sweep(now_ns);
        }
    }

    fn sweep(&mut self, now_ns: i64) {
        let kept_ns = now_ns.saturating_sub(KEPT_NS);
        let past = self.last_ns.values().filter(|ns| **ns < kept_ns);
        self.others_ns = past.copied().fold(self.others_ns, i64::max);
        self.last_ns.retain(|_, ns| *ns >= kept_ns);
        self.swept_to = self.last_ns.len() as u64;
        self.last_ns.shrink_to(2 * self.last_ns.len());
    }
}

/// Adds a span to an ascending list, and joins it with those within [`GENERATED_AHEAD_MAX_NS`].
fn add(spans: &mut Vec<TimeSpan>, new: TimeSpan) {
    let join = |one: TimeSpan, other: TimeSpan| TimeSpan {
        first_ns: one.first_ns.min(other.first_ns),
        last_ns: one.last_ns.max(other.last_ns),
    };
    let gap_ns = |earlier: &TimeSpan, later: &TimeSpan| later.first_ns.saturating_sub(earlier.last_ns);
    if let Some(last) = spans.last_mut()
        && last.first_ns <= new.first_ns
        && gap_ns(last, &new) <= GENERATED_AHEAD_MAX_NS
    {
        *last = join(*last, new);
        return;
    }
    let from = spans.partition_point(|span| gap_ns(span, &new) > GENERATED_AHEAD_MAX_NS);
    let to = spans.partition_point(|span| gap_ns(&new, span) <= GENERATED_AHEAD_MAX_NS).max(from);
    let joined = spans.drain(from..to).fold(new, join);
    spans.insert(from, joined);
    if spans.len() > SPANS_MAX {
        let pairs = spans.iter().zip(spans.iter().skip(1)).enumerate();
        let closest = pairs.min_by_key(|(_, (earlier, later))| gap_ns(earlier, later));
        if let Some((at, joined)) = closest.map(|(at, (earlier, later))| (at, join(*earlier, *later))) {
            spans.drain(at..=at + 1);
            spans.insert(at, joined);
        }
    }
}

impl VnodeState {
    /// Notes the timestamps of a block in which the server has generated them.
    pub(super) fn note_generated(&mut self, block: &RowBlock, now_ns: i64) -> Result<()> {
        let times = block.columns.first().and_then(|(_, times)| ticks_of(times));
        let (precision, ticks) = times.invariant("a block begins with its timestamps")?;
        let (to_ns, mut start) = (|tick: &i64| precision.convert(*tick, Precision::Ns), 0);
        for run in &block.runs {
            let mut rest = ticks.get(start..run.end as usize).invariant("a run lies within its block")?;
            start = run.end as usize;
            let Some(table) = self.tables.name(run.table).map(table_key) else { continue };
            // A run of batched writes can span a jump of the clock, and the times between its parts are unused.
            while let Some(first_ns) = rest.first().map(to_ns) {
                let is_near = |tick: &i64| to_ns(tick).saturating_sub(first_ns) <= GENERATED_AHEAD_MAX_NS;
                let (part, later) = rest.split_at(rest.partition_point(is_near).max(1));
                let last_ns = part.last().map_or(first_ns, to_ns);
                self.generated.record(Some(table), TimeSpan { first_ns, last_ns }, now_ns);
                rest = later;
            }
        }
        Ok(())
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

    const fn at(time_ns: i64) -> TimeSpan {
        TimeSpan { first_ns: time_ns, last_ns: time_ns }
    }

    #[test]
    fn idle_tables_lose_their_entries_but_not_their_bound() {
        let (mut times, ahead_ns) = (GeneratedTimes::default(), NOW_NS + 600 * KEPT_NS);
        times.record(Some(0), at(ahead_ns), NOW_NS);
        // A hundred new tables a second.
        let time_of = |table: u64| NOW_NS + table.cast_signed() * KEPT_NS / 100;
        (1..10_000).for_each(|table| times.record(Some(table), at(time_of(table)), time_of(table)));
        let now_ns = time_of(10_000);
        assert!(times.last_ns.len() as u64 <= SWEEP_ENTRIES_MIN);
        assert!((1..10_000).all(|table| (time_of(table)..now_ns).contains(&times.bound_ns(table))));
        assert_eq!(times.bound_ns(0), ahead_ns);
    }

    #[test]
    fn the_key_of_a_name_is_fixed() {
        assert_eq!(table_key("a"), 0xaf63_dc4c_8601_ec8c);
    }
}
