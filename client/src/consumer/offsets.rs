//! Positions, seeks and commits, with their checks in TDengine's order.

use model::{Code, Error, Result};
use proto::v1;

use super::key::Key;
use super::membership::ConsumerState;
use super::message::{Message, offset};
use super::position::{LogRange, Position, TimeOffset};
use super::settings::AutoOffsetReset;
use super::snapshot::snapshot_error;
use super::state::{Phase, Reading, State, VgroupState};

/// A commit to send, with the position to record when it succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commit {
    pub(crate) key: Key,
    pub(crate) epoch: u64,
    /// As the application gave it. -1 stays -1 here, and `wire_offset` is then the start of the WAL.
    pub(crate) offset: i64,
    pub(crate) wire_offset: u64,
    /// Empty outside a snapshot.
    pub(crate) cursor: Vec<u8>,
    pub(crate) sequence: u64,
    /// Asks for a new snapshot instead of storing the offset.
    pub(crate) begins_snapshot: bool,
}

impl Commit {
    pub(crate) fn to_wire(&self) -> v1::CommitOffset {
        v1::CommitOffset {
            topic: self.key.topic,
            vgroup: self.key.vgroup,
            epoch: self.epoch,
            offset: self.wire_offset,
            sequence: self.sequence,
            snapshot: self.cursor.clone().into(),
            begin_snapshot: self.begins_snapshot,
        }
    }
}

/// One assigned vgroup of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VgroupAssignment {
    /// The vgroup.
    pub vgroup: u32,
    /// The start of the most recent message; seek to it to receive that message again. Before the first message, the
    /// position where reading starts.
    pub current: i64,
    /// First version in the log.
    pub begin: i64,
    /// Last version plus one.
    pub end: i64,
}

impl VgroupState {
    /// The version that an offset stands for: -1 is the start of the WAL.
    pub(super) fn wire_offset(&self, offset: i64) -> u64 {
        u64::try_from(offset).unwrap_or_else(|_| self.log.map_or(0, |log| log.first))
    }
}

impl State {
    /// Names of the topics of the current assignment.
    pub(crate) fn subscription(&self) -> Vec<String> {
        self.topics.values().map(|topic| topic.name.clone()).collect()
    }

    fn check_open(&self) -> Result<()> {
        self.closed().map_or(Ok(()), Err)
    }

    pub(super) fn topic_id(&self, topic: &str) -> Result<u64> {
        self.check_open()?;
        let found = self.topics.values().find(|info| info.name == topic);
        Ok(found.ok_or_else(|| Error::with(Code::TopicNotAssigned, format!("topic={topic}")))?.id)
    }

    /// The key of an assigned vgroup.
    pub(crate) fn key(&self, topic: &str, vgroup: u32) -> Result<Key> {
        let key = Key { topic: self.topic_id(topic)?, vgroup };
        match self.vgroups.contains_key(&key) {
            true => Ok(key),
            false => Err(Error::with(Code::VgroupNotAssigned, format!("topic={topic} vgroup={vgroup}"))),
        }
    }

    pub(super) fn vgroup_state(&self, key: Key) -> Result<&VgroupState> {
        self.vgroups.get(&key).ok_or_else(|| Error::of(Code::VgroupNotAssigned))
    }

    /// The WAL range of a vgroup that is not in its snapshot.
    fn wal_range(&self, key: Key) -> Result<LogRange> {
        let entry = self.vgroup_state(key)?;
        if entry.is_in_snapshot() {
            return Err(snapshot_error(key));
        }
        entry.log.ok_or_else(|| Error::of(Code::NeedAssignment))
    }

    /// The keys of a topic's assigned vgroups.
    pub(crate) fn keys(&self, topic: &str) -> Result<Vec<Key>> {
        let id = self.topic_id(topic)?;
        Ok(self.vgroups.keys().filter(|key| key.topic == id).copied().collect())
    }

    /// Records a vgroup's offsets from the server.
    pub(crate) fn record_offsets(&mut self, key: Key, offsets: &v1::Offsets) {
        let starts_with_snapshot = self.starts_with_snapshot(offsets);
        let Some(entry) = self.vgroups.get_mut(&key) else { return };
        entry.log = Some(LogRange {
            first: offsets.log_first,
            end: offsets.log_end,
            intact_from: offsets.intact_from,
        });
        entry.start = offsets.start;
        entry.snapshot.is_first.get_or_insert(starts_with_snapshot);
        // This consumer's own commit is at least as new as the response.
        if entry.committed.is_none() && entry.committing.is_none() {
            entry.committed = offsets.committed.map(offset).map(Position::in_wal);
        }
    }

    /// The offsets of each assigned vgroup of a topic.
    pub(crate) fn assignment(&self, topic: &str) -> Result<Vec<VgroupAssignment>> {
        let describe = |key: Key| {
            let (entry, log) = (self.vgroup_state(key)?, self.wal_range(key)?);
            // `current` would be the start of a snapshot message, which no offset names.
            if entry.snapshot.latest.is_some() {
                return Err(snapshot_error(key));
            }
            let current =
                entry.current.or(self.committed(key)).unwrap_or_else(|| self.policy_start(entry, log));
            let (begin, end) = (offset(log.first), offset(log.end));
            Ok(VgroupAssignment { vgroup: key.vgroup, current, begin, end })
        };
        self.keys(topic)?.into_iter().map(describe).collect()
    }

    fn policy_start(&self, entry: &VgroupState, log: LogRange) -> i64 {
        match self.settings.reset {
            AutoOffsetReset::Earliest | AutoOffsetReset::None => offset(log.first),
            AutoOffsetReset::Latest => offset(entry.start.unwrap_or(log.end)),
        }
    }

    /// The next version to read.
    pub(crate) fn position(&self, topic: &str, vgroup: u32) -> Result<i64> {
        let key = self.key(topic, vgroup)?;
        let log = self.wal_range(key)?;
        let entry = self.vgroup_state(key)?;
        Ok(entry.position.or(self.committed(key)).unwrap_or_else(|| self.policy_start(entry, log)))
    }

    /// The cached committed offset, unless it is in a snapshot.
    pub(crate) fn committed(&self, key: Key) -> Option<i64> {
        self.vgroups.get(&key)?.committed.as_ref().filter(|at| at.cursor.is_empty()).map(|at| at.offset)
    }

    /// The committed offset, given the server's answer. Only the server knows which cursor ends a snapshot.
    pub(crate) fn committed_with(&self, key: Key, offsets: &v1::Offsets) -> Result<i64> {
        if let Some(committed) = self.committed(key).or(offsets.committed.map(offset)) {
            return Ok(committed);
        }
        match offsets.in_snapshot || self.starts_with_snapshot(offsets) {
            true => Err(snapshot_error(key)),
            false => Err(Error::of(Code::NoCommitted)),
        }
    }

    /// The checks that a seek and the commit of an offset share, in order. -1 is valid and means the start of the WAL.
    fn check_offset(&self, topic: &str, vgroup: u32, offset: i64) -> Result<(Key, u64)> {
        let key = self.key(topic, vgroup)?;
        let log = self.wal_range(key)?;
        if offset == -1 {
            return Ok((key, log.first));
        }
        match u64::try_from(offset) {
            Ok(version) if (log.intact_from.unwrap_or(log.first)..=log.end).contains(&version) => {
                Ok((key, version))
            }
            _ => {
                let text = format!("offset={offset} begin={} end={}", log.first, log.end);
                Err(Error::with(Code::OffsetOutOfRange, text))
            }
        }
    }

    /// Moves the position to `offset` without a commit. Responses in flight become stale.
    pub(crate) fn seek(&mut self, topic: &str, vgroup: u32, offset: i64) -> Result<()> {
        let (key, _) = self.check_offset(topic, vgroup, offset)?;
        self.move_to(key, Some(Position::in_wal(offset)));
        Ok(())
    }

    /// Seeks in all of `offsets` or in none. Vgroups that are no longer assigned are removed from the list.
    pub(crate) fn seek_all(&mut self, topic: &str, offsets: &mut Vec<TimeOffset>) -> Result<()> {
        let topic = self.topic_id(topic)?;
        let key = |at: &TimeOffset| Key { topic, vgroup: at.vgroup };
        offsets.retain(|at| self.vgroups.contains_key(&key(at)));
        offsets.iter().try_for_each(|at| self.wal_range(key(at)).map(drop))?;
        for at in offsets.iter() {
            self.move_to(key(at), Some(Position::in_wal(at.offset)));
        }
        Ok(())
    }

    /// Restarts a vgroup at `position`. `None` means the committed offset, which lies in a snapshot.
    pub(super) fn move_to(&mut self, key: Key, position: Option<Position>) {
        let Some(entry) = self.vgroups.get_mut(&key) else { return };
        entry.position = position.as_ref().map(|at| at.offset);
        entry.current = entry.position;
        entry.read_to = entry.position.map_or(0, |at| entry.wire_offset(at));
        entry.snapshot.is_first = Some(position.is_none());
        entry.snapshot.cursor = position.map(|at| at.cursor).unwrap_or_default();
        entry.snapshot.latest = None;
        entry.commit_limit = None;
        match entry.reading {
            Reading::Idle => {}
            Reading::Active | Reading::BackingOff { .. } => self.start(key),
        }
        // Dropping the prefetched messages made room. Without new credit, the server would send nothing from the new
        // position.
        self.grant_credit();
    }

    /// A replay's progress is not stored: its commits succeed without effect.
    fn stores_commits(&self) -> bool {
        !self.settings.replay
    }

    pub(super) fn commit(&mut self, key: Key, epoch: u64, position: Position, wire_offset: u64) -> Commit {
        self.sequence += 1;
        if let Some(entry) = self.vgroups.get_mut(&key) {
            entry.committing = Some(position.clone());
        }
        let Position { offset, cursor } = position;
        Commit { key, epoch, offset, wire_offset, cursor, sequence: self.sequence, begins_snapshot: false }
    }

    /// Commits the position after a message. Returns `None` if there is nothing to send.
    pub(crate) fn commit_message(&mut self, message: &Message) -> Result<Option<Commit>> {
        self.check_open()?;
        let key = self.key(message.topic(), message.vgroup())?;
        let entry = self.vgroup_state(key)?;
        let position = message.position_after();
        let same = entry.committed.as_ref() == Some(&position) && entry.committing.is_none();
        if same || !self.stores_commits() {
            return Ok(None);
        }
        // With the message's epoch, the vnode rejects the commit if another member has owned the vgroup since.
        Ok(Some(self.commit(key, message.epoch, position, message.next)))
    }

    /// Commits an offset that the application names.
    pub(crate) fn commit_offset(&mut self, topic: &str, vgroup: u32, offset: i64) -> Result<Option<Commit>> {
        let (key, version) = self.check_offset(topic, vgroup, offset)?;
        let epoch = self.vgroup_state(key)?.epoch;
        Ok(self.stores_commits().then(|| self.commit(key, epoch, Position::in_wal(offset), version)))
    }

    /// Commits every position that is not committed.
    pub(crate) fn commit_all(&mut self) -> Result<Vec<Commit>> {
        self.check_open()?;
        Ok(self.commit_where(|_, entry, at| entry.committed.as_ref() != Some(at)))
    }

    /// Like [`Self::commit_all`], for auto-commit: commits in flight are not sent again.
    pub(super) fn commit_changed(&mut self) -> Vec<Commit> {
        self.commit_where(|_, entry, at| entry.last_commit() != Some(at))
    }

    /// Like [`Self::commit_all`], for the revoked vgroups of `topic`.
    pub(super) fn commit_revoked(&mut self, topic: u64) -> Vec<Commit> {
        self.commit_where(|key, entry, at| {
            key.topic == topic && entry.revoked && entry.committed.as_ref() != Some(at)
        })
    }

    fn commit_where(&mut self, wanted: impl Fn(&Key, &VgroupState, &Position) -> bool) -> Vec<Commit> {
        if !self.stores_commits() {
            return Vec::new();
        }
        let due = |(key, entry): (&Key, &VgroupState)| {
            // The server also rejects commits of a denied topic, so its messages will be delivered again.
            let entry = (!self.denied.contains(&key.topic)).then_some(entry)?;
            let at = entry.committable()?;
            let wire = entry.wire_offset(at.offset);
            wanted(key, entry, &at).then_some((*key, entry.epoch, at, wire))
        };
        let due: Vec<_> = self.vgroups.iter().filter_map(due).collect();
        due.into_iter().map(|(key, epoch, at, wire)| self.commit(key, epoch, at, wire)).collect()
    }

    /// Records the vnode's response. Of several successful commits, the one sent last is cached.
    pub(crate) fn commit_done(&mut self, commit: &Commit, done: &Result<()>) {
        let Some(entry) = self.vgroups.get_mut(&commit.key).filter(|entry| entry.epoch == commit.epoch)
        else {
            return;
        };
        let position = Position { offset: commit.offset, cursor: commit.cursor.clone() };
        if entry.committing.as_ref() == Some(&position) {
            entry.committing = None;
        }
        if done.is_ok() && commit.sequence > entry.committed_sequence {
            entry.committed_sequence = commit.sequence;
            entry.committed = Some(position);
        }
    }

    /// The lifecycle state that the application sees.
    pub(crate) fn consumer_state(&self) -> ConsumerState {
        match self.phase {
            Phase::Init | Phase::Idle => ConsumerState::Init,
            Phase::Ready => ConsumerState::Ready,
            Phase::Closed(..) => ConsumerState::Closed,
        }
    }
}
