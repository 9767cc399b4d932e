//! The timestamps that a columnar writer may send.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The ticks that a normal table, or the children of a super table, accept at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedTimes {
    /// For every table that is not in `first_ticks`.
    pub common: RangeInclusive<i64>,
    /// The first tick of each child with its own KEEP, by name.
    pub first_ticks: BTreeMap<String, i64>,
}

impl AcceptedTimes {
    /// The ticks that `table` accepts.
    #[must_use]
    pub fn of_table(&self, table: &str) -> RangeInclusive<i64> {
        *self.first_ticks.get(table).unwrap_or(self.common.start())..=*self.common.end()
    }

    /// The ticks that at least one table accepts.
    #[must_use]
    pub fn of_any(&self) -> RangeInclusive<i64> {
        self.first_ticks.values().copied().fold(*self.common.start(), i64::min)..=*self.common.end()
    }

    /// The ticks that every table accepts.
    #[must_use]
    pub fn of_all(&self) -> RangeInclusive<i64> {
        self.first_ticks.values().copied().fold(*self.common.start(), i64::max)..=*self.common.end()
    }
}

impl From<RangeInclusive<i64>> for AcceptedTimes {
    fn from(common: RangeInclusive<i64>) -> Self {
        Self { common, first_ticks: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_may_accept_more_or_less_than_the_others() {
        let first_ticks = BTreeMap::from([("long".to_owned(), 1), ("short".to_owned(), 7)]);
        let times = AcceptedTimes { common: 5..=9, first_ticks };
        assert_eq!(["long", "short", "other"].map(|table| times.of_table(table)), [1..=9, 7..=9, 5..=9]);
        assert_eq!((times.of_any(), times.of_all()), (1..=9, 7..=9));
    }
}
