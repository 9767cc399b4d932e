//! The first version of the WAL that each consumer group needs.
//!
//! A consumer does not commit past records that its topic hides. The leader therefore logs how far they reach. Every
//! replica may then delete them, and no later reader takes them for a gap.

use model::backup::day_of_version;
use model::{TopicId, Version};

use super::{GroupPass, GroupState, VnodeState};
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
    pass: Option<GroupPass>,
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

    /// The group has lost no message if the WAL begins at or before this version.
    pub(crate) fn intact_to(&self) -> Version {
        skip(self.pass, self.resume, self.row)
    }

    /// The first version that may have a message for the group, in a WAL that begins at `first`.
    pub(crate) fn unread_from(&self, first: Version) -> Version {
        let unread = skip(self.current_pass(), self.resume, self.row);
        if unread >= first { unread } else { skip(self.current_pass(), first, None) }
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

    /// Moves a group's `position` past the records before `first` that are known to be hidden.
    pub(crate) fn skip_hidden(
        &self,
        topic: TopicId,
        group: &str,
        position: Version,
        first: Version,
    ) -> Version {
        if position < first && self.is_in_deleted_tail(topic, group, position, first) == Some(true) {
            return first;
        }
        let Some(hold) = self.group_hold(topic, group).filter(|_| position < first) else { return position };
        skip(hold.pass, position, hold.row.filter(|_| position == hold.resume)).min(first)
    }

    /// Whether moving a committed offset from `from` to `to` would hide a restore from a group that may keep a copy of the
    /// database. `tidemark replicate` takes an offset beyond the jump as proof that it has run since the restore.
    pub(crate) fn would_hide_restore(&self, topic: TopicId, from: Version, to: Version) -> bool {
        day_of_version(from) < day_of_version(to)
            && self.topics.get(topic).is_some_and(|topic| {
                topic.meta == TopicMeta::With && matches!(topic.kind, TopicKind::Database)
            })
    }

    /// Whether a group has committed a row at `position` that follows the last deleted message. Tails know nothing of
    /// events, which a native consumer could miss.
    fn is_in_deleted_tail(
        &self,
        topic: TopicId,
        group: &str,
        position: Version,
        first: Version,
    ) -> Option<bool> {
        self.topics.get(topic).filter(|topic| topic.meta == TopicMeta::Without)?;
        let committed =
            self.groups.get(topic, group)?.committed.as_ref().filter(|it| it.offset == position)?;
        let tail = self.deleted_tail(topic, first)?;
        Some(committed.rows.as_ref()?.row.map_or(tail.from <= position, |row| tail.row <= row))
    }

    pub(super) fn apply_group_passes(&mut self, passes: Vec<PassedGroup>) {
        for PassedGroup { topic, group, definition_version, from, row, to } in passes {
            // Otherwise an idle vnode would log a pass for the record of its previous one, without end.
            let to = Some(to).filter(|to| *to < self.shown_end);
            self.groups.set_pass(topic, &group, GroupPass { from, row, to, definition_version });
        }
    }
}
