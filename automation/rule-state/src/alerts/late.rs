//! Where tables have got late rows, whose alarms the alert may have missed. Does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The late rows of one table. The times are timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LateRange {
    pub first: i64,
    pub last: i64,
    /// The time of the table's newest reading. Later rows are left to the alert itself.
    pub newest: i64,
    /// Whether one of them may make the condition true.
    pub may_raise: bool,
    /// How often their stored rows could not be read.
    pub failures: u8,
    /// Whether the alert has been given its [`EarlierStart`].
    pub is_reported: bool,
}

/// The stored rows of a table give a wait or an alarm from the timestamp `start` to its newest reading, at `reached`.
#[derive(Debug)]
pub(super) struct EarlierStart {
    pub table: Arc<str>,
    pub start: i64,
    pub reached: i64,
    /// If it is an alarm, the values that raised it.
    pub raised_by: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct LateRanges(pub BTreeMap<Arc<str>, LateRange>);

impl LateRanges {
    pub fn add(&mut self, table: &Arc<str>, range: LateRange) {
        let known = self.0.entry(Arc::clone(table)).or_insert(range);
        *known = LateRange {
            first: known.first.min(range.first),
            last: known.last.max(range.last),
            newest: known.newest.max(range.newest),
            may_raise: known.may_raise || range.may_raise,
            failures: known.failures.min(range.failures),
            is_reported: known.is_reported && range.is_reported,
        };
    }

    pub fn extend(&mut self, ranges: impl IntoIterator<Item = (Arc<str>, LateRange)>) {
        ranges.into_iter().for_each(|(table, range)| self.add(&table, range));
    }
}
