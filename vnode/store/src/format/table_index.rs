//! The table index maps each table to its rows in a file. It is stored between the last row group and the footer,
//! where Parquet readers ignore it. The footer key `tidemark.tables` holds its `offset,length,crc32` in decimal.
//!
//! The index is one zstd frame with four consecutive columns of little-endian 64-bit integers: uid, end row, first
//! timestamp and last timestamp. Each column is delta-encoded, so similar tables compress well.

use std::ops::Range;

use model::{Code, Error, Result, TableUid};
use query::source::TimeRange;

/// Key in the footer's metadata.
pub(crate) const KEY: &str = "tidemark.tables";

/// One table's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableRows {
    pub(crate) table: TableUid,
    pub(crate) rows: Range<u64>,
    pub(crate) time: TimeRange,
}

/// Tables of a file in uid order, which is also the order of their rows.
#[derive(Debug, Default)]
pub(crate) struct TableIndex {
    tables: Vec<TableUid>,
    /// End of each table's rows; the next table's begin there.
    ends: Vec<u64>,
    firsts: Vec<i64>,
    lasts: Vec<i64>,
}

impl TableIndex {
    pub(crate) fn len(&self) -> usize {
        self.tables.len()
    }

    pub(crate) fn rows(&self) -> u64 {
        self.ends.last().copied().unwrap_or_default()
    }

    pub(crate) fn first_table(&self) -> TableUid {
        self.tables.first().copied().unwrap_or_default()
    }

    pub(crate) fn last_table(&self) -> TableUid {
        self.tables.last().copied().unwrap_or_default()
    }

    /// From the earliest to the latest timestamp of all tables.
    pub(crate) fn time(&self) -> TimeRange {
        TimeRange {
            first: self.firsts.iter().copied().min().unwrap_or(i64::MAX),
            last_inclusive: self.lasts.iter().copied().max().unwrap_or(i64::MIN),
        }
    }

    /// Appends rows with timestamps from `first` to `last`. Tables must be pushed in uid order.
    pub(crate) fn push(&mut self, table: TableUid, rows: u64, first: i64, last: i64) {
        let end = self.rows() + rows;
        if self.tables.last() == Some(&table)
            && let (Some(held), Some(latest)) = (self.ends.last_mut(), self.lasts.last_mut())
        {
            (*held, *latest) = (end, last);
            return;
        }
        self.tables.push(table);
        self.ends.push(end);
        self.firsts.push(first);
        self.lasts.push(last);
    }

    pub(crate) fn get(&self, at: usize) -> Option<TableRows> {
        let start = match at.checked_sub(1) {
            None => 0,
            Some(before) => *self.ends.get(before)?,
        };
        Some(TableRows {
            table: *self.tables.get(at)?,
            rows: start..*self.ends.get(at)?,
            time: TimeRange { first: *self.firsts.get(at)?, last_inclusive: *self.lasts.get(at)? },
        })
    }

    /// All entries in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = TableRows> {
        let (times, mut start) = (self.firsts.iter().zip(&self.lasts), 0);
        self.tables.iter().zip(&self.ends).zip(times).map(
            move |((&table, &end), (&first, &last_inclusive))| TableRows {
                table,
                rows: std::mem::replace(&mut start, end)..end,
                time: TimeRange { first, last_inclusive },
            },
        )
    }

    /// Index of the first entry at or after `from` whose uid is at least `table`.
    pub(crate) fn seek(&self, from: usize, table: TableUid) -> usize {
        let rest = self.tables.get(from..).unwrap_or_default();
        // Scans mostly ask for consecutive tables.
        let next = rest.iter().take(2).position(|held| *held >= table);
        from + next.unwrap_or_else(|| rest.partition_point(|held| *held < table))
    }

    /// Index of the entry that has `row`, or the number of entries.
    pub(crate) fn at_row(&self, row: u64) -> usize {
        self.ends.partition_point(|end| *end <= row)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let mut raw = Vec::with_capacity(self.len() * 32);
        let mut column = |values: &mut dyn Iterator<Item = u64>| {
            let mut before = 0u64;
            for value in values {
                raw.extend_from_slice(&value.wrapping_sub(before).to_le_bytes());
                before = value;
            }
        };
        column(&mut self.tables.iter().map(|t| t.0));
        column(&mut self.ends.iter().copied());
        column(&mut self.firsts.iter().map(|t| t.cast_unsigned()));
        column(&mut self.lasts.iter().map(|t| t.cast_unsigned()));
        zstd::bulk::compress(&raw, 3)
            .map_err(|e| Error::internal("cannot compress the table index").caused_by(e))
    }

    /// Reads what [`encode`](Self::encode) wrote for `tables` tables. The caller has checked the checksum.
    pub(crate) fn decode(bytes: &[u8], tables: usize) -> Result<Self> {
        let damaged = || Error::with(Code::Damaged, "invalid table index");
        let raw_len = tables.checked_mul(32).ok_or_else(damaged)?;
        let raw = zstd::bulk::decompress(bytes, raw_len).map_err(|e| damaged().caused_by(e))?;
        if raw.len() != raw_len {
            return Err(damaged());
        }
        let column = |at: usize| -> Vec<u64> {
            let (numbers, _) = raw.as_chunks::<8>();
            numbers
                .iter()
                .skip(at * tables)
                .take(tables)
                .scan(0u64, |sum, number| {
                    *sum = sum.wrapping_add(u64::from_le_bytes(*number));
                    Some(*sum)
                })
                .collect()
        };
        let index = Self {
            tables: column(0).into_iter().map(TableUid).collect(),
            ends: column(1),
            firsts: column(2).into_iter().map(u64::cast_signed).collect(),
            lasts: column(3).into_iter().map(u64::cast_signed).collect(),
        };
        let ascending = index.tables.is_sorted_by(|a, b| a < b) && index.ends.is_sorted_by(|a, b| a < b);
        if ascending { Ok(index) } else { Err(damaged()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip() {
        let mut index = TableIndex::default();
        index.push(TableUid(5), 10, -7, 90);
        index.push(TableUid(5), 2, 91, 95);
        index.push(TableUid(u64::MAX), 1, i64::MIN, i64::MAX);
        let bytes = index.encode().unwrap();
        let read = TableIndex::decode(&bytes, 2).unwrap();
        assert_eq!(read.get(0).unwrap().rows, 0..12);
        assert_eq!(read.get(0).unwrap().time, TimeRange { first: -7, last_inclusive: 95 });
        assert_eq!(read.get(1).unwrap().rows, 12..13);
        assert_eq!(read.get(2), None);
        assert_eq!(read.seek(0, TableUid(6)), 1);
        assert_eq!([0, 11, 12, 13].map(|row| read.at_row(row)), [0, 0, 1, 2]);
        assert_eq!(read.time(), TimeRange { first: i64::MIN, last_inclusive: i64::MAX });
    }

    #[test]
    fn rejects_invalid_bytes() {
        let mut index = TableIndex::default();
        index.push(TableUid(1), 1, 0, 0);
        let bytes = index.encode().unwrap();
        assert!(TableIndex::decode(&bytes, 2).is_err());
        assert!(TableIndex::decode(&bytes[1..], 1).is_err());
        assert!(TableIndex::decode(&[], 1).is_err());
    }
}
