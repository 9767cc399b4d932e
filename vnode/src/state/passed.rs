//! Deleted records that held nothing for a service, as a leader has logged them before level 12.

use model::Version;

use super::VnodeState;
use crate::record::{Interest, PassedRange};

/// The list of the last `Passed` record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Passed {
    pub(crate) ranges: Vec<PassedRange>,
}

impl Passed {
    /// Only internal records lie from `shown_end` up to `next`. Extending the ranges here saves an idle vnode from logging
    /// them again whenever it deletes such records.
    pub(super) fn extend_over_internal(&mut self, shown_end: Version, next: Version) {
        if shown_end < next {
            for range in self.ranges.iter_mut().filter(|range| range.next >= shown_end) {
                range.next = range.next.max(next);
            }
        }
    }
}

impl VnodeState {
    /// Moves a service's position to the end of the logged range that it is in.
    pub(crate) fn skip_passed(&self, interest: &Interest, from: Version) -> Version {
        let ranges =
            self.passed.ranges.iter().filter(|range| range.first <= from && range.interest == *interest);
        ranges.map(|range| self.past_internal(range.next)).fold(from, Version::max)
    }

    /// The end of the WAL if only internal records follow `position`, or else `position`.
    pub(crate) fn past_internal(&self, position: Version) -> Version {
        if position >= self.shown_end { position.max(self.applied.next()) } else { position }
    }
}
