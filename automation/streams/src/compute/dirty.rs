//! The times that have changed in each source table.

use std::collections::HashMap;
use std::sync::Arc;

use query::source::TimeRange;

use super::ranges::RangeSet;

/// The changes of further tables count as changes of all tables.
const TABLES_MAX: usize = 250_000;

/// A changed range of one table, or of all tables.
pub(super) type DirtyRange = (Option<Arc<str>>, TimeRange);

/// Changed ranges, in bounded memory.
#[derive(Debug, Default)]
pub(super) struct DirtySet {
    tables: HashMap<Arc<str>, RangeSet>,
    all_tables: RangeSet,
    earliest: Option<i64>,
}

impl DirtySet {
    pub fn earliest(&self) -> Option<i64> {
        self.earliest
    }

    /// Ranges of a table that are at most `gap_ticks` apart are joined.
    pub fn add(&mut self, table: Option<&Arc<str>>, range: TimeRange, gap_ticks: i64) {
        if range.is_empty() {
            return;
        }
        self.earliest = Some(self.earliest.map_or(range.first, |earliest| earliest.min(range.first)));
        if let Some(known) = table.and_then(|table| self.tables.get_mut(table)) {
            known.add(range, gap_ticks);
        } else if let Some(table) = table.filter(|_| self.tables.len() < TABLES_MAX) {
            self.tables.insert(Arc::clone(table), RangeSet::of(range));
        } else {
            self.all_tables.add(range, gap_ticks);
        }
    }

    /// Removes and returns the times up to `last_inclusive`, in no particular order.
    pub fn take_until(&mut self, last_inclusive: i64) -> Vec<DirtyRange> {
        let mut taken = Vec::new();
        if self.earliest.is_none_or(|earliest| earliest > last_inclusive) {
            return taken;
        }
        self.all_tables.take_until(last_inclusive, |range| taken.push((None, range)));
        self.tables.retain(|table, ranges| {
            ranges.take_until(last_inclusive, |range| taken.push((Some(Arc::clone(table)), range)));
            !ranges.ranges().is_empty()
        });
        // Visiting a map costs its capacity, which a burst would leave high.
        self.tables.shrink_to(self.tables.len() * 2);
        let sets = self.tables.values().chain([&self.all_tables]);
        self.earliest = sets.filter_map(|set| set.ranges().first()).map(|range| range.first).min();
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::super::ranges::range;
    use super::*;

    #[test]
    fn later_times_stay_in_the_set() {
        let (mut set, table) = (DirtySet::default(), Arc::from("d1"));
        set.add(Some(&table), range(5, 20), 0);
        set.add(None, range(30, 40), 0);
        assert_eq!(set.take_until(4), []);
        assert_eq!(set.take_until(9), [(Some(table), range(5, 9))]);
        assert_eq!(set.earliest(), Some(10));
        assert_eq!(set.take_until(i64::MAX).len(), 2);
        assert_eq!(set.earliest(), None);
    }
}
