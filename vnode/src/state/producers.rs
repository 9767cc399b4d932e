//! The ids of the last applied writes of each producer, by which the proposer recognizes a resend.

use std::collections::{BTreeMap, VecDeque};

use model::Version;

use super::ForgottenIds;
use crate::record::WriteId;

/// The writes remembered for each producer. A node has at most 1,024 on their way to a remote vgroup.
const WRITES_MAX: usize = 4_096;
/// The producers remembered. The one whose last write is oldest is evicted first.
const PRODUCERS_MAX: usize = 64;

/// A function of the log, and so the same on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    /// By producer, in ascending order of sequence.
    pub(crate) writes: BTreeMap<u64, VecDeque<AppliedWrite>>,
    /// The last writes of the evicted producers.
    pub(crate) forgotten: ForgottenIds,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedWrite {
    pub(crate) sequence: u64,
    pub(crate) version: Version,
}

/// What the applied log says about a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteStatus {
    /// Neither this write nor a later one of its producer is applied.
    New,
    /// It is in the record of this version.
    Applied(Version),
    /// It is not applied, but a later write of its producer is.
    Skipped,
    /// It is older than the window, and may or may not be applied.
    Forgotten,
}

impl Producers {
    pub(crate) fn status(&self, id: WriteId) -> WriteStatus {
        let Some(writes) = self.writes.get(&id.producer) else {
            return if self.forgotten.covers(id) { WriteStatus::Forgotten } else { WriteStatus::New };
        };
        let at = writes.partition_point(|write| write.sequence < id.sequence);
        match writes.get(at) {
            None => WriteStatus::New,
            Some(write) if write.sequence == id.sequence => WriteStatus::Applied(write.version),
            Some(_) if at == 0 && (writes.len() >= WRITES_MAX || self.forgotten.covers(id)) => {
                WriteStatus::Forgotten
            }
            Some(_) => WriteStatus::Skipped,
        }
    }

    /// The sequences of the producer's applied writes from `first` on. `None` if some may be forgotten.
    pub(crate) fn applied_from(&self, first: WriteId) -> Option<Vec<u64>> {
        let newest_first = self.writes.get(&first.producer).into_iter().flatten().rev();
        let sequences =
            newest_first.map(|write| write.sequence).take_while(|sequence| *sequence >= first.sequence);
        (self.status(first) != WriteStatus::Forgotten).then(|| sequences.collect())
    }

    pub(super) fn record(&mut self, id: WriteId, version: Version) {
        if self.writes.len() >= PRODUCERS_MAX && !self.writes.contains_key(&id.producer) {
            self.evict();
        }
        let writes = self.writes.entry(id.producer).or_default();
        // The proposer appends no such write, and the search depends on the order.
        if writes.back().is_some_and(|last| last.sequence >= id.sequence) {
            return;
        }
        if writes.len() >= WRITES_MAX {
            writes.pop_front();
        }
        writes.push_back(AppliedWrite { sequence: id.sequence, version });
    }

    fn evict(&mut self) {
        let oldest = self.writes.iter().min_by_key(|(_, writes)| writes.back().map(|last| last.version));
        if let Some((&producer, writes)) = oldest {
            let sequence = writes.back().map_or(0, |last| last.sequence);
            self.forgotten.add(WriteId { producer, sequence });
            self.writes.remove(&producer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_older_than_the_window_is_forgotten() {
        let id = |sequence| WriteId { producer: 1, sequence };
        let (mut producers, last) = (Producers::default(), 2 * (WRITES_MAX as u64 + 1));
        (2..=last).step_by(2).for_each(|sequence| producers.record(id(sequence), Version(sequence)));
        assert_eq!(
            [2, 4, 5, last + 1].map(|sequence| producers.status(id(sequence))),
            [
                WriteStatus::Forgotten,
                WriteStatus::Applied(Version(4)),
                WriteStatus::Skipped,
                WriteStatus::New
            ]
        );
    }

    #[test]
    fn the_producer_with_the_oldest_last_write_is_evicted() {
        let first = |producer| WriteId { producer, sequence: 1 };
        let mut producers = Producers::default();
        (0..PRODUCERS_MAX as u64).for_each(|producer| producers.record(first(producer), Version(producer)));
        producers.record(WriteId { producer: 0, sequence: 2 }, Version(100));
        producers.record(first(1_000), Version(101));
        assert_eq!(producers.writes.len(), PRODUCERS_MAX);
        assert_eq!(producers.status(first(0)), WriteStatus::Applied(Version(0)));
        assert_eq!(producers.status(first(1)), WriteStatus::Forgotten);

        // The evicted producer continues, and its old write stays unknown.
        let second = WriteId { producer: 1, sequence: 2 };
        assert_eq!(producers.status(second), WriteStatus::New);
        producers.record(second, Version(102));
        assert_eq!(producers.status(first(1)), WriteStatus::Forgotten);
    }
}
