//! Deleted records that held nothing for a service. A reader that resumes among them has lost nothing.
//!
//! A consumer group's committed offset moves past such records instead. The position of a service is in the metadata, and
//! does not move while the service is stopped.

use model::{TopicId, Version};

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
    /// The end of the logged range that a reader at `from` can skip. `None` if there is none.
    pub(crate) fn passed_to(&self, interest: &Interest, from: Version) -> Option<Version> {
        let ranges =
            self.passed.ranges.iter().filter(|range| range.first <= from && range.interest == *interest);
        ranges.map(|range| self.past_internal(range.next)).filter(|next| *next > from).max()
    }

    /// Whether the records before `first` held nothing for an integration or a queue, from its start on.
    pub(crate) fn has_group_passed(&self, topic: TopicId, group: &str, first: Version) -> bool {
        self.passed.ranges.iter().any(|range| {
            matches!(&range.interest, Interest::Group { topic: id, group: name } if *id == topic && name == group)
                && self.past_internal(range.next) >= first
        })
    }

    /// The end of the WAL if only internal records follow `position`, or else `position`.
    pub(crate) fn past_internal(&self, position: Version) -> Version {
        if position >= self.shown_end { position.max(self.applied.next()) } else { position }
    }
}
