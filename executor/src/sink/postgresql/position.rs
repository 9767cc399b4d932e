//! Which rows of a partition are in the table already. It does no I/O.
//!
//! A transaction covers whole WAL records, so one version tells what is new. An index into a record would not do: a
//! record shows fewer rows once one of its tables is dropped, and other rows after RELOAD TOPIC. Rows of a covered record
//! that were not inserted are listed one by one, so that their retry is not taken for a duplicate.

use std::collections::{BTreeMap, BTreeSet};

/// The numbers that describe one pending row in the offset table.
const PENDING_NUMBERS: usize = 4;

/// The stored progress of one vgroup of one topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The rows of earlier records are inserted, pending, skipped or given up.
    next_version: u64,
    pending: BTreeMap<u64, PendingRows>,
}

/// Identifies a row across deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowId {
    pub(super) version: u64,
    /// How many rows the topic shows of the record.
    pub(super) record_rows: u64,
    /// Its index among those.
    pub(super) row: u64,
    /// A hash of its values, which finds it again if `record_rows` has changed.
    pub(super) fingerprint: u64,
}

/// The pending rows of one record.
#[derive(Debug, Default, PartialEq, Eq)]
struct PendingRows {
    /// The fingerprint of each `(record_rows, row)`.
    by_index: BTreeMap<(u64, u64), u64>,
    by_fingerprint: BTreeSet<(u64, (u64, u64))>,
}

impl Position {
    /// Reads the columns `next_version` and `pending`.
    pub(super) fn decode(next_version: i64, pending: &[i64]) -> Self {
        let mut position = Self { next_version: u64::try_from(next_version).unwrap_or(0), ..Self::default() };
        for numbers in pending.as_chunks::<PENDING_NUMBERS>().0 {
            let [version, record_rows, row, fingerprint] = numbers.map(i64::cast_unsigned);
            position.add_pending(RowId { version, record_rows, row, fingerprint });
        }
        position
    }

    /// The columns `next_version` and `pending`.
    pub(super) fn encode(&self) -> (i64, Vec<i64>) {
        let pending = self.pending.iter().flat_map(|(&version, rows)| {
            let numbers = move |(&(record_rows, row), &fingerprint)| [version, record_rows, row, fingerprint];
            rows.by_index.iter().flat_map(numbers)
        });
        (self.next_version.cast_signed(), pending.map(u64::cast_signed).collect())
    }

    /// Whether a row of the record `version` has yet to be inserted. If it was pending, it no longer is.
    pub(super) fn take(&mut self, version: u64, id: impl FnOnce() -> RowId) -> bool {
        version >= self.next_version || self.pending.get_mut(&version).is_some_and(|rows| rows.take(id()))
    }

    /// Notes a row that is covered but not inserted.
    pub(super) fn add_pending(&mut self, id: RowId) {
        let (rows, index) = (self.pending.entry(id.version).or_default(), (id.record_rows, id.row));
        rows.by_index.insert(index, id.fingerprint);
        rows.by_fingerprint.insert((id.fingerprint, index));
    }

    /// Covers the records up to `last`. Pending rows before `first` are forgotten: delivery has moved past them, so they
    /// are dead letters or were skipped.
    pub(super) fn cover(&mut self, first: u64, last: u64) {
        self.next_version = self.next_version.max(last.saturating_add(1));
        self.pending = self.pending.split_off(&first);
    }
}

impl PendingRows {
    fn take(&mut self, id: RowId) -> bool {
        let own = (id.record_rows, id.row);
        let equal = (id.fingerprint, (0, 0))..=(id.fingerprint, (u64::MAX, u64::MAX));
        let index = if self.by_index.contains_key(&own) {
            Some(own)
        } else {
            // Equal rows are interchangeable, so any of them will do.
            let mut indexes = self.by_fingerprint.range(equal).map(|(_, index)| *index);
            indexes.find(|(record_rows, _)| *record_rows != id.record_rows)
        };
        let Some((index, fingerprint)) = index.and_then(|index| self.by_index.remove_entry(&index)) else {
            return false;
        };
        self.by_fingerprint.remove(&(fingerprint, index))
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

    /// Delivers a record whose rows have these fingerprints, and returns those that are inserted.
    fn deliver(position: &mut Position, version: u64, rows: &[u64], refused: &[u64]) -> Vec<u64> {
        let record_rows = rows.len() as u64;
        let ids = (0..).zip(rows).map(|(row, &fingerprint)| RowId { version, record_rows, row, fingerprint });
        let due: Vec<_> = ids.filter(|id| position.take(version, || *id)).collect();
        let (pending, inserted): (Vec<_>, _) =
            due.into_iter().partition(|id| refused.contains(&id.fingerprint));
        pending.into_iter().for_each(|id| position.add_pending(id));
        position.cover(version, version);
        let (next_version, pending) = position.encode();
        *position = Position::decode(next_version, &pending);
        inserted.iter().map(|id| id.fingerprint).collect()
    }

    #[test]
    fn a_refused_row_is_inserted_by_its_retry_and_only_once() {
        let mut position = Position::default();
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[u64::MAX]), [1, 3]);
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[u64::MAX]), [0; 0]);
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[]), [u64::MAX]);
        assert_eq!(deliver(&mut position, 7, &[1, u64::MAX, 3], &[]), [0; 0]);
    }

    #[test]
    fn a_late_delivery_inserts_nothing_and_keeps_the_pending_rows() {
        let mut position = Position::default();
        deliver(&mut position, 7, &[1, 2], &[2]);
        assert_eq!(deliver(&mut position, 9, &[3, 4], &[4]), [3]);
        assert_eq!(deliver(&mut position, 7, &[1, 2], &[]), [0; 0]);
        assert_eq!(position.encode(), (10, vec![9, 2, 1, 4]));
    }

    #[test]
    fn pending_rows_are_found_after_the_record_has_changed() {
        let mut position = Position::default();
        deliver(&mut position, 7, &[1, 2, 3, 4], &[3]);
        assert_eq!(deliver(&mut position, 7, &[3, 4, 3], &[]), [3], "a table was dropped");
        deliver(&mut position, 8, &[1, 2, 3], &[2]);
        assert_eq!(deliver(&mut position, 8, &[11, 12, 13], &[]), [12], "the topic has other columns");
    }

    #[test]
    fn the_hash_is_fnv_1a() {
        assert_eq!(hash(b"foobar"), 0x8594_4171_f739_67e8);
    }
}
