//! Where each topic's last message lies before the end of each WAL segment.
//!
//! A Kafka client names only a row number, and commits the one after its last message. Once the segment is deleted, this
//! tells whether such a reader has lost a message, or only rows that the topic hides.
//!
//! No record sets it: segment boundaries differ between replicas, so each searches its own. Each tail is true on all of them.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{TopicId, Version};

use super::VnodeState;
use crate::record::TopicDefinition;

/// Beyond this many tails of a topic, a new one replaces the last. A deletion that ends between those two may then report
/// a gap that held nothing.
const TAILS_MAX: usize = 256;

/// The tails of all topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tails {
    pub(crate) topics: BTreeMap<TopicId, TopicTails>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicTails {
    /// The definition that was searched.
    pub(crate) definition_version: u32,
    /// The records before this version were deleted under that definition. A reload does not make them a loss.
    pub(crate) first: Version,
    /// Ascending. Segments without a message extend the tail before them.
    pub(crate) tails: Vec<Tail>,
}

/// What follows a topic's last message before the version `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tail {
    /// No message before `to` has this number or a higher one.
    pub(crate) row: u64,
    /// No message is in `from..to`.
    pub(crate) from: Version,
    pub(crate) to: Version,
}

impl VnodeState {
    /// The tail of the deleted records, in a WAL that begins at `first`. `None` if some were not searched.
    pub(crate) fn deleted_tail(&self, topic: TopicId, first: Version) -> Option<Tail> {
        let known = self.tails.topics.get(&topic)?;
        let is_current = self.topics.get(topic)?.definition_version == known.definition_version;
        known.tails.iter().copied().find(|tail| tail.to >= first && (is_current || first <= known.first))
    }

    /// Whether the records before `first` are known to have had no message from `row` on.
    pub(crate) fn hides_deleted_rows(&self, topic: TopicId, row: u64, first: Version) -> bool {
        self.deleted_tail(topic, first).is_some_and(|tail| tail.row <= row)
    }

    /// Where the search for a topic continues. `None` if it must [begin](Self::begin_tails).
    pub(crate) fn tails_end(&self, topic: &TopicDefinition, first: Version) -> Option<Version> {
        let known = self.tails.topics.get(&topic.id)?;
        let last = known.tails.last().filter(|last| last.to >= first)?;
        (known.definition_version == topic.definition_version).then_some(last.to)
    }

    /// Begins the search for a topic in a WAL that starts at `first`, and has no row below `first_row`.
    pub(crate) fn begin_tails(&mut self, topic: TopicId, first: Version, first_row: u64) {
        let Some(definition_version) = self.topics.get(topic).map(|topic| topic.definition_version) else {
            return;
        };
        let mut tail = Tail { row: first_row, from: first, to: first };
        if let Some(known) = self.deleted_tail(topic, first) {
            (tail.row, tail.from) = (known.row.min(first_row), known.from.min(first));
        }
        self.tails.topics.insert(topic, TopicTails { definition_version, first, tails: vec![tail] });
    }

    /// Adds the result for the next segment: the row number and the version after its last message, if it has one.
    pub(crate) fn add_tail(
        &mut self,
        topic: &TopicDefinition,
        segment: Range<Version>,
        after_message: Option<(u64, Version)>,
    ) {
        let known = self.tails.topics.get_mut(&topic.id);
        let Some(known) = known.filter(|known| known.definition_version == topic.definition_version) else {
            return;
        };
        let Some(last) = known.tails.last_mut().filter(|last| last.to == segment.start) else { return };
        match after_message {
            Some((row, from)) => {
                known.tails.truncate(TAILS_MAX - 1);
                known.tails.push(Tail { row, from, to: segment.end });
            }
            None => last.to = segment.end,
        }
        self.has_unsaved_tails = true;
    }

    /// Notes that the WAL now begins at `first`.
    pub(crate) fn prune_tails(&mut self, first: Version) {
        for (id, known) in &mut self.tails.topics {
            known.tails.retain(|tail| tail.to >= first);
            if self.topics.get(*id).is_some_and(|topic| topic.definition_version == known.definition_version)
            {
                self.has_unsaved_tails |= known.first != first;
                known.first = first;
            }
        }
        self.tails.topics.retain(|_, known| !known.tails.is_empty());
    }
}
