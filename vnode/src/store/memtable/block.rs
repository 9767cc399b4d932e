//! An applied block of rows, and the slices of it that belong to each table.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::ArrayRef;
use arrow_buffer::ScalarBuffer;
use model::invariant::{self, Invariant as _};
use model::{ColumnId, Result, Version};
use query::source::TimeRange;

/// An applied block.
#[derive(Debug)]
pub(crate) struct MemBlock {
    /// Position in the vnode's apply order.
    pub(crate) seq: u64,
    /// WAL version of the write.
    pub(crate) version: Version,
    /// Values of the primary timestamp.
    pub(crate) ticks: ScalarBuffer<i64>,
    /// Supplied columns, views of the log record's body.
    pub(crate) columns: Vec<(ColumnId, ArrayRef)>,
    /// Whether these were all columns of the table's schema.
    pub(crate) complete: bool,
    /// From the earliest to the latest timestamp.
    pub(super) time: TimeRange,
    /// The memtable's table number for each run of rows.
    pub(super) tables: Vec<i32>,
    /// End row of each run. Empty if every run has one row, which is typical of writes in time order.
    pub(super) ends: Vec<u32>,
}

impl MemBlock {
    /// Appends the table number of each row in `rows`.
    pub(crate) fn add_tables(&self, rows: Range<usize>, tables: &mut Vec<i32>) -> Result<()> {
        if self.ends.is_empty() {
            tables.extend_from_slice(self.tables.get(rows).invariant("each row of a block has a table")?);
            return Ok(());
        }
        let mut left = rows.len();
        let first = self.ends.partition_point(|end| *end as usize <= rows.start);
        let mut start = rows.start;
        for (table, end) in self.tables.iter().zip(&self.ends).skip(first) {
            let len = (*end as usize - start).min(left);
            tables.resize(tables.len() + len, *table);
            (start, left) = (start + len, left - len);
            if left == 0 {
                break;
            }
        }
        invariant::ensure(left == 0, "each row of a block has a table")
    }

    /// The values of a column, if the block supplies it.
    pub(crate) fn column(&self, id: ColumnId) -> Option<&ArrayRef> {
        // The columns of a block are usually in order.
        let at = self.columns.binary_search_by_key(&id, |(own, _)| *own).ok();
        let at = at.or_else(|| self.columns.iter().position(|(own, _)| *own == id))?;
        self.columns.get(at).map(|(_, array)| array)
    }

    /// Calls `visit` with the table number and the rows of each run, until it returns `None`.
    pub(crate) fn try_for_each_run(
        &self,
        mut visit: impl FnMut(usize, Range<usize>) -> Option<()>,
    ) -> Option<()> {
        let mut start = 0;
        for (at, table) in self.tables.iter().enumerate() {
            let end = self.ends.get(at).map_or(at + 1, |end| *end as usize);
            visit(table.cast_unsigned() as usize, start..end)?;
            start = end;
        }
        Some(())
    }

    /// The table number and end row of each run.
    pub(super) fn runs(&self) -> impl Iterator<Item = (i32, usize)> {
        let ends = self.ends.iter().map(|end| *end as usize);
        let each = if self.ends.is_empty() { 1..self.tables.len() + 1 } else { 0..0 };
        self.tables.iter().copied().zip(ends.chain(each))
    }
}

/// Rows of one table within a block.
#[derive(Clone, Debug)]
pub(crate) struct BlockSlice {
    pub(crate) block: Arc<MemBlock>,
    /// Index of the block among its owner's blocks.
    pub(crate) number: usize,
    pub(crate) start: usize,
    pub(crate) end: usize,
}

impl BlockSlice {
    #[inline]
    pub(crate) fn ticks(&self) -> Result<&[i64]> {
        self.block.ticks.get(self.start..self.end).invariant("a slice lies within its block")
    }

    /// From the first to the last timestamp.
    #[inline]
    pub(crate) fn time(&self) -> Result<TimeRange> {
        let ticks = self.ticks()?;
        let (first, last) = ticks.first().zip(ticks.last()).invariant("a slice has rows")?;
        Ok(TimeRange { first: *first, last_inclusive: *last })
    }
}
