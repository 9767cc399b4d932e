//! Positions, seeks and commits: the checks in their order, and what each call means.

use model::{Code, Error, Result};
use proto::v1;

use super::history::TimeOffset;
use super::message::{Message, offset};
use super::settings::AutoOffsetReset;
use super::snapshot::{Position, snapshot_error};
use super::state::{Key, LogRange, Part, Phase, Reading, State};

/// A commit to send, and what it will be known as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commit {
    pub(crate) key: Key,
    pub(crate) epoch: u64,
    /// As the application gave it: -1 stays -1 here and is the log's begin on the wire.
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

impl Part {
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

    fn usable(&self) -> Result<()> {
        self.closed().map_or(Ok(()), Err)
    }

    pub(super) fn topic_id(&self, topic: &str) -> Result<u64> {
        self.usable()?;
        let found = self.topics.values().find(|info| info.name == topic);
        Ok(found.ok_or_else(|| Error::with(Code::TopicNotAssigned, format!("topic={topic}")))?.id)
    }

    /// The key of an assigned vgroup.
    pub(crate) fn key(&self, topic: &str, vgroup: u32) -> Result<Key> {
        let key = Key { topic: self.topic_id(topic)?, vgroup };
        match self.parts.contains_key(&key) {
            true => Ok(key),
            false => Err(Error::with(Code::VgroupNotAssigned, format!("topic={topic} vgroup={vgroup}"))),
        }
    }

    pub(super) fn part(&self, key: Key) -> Result<&Part> {
        self.parts.get(&key).ok_or_else(|| Error::of(Code::VgroupNotAssigned))
    }

    /// The WAL range of a vgroup that is not in its snapshot.
    fn wal_range(&self, key: Key) -> Result<LogRange> {
        let part = self.part(key)?;
        if part.is_in_snapshot() {
            return Err(snapshot_error(key));
        }
        part.log.ok_or_else(|| Error::of(Code::NeedAssignment))
    }

    /// The keys of a topic, to ask the shards about.
    pub(crate) fn keys(&self, topic: &str) -> Result<Vec<Key>> {
        let id = self.topic_id(topic)?;
        Ok(self.parts.keys().filter(|key| key.topic == id).copied().collect())
    }

    /// What the shards answered.
    pub(crate) fn learn(&mut self, key: Key, offsets: &v1::Offsets) {
        let starts_with_snapshot = self.starts_with_snapshot(offsets);
        let Some(part) = self.parts.get_mut(&key) else { return };
        part.log = Some(LogRange { first: offsets.log_first, end: offsets.log_end });
        part.snapshot.is_first.get_or_insert(starts_with_snapshot);
        // What this consumer committed itself is newer than, or equal to, what was read meanwhile.
        if part.committed.is_none() && part.committing.is_none() {
            part.committed = offsets.committed.map(offset).map(Position::in_wal);
        }
    }

    /// Where each vgroup of a topic stands.
    pub(crate) fn assignment(&self, topic: &str) -> Result<Vec<VgroupAssignment>> {
        let describe = |key: Key| {
            let (part, log) = (self.part(key)?, self.wal_range(key)?);
            // `current` would be the start of a snapshot message, which no offset names.
            if part.snapshot.latest.is_some() {
                return Err(snapshot_error(key));
            }
            let current = part.current.or(self.committed(key)).unwrap_or_else(|| self.policy_start(log));
            let (begin, end) = (offset(log.first), offset(log.end));
            Ok(VgroupAssignment { vgroup: key.vgroup, current, begin, end })
        };
        self.keys(topic)?.into_iter().map(describe).collect()
    }

    fn policy_start(&self, log: LogRange) -> i64 {
        match self.settings.reset {
            AutoOffsetReset::Earliest | AutoOffsetReset::None => offset(log.first),
            AutoOffsetReset::Latest => offset(log.end),
        }
    }

    /// The next version to read.
    pub(crate) fn position(&self, topic: &str, vgroup: u32) -> Result<i64> {
        let key = self.key(topic, vgroup)?;
        let log = self.wal_range(key)?;
        Ok(self.part(key)?.position.or(self.committed(key)).unwrap_or_else(|| self.policy_start(log)))
    }

    /// The last commit that is known here, unless it lies in a snapshot.
    pub(crate) fn committed(&self, key: Key) -> Option<i64> {
        self.parts.get(&key)?.committed.as_ref().filter(|at| at.cursor.is_empty()).map(|at| at.offset)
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

    /// Checks of seek and of committing an offset, in their order. -1 passes and means the begin.
    fn check_offset(&self, topic: &str, vgroup: u32, offset: i64) -> Result<(Key, u64)> {
        let key = self.key(topic, vgroup)?;
        let log = self.wal_range(key)?;
        if offset == -1 {
            return Ok((key, log.first));
        }
        match u64::try_from(offset) {
            Ok(version) if (log.first..=log.end).contains(&version) => Ok((key, version)),
            _ => {
                let text = format!("offset={offset} begin={} end={}", log.first, log.end);
                Err(Error::with(Code::OffsetOutOfRange, text))
            }
        }
    }

    /// The next message of the vgroup comes from `offset`; nothing is committed. Answers under way are stale now.
    pub(crate) fn seek(&mut self, topic: &str, vgroup: u32, offset: i64) -> Result<()> {
        let (key, _) = self.check_offset(topic, vgroup, offset)?;
        self.move_to(key, Some(Position::in_wal(offset)));
        Ok(())
    }

    /// Seeks in all of `offsets` or in none. Vgroups that are no longer assigned are removed from the list.
    pub(crate) fn seek_all(&mut self, topic: &str, offsets: &mut Vec<TimeOffset>) -> Result<()> {
        let topic = self.topic_id(topic)?;
        let key = |at: &TimeOffset| Key { topic, vgroup: at.vgroup };
        offsets.retain(|at| self.parts.contains_key(&key(at)));
        offsets.iter().try_for_each(|at| self.wal_range(key(at)).map(drop))?;
        for at in offsets.iter() {
            self.move_to(key(at), Some(Position::in_wal(at.offset)));
        }
        Ok(())
    }

    /// Restarts a vgroup at `position`. `None` means the committed offset, which lies in a snapshot.
    pub(super) fn move_to(&mut self, key: Key, position: Option<Position>) {
        let Some(part) = self.parts.get_mut(&key) else { return };
        part.position = position.as_ref().map(|at| at.offset);
        part.current = part.position;
        part.read_to = part.position.map_or(0, |at| part.wire_offset(at));
        part.snapshot.is_first = Some(position.is_none());
        part.snapshot.cursor = position.map(|at| at.cursor).unwrap_or_default();
        part.snapshot.latest = None;
        part.commit_limit = None;
        match part.reading {
            Reading::Idle => {}
            Reading::Active | Reading::Resting { .. } => self.start(key),
        }
        // What was fetched of the vgroup has made room; without credit nothing of the new place would come.
        self.refill();
    }

    /// Progress of a replay is not kept: its commits succeed without effect.
    fn commits_are_kept(&self) -> bool {
        !self.settings.replay
    }

    pub(super) fn commit(&mut self, key: Key, epoch: u64, position: Position, wire_offset: u64) -> Commit {
        self.sequence += 1;
        if let Some(part) = self.parts.get_mut(&key) {
            part.committing = Some(position.clone());
        }
        let Position { offset, cursor } = position;
        Commit { key, epoch, offset, wire_offset, cursor, sequence: self.sequence, begins_snapshot: false }
    }

    /// Commits what a message ends at; `None` where it is committed already.
    pub(crate) fn commit_message(&mut self, message: &Message) -> Result<Option<Commit>> {
        self.usable()?;
        let key = self.key(message.topic(), message.vgroup())?;
        let part = self.part(key)?;
        let position = message.position_after();
        let same = part.committed.as_ref() == Some(&position) && part.committing.is_none();
        if same || !self.commits_are_kept() {
            return Ok(None);
        }
        // The epoch it was read under: the shard refuses what was read before the vgroup was somebody else's.
        Ok(Some(self.commit(key, message.epoch, position, message.next)))
    }

    /// Commits an offset that the application names.
    pub(crate) fn commit_offset(&mut self, topic: &str, vgroup: u32, offset: i64) -> Result<Option<Commit>> {
        let (key, version) = self.check_offset(topic, vgroup, offset)?;
        let epoch = self.part(key)?.epoch;
        Ok(self.commits_are_kept().then(|| self.commit(key, epoch, Position::in_wal(offset), version)))
    }

    /// Commits every position that is not committed.
    pub(crate) fn commit_all(&mut self) -> Result<Vec<Commit>> {
        self.usable()?;
        Ok(self.commit_where(|_, part, at| part.committed.as_ref() != Some(at)))
    }

    /// The same for the timer: what is under way need not be sent again.
    pub(super) fn commit_changed(&mut self) -> Vec<Commit> {
        self.commit_where(|_, part, at| part.last_commit() != Some(at))
    }

    /// The same of the vgroups that a hand-over of `topic` takes.
    pub(super) fn commit_revoked(&mut self, topic: u64) -> Vec<Commit> {
        self.commit_where(|key, part, at| {
            key.topic == topic && part.revoked && part.committed.as_ref() != Some(at)
        })
    }

    fn commit_where(&mut self, wanted: impl Fn(&Key, &Part, &Position) -> bool) -> Vec<Commit> {
        if !self.commits_are_kept() {
            return Vec::new();
        }
        let due = |(key, part): (&Key, &Part)| {
            // Of a topic that may not be read no commit is taken either: what was handed out of it comes again.
            let part = Some(part).filter(|_| !self.denied.contains(&key.topic))?;
            let at = part.committable()?;
            let wire = part.wire_offset(at.offset);
            wanted(key, part, &at).then_some((*key, part.epoch, at, wire))
        };
        let due: Vec<_> = self.parts.iter().filter_map(due).collect();
        due.into_iter().map(|(key, epoch, at, wire)| self.commit(key, epoch, at, wire)).collect()
    }

    /// The shard's answer. The local knowledge is that of the latest commit sent.
    pub(crate) fn commit_done(&mut self, commit: &Commit, done: &Result<()>) {
        let Some(part) = self.parts.get_mut(&commit.key).filter(|part| part.epoch == commit.epoch) else {
            return;
        };
        let position = Position { offset: commit.offset, cursor: commit.cursor.clone() };
        if part.committing.as_ref() == Some(&position) {
            part.committing = None;
        }
        if done.is_ok() && commit.sequence > part.committed_sequence {
            part.committed_sequence = commit.sequence;
            part.committed = Some(position);
        }
    }

    /// What state the application sees.
    pub(crate) fn shown(&self) -> super::ConsumerState {
        match self.phase {
            Phase::Init | Phase::Idle => super::ConsumerState::Init,
            Phase::Ready => super::ConsumerState::Ready,
            Phase::Closed(..) => super::ConsumerState::Closed,
        }
    }
}
