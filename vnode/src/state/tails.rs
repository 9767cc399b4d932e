//! The one rule for what a reader has lost, and for what it holds: where the last message before each WAL segment's end is.
//!
//! A reader that is past a segment's tail has nothing to read up to that segment's end. Retention need not keep the segment
//! for it, and the deletion is no gap.
//!
//! No record sets a tail: segment boundaries differ between replicas, so each searches its own. Each tail is true on all of them.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{TableUid, TopicId, Version};

use super::VnodeState;
use crate::record::TopicMeta;

/// Beyond this many tails of a subject, a new one replaces the last. A deletion that ends between those two may then report
/// a gap that held nothing.
const TAILS_MAX: usize = 256;

/// What readers read. The messages of a feed are its changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Topic(TopicId),
    Feed(Feed),
}

/// The change feed of a super table or a normal table, or of one child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Feed {
    pub(crate) relation: TableUid,
    pub(crate) child: Option<TableUid>,
}

/// The tails of all subjects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tails {
    pub(crate) topics: BTreeMap<TopicId, TailList>,
    pub(crate) feeds: BTreeMap<Feed, TailList>,
    /// Whether the checkpoint has all of this. Before level 12 it lacks the feeds, and its tails may have ignored events.
    pub(crate) is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TailList {
    /// The definition of the topic that was searched. 0 for a feed.
    pub(crate) definition_version: u32,
    /// The records before this version were deleted under that definition. A reload does not make them a loss.
    pub(crate) first: Version,
    /// Ascending. Segments without a message extend the tail before them.
    pub(crate) tails: Vec<Tail>,
}

/// What follows the last message before the version `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tail {
    /// No row of a message before `to` has this number or a higher one.
    pub(crate) row: u64,
    /// No message is in `from..to`.
    pub(crate) from: Version,
    pub(crate) to: Version,
}

/// The last message in a range of the WAL.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastMessage {
    /// The version after it.
    pub(crate) next: Option<Version>,
    /// The number after the last row of any message.
    pub(crate) next_row: Option<u64>,
}

impl Tails {
    fn get(&self, subject: Subject) -> Option<&TailList> {
        match subject {
            Subject::Topic(topic) => self.topics.get(&topic),
            Subject::Feed(feed) => self.feeds.get(&feed),
        }
    }

    fn get_mut(&mut self, subject: Subject) -> Option<&mut TailList> {
        match subject {
            Subject::Topic(topic) => self.topics.get_mut(&topic),
            Subject::Feed(feed) => self.feeds.get_mut(&feed),
        }
    }
}

impl VnodeState {
    /// The lowest version from which a reader has lost no message, in a WAL that begins at `first`.
    pub(crate) fn intact_from(&self, subject: Subject, first: Version) -> Version {
        self.deleted_tail(subject, first).map_or(first, |tail| tail.from).min(first).min(self.shown_end)
    }

    /// The same for a reader by row number: whether the records before `first` had no message from `row` on.
    pub(crate) fn hides_deleted_rows(&self, topic: TopicId, row: u64, first: Version) -> bool {
        self.deleted_tail(Subject::Topic(topic), first).is_some_and(|tail| tail.row <= row)
    }

    /// Where a group at `position` may have lost its first message, in a WAL that begins at `first`.
    pub(crate) fn lost_from(&self, topic: TopicId, position: Version, first: Version) -> Version {
        let deleted = self.deleted_tails(Subject::Topic(topic), first);
        deleted.filter(|tail| tail.from <= position).map(|tail| tail.to).fold(position, Version::max)
    }

    /// The tails, cut to the records that were deleted under the definition that was searched.
    fn deleted_tails(&self, subject: Subject, first: Version) -> impl Iterator<Item = Tail> {
        self.tails.get(subject).into_iter().flat_map(move |known| {
            let is_current = self.definition_version(subject) == Some(known.definition_version);
            let end = if is_current { first } else { known.first };
            known
                .tails
                .iter()
                .filter(move |tail| tail.from < end)
                .map(move |tail| Tail { to: tail.to.min(end), ..*tail })
        })
    }

    /// The first version from `position` on that may have a message, as far as the segments are searched. `position` is
    /// retained. A reader by row number also gives its `row`.
    pub(crate) fn unread_from(&self, subject: Subject, position: Version, row: Option<u64>) -> Version {
        let tails = self.current_tails(subject);
        let is_passed = |tail: &Tail| tail.from <= position || row.is_some_and(|row| tail.row <= row);
        let passed = tails.partition_point(is_passed).checked_sub(1).and_then(|last| tails.get(last));
        passed.map_or(position, |tail| tail.to.max(position))
    }

    /// The tail of the deleted records, in a WAL that begins at `first`. `None` if some were not searched.
    pub(crate) fn deleted_tail(&self, subject: Subject, first: Version) -> Option<Tail> {
        let known = self.tails.get(subject)?;
        let is_current = self.definition_version(subject)? == known.definition_version;
        known.tails.iter().copied().find(|tail| tail.to >= first && (is_current || first <= known.first))
    }

    /// Those that were searched with the subject's present definition.
    pub(crate) fn current_tails(&self, subject: Subject) -> &[Tail] {
        let is_current =
            |known: &&TailList| Some(known.definition_version) == self.definition_version(subject);
        self.tails.get(subject).filter(is_current).map_or(&[], |known| &known.tails)
    }

    /// `None` for a dropped topic.
    pub(crate) fn definition_version(&self, subject: Subject) -> Option<u32> {
        match subject {
            Subject::Topic(topic) => Some(self.topics.get(topic)?.definition_version),
            Subject::Feed(_) => Some(0),
        }
    }

    /// Where the search continues. `None` if it must [begin](Self::begin_tails).
    pub(crate) fn tails_end(&self, subject: Subject, first: Version) -> Option<Version> {
        self.current_tails(subject).last().map(|last| last.to).filter(|end| *end >= first)
    }

    /// Begins the search anew in a WAL that starts at `first`, and has no row below `first_row`.
    pub(crate) fn begin_tails(&mut self, subject: Subject, first: Version, first_row: u64) {
        let Some(definition_version) = self.definition_version(subject) else { return };
        let mut tail = Tail { row: first_row, from: first, to: first };
        if let Some(known) = self.deleted_tail(subject, first) {
            (tail.row, tail.from) = (known.row.min(first_row), known.from.min(first));
        }
        let earlier = self.deleted_tails(subject, first).filter(|earlier| earlier.to < first);
        let list = TailList { definition_version, first, tails: earlier.chain([tail]).collect() };
        match subject {
            Subject::Topic(topic) => self.tails.topics.insert(topic, list),
            Subject::Feed(feed) => self.tails.feeds.insert(feed, list),
        };
        self.groups.changes += 1;
    }

    /// Adds the result for the next segment, if the subject still has the definition that was searched.
    pub(crate) fn add_tail(
        &mut self,
        subject: Subject,
        definition_version: u32,
        segment: Range<Version>,
        found: LastMessage,
    ) {
        let known = self.tails.get_mut(subject);
        let Some(known) = known.filter(|known| known.definition_version == definition_version) else {
            return;
        };
        let Some(last) = known.tails.last_mut().filter(|last| last.to == segment.start) else { return };
        match found.next {
            Some(from) => {
                let row = found.next_row.unwrap_or(last.row);
                known.tails.truncate(TAILS_MAX - 1);
                known.tails.push(Tail { row, from, to: segment.end });
            }
            None => last.to = segment.end,
        }
        self.has_unsaved_tails = true;
        self.groups.changes += 1;
    }

    /// Notes that the WAL now begins at `first`.
    pub(crate) fn prune_tails(&mut self, first: Version) {
        let Tails { topics, feeds, .. } = &mut self.tails;
        for (id, known) in topics.iter_mut() {
            if self.topics.get(*id).is_some_and(|topic| topic.definition_version == known.definition_version)
            {
                self.has_unsaved_tails |= known.first != first;
                known.first = first;
            }
        }
        // A group that has lost messages keeps the tail that it is in, so that its reported offset does not move back.
        let prune = |known: &mut TailList, positions: &[Version]| {
            let mut room = TAILS_MAX / 2;
            known.tails.retain(|tail| {
                let is_needed = tail.to < first
                    && room > 0
                    && positions.iter().any(|at| (tail.from..tail.to).contains(at));
                room -= usize::from(is_needed);
                tail.to >= first || is_needed
            });
            !known.tails.is_empty()
        };
        topics.retain(|id, known| {
            prune(
                known,
                &Vec::from_iter(self.groups.of_topic(*id).filter_map(|(_, group)| group.resume_point())),
            )
        });
        feeds.retain(|_, known| prune(known, &[]));
    }

    /// What a checkpoint gets.
    pub(crate) fn stored_tails(&self) -> Tails {
        let feeds = if self.tails.is_complete { self.tails.feeds.clone() } else { BTreeMap::new() };
        Tails { topics: self.tails.topics.clone(), feeds, is_complete: self.tails.is_complete }
    }

    /// Takes those of a checkpoint. The topics must be loaded.
    pub(crate) fn restore_tails(&mut self, mut tails: Tails) {
        let has_events = |id: TopicId| self.topics.get(id).is_some_and(|it| it.meta != TopicMeta::Without);
        for (_, known) in tails.topics.iter_mut().filter(|(id, _)| !tails.is_complete && has_events(**id)) {
            // Any record may have been an event.
            known.tails.iter_mut().for_each(|tail| tail.from = tail.to);
        }
        self.tails = tails;
    }
}
