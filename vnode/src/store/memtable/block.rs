//! An applied block of rows, and the slices of it that belong to each table.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::ArrayRef;
use arrow_buffer::ScalarBuffer;
use model::{ColumnId, Version};
use query::source::TimeRange;

/// An applied block.
#[derive(Debug)]
pub(crate) struct MemBlock {
    /// Place in the order of application over the whole vnode.
    pub(crate) seq: u64,
    /// Log version that brought it.
    pub(crate) version: Version,
    /// Values of the primary timestamp.
    pub(crate) ticks: ScalarBuffer<i64>,
    /// Supplied columns, views of the log record's body.
    pub(crate) columns: Vec<(ColumnId, ArrayRef)>,
    /// Whether these were all columns of the table's schema.
    pub(crate) complete: bool,
    /// From the earliest to the latest timestamp.
    pub(super) time: TimeRange,
    /// For each run of rows of one table the number that the memtable has for it.
    pub(super) tables: Vec<i32>,
    /// Where these runs end. Empty where each row is a run, as it is where rows come in the order of time.
    pub(super) ends: Vec<u32>,
}

impl MemBlock {
    /// Adds for each of these rows the number of its table.
    pub(crate) fn add_tables(&self, rows: Range<usize>, tables: &mut Vec<i32>) {
        if self.ends.is_empty() {
            tables.extend_from_slice(self.tables.get(rows).unwrap_or_default());
            return;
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
    }

    /// Runs of rows of one table: its number, and where they end.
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
    /// Place of the block among its owner's.
    pub(crate) number: usize,
    pub(crate) start: usize,
    pub(crate) end: usize,
}
