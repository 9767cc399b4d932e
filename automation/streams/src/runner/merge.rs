//! Merges the records of a source's vgroups by receive time. Does no I/O.
//!
//! Receive times decide which tables are silent, so the stream must not see a later write of one vgroup before an earlier
//! one of another. So a record is held back until every other vgroup has shown a later one, or has been
//! read to its end in a later round.

use std::collections::{BTreeMap, VecDeque};

use change_tasks::{Cursor, Cursors};
use model::{DatabaseInfo, Version, VgroupId};
use vnode::changes::{ChangeBatch, ChangeRecord};

/// A vgroup is not read while this many of its changes are held back.
const BUFFERED_CHANGES_MAX: usize = 32_768;

pub(super) struct Merge {
    pub cursors: Cursors,
    /// That of a split's parent outlives its cursor.
    buffers: BTreeMap<VgroupId, Buffer>,
    round: u64,
    has_loss: bool,
}

/// The records of one vgroup that have been read and not returned.
#[derive(Default)]
struct Buffer {
    /// Each with the round that read it.
    records: VecDeque<(u64, ChangeRecord)>,
    changes: usize,
    last_round: u64,
}

impl Merge {
    pub(super) fn new(offsets: &BTreeMap<VgroupId, Version>) -> Self {
        Self { cursors: Cursors::new(offsets), buffers: BTreeMap::new(), round: 0, has_loss: false }
    }

    pub(super) fn follow_layout(&mut self, layout: &DatabaseInfo) {
        self.has_loss |= self.cursors.follow_layout(layout, &layout.vgroups);
    }

    /// Returns the vgroups to read and their positions. The reads must start after this call.
    pub(super) fn begin_round(&mut self) -> Vec<(VgroupId, Version)> {
        self.round += 1;
        let has_room = |vgroup| self.buffers.get(&vgroup).is_none_or(|it| it.changes < BUFFERED_CHANGES_MAX);
        self.cursors.offsets().into_iter().filter(|(vgroup, _)| has_room(*vgroup)).collect()
    }

    /// Takes the result of a read of the current round.
    pub(super) fn add(&mut self, vgroup: VgroupId, batch: ChangeBatch) {
        self.has_loss |= batch.lost;
        self.cursors.advance(vgroup, Cursor::after(&batch));
        let buffer = self.buffers.entry(vgroup).or_default();
        buffer.last_round = self.round;
        buffer.changes += batch.records.iter().map(ChangeRecord::weight).sum::<usize>();
        buffer.records.extend(batch.records.into_iter().map(|record| (self.round, record)));
    }

    /// The next record in order of receive time, unless another read is needed to tell.
    pub(super) fn pop(&mut self) -> Option<ChangeRecord> {
        let heads = self.heads().map(|(vgroup, (round, record))| (record.received_ns, vgroup, *round));
        let (received_ns, vgroup, round) = heads.min()?;
        // Whether none of a vgroup's unread records can precede that one.
        let has_passed = |(vgroup, cursor): (VgroupId, &Cursor)| {
            let is_later =
                |it: &Buffer| !it.records.is_empty() || (cursor.is_caught_up && it.last_round > round);
            cursor.read_until_ns >= Some(received_ns) || self.buffers.get(&vgroup).is_some_and(is_later)
        };
        if !self.cursors.iter().all(has_passed) {
            return None;
        }
        let buffer = self.buffers.get_mut(&vgroup)?;
        let (_, record) = buffer.records.pop_front()?;
        buffer.changes -= record.weight();
        Some(record)
    }

    /// Whether records have been lost since the last call.
    pub(super) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_loss)
    }

    /// Whether the last read of each vgroup reached its end.
    pub(super) fn is_caught_up(&self) -> bool {
        self.cursors.iter().all(|(_, cursor)| cursor.is_caught_up)
    }

    /// Whether records have been read and not returned.
    pub(super) fn has_records(&self) -> bool {
        self.heads().next().is_some()
    }

    /// Where to resume so that no record is missed that [`Self::pop`] has not returned.
    pub(super) fn offsets(&self) -> BTreeMap<VgroupId, Version> {
        let mut offsets = self.cursors.offsets();
        offsets.extend(self.heads().map(|(vgroup, (_, record))| (vgroup, record.version)));
        offsets
    }

    fn heads(&self) -> impl Iterator<Item = (VgroupId, &(u64, ChangeRecord))> {
        self.buffers.iter().filter_map(|(vgroup, buffer)| Some((*vgroup, buffer.records.front()?)))
    }
}

#[cfg(test)]
mod tests {
    use vnode::changes::Change;

    use super::*;

    const A: VgroupId = VgroupId(2);
    const B: VgroupId = VgroupId(3);

    /// Records are given as version and receive time.
    fn batch(records: &[(u64, i64)], next: u64, end: u64) -> ChangeBatch {
        let record = |&(version, received_ns): &(u64, i64)| ChangeRecord {
            version: Version(version),
            received_ns,
            changes: vec![Change::Schema],
        };
        ChangeBatch {
            records: records.iter().map(record).collect(),
            next: Version(next),
            end: Version(end),
            read_until_ns: records.last().map_or(i64::MIN, |(_, received_ns)| *received_ns),
            ..ChangeBatch::default()
        }
    }

    fn round(merge: &mut Merge, a: ChangeBatch, b: ChangeBatch) -> Vec<i64> {
        merge.begin_round();
        merge.add(A, a);
        merge.add(B, b);
        std::iter::from_fn(|| merge.pop()).map(|record| record.received_ns).collect()
    }

    #[test]
    fn a_record_waits_for_an_earlier_one_that_the_same_round_missed() {
        let mut merge = Merge::new(&[(A, Version(5)), (B, Version(5))].into());
        assert!(round(&mut merge, batch(&[], 5, 5), batch(&[(5, 20)], 6, 6)).is_empty());
        assert_eq!(merge.offsets(), [(A, Version(5)), (B, Version(5))].into());
        assert_eq!(round(&mut merge, batch(&[(5, 10)], 6, 6), batch(&[], 6, 6)), [10, 20]);
        assert_eq!(merge.offsets(), [(A, Version(6)), (B, Version(6))].into());
    }

    #[test]
    fn a_vgroup_with_a_backlog_holds_back_the_others() {
        let mut merge = Merge::new(&[(A, Version(0)), (B, Version(0))].into());
        assert_eq!(
            round(&mut merge, batch(&[(0, 10), (1, 30)], 2, 9), batch(&[(0, 20), (1, 50)], 2, 2)),
            [10, 20, 30]
        );
        assert_eq!(round(&mut merge, batch(&[(2, 40)], 3, 9), batch(&[], 2, 2)), [40]);
        assert_eq!(round(&mut merge, batch(&[], 9, 9), batch(&[], 2, 2)), [50]);
        assert!(merge.is_caught_up() && !merge.has_records());
    }
}
