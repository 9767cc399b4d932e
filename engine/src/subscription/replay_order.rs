//! Decides which reader of a replay sends next, and when.
//!
//! Each reader holds at most its next write. The oldest of those is sent when it is due by the consumer's one [`Pace`], and
//! only while no reader may still find an older one.

use std::collections::{BTreeMap, BTreeSet};

use model::{TopicId, VgroupId};

use super::pace::Pace;

/// A client starts or seeks its vgroups with one request each. Nothing is sent for this long after each of them.
const SETTLE_NS: i64 = 100_000_000;
/// The wait is this long while an assigned vgroup has not started. It may never do so, because it can be paused.
const START_WAIT_NS: i64 = 1_000_000_000;

pub(super) type Key = (TopicId, VgroupId);

/// Distinguishes a reader from the aborted readers of the same vgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReaderId {
    pub key: Key,
    number: u64,
}

/// When a reader may send its write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Now,
    /// It is next. It asks again at this time, or after a change.
    At(i64),
    /// It asks again when [`ReplayOrder::next`] names it.
    Later,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// It is sending its last write or searching for the next, which may be the oldest.
    Reading,
    /// It has a write with this receive time.
    Holding(i64),
    AtEnd,
    /// The others go on without it, also while its client retries.
    Failed,
    Stopped,
}

#[derive(Debug)]
struct Reader {
    number: u64,
    phase: Phase,
    /// The retired vgroups that it waits for.
    ancestors: Vec<VgroupId>,
    /// Whether it had a write to replay when it started. `None` until that is known.
    had_backlog: Option<bool>,
}

/// The readers of one consume stream in replay mode.
#[derive(Debug)]
pub(super) struct ReplayOrder {
    pace: Pace,
    readers: BTreeMap<Key, Reader>,
    /// `None` until the first assignment.
    assigned: Option<BTreeSet<Key>>,
    last_number: u64,
    last_start_ns: i64,
}

impl ReplayOrder {
    pub(super) const fn new(pace: Pace) -> Self {
        Self { pace, readers: BTreeMap::new(), assigned: None, last_number: 0, last_start_ns: 0 }
    }

    pub(super) fn assign(&mut self, assigned: BTreeSet<Key>) {
        self.readers.retain(|key, reader| reader.phase != Phase::Stopped || assigned.contains(key));
        self.assigned = Some(assigned);
    }

    /// Replaces the reader of a vgroup. After a seek or a resume, the next write is due at once. A vgroup that is new
    /// to the consumer, or has failed, does not end the pause that the others are in.
    pub(super) fn start(&mut self, key: Key, now_ns: i64) -> ReaderId {
        let before = self.readers.get(&key).map(|reader| reader.phase);
        let phase = if before == Some(Phase::Failed) { Phase::Failed } else { Phase::Reading };
        let is_busy = |reader: &Reader| matches!(reader.phase, Phase::Reading | Phase::Holding(_));
        if (before.is_some() && phase == Phase::Reading) || !self.readers.values().any(is_busy) {
            self.pace.restart();
        }
        if phase == Phase::Reading {
            self.last_start_ns = now_ns;
        }
        self.last_number += 1;
        let number = self.last_number;
        self.readers.insert(key, Reader { number, phase, ancestors: Vec::new(), had_backlog: None });
        ReaderId { key, number }
    }

    /// The client has paused the vgroup, or has lost it.
    pub(super) fn stop(&mut self, key: Key) {
        if !self.is_assigned(key) {
            self.readers.remove(&key);
        } else if let Some(reader) = self.readers.get_mut(&key) {
            reader.phase = Phase::Stopped;
        }
    }

    /// The reader reads nothing until these vgroups are at their end.
    pub(super) fn set_ancestors(&mut self, id: ReaderId, ancestors: &[VgroupId]) {
        if let Some(reader) = self.reader(id) {
            reader.ancestors = ancestors.to_vec();
        }
    }

    pub(super) fn reach_end(&mut self, id: ReaderId) {
        if let Some(reader) = self.reader(id) {
            reader.phase = Phase::AtEnd;
            reader.had_backlog.get_or_insert(false);
        }
    }

    pub(super) fn fail(&mut self, id: ReaderId) {
        if let Some(reader) = self.reader(id) {
            reader.phase = Phase::Failed;
        }
    }

    /// The reader has a write that the server received at `written_ns`. After [`Turn::Now`], the others wait until it
    /// asks for its next write or reaches its end, so its message is queued before theirs.
    pub(super) fn ask(&mut self, id: ReaderId, written_ns: i64, now_ns: i64) -> Turn {
        let is_live = self.is_live(id.key.0);
        let Some(reader) = self.reader(id) else { return Turn::Later };
        if is_live && reader.phase == Phase::AtEnd {
            return Turn::Now;
        }
        reader.phase = Phase::Holding(written_ns);
        reader.had_backlog.get_or_insert(true);
        if self.next() != Some(id.key) {
            return Turn::Later;
        }
        let due_ns = self.pace.due_ns(now_ns, written_ns).max(self.settled_ns());
        if now_ns < due_ns {
            return Turn::At(due_ns);
        }
        self.pace.advance(now_ns, written_ns);
        if let Some(reader) = self.reader(id) {
            reader.phase = Phase::Reading;
        }
        Turn::Now
    }

    /// The vgroup whose write is sent next, if that is known.
    pub(super) fn next(&self) -> Option<Key> {
        let mut oldest: Option<(i64, Key)> = None;
        for (&key, reader) in &self.readers {
            match reader.phase {
                Phase::Reading if !self.waits_for_ancestor(key.0, reader) => return None,
                Phase::Holding(written_ns) if oldest.is_none_or(|(ns, _)| written_ns < ns) => {
                    oldest = Some((written_ns, key));
                }
                _ => {}
            }
        }
        oldest.map(|(_, key)| key)
    }

    fn reader(&mut self, id: ReaderId) -> Option<&mut Reader> {
        let reader = self.readers.get_mut(&id.key)?;
        (reader.number == id.number && reader.phase != Phase::Stopped).then_some(reader)
    }

    fn is_assigned(&self, key: Key) -> bool {
        self.assigned.as_ref().is_some_and(|assigned| assigned.contains(&key))
    }

    /// The writes of a split's child are newer than all of its parent's, so the replay need not wait for the child until
    /// the parent is at its end.
    fn waits_for_ancestor(&self, topic: TopicId, reader: &Reader) -> bool {
        reader.ancestors.iter().map(|&vgroup| (topic, vgroup)).any(|key| {
            self.is_assigned(key) && self.readers.get(&key).is_none_or(|parent| parent.phase != Phase::AtEnd)
        })
    }

    /// Whether the topic had nothing to replay, while another one had. Its new writes do not wait for that backlog.
    fn is_live(&self, topic: TopicId) -> bool {
        let mut own = self.readers.iter().filter(|(key, _)| key.0 == topic);
        own.all(|(_, reader)| reader.had_backlog == Some(false))
            && self.readers.values().any(|reader| reader.had_backlog == Some(true))
    }

    /// The time by which the requests that belong with the last start have arrived.
    fn settled_ns(&self) -> i64 {
        let wait_ns = match &self.assigned {
            Some(assigned) if assigned.iter().all(|key| self.readers.contains_key(key)) => {
                if self.readers.len() > 1 { SETTLE_NS } else { 0 }
            }
            _ => START_WAIT_NS,
        };
        self.last_start_ns.saturating_add(wait_ns)
    }
}

#[cfg(test)]
mod tests;
