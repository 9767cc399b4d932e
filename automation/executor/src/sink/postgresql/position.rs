//! Which rows of a partition are in the table already. It does no I/O.
//!
//! A transaction covers whole WAL records, so one version tells what is new. An index into a record would not do: a
//! record shows fewer rows once one of its tables is dropped, and other rows after RELOAD TOPIC. Rows of a covered record
//! that were not inserted are listed one by one, so that their retry is not taken for a duplicate.
//!
//! Two restores of one backup can be close enough to share a position. The versions between them are listed as a gap, so
//! that the records of the earlier one are still inserted if a restore of its own backup delivers them.
//!
//! Dead letters come in no such order. They have a position of their own, which lists the latest ones that were inserted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use model::backup::RESTORED_VERSION_MIN;
use model::cold::ColdSort as _;

/// The versions of one era, which has one position, differ only in these bits.
pub(super) const ERA_BITS: u32 = 24;
/// Half the distance between two restores that are a second apart. Fewer versions are records that the topic hides.
const GAP_VERSIONS_MIN: u64 = 1 << 13;
/// The longest gaps are kept. That includes each one of more than 2^18 versions, or 16 s between two restores.
const GAPS_MAX: usize = 64;
/// Stands in place of a pending row's version if the next two numbers are a gap.
const GAP: u64 = u64::MAX;
/// The numbers that describe one pending row in the offset table.
const PENDING_NUMBERS: usize = 5;
/// The inserted dead letters that are remembered. Only those of one page can be inserted and not yet settled.
const LETTERS_MAX: u64 = 2_000;
/// The key of a row whose topic does not show both its table and a timestamp.
pub(super) const NO_KEY: u64 = 0;

/// The stored progress of one vgroup of one topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The rows of earlier records are inserted, pending, skipped or given up, unless they are in a gap.
    next_version: u64,
    pending: BTreeMap<u64, BTreeSet<RowId>>,
    /// Versions before `next_version` that no transaction has covered. Only the eras after a restore have any.
    gaps: Vec<Range<u64>>,
}

/// Identifies a row of a record across deliveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowId {
    /// A hash of its values.
    pub(super) fingerprint: u64,
    /// How many rows the topic shows of the record.
    pub(super) record_rows: u64,
    /// Its index among those.
    pub(super) row: u64,
    /// A hash of its table and timestamp, or [`NO_KEY`].
    pub(super) key: u64,
}

/// What the delivery of some rows of one record has to do.
#[derive(Debug)]
pub(super) struct Due {
    /// For each row, whether it has yet to be inserted.
    pub(super) rows: Vec<bool>,
    /// How many pending rows cannot be found in the record, although all of it was delivered.
    pub(super) lost: usize,
}

impl Position {
    /// Reads the columns `next_version` and `pending`.
    pub(super) fn decode(next_version: i64, pending: &[i64]) -> Self {
        let mut position = Self { next_version: u64::try_from(next_version).unwrap_or(0), ..Self::default() };
        for numbers in pending.as_chunks::<PENDING_NUMBERS>().0 {
            match numbers.map(i64::cast_unsigned) {
                [GAP, first, next, ..] => position.gaps.push(first..next),
                [version, record_rows, row, fingerprint, key] => {
                    position.add_pending(version, RowId { fingerprint, record_rows, row, key });
                }
            }
        }
        position
    }

    /// The columns `next_version` and `pending`.
    pub(super) fn encode(&self) -> (i64, Vec<i64>) {
        let pending = self.pending.iter().flat_map(|(&version, ids)| {
            ids.iter().flat_map(move |id| [version, id.record_rows, id.row, id.fingerprint, id.key])
        });
        let gaps = self.gaps.iter().flat_map(|gap| [GAP, gap.start, gap.end, 0, 0]);
        (self.next_version.cast_signed(), pending.chain(gaps).map(u64::cast_signed).collect())
    }

    /// Takes delivered rows of the record `version`. Those that were pending no longer are. Lost rows stay pending, so that
    /// a repeat of the delivery reports them again.
    pub(super) fn take(&mut self, version: u64, ids: impl ExactSizeIterator<Item = RowId>) -> Due {
        let Some(pending) = self.pending.get_mut(&version) else {
            let is_due = version >= self.next_version || self.gaps.iter().any(|gap| gap.contains(&version));
            return Due { rows: vec![is_due; ids.len()], lost: 0 };
        };
        let ids: Vec<_> = ids.collect();
        let mut rows: Vec<_> = ids.iter().map(|id| pending.remove(id)).collect();
        // The record has other rows now. Equal rows are interchangeable, so any of them will do.
        for (id, is_due) in ids.iter().zip(&mut rows).filter(|(_, is_due)| !**is_due) {
            let equal = pending.range(RowId { fingerprint: id.fingerprint, ..RowId::default() }..).next();
            let equal = equal.copied().filter(|other| other.fingerprint == id.fingerprint);
            *is_due = equal.is_some_and(|equal| pending.remove(&equal));
        }
        // The record has other values now. The index alone could point to a row that is inserted already.
        let place = |id: &RowId| (id.record_rows, id.row, id.key);
        let places: BTreeMap<_, _> =
            pending.iter().filter(|id| id.key != NO_KEY).map(|id| (place(id), *id)).collect();
        for (id, is_due) in ids.iter().zip(&mut rows).filter(|(_, is_due)| !**is_due) {
            *is_due = places.get(&place(id)).is_some_and(|same| pending.remove(same));
        }
        let is_whole = ids.first().is_some_and(|id| id.record_rows == ids.len() as u64);
        Due { rows, lost: if is_whole { pending.len() } else { 0 } }
    }

    /// Whether no row of the record `version` or of a later one has been delivered before.
    pub(super) const fn is_new(&self, version: u64) -> bool {
        version >= self.next_version
    }

    /// The number of pending rows in each record that has some.
    pub(super) fn pending_rows(&self) -> BTreeMap<u64, usize> {
        let records = self.pending.iter().filter(|(_, ids)| !ids.is_empty());
        records.map(|(version, ids)| (*version, ids.len())).collect()
    }

    /// Notes a row that is covered but not inserted.
    pub(super) fn add_pending(&mut self, version: u64, id: RowId) {
        self.pending.entry(version).or_default().insert(id);
    }

    /// Covers the records up to `last`. Pending rows before `first` are forgotten: delivery has moved past them, so they
    /// are dead letters, or were skipped or reported. Those before a gap stay, because they may be another server's.
    pub(super) fn cover(&mut self, first: u64, last: u64) {
        let next = last.saturating_add(1);
        if first >= RESTORED_VERSION_MIN.0 {
            self.update_gaps(first, next);
        }
        self.next_version = self.next_version.max(next);
        let gap_end = self.gaps.iter().map(|gap| gap.end).filter(|end| *end <= first).max();
        let passed = gap_end.unwrap_or(0)..first;
        self.pending.retain(|version, _| !passed.contains(version));
    }

    /// Takes `first..next` out of the gaps, and notes a gap if many uncovered versions come before it.
    fn update_gaps(&mut self, first: u64, next: u64) {
        let mut uncovered = std::mem::take(&mut self.gaps);
        let start = self.next_version.max((first >> ERA_BITS) << ERA_BITS);
        if start < first {
            uncovered.push(start..next);
        }
        for gap in uncovered {
            if gap.end <= first || next <= gap.start {
                self.gaps.push(gap);
                continue;
            }
            if first.saturating_sub(gap.start) >= GAP_VERSIONS_MIN {
                self.gaps.push(gap.start..first);
            }
            if next < gap.end {
                self.gaps.push(next..gap.end);
            }
        }
        self.gaps.cold_sort_by_key(|gap| std::cmp::Reverse(gap.end.saturating_sub(gap.start)));
        self.gaps.truncate(GAPS_MAX);
    }

    /// The keys of the dead letters that were inserted last.
    pub(super) fn letters(&self) -> BTreeSet<u64> {
        self.pending.values().flatten().map(|id| id.fingerprint).collect()
    }

    /// Notes inserted dead letters, and forgets the oldest ones.
    pub(super) fn add_letters(&mut self, keys: impl Iterator<Item = u64>) {
        for fingerprint in keys {
            self.add_pending(self.next_version, RowId { fingerprint, ..RowId::default() });
            self.next_version = self.next_version.saturating_add(1);
        }
        self.pending = self.pending.split_off(&self.next_version.saturating_sub(LETTERS_MAX));
    }
}

/// FNV-1a. Its results are stored and shared between executors, so it must not change.
pub(super) fn hash(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rows of a record with these fingerprints. The last digit is the key.
    fn ids(rows: &[u64]) -> Vec<RowId> {
        let record_rows = rows.len() as u64;
        let id = |(row, &fingerprint)| RowId { fingerprint, record_rows, row, key: fingerprint % 10 };
        (0..).zip(rows).map(id).collect()
    }

    /// Delivers a record, and returns the rows that are inserted and the number of lost ones.
    fn deliver(position: &mut Position, version: u64, rows: &[u64], refused: &[u64]) -> (Vec<u64>, usize) {
        let due = position.take(version, ids(rows).into_iter());
        let due_ids = ids(rows).into_iter().zip(due.rows).filter_map(|(id, is_due)| is_due.then_some(id));
        let (pending, inserted): (Vec<_>, _) = due_ids.partition(|id| refused.contains(&id.fingerprint));
        pending.into_iter().for_each(|id| position.add_pending(version, id));
        position.cover(version, version);
        let (next_version, pending) = position.encode();
        *position = Position::decode(next_version, &pending);
        (inserted.iter().map(|id| id.fingerprint).collect(), due.lost)
    }

    #[test]
    fn a_refused_row_is_inserted_by_its_retry_and_only_once() {
        let mut position = Position::default();
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[u64::MAX]), (vec![1, 3], 0));
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[u64::MAX]), (vec![], 0));
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[]), (vec![u64::MAX], 0));
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[]), (vec![], 0));
    }

    #[test]
    fn a_later_restore_hides_no_row_of_an_earlier_one() {
        let [a, b] = [1, 61].map(|time_s: u64| RESTORED_VERSION_MIN.0 + time_s * (1 << 14));
        let mut position = Position::default();
        assert_eq!(deliver(&mut position, a, &[1, 2], &[2]), (vec![1], 0));
        // The later server's topic hides most records, which leaves more gaps than are kept.
        for step in 0..100 {
            assert_eq!(deliver(&mut position, b + step * 10_000, &[3], &[]), (vec![3], 0));
        }
        assert_eq!(position.gaps.len(), GAPS_MAX);
        for (version, inserted) in [(a, vec![2]), (a + 5, vec![1, 2]), (a + 5, vec![]), (b, vec![])] {
            assert_eq!(deliver(&mut position, version, &[1, 2], &[]), (inserted, 0));
        }
    }

    #[test]
    fn a_late_delivery_inserts_nothing_and_keeps_the_pending_rows() {
        let mut position = Position::default();
        deliver(&mut position, 7, &[1, 2], &[2]);
        assert_eq!(deliver(&mut position, 9, &[3, 14], &[14]), (vec![3], 0));
        assert_eq!(deliver(&mut position, 7, &[1, 2], &[]), (vec![], 0));
        assert_eq!(position.encode(), (10, vec![9, 2, 1, 14, 4]));
        assert_eq!(position.pending_rows(), BTreeMap::from([(9, 1)]));
    }

    #[test]
    fn pending_rows_are_found_after_the_record_has_changed() {
        let mut position = Position::default();
        deliver(&mut position, 7, &[1, 2, 3, 4], &[3]);
        assert_eq!(deliver(&mut position, 7, &[3, 4, 3], &[]), (vec![3], 0), "a table was dropped");
        deliver(&mut position, 8, &[1, 2, 3], &[2]);
        assert_eq!(deliver(&mut position, 8, &[11, 12, 13], &[]), (vec![12], 0), "other columns");
        deliver(&mut position, 9, &[1, 2, 3], &[2]);
        assert_eq!(deliver(&mut position, 9, &[4, 1, 2], &[]), (vec![2], 0), "another filter");
    }

    #[test]
    fn a_pending_row_that_cannot_be_found_is_reported_by_every_delivery() {
        let cases: [(&[u64], &[u64]); 3] =
            [(&[1, 2, 3], &[12, 13]), (&[1, 2, 3], &[12, 13, 14]), (&[10, 20, 30], &[40, 50, 60])];
        for (before, after) in cases {
            let mut position = Position::default();
            deliver(&mut position, 7, before, &before[1..2]);
            for _ in 0..2 {
                assert_eq!(deliver(&mut position, 7, after, &[]), (vec![], 1), "{after:?}");
            }
        }
    }

    #[test]
    fn a_part_of_a_record_loses_no_row() {
        let mut position = Position::default();
        deliver(&mut position, 7, &[1, 2, 3], &[2, 3]);
        let due = position.take(7, ids(&[1, 2, 3]).into_iter().skip(2));
        assert_eq!((due.rows, due.lost), (vec![true], 0));
    }

    #[test]
    fn the_latest_dead_letters_are_remembered_in_any_order() {
        let mut position = Position::default();
        position.add_letters((0..LETTERS_MAX).rev());
        position.add_letters([u64::MAX].into_iter());
        let (next_version, pending) = position.encode();
        let expected = BTreeSet::from_iter((0..LETTERS_MAX - 1).chain([u64::MAX]));
        assert_eq!(Position::decode(next_version, &pending).letters(), expected);
    }

    #[test]
    fn the_hash_is_fnv_1a() {
        assert_eq!(hash(b"foobar"), 0x8594_4171_f739_67e8);
    }
}
