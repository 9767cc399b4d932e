//! The consumer groups of this vnode: their owners, committed offsets and start positions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::{ConsumerId, Epoch, TopicId, Version};

use super::SnapshotState;
use crate::record::{OwnerLost, OwnerRecord, SnapshotCursor};

/// One group on one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// The consumer that owns the vgroup; `None` before the first owner and after the last.
    pub owner: Option<ConsumerId>,
    /// Epoch of the last Owner record.
    pub epoch: Epoch,
    /// The last commit.
    pub committed: Option<Committed>,
    /// Where `latest` was resolved, until the group commits or its last member leaves in an orderly way. In the child of a
    /// split, also its first version, for a group that read the parent.
    pub start: Option<Version>,
    /// The snapshot that the group has begun and not finished.
    pub snapshot: Option<SnapshotState>,
    /// Set from the start of a snapshot until the group has caught up. Retention waits for the group meanwhile. The value
    /// is the time of the last commit in the snapshot, or of the last change of owner.
    pub hold_ns: Option<i64>,
    /// The group had never committed when it inherited `start` from the parent of a split.
    pub was_new_at_split: bool,
    /// Records that retention need not keep for the group.
    pub pass: Option<GroupPass>,
    /// The server has finished a snapshot without messages, and no consumer has ever committed.
    pub had_only_empty_snapshot: bool,
}

/// Records in which the leader has found no message for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupPass {
    /// The first of them.
    pub from: Version,
    /// For a group that commits rows, the row at which they begin.
    pub row: Option<u64>,
    /// The version after them. `None` while only internal records follow, which belong to them too.
    pub to: Option<Version>,
    /// The definition of the topic that hides them.
    pub definition_version: u32,
}

/// A committed offset and the commit that made it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Next version to deliver.
    pub offset: Version,
    /// Who committed.
    pub consumer: ConsumerId,
    /// The sequence number of the commit.
    pub sequence: u64,
    /// Set if the client has committed a row number. `offset` is then the version that holds that row.
    pub rows: Option<RowMark>,
}

/// What a client whose offsets are row numbers has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowMark {
    /// The next row to deliver. `None` once the offset has been moved past expired records that the topic hides.
    pub row: Option<u64>,
    /// The client's text.
    pub metadata: String,
}

impl Committed {
    /// The committed row number.
    pub(crate) fn row(&self) -> Option<u64> {
        self.rows.as_ref()?.row
    }
}

impl GroupState {
    /// Whether `consumer` with this token may read and commit.
    #[must_use]
    pub fn is_owned_by(&self, consumer: ConsumerId, epoch: Epoch) -> bool {
        self.owner == Some(consumer) && self.epoch == epoch
    }

    /// Whether a commit with this sequence number comes after the last one. Sequences of different consumers are not
    /// compared, because the epoch has already decided which of them may commit.
    #[must_use]
    pub fn is_next_commit(&self, consumer: ConsumerId, sequence: u64) -> bool {
        self.committed.as_ref().is_none_or(|last| last.consumer != consumer || last.sequence < sequence)
    }

    /// The committed offset, unless the group reads a snapshot or has an owner that passes hidden records by itself. One
    /// that commits rows does not: its readers have no group.
    fn idle_offset(&self) -> Option<Version> {
        let committed = self.committed.as_ref().filter(|_| self.snapshot.is_none())?;
        (self.owner.is_none() || committed.rows.is_some()).then_some(committed.offset)
    }

    /// Whether the server has begun a snapshot and no consumer has committed since: their commits count from 1. The number
    /// says nothing of a finished snapshot, because the server also commits the end of one that an earlier member has read.
    fn has_only_begun_snapshot(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| snapshot.cursor == SnapshotCursor::Start)
            && self.committed.as_ref().is_some_and(|last| last.sequence == 0)
    }

    /// Whether a change of owner has a newer epoch. One with an older epoch is outdated, and one with the same is a retry.
    #[must_use]
    pub fn is_new_owner(&self, epoch: Epoch) -> bool {
        epoch > self.epoch
    }
}

/// Name of a group on a topic.
pub type GroupKey = (TopicId, String);

/// All groups of all topics.
#[derive(Debug, Default)]
pub struct Groups {
    by_topic: BTreeMap<TopicId, BTreeMap<String, GroupState>>,
    /// Changed since the last checkpoint.
    pub(super) dirty: BTreeSet<GroupKey>,
    /// Rises with each record that may have changed a group or its topic, and with each new tail.
    pub(super) changes: u64,
    /// Whether a group may have [`GroupState::hold_ns`]. It saves the timer from looking at each.
    pub(super) has_had_snapshot: bool,
    /// Whether a [`GroupPass::to`] may be `None`.
    has_open_pass: bool,
    /// Groups whose offset only marks the start of a snapshot: no consumer has ever committed for them. The offset of an
    /// empty snapshot from before format 11 counts as committed once a checkpoint is loaded.
    pub(super) uncommitted: BTreeSet<GroupKey>,
}

impl Groups {
    /// What is known of a group.
    #[must_use]
    pub fn get(&self, topic: TopicId, group: &str) -> Option<&GroupState> {
        self.by_topic.get(&topic).and_then(|groups| groups.get(group))
    }

    /// Whether the group's offset only marks the start of a snapshot.
    pub(crate) fn is_uncommitted(&self, topic: TopicId, group: &str) -> bool {
        !self.uncommitted.is_empty() && self.uncommitted.contains(&(topic, group.to_owned()))
    }

    /// All groups of a topic, by name.
    pub fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = (&String, &GroupState)> {
        self.by_topic.get(&topic).into_iter().flatten()
    }

    /// Every group of every topic.
    pub(super) fn keys(&self) -> impl Iterator<Item = GroupKey> {
        self.by_topic.iter().flat_map(|(topic, groups)| groups.keys().map(|name| (*topic, name.clone())))
    }

    /// Every group with its topic and name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicId, &str, &GroupState)> {
        let topics = self.by_topic.iter();
        topics
            .flat_map(|(topic, groups)| groups.iter().map(move |(name, held)| (*topic, name.as_str(), held)))
    }

    /// While this stays the same, so do all groups, topics and tails. It starts again when the vnode opens.
    pub(crate) const fn changes(&self) -> u64 {
        self.changes
    }

    /// Adds a group from a checkpoint.
    pub(crate) fn restore(&mut self, key: GroupKey, state: GroupState) {
        self.has_had_snapshot |= state.hold_ns.is_some();
        self.has_open_pass |= state.pass.is_some_and(|pass| pass.to.is_none());
        if state.has_only_begun_snapshot() || state.had_only_empty_snapshot {
            self.uncommitted.insert(key.clone());
        } else {
            self.uncommitted.remove(&key);
        }
        self.by_topic.entry(key.0).or_default().insert(key.1, state);
    }

    pub(super) fn entry(&mut self, topic: TopicId, group: &str) -> &mut GroupState {
        self.dirty.insert((topic, group.to_owned()));
        self.by_topic.entry(topic).or_default().entry(group.to_owned()).or_default()
    }

    /// A start at `origin` comes from the parent of a split, and outlives the group's members.
    pub(super) fn set_owner(&mut self, record: &OwnerRecord, origin: Option<Version>) {
        let state = self.entry(record.topic, &record.group);
        if state.is_new_owner(record.epoch) {
            state.owner = record.owner;
            state.epoch = record.epoch;
            if record.owner.is_none() && state.start != origin {
                state.start = None;
            }
        }
    }

    pub(super) fn lose_owner(&mut self, record: &OwnerLost) {
        let state = self.entry(record.topic, &record.group);
        if state.is_new_owner(record.epoch) {
            (state.owner, state.epoch) = (None, record.epoch);
        }
    }

    /// Restarts the time for which a group without an owner holds the WAL.
    pub(super) fn renew_hold(&mut self, topic: TopicId, group: &str, time_ns: i64) {
        let state = self.entry(topic, group);
        state.hold_ns = state.hold_ns.map(|_| time_ns);
    }

    /// Ends the hold that a snapshot has left, if the group has committed everything before `end`.
    pub(super) fn release_hold_at(&mut self, topic: TopicId, group: &str, end: Version) {
        let has_caught_up = |state: &GroupState| {
            state.hold_ns.is_some() && state.snapshot.is_none() && state.resume_point() >= Some(end)
        };
        if self.get(topic, group).is_some_and(has_caught_up) {
            self.entry(topic, group).hold_ns = None;
        }
    }

    pub(super) fn commit(&mut self, topic: TopicId, group: &str, epoch: Epoch, committed: Committed) {
        let Committed { consumer, sequence, .. } = committed;
        // The proposer has checked this; checked again, since what follows from the log must not depend on who wrote it.
        let is_current = self.get(topic, group).is_some_and(|state| {
            state.is_owned_by(consumer, epoch) && state.is_next_commit(consumer, sequence)
        });
        if is_current {
            let state = self.entry(topic, group);
            state.committed = Some(committed);
            state.start = None;
            state.snapshot = None;
            state.had_only_empty_snapshot = false;
            self.uncommitted.remove(&(topic, group.to_owned()));
        }
    }

    pub(super) fn start(&mut self, topic: TopicId, group: &str, at: Version) {
        let state = self.entry(topic, group);
        if state.committed.is_none() && state.start.is_none() {
            state.start = Some(at);
        }
    }

    pub(super) fn pass(&mut self, topic: TopicId, group: &str, hidden: Range<Version>) {
        if self.get(topic, group).and_then(GroupState::idle_offset) == Some(hidden.start)
            && let Some(committed) = &mut self.entry(topic, group).committed
        {
            committed.offset = hidden.end;
            if let Some(rows) = &mut committed.rows {
                rows.row = None;
            }
        }
    }

    pub(super) fn set_pass(&mut self, topic: TopicId, group: &str, pass: GroupPass) {
        if self.get(topic, group).is_some() {
            self.has_open_pass |= pass.to.is_none();
            self.entry(topic, group).pass = Some(pass);
        }
    }

    /// Ends the open passes before a record for consumers.
    pub(super) fn close_passes(&mut self, at: Version) {
        if !std::mem::take(&mut self.has_open_pass) {
            return;
        }
        self.changes += 1;
        for (topic, groups) in &mut self.by_topic {
            for (name, state) in groups {
                if let Some(pass) = state.pass.as_mut().filter(|pass| pass.to.is_none()) {
                    pass.to = Some(at);
                    self.dirty.insert((*topic, name.clone()));
                }
            }
        }
    }

    pub(super) fn drop_group(&mut self, topic: TopicId, group: &str) {
        self.dirty.insert((topic, group.to_owned()));
        self.uncommitted.remove(&(topic, group.to_owned()));
        if let Some(groups) = self.by_topic.get_mut(&topic) {
            groups.remove(group);
        }
    }

    pub(super) fn drop_topic(&mut self, topic: TopicId) {
        self.uncommitted.retain(|key| key.0 != topic);
        for (group, _) in self.by_topic.remove(&topic).into_iter().flatten() {
            self.dirty.insert((topic, group));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: TopicId = TopicId(1);

    fn owner(epoch: u64, owner: Option<u64>) -> OwnerRecord {
        OwnerRecord { topic: T, group: "g".into(), epoch: Epoch(epoch), owner: owner.map(ConsumerId) }
    }

    fn commit(groups: &mut Groups, consumer: u64, epoch: u64, sequence: u64, offset: u64) -> Option<Version> {
        let committed =
            Committed { offset: Version(offset), consumer: ConsumerId(consumer), sequence, rows: None };
        groups.commit(T, "g", Epoch(epoch), committed);
        groups.get(T, "g").and_then(|state| state.committed.as_ref()).map(|committed| committed.offset)
    }

    #[test]
    fn only_the_owner_commits_and_late_retries_change_nothing() {
        let mut groups = Groups::default();
        assert_eq!(commit(&mut groups, 7, 1, 1, 100), None, "no owner yet");
        groups.set_owner(&owner(1, Some(7)), None);
        assert_eq!(commit(&mut groups, 7, 1, 1, 100), Some(Version(100)));
        assert_eq!(commit(&mut groups, 7, 1, 3, 220), Some(Version(220)));
        assert_eq!(commit(&mut groups, 7, 1, 2, 160), Some(Version(220)), "an old request retried");
        assert_eq!(commit(&mut groups, 7, 1, 4, 130), Some(Version(130)), "going back on purpose");
        groups.set_owner(&owner(2, Some(8)), None);
        assert_eq!(commit(&mut groups, 7, 1, 9, 900), Some(Version(130)), "a zombie");
        assert_eq!(commit(&mut groups, 8, 1, 1, 900), Some(Version(130)), "right consumer, old token");
        assert_eq!(
            commit(&mut groups, 8, 2, 1, 140),
            Some(Version(140)),
            "numbers of another consumer begin anew"
        );
    }

    #[test]
    fn a_pass_moves_only_the_unchanged_offset_of_a_group_without_an_owner() {
        let mut groups = Groups::default();
        let pass = |groups: &mut Groups, from| {
            groups.pass(T, "g", Version(from)..Version(200));
            groups.get(T, "g").unwrap().committed.as_ref().unwrap().offset.0
        };
        groups.set_owner(&owner(1, Some(7)), None);
        commit(&mut groups, 7, 1, 1, 100);
        assert_eq!(pass(&mut groups, 100), 100);
        groups.set_owner(&owner(2, None), None);
        assert_eq!([pass(&mut groups, 90), pass(&mut groups, 100)], [100, 200]);
    }

    #[test]
    fn an_overtaken_change_of_owner_changes_nothing() {
        let mut groups = Groups::default();
        groups.set_owner(&owner(5, Some(7)), None);
        groups.set_owner(&owner(4, Some(8)), None);
        assert!(groups.get(T, "g").unwrap().is_owned_by(ConsumerId(7), Epoch(5)));
    }

    #[test]
    fn latest_is_remembered_until_the_last_member_leaves() {
        let mut groups = Groups::default();
        groups.set_owner(&owner(1, Some(7)), None);
        groups.start(T, "g", Version(50));
        groups.start(T, "g", Version(60));
        groups.set_owner(&owner(2, Some(8)), None);
        assert_eq!(groups.get(T, "g").unwrap().start, Some(Version(50)));
        groups.set_owner(&owner(3, None), None);
        assert_eq!(groups.get(T, "g").unwrap().start, None);
    }
}
