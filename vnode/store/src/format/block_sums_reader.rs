//! Reads block sums in their stored columnar form. A file may have ten thousand blocks and a query needs only a few
//! fields of each, so they are not converted to structs.

use std::ops::Range;

use model::{Code, ColumnId, Error, Result};
use query::source::{BlockSum, TimeRange};

use super::block_sums::{COLUMN_NUMBERS, HEAD_NUMBERS};

/// The block sums of a file, indexed in row order.
#[derive(Debug)]
pub(crate) struct BlockSumsReader {
    /// Numeric columns.
    pub(crate) columns: Vec<ColumnId>,
    len: usize,
    raw: Vec<u8>,
}

impl BlockSumsReader {
    /// Decodes `len` blocks written by [`Blocks::encode`](super::block_sums::Blocks::encode). The caller has
    /// verified the checksum.
    pub(crate) fn decode(bytes: &[u8], len: usize, columns: usize) -> Result<Self> {
        let damaged = || Error::with(Code::Damaged, "invalid block sums");
        let numbers = Self::numbers(len, columns).ok_or_else(damaged)?;
        let raw_len = numbers.checked_mul(8).ok_or_else(damaged)?;
        let raw = zstd::bulk::decompress(bytes, raw_len).map_err(|e| damaged().caused_by(e))?;
        if raw.len() != raw_len {
            return Err(damaged());
        }
        let mut stored = Self { columns: Vec::new(), len, raw };
        if stored.number(0) != columns as u64 {
            return Err(damaged());
        }
        let ids = (1..=columns).map(|at| u16::try_from(stored.number(at)).map(ColumnId));
        let ids: Vec<ColumnId> = ids.collect::<Result<_, _>>().map_err(|_| damaged())?;
        stored.columns = ids;
        let ends = (0..len).map(|block| stored.head(0, block).checked_add(stored.head(1, block)));
        let starts = (1..len).map(|block| stored.head(0, block)).chain([u64::MAX]);
        let ascend = ends.zip(starts).all(|(end, next)| end.is_some_and(|end| end <= next));
        if ascend { Ok(stored) } else { Err(damaged()) }
    }

    fn numbers(len: usize, columns: usize) -> Option<usize> {
        let per_block = columns.checked_mul(COLUMN_NUMBERS)?.checked_add(HEAD_NUMBERS)?;
        per_block.checked_mul(len)?.checked_add(1 + columns)
    }

    /// Decoded size of `len` blocks with `columns` columns.
    pub(crate) fn bytes(len: usize, columns: usize) -> usize {
        Self::numbers(len, columns).map_or(usize::MAX, |numbers| numbers.saturating_mul(8))
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.raw.capacity()
    }

    fn number(&self, at: usize) -> u64 {
        // In bounds, because `decode` checked the length.
        u64::from_le_bytes(self.raw.as_chunks::<8>().0[at])
    }

    fn head(&self, which: usize, block: usize) -> u64 {
        debug_assert!(block < self.len, "block={block} blocks={}", self.len);
        self.number(1 + self.columns.len() + which * self.len + block)
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// The block's row range in the file.
    pub(crate) fn rows(&self, block: usize) -> Range<u64> {
        let start = self.head(0, block);
        start..start.saturating_add(self.head(1, block))
    }

    pub(crate) fn time(&self, block: usize) -> TimeRange {
        TimeRange {
            first: self.head(2, block).cast_signed(),
            last_inclusive: self.head(3, block).cast_signed(),
        }
    }

    /// The aggregates of a block for an index into `columns`.
    pub(crate) fn sum(&self, block: usize, column: usize) -> BlockSum {
        let number = |which: usize| self.head(HEAD_NUMBERS + column * COLUMN_NUMBERS + which, block);
        BlockSum {
            count: number(0),
            sum: number(1),
            min: number(2),
            max: number(3),
            first: number(4),
            last: number(5),
        }
    }
}
