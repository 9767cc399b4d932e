//! Reads selected rows of several columns of a data file, as batches of plain arrays.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::ArrayRef;
use model::{Result, TableUid};
use query::source::TimeRange;

use super::chunk::len;
use super::column_reader::ColumnReader;
use super::data_file::OpenFile;
use super::dictionary::materialize;
use super::error::damaged;
use crate::cache::Caching;
use crate::rows::ticks_of;

/// A range of file rows that belong to one table.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RowRange {
    pub(crate) table: TableUid,
    pub(crate) rows: Range<u64>,
}

impl RowRange {
    pub(crate) fn len(&self) -> u64 {
        self.rows.end - self.rows.start
    }
}

/// A decoded batch, with leaf columns in file order.
#[derive(Debug)]
pub(crate) struct Decoded {
    pub(crate) columns: Vec<ArrayRef>,
    pub(crate) rows: usize,
}

/// Options of a [`RowReader`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOptions {
    /// Rows per batch.
    pub(crate) batch_rows: usize,
    pub(crate) caching: Caching,
}

/// Yields batches in file order.
#[derive(Debug)]
pub(crate) struct RowReader {
    columns: Vec<ColumnReader>,
    selected: VecDeque<Range<u64>>,
    batch_rows: u64,
}

impl RowReader {
    /// Reads the `leaves` of the `selected` rows. Both must be sorted.
    pub(crate) fn new(
        file: &Arc<OpenFile>,
        leaves: &[usize],
        selected: &[RowRange],
        ReadOptions { batch_rows, caching }: ReadOptions,
    ) -> Result<Self> {
        let columns = leaves.iter().map(|leaf| ColumnReader::new(file, *leaf, caching));
        let mut joined = VecDeque::<Range<u64>>::new();
        for RowRange { rows, .. } in selected.iter().filter(|range| !range.rows.is_empty()) {
            match joined.back_mut() {
                Some(last) if last.end == rows.start => last.end = rows.end,
                _ => joined.push_back(rows.clone()),
            }
        }
        Ok(Self {
            columns: columns.collect::<Result<_>>()?,
            selected: joined,
            batch_rows: batch_rows.max(1) as u64,
        })
    }

    /// Removes the rows of the next batch from the selection.
    fn next_ranges(&mut self) -> Vec<Range<u64>> {
        let (mut ranges, mut remaining) = (Vec::new(), self.batch_rows);
        while let Some(next) = self.selected.front_mut().filter(|_| remaining > 0) {
            let end = next.end.min(next.start.saturating_add(remaining));
            remaining -= end - next.start;
            ranges.push(next.start..end);
            next.start = end;
            if next.is_empty() {
                self.selected.pop_front();
            }
        }
        ranges
    }
}

impl Iterator for RowReader {
    type Item = Result<Decoded>;

    fn next(&mut self) -> Option<Self::Item> {
        let ranges = Some(self.next_ranges()).filter(|ranges| !ranges.is_empty())?;
        let columns = self.columns.iter_mut().map(|column| materialize(&column.read_ranges(&ranges)?));
        let rows = ranges.iter().map(len).sum();
        Some(columns.collect::<Result<_>>().map(|columns| Decoded { columns, rows }))
    }
}

/// Trims ranges to `time` by binary search in the timestamp column `leaf`. Timestamps ascend within each range.
pub(crate) fn trim_to_time(
    file: &Arc<OpenFile>,
    leaf: usize,
    selected: VecDeque<RowRange>,
    time: TimeRange,
    caching: Caching,
) -> Result<VecDeque<RowRange>> {
    let (mut reader, mut trimmed) = (ColumnReader::new(file, leaf, caching)?, VecDeque::new());
    for RowRange { table, rows } in selected {
        // Block by block, count the rows before the start of `time` and the rows up to its end.
        let (mut start, mut end, mut next) = (rows.start, rows.start, rows.start);
        while next < rows.end {
            let block = next..reader.block_end(next).min(rows.end);
            next = block.end;
            let ticks = ticks_of(&reader.read(block)?);
            let ticks = ticks.ok_or_else(|| damaged(&file.path, "timestamp column is missing or invalid"))?;
            start += ticks.partition_point(|tick| *tick < time.first) as u64;
            end += ticks.partition_point(|tick| *tick <= time.last_inclusive) as u64;
        }
        if start < end {
            trimmed.push_back(RowRange { table, rows: start..end });
        }
    }
    Ok(trimmed)
}
