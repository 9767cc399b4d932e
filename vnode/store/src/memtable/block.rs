//! An applied block of rows, and the slices of it that belong to each table.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{Array as _, ArrayRef};
use arrow_buffer::ScalarBuffer;
use model::invariant::{self, Invariant as _};
use model::{ColumnId, Result, Version};
use query::source::TimeRange;

/// Measured memory of a block beside its values: the headers and padding of the record, and its allocations.
const BLOCK_OVERHEAD_BYTES: usize = 384;
/// The same for each column, mostly Arrow's array and buffer objects. In a write of a few rows they outweigh the values.
const COLUMN_OVERHEAD_BYTES: usize = 280;
/// An estimate of the part of each of those that lies in the record.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// The memory of a run: its table number and its entry in the owner's index.
pub(super) const RUN_BYTES: usize = 16;
/// A block with more values than this is not worth packing.
const SMALL_BYTES_MAX: usize = 8 << 10;

/// An applied block, or several that were packed.
#[derive(Debug)]
pub(crate) struct MemBlock {
    /// Position in the vnode's apply order.
    pub(crate) seq: u64,
    /// WAL version of the write.
    pub(crate) version: Version,
    /// Values of the primary timestamp.
    pub(crate) ticks: ScalarBuffer<i64>,
    /// Supplied columns, views of the log record's body unless the block is packed.
    pub(crate) columns: Vec<(ColumnId, ArrayRef)>,
    /// Whether these were all columns of the table's schema.
    pub(crate) complete: bool,
    /// Whether it is a copy of several blocks. It has the sequence number and version of the last.
    pub(super) is_packed: bool,
    /// The size of the columns' values.
    pub(super) value_bytes: usize,
    /// From the earliest to the latest timestamp.
    pub(super) time: TimeRange,
    /// The memtable's table number for each run of rows.
    pub(super) tables: Vec<i32>,
    /// End row of each run. Empty if every run has one row, which is typical of writes in time order.
    pub(super) ends: Vec<u32>,
}

impl MemBlock {
    pub(super) fn time_of(ticks: &[i64]) -> TimeRange {
        TimeRange {
            first: ticks.iter().copied().min().unwrap_or(i64::MAX),
            last_inclusive: ticks.iter().copied().max().unwrap_or(i64::MIN),
        }
    }

    pub(super) fn value_bytes_of(columns: &[(ColumnId, ArrayRef)]) -> usize {
        let bytes = |column: &ArrayRef| match column.data_type().primitive_width() {
            // `to_data` allocates, which a block of a few rows would notice.
            Some(width) => width * column.len() + column.nulls().map_or(0, |nulls| nulls.len().div_ceil(8)),
            None => column.to_data().get_slice_memory_size().unwrap_or_default(),
        };
        columns.iter().map(|(_, column)| bytes(column)).sum()
    }

    /// The memory that it is charged with.
    pub(super) fn bytes(&self) -> usize {
        let overhead_bytes = BLOCK_OVERHEAD_BYTES + self.columns.len() * COLUMN_OVERHEAD_BYTES;
        self.value_bytes + overhead_bytes + self.tables.len() * RUN_BYTES + self.ends.len() * size_of::<u32>()
    }

    /// The part of [`bytes`](Self::bytes) that an unpacked block has in its record.
    pub(super) fn record_bytes(&self) -> usize {
        self.value_bytes + (1 + self.columns.len()) * RECORD_OVERHEAD_BYTES
    }

    pub(super) const fn is_small(&self) -> bool {
        self.value_bytes <= SMALL_BYTES_MAX
    }

    /// Whether both supply the same columns with the same types, and mean the same by the others.
    pub(super) fn has_columns_of(&self, other: &Self) -> bool {
        let own = self.columns.iter().map(|(id, array)| (id, array.data_type()));
        self.complete == other.complete
            && own.eq(other.columns.iter().map(|(id, array)| (id, array.data_type())))
    }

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
