//! The read positions in a source's vgroups, and the merge of their records by receive time. Does no I/O.
//!
//! The order decides which rows count as late. If a client writes to one vgroup and then to another, the stream must
//! not see the second write first. So a record is held back until every other vgroup has shown a later one, or has been
//! read to its end in a later round.

use std::collections::{BTreeMap, VecDeque};

use model::cold::ColdCollect as _;
use model::{DatabaseInfo, Version, VgroupId};
use vnode::changes::{ChangeBatch, ChangeRecord};

/// A vgroup is not read while this many of its changes are held back.
const BUFFERED_CHANGES_MAX: usize = 32_768;

pub(super) struct Merge {
    cursors: BTreeMap<VgroupId, Cursor>,
    round: u64,
    has_loss: bool,
}

struct Cursor {
    next: Version,
    /// Each with the round that read it.
    records: VecDeque<(u64, ChangeRecord)>,
    buffered_changes: usize,
    /// The round of the last read, if that reached the end.
    caught_up_in: Option<u64>,
    read_until_ns: i64,
    is_sealed: bool,
}

impl Cursor {
    const fn new(next: Version) -> Self {
        Self {
            next,
            records: VecDeque::new(),
            buffered_changes: 0,
            caught_up_in: None,
            read_until_ns: i64::MIN,
            is_sealed: false,
        }
    }

    /// Whether no unread record can precede one that `round` read and that was received at `received_ns`.
    fn has_passed(&self, round: u64, received_ns: i64) -> bool {
        !self.records.is_empty() || self.read_until_ns >= received_ns || self.caught_up_in > Some(round)
    }
}

impl Merge {
    pub(super) fn new(offsets: &BTreeMap<VgroupId, Version>) -> Self {
        let cursors = offsets.iter().map(|(vgroup, next)| (*vgroup, Cursor::new(*next))).cold_collect();
        Self { cursors, round: 0, has_loss: false }
    }

    /// Moves from the parents of splits that have been read to their children. A vgroup that has vanished or appeared
    /// in any other way counts as a loss.
    pub(super) fn follow_layout(&mut self, layout: &DatabaseInfo) {
        let known = self.cursors.len();
        self.cursors.retain(|vgroup, _| layout.vgroups.contains(vgroup) || layout.is_retired(*vgroup));
        self.has_loss |= self.cursors.len() < known;
        for retired in &layout.splits.retired {
            let Some(parent) = self.cursors.get(&retired.vgroup) else { continue };
            if !parent.is_sealed || parent.caught_up_in.is_none() {
                continue;
            }
            if parent.records.is_empty() {
                self.cursors.remove(&retired.vgroup);
            }
            for child in retired.children {
                self.cursors.entry(child).or_insert(Cursor::new(Version::ZERO));
            }
        }
        for &vgroup in &layout.vgroups {
            let mut lineage = layout.lineage(vgroup);
            if !lineage.any(|vgroup| self.cursors.contains_key(&vgroup)) {
                self.cursors.insert(vgroup, Cursor::new(Version::ZERO));
                self.has_loss = true;
            }
        }
    }

    /// Returns the vgroups to read and their positions. The reads must start after this call.
    pub(super) fn begin_round(&mut self) -> Vec<(VgroupId, Version)> {
        self.round += 1;
        self.positions(|cursor| cursor.buffered_changes < BUFFERED_CHANGES_MAX)
    }

    /// Takes the result of a read of the current round.
    pub(super) fn add(&mut self, vgroup: VgroupId, batch: ChangeBatch) {
        let Some(cursor) = self.cursors.get_mut(&vgroup) else { return };
        self.has_loss |= batch.lost;
        cursor.caught_up_in = batch.is_caught_up().then_some(self.round);
        (cursor.next, cursor.is_sealed) = (batch.next, batch.sealed);
        cursor.read_until_ns = cursor.read_until_ns.max(batch.read_until_ns);
        cursor.buffered_changes += batch.records.iter().map(ChangeRecord::weight).sum::<usize>();
        cursor.records.extend(batch.records.into_iter().map(|record| (self.round, record)));
    }

    pub(super) fn pop(&mut self) -> Option<(VgroupId, ChangeRecord)> {
        let heads = self.cursors.iter().filter_map(|(vgroup, cursor)| {
            cursor.records.front().map(|(round, record)| (record.received_ns, *vgroup, *round))
        });
        let (received_ns, vgroup, round) = heads.min()?;
        if !self.cursors.values().all(|cursor| cursor.has_passed(round, received_ns)) {
            return None;
        }
        let cursor = self.cursors.get_mut(&vgroup)?;
        let (_, record) = cursor.records.pop_front()?;
        cursor.buffered_changes -= record.weight();
        Some((vgroup, record))
    }

    pub(super) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_loss)
    }

    pub(super) fn is_caught_up(&self) -> bool {
        self.cursors.values().all(|cursor| cursor.caught_up_in.is_some())
    }

    pub(super) fn has_records(&self) -> bool {
        self.cursors.values().any(|cursor| !cursor.records.is_empty())
    }

    pub(super) fn has_vgroup(&self, vgroup: VgroupId) -> bool {
        self.cursors.contains_key(&vgroup)
    }

    /// The vgroups that can get more records, and their positions.
    pub(super) fn unsealed(&self) -> Vec<(VgroupId, Version)> {
        self.positions(|cursor| !cursor.is_sealed)
    }

    pub(super) fn offsets(&self) -> BTreeMap<VgroupId, Version> {
        let offset =
            |cursor: &Cursor| cursor.records.front().map_or(cursor.next, |(_, record)| record.version);
        self.cursors.iter().map(|(vgroup, cursor)| (*vgroup, offset(cursor))).cold_collect()
    }

    fn positions(&self, wanted: impl Fn(&Cursor) -> bool) -> Vec<(VgroupId, Version)> {
        let cursors = self.cursors.iter().filter(|(_, cursor)| wanted(cursor));
        cursors.map(|(vgroup, cursor)| (*vgroup, cursor.next)).collect()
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
        std::iter::from_fn(|| merge.pop()).map(|(_, record)| record.received_ns).collect()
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
