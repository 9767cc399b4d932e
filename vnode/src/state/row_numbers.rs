//! The counter that numbers a vgroup's rows in the order of its WAL.

use std::ops::Range;

use bytes::Bytes;
use model::Version;

use super::VnodeState;
use crate::record::JumpRecord;

/// How far the numbers jump after a crash if the served ones are unknown: more rows than an unsynced WAL can hold.
pub(crate) const JUMP_ROWS: u64 = 1 << 32;
/// Older gaps are forgotten, and then count as rows.
const GAPS_MAX: usize = 256;

/// The row numbers that a vgroup has used. No number that a client was told is used twice, even if its row is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowNumbers {
    pub(crate) next: u64,
    pub(crate) numbered_from: Version,
    pub(crate) data_end: Version,
    /// Ascending, and no two touch.
    pub(crate) gaps: Vec<RowGap>,
}

/// Numbers that no row of the WAL has: `first..next`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowGap {
    pub(crate) first: u64,
    pub(crate) next: u64,
}

impl RowNumbers {
    /// The first row at or after `version` gets the number 0.
    pub(crate) const fn starting_at(version: Version) -> Self {
        Self { next: 0, numbered_from: version, data_end: version, gaps: Vec::new() }
    }

    /// Every row has a lower number, and no later row will.
    #[must_use]
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// Exactly the Data records from this version on have row numbers.
    #[must_use]
    pub const fn numbered_from(&self) -> Version {
        self.numbered_from
    }

    /// There is no Data record at or after this version.
    #[must_use]
    pub const fn data_end(&self) -> Version {
        self.data_end
    }

    /// The lowest number from which all numbers below `row` are unused.
    #[must_use]
    pub fn skip_back(&self, row: u64) -> u64 {
        self.gaps.iter().find(|gap| gap.first < row && row <= gap.next).map_or(row, |gap| gap.first)
    }

    /// The end of the gap that holds `row`, or else `row`.
    pub(crate) fn skip_forward(&self, row: u64) -> u64 {
        self.gaps.iter().find(|gap| (gap.first..gap.next).contains(&row)).map_or(row, |gap| gap.next)
    }

    /// How many numbers of `range` were skipped.
    #[must_use]
    pub fn unused_in(&self, range: Range<u64>) -> u64 {
        self.gaps.iter().map(|gap| gap.next.min(range.end).saturating_sub(gap.first.max(range.start))).sum()
    }

    /// How many rows have a number of at least `row`.
    pub(crate) fn count_from(&self, row: u64) -> u64 {
        self.next.saturating_sub(row).saturating_sub(self.unused_in(row..self.next))
    }

    /// Takes in a Data record. A proposal before it that never reached the WAL leaves a gap.
    pub(super) fn add(&mut self, version: Version, first_row: Option<u64>, rows: u64) {
        self.data_end = version.next();
        let Some(first_row) = first_row else {
            self.numbered_from = version.next();
            return;
        };
        self.skip_to(first_row);
        self.next = self.next.max(first_row.saturating_add(rows));
    }

    pub(super) fn skip_to(&mut self, next: u64) {
        if next <= self.next {
            return;
        }
        let first = self.gaps.pop_if(|last| last.next == self.next).map_or(self.next, |last| last.first);
        if self.gaps.len() >= GAPS_MAX {
            self.gaps.remove(0);
        }
        self.gaps.push(RowGap { first, next });
        self.next = next;
    }
}

impl VnodeState {
    /// The body that makes padding skip `rows` numbers. Empty after the seal, which has fixed the final number.
    pub(crate) fn jump_by(&self, rows: u64) -> Bytes {
        match self.split.seal {
            Some(_) => Bytes::new(),
            None => JumpRecord { next_row: self.rows.next.saturating_add(rows) }.encode(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_joined_and_hold_no_rows() {
        let mut rows = RowNumbers::starting_at(Version(1));
        rows.add(Version(3), None, 7);
        rows.add(Version(5), Some(0), 10);
        rows.skip_to(100);
        rows.add(Version(9), Some(200), 5);
        assert_eq!((rows.next(), rows.numbered_from(), rows.data_end()), (205, Version(4), Version(10)));
        assert_eq!([9, 10, 11, 200, 201].map(|row| rows.skip_back(row)), [9, 10, 10, 10, 201]);
        assert_eq!([9, 10, 199, 200, 201].map(|row| rows.skip_forward(row)), [9, 200, 200, 200, 201]);
        assert_eq!([0, 10, 150, 203, 205, 900].map(|row| rows.count_from(row)), [15, 5, 5, 2, 0, 0]);
    }

    #[test]
    fn only_the_latest_gaps_are_kept() {
        let mut rows = RowNumbers::starting_at(Version(1));
        for at in 1..=300 {
            rows.add(Version(at), Some(at * 10), 1);
        }
        assert_eq!((rows.gaps.len(), rows.skip_back(10), rows.skip_back(3_000)), (GAPS_MAX, 10, 2_991));
    }
}
