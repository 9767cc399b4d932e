//! The first version of the WAL that each consumer group needs, and whether it has lost a message.
//!
//! The topic's tails decide both. A group's *pass* adds what they cannot know: the messages that its reader excludes.

use model::backup::day_of_version;
use model::{TopicId, Version};

use super::{GroupPass, GroupState, Subject, VnodeState};
use crate::record::{PassedGroup, TopicKind, TopicMeta};

/// The position of a group that has committed, here or in the parent of a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GroupHold {
    /// Its committed offset, or its inherited start.
    pub(crate) resume: Version,
    /// Its committed row.
    pub(crate) row: Option<u64>,
    /// A snapshot needs the hidden records too, because the old tags of its tables go with them.
    pub(crate) is_in_snapshot: bool,
    /// That of its topic.
    pub(crate) definition_version: u32,
    pub(crate) pass: Option<GroupPass>,
}

impl GroupPass {
    /// The end of the hidden records. Until a record for consumers follows them, it is beyond every version.
    pub(crate) fn end(&self) -> Version {
        self.to.unwrap_or(Version(u64::MAX))
    }

    /// Whether a reader at `position`, and at `row` if it reads by number, is among the hidden records. The commit of a row
    /// that retention has deleted stores an arbitrary deleted version, so row numbers are compared where they are known.
    pub(crate) fn covers(&self, position: Version, row: Option<u64>) -> bool {
        let has_reached = match (self.row, row) {
            (Some(first), Some(row)) => first <= row,
            (Some(_), None) => self.from < position,
            (None, Some(_)) => false,
            (None, None) => self.from <= position,
        };
        has_reached && position < self.end()
    }
}

fn skip(pass: Option<GroupPass>, position: Version, row: Option<u64>) -> Version {
    pass.filter(|pass| pass.covers(position, row)).map_or(position, |pass| pass.end())
}

impl GroupHold {
    fn of(group: &GroupState, definition_version: u32, origin: Option<Version>) -> Option<Self> {
        let is_in_snapshot = group.snapshot.is_some();
        Some(Self {
            resume: group.resume_point().filter(|_| !group.is_new(origin))?,
            row: group.committed.as_ref().and_then(|committed| committed.row()),
            is_in_snapshot,
            definition_version,
            pass: group.pass.filter(|_| !is_in_snapshot),
        })
    }

    /// Its pass, unless the topic has been reloaded since and may show those records.
    pub(crate) fn current_pass(&self) -> Option<GroupPass> {
        self.pass.filter(|pass| pass.definition_version == self.definition_version)
    }

    /// Whether its pass is from before a reload. That still explains deleted records, until the leader replaces it.
    pub(crate) fn has_outdated_pass(&self) -> bool {
        self.pass != self.current_pass()
    }

    /// Its position, or the end of the current pass that covers it.
    pub(crate) fn passed_to(&self) -> Version {
        skip(self.current_pass(), self.resume, self.row)
    }
}

impl VnodeState {
    /// The groups that retention waits for, with their topics and names.
    pub(crate) fn group_holds(&self) -> impl Iterator<Item = (TopicId, &str, GroupHold)> {
        let origin = self.split.origin;
        self.topics.iter().flat_map(move |topic| {
            self.groups.of_topic(topic.id).filter_map(move |(name, group)| {
                Some((topic.id, name.as_str(), GroupHold::of(group, topic.definition_version, origin)?))
            })
        })
    }

    /// One of [`group_holds`](Self::group_holds).
    pub(crate) fn group_hold(&self, topic: TopicId, group: &str) -> Option<GroupHold> {
        let definition_version = self.topics.get(topic)?.definition_version;
        GroupHold::of(self.groups.get(topic, group)?, definition_version, self.split.origin)
    }

    /// The first version that may have a message for a group, in a WAL that begins at `first`.
    pub(crate) fn group_unread_from(&self, topic: TopicId, hold: &GroupHold, first: Version) -> Version {
        let position = hold.passed_to().max(first);
        if hold.is_in_snapshot {
            position
        } else {
            self.unread_from(Subject::Topic(topic), position, hold.row)
        }
    }

    /// Moves a group's `position` up to `first`, where the WAL begins, unless the group has lost a message.
    pub(crate) fn skip_hidden(
        &self,
        topic: TopicId,
        group: &str,
        position: Version,
        first: Version,
    ) -> Version {
        if position >= first {
            return position;
        }
        let hold = self.group_hold(topic, group);
        let row = hold.and_then(|hold| hold.row.filter(|_| position == hold.resume));
        let passed = skip(hold.and_then(|hold| hold.pass), position, row);
        // The commit of a deleted row stores an arbitrary deleted version.
        let is_intact = row.is_some_and(|row| self.hides_deleted_rows(topic, row, first))
            || ((row.is_none() || passed > position)
                && passed >= self.intact_from(Subject::Topic(topic), first));
        match row {
            _ if is_intact => first,
            Some(_) => passed,
            None => self.lost_from(topic, passed, first),
        }
    }

    /// Whether moving a committed offset from `from` to `to` would hide a restore from a group that may keep a copy of the
    /// database. `tidemark replicate` takes an offset beyond the jump as proof that it has run since the restore.
    pub(crate) fn would_hide_restore(&self, topic: TopicId, from: Version, to: Version) -> bool {
        day_of_version(from) < day_of_version(to)
            && self.topics.get(topic).is_some_and(|topic| {
                topic.meta == TopicMeta::With && matches!(topic.kind, TopicKind::Database)
            })
    }

    pub(super) fn apply_group_passes(&mut self, passes: Vec<PassedGroup>) {
        for PassedGroup { topic, group, definition_version, from, row, to } in passes {
            // Otherwise an idle vnode would log a pass for the record of its previous one, without end.
            let to = Some(to).filter(|to| *to < self.shown_end);
            self.groups.set_pass(topic, &group, GroupPass { from, row, to, definition_version });
        }
    }
}
