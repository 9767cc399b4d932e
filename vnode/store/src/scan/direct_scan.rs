//! Reads rows of one file that need no merge, block by block. If every row of a block is wanted, the batch is the
//! decoded block itself.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, new_null_array};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder, Buffer};
use arrow_schema::DataType;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableUid};
use query::memory::QueryMemory;

use super::admission::{ScanAdmission, is_sparse, joined};
use super::error::ScanError;
use super::output::Output;
use super::plan::{BATCH_BYTES, BATCH_ROWS, SPARSE_ROWS_MAX, SourceRange};
use super::row_filter::{FilterInput, RowFilters};
use super::row_ranges::FileRows;
use super::row_selection::{select_rows, selected_runs};
use super::tail::{TailSearch, Tails};
use super::visibility::{Visibility, span};
use crate::conversion::Conversion;
use crate::file::{ColumnReader, OpenFile, ReadAhead, RowRange, SparseRows, damaged, materialize, primitive};
use crate::rows::{MergedBatch, Run};

/// One step reads up to this many blocks if each has few visible rows, as with a short time range of many tables.
const SPARSE_BLOCKS_MAX: u64 = 32;
/// Decoding a range of a page separately costs about as much as decoding this many more rows.
const RANGE_COST_ROWS: usize = 48;
/// The size of a long number as text, with its offset.
const CONVERTED_BYTES: u64 = 28;

/// A running scan of some row ranges of a file.
#[derive(Debug)]
pub(super) struct DirectScan {
    file: Arc<OpenFile>,
    /// The rows that remain, in file order.
    ranges: VecDeque<RowRange>,
    /// In projection order, followed by the timestamp if only `visibility` needs it.
    columns: Vec<Column>,
    /// Set if some rows may be deleted or outside the time range.
    visibility: Option<Visibility>,
    /// The most rows of one step.
    rows_max: u64,
    held_bytes: usize,
    /// How many blocks are searched together after a sparse one. It grows while they turn out to be sparse too.
    lookahead_blocks: u64,
    /// Set if only the time range hides rows.
    tail_search: Option<TailSearch>,
    /// The rows that come before `ranges`.
    tails: Option<Tails>,
    /// Set if a column of a remote file is read.
    ahead: Option<Box<ReadAhead>>,
}

#[derive(Debug)]
struct Column {
    /// `None` if the file does not have the column.
    reader: Option<ColumnReader>,
    data_type: DataType,
    /// Set if the file has another type. The cache holds that one, so it stays valid.
    conversion: Option<Conversion>,
}

impl Column {
    /// Reads stored values with `read`, or else returns `rows` NULLs.
    fn read(
        &mut self,
        rows: usize,
        read: impl FnOnce(&mut ColumnReader) -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        match (&mut self.reader, self.conversion) {
            (Some(reader), Some(convert)) => convert(&materialize(&read(reader)?)?, &self.data_type),
            (Some(reader), None) => read(reader),
            (None, _) => Ok(new_null_array(&self.data_type, rows)),
        }
    }
}

/// Rows that lie in one block of every column.
struct BlockRows<'a> {
    scan: &'a mut DirectScan,
    rows: Range<u64>,
}

impl FilterInput for BlockRows<'_> {
    fn column(&mut self, at: usize) -> Result<ArrayRef> {
        self.scan.read(at, self.rows.clone())
    }

    fn sparse(&mut self, at: usize) -> Result<Option<SparseRows>> {
        match self.scan.column(at)? {
            Column { reader: Some(reader), conversion: None, .. } => reader.read_sparse(&self.rows),
            _ => Ok(None),
        }
    }
}

impl DirectScan {
    pub(super) fn new(rows: FileRows, range: &SourceRange, memory: &QueryMemory) -> Result<Self> {
        let may_have_deleted_rows = rows.may_have_deleted_rows(&range.deletions);
        let FileRows { data, file, ranges, is_within_time } = rows;
        let (version, mut projection) = (data.meta.last_version, range.projection.as_ref().clone());
        let mut visibility = None;
        if !is_within_time || may_have_deleted_rows {
            let ticks = file.leaf(ColumnId::TIMESTAMP).and_then(|leaf| file.data_type(leaf));
            let ticks = ticks.ok_or_else(|| damaged(&file.path, "timestamp column is missing or invalid"))?;
            let ticks_at = projection.add(ColumnId::TIMESTAMP, ticks.clone());
            let deletions = Arc::clone(&range.deletions);
            visibility = Some(Visibility { time: range.time, deletions, version, ticks_at });
        }
        let column =
            |data_type: &DataType| Column { reader: None, data_type: data_type.clone(), conversion: None };
        let mut columns: Vec<Column> =
            projection.columns.iter().map(|read| column(&read.data_type)).collect();
        let admission = Arc::new(ScanAdmission {
            rows: joined(&ranges),
            is_sparse: is_sparse(range.time, data.meta.time()),
            memory: memory.clone(),
        });
        let mut row_bytes = 0u64;
        for (read, column) in projection.columns.iter().zip(&mut columns) {
            let Some(leaf) = file.leaf(read.id) else { continue };
            column.conversion =
                file.needs_conversion(leaf, read.id, &read.data_type)?.then(|| projection.conversion());
            column.reader = Some(ColumnReader::with_admission(&file, leaf, Arc::clone(&admission) as _)?);
            let converted_bytes = if column.conversion.is_some() { CONVERTED_BYTES } else { 0 };
            row_bytes = row_bytes.saturating_add(file.row_bytes(leaf).max(converted_bytes));
        }
        let rows_max = (BATCH_BYTES as u64 / row_bytes.max(1)).clamp(1, BATCH_ROWS as u64);
        let held_bytes = narrow(ranges.iter().map(RowRange::len).sum::<u64>().min(rows_max) * row_bytes);
        let may_use_tails = !is_within_time && !may_have_deleted_rows && rows_max == BATCH_ROWS as u64;
        let ahead = (file.is_remote() && columns.iter().any(|column| column.reader.is_some())).then(|| {
            let leaves = columns.iter().filter_map(|column| column.reader.as_ref()).map(ColumnReader::leaf);
            ReadAhead::unless_cached(&file, leaves.collect(), admission.rows.clone()).map(Box::new)
        });
        Ok(Self {
            ahead: ahead.transpose()?,
            file,
            ranges: ranges.into(),
            columns,
            visibility,
            rows_max,
            held_bytes,
            lookahead_blocks: 1,
            tail_search: may_use_tails.then(|| TailSearch::new(range.time, memory)),
            tails: None,
        })
    }

    pub(super) fn is_finished(&self) -> bool {
        self.ranges.is_empty() && self.tails.is_none()
    }

    /// Whether it reads a column of a remote file that may not be in the block cache.
    pub(super) fn may_download(&self) -> bool {
        self.ahead.as_ref().is_some_and(|ahead| !ahead.is_cached())
    }

    /// Requests the next rows of a remote file. See [`ReadAhead::advance`].
    pub(super) fn read_ahead(&mut self, window: u64) -> Result<u64> {
        match self.ahead.as_mut().zip(self.ranges.front()) {
            Some((ahead, next)) => ahead.advance(next.rows.start, window),
            None => Ok(0),
        }
    }

    /// The table of each range that remains.
    pub(super) fn tables(&self) -> impl ExactSizeIterator<Item = TableUid> {
        self.ranges.iter().map(|range| range.table)
    }

    /// Estimated size of the decoded rows of one step.
    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Reads the next visible rows, of which `rows_max` are needed. Returns those that pass the filters, if any.
    pub(super) fn next(
        &mut self,
        rows_max: usize,
        filters: &mut RowFilters,
        output: &Output,
    ) -> Result<Option<MergedBatch>, ScanError> {
        if let Some((ahead, next)) = self.ahead.as_mut().zip(self.ranges.front()) {
            ahead.begin_read(next.rows.start)?;
        }
        let tails = match (self.tails.take(), &mut self.tail_search) {
            (None, Some(search)) if rows_max >= BATCH_ROWS => search.take(&self.file, &mut self.ranges)?,
            (tails, _) => tails,
        };
        let batch = match tails {
            Some(mut tails) => {
                let rows = tails.next_batch();
                let batch = self.gather(
                    &rows.pieces,
                    &mut |reader| tails.read(reader.leaf(), &rows),
                    filters,
                    output,
                )?;
                self.tails = (!tails.is_finished()).then_some(tails);
                batch
            }
            None => self.read_blocks(rows_max, filters, output)?,
        };
        let Some(mut batch) = batch else { return Ok(None) };
        for (_, column) in
            batch.columns.iter_mut().enumerate().filter(|(at, _)| !output.keeps_dictionary(*at))
        {
            *column = materialize(column)?;
        }
        Ok(Some(batch))
    }

    /// Reads and filters at most `rows_max` visible rows of the next blocks.
    fn read_blocks(
        &mut self,
        rows_max: usize,
        filters: &mut RowFilters,
        output: &Output,
    ) -> Result<Option<MergedBatch>, ScanError> {
        // Only visible rows count, or a small limit would pass over deleted rows one at a time.
        let mut pieces = Vec::new();
        self.take_block(if self.visibility.is_some() { u64::MAX } else { rows_max as u64 }, &mut pieces);
        // If the timestamps that the search finds are output, keeping them saves reading their blocks again.
        let mut ticks =
            self.visibility.as_ref().filter(|v| v.ticks_at < output.data_columns()).map(|_| Vec::new());
        let mut pieces = self.visible(pieces, &mut ticks)?;
        self.put_back_excess(&mut pieces, rows_max as u64);
        let is_sparse = (1..=SPARSE_ROWS_MAX).contains(&count(&pieces));
        if rows_max >= BATCH_ROWS && is_sparse && self.rows_max == BATCH_ROWS as u64 {
            self.add_sparse_blocks(&mut pieces, &mut ticks)?;
            let (ranges, found) = (joined(&pieces), ticks.and_then(|ticks| self.timestamps(ticks, &pieces)));
            let mut copy = |reader: &mut ColumnReader| match &found {
                Some((leaf, array)) if *leaf == reader.leaf() => Ok(Arc::clone(array)),
                _ => reader.gather(&ranges),
            };
            self.gather(&pieces, &mut copy, filters, output)
        } else {
            self.read_block(&pieces, filters, output)
        }
    }

    /// The timestamp's leaf and its values in `pieces`. `ticks` begins with those, and may go on with rows that were put back.
    fn timestamps(&self, mut ticks: Vec<i64>, pieces: &[RowRange]) -> Option<(usize, ArrayRef)> {
        let (leaf, rows) = (self.file.leaf(ColumnId::TIMESTAMP)?, narrow(count(pieces)));
        ticks.truncate(rows);
        Some((leaf, primitive(self.file.data_type(leaf)?, rows, Buffer::from_vec(ticks), None)?))
    }

    /// Whether one of the `columns` is decoded without being cached.
    fn is_uncached(&self, columns: Range<usize>) -> bool {
        let columns = self.columns.get(columns).unwrap_or_default();
        columns.iter().filter_map(|column| column.reader.as_ref()).any(ColumnReader::is_uncached)
    }

    /// Filters `pieces` where they lie in their block.
    fn read_block(
        &mut self,
        pieces: &[RowRange],
        filters: &mut RowFilters,
        output: &Output,
    ) -> Result<Option<MergedBatch>, ScanError> {
        let Some(Range { start, end }) = span(pieces) else { return Ok(None) };
        let rows = narrow(end - start);
        let visible = mask(pieces, start, rows);
        let mask = filters.mask_of(rows, visible, &mut BlockRows { scan: self, rows: start..end })?;
        // The rows of a gap count toward the next run, and the mask removes them.
        let runs = pieces.iter().map(|piece| Run { table: piece.table, end: narrow(piece.rows.end - start) });
        let runs = if output.needs_tables() { runs.collect() } else { Vec::new() };
        if let Some(mask) = mask.as_ref().filter(|_| self.is_uncached(0..output.data_columns()))
            && let Some(ranges) = few_ranges(mask, start)
        {
            let rows = mask.count_set_bits();
            let columns =
                (0..output.data_columns()).map(|at| self.column(at)?.read(rows, |r| r.gather(&ranges)));
            let columns = columns.collect::<Result<_>>()?;
            return Ok(Some(MergedBatch { columns, runs: selected_runs(&runs, mask), rows }));
        }
        let read = |at, rows: Range<usize>| self.read(at, start + rows.start as u64..start + rows.end as u64);
        Ok(select_rows(mask.as_ref(), (rows, output.data_columns()), runs, read)?)
    }

    /// Has `copy` put together the `pieces` of each column that is needed, and filters them.
    fn gather(
        &mut self,
        pieces: &[RowRange],
        copy: &mut dyn FnMut(&mut ColumnReader) -> Result<ArrayRef>,
        filters: &mut RowFilters,
        output: &Output,
    ) -> Result<Option<MergedBatch>, ScanError> {
        let (mut runs, mut rows) = (Vec::new(), 0);
        for piece in pieces {
            rows += narrow(piece.len());
            runs.pop_if(|last: &mut Run| last.table == piece.table);
            runs.extend(output.needs_tables().then_some(Run { table: piece.table, end: rows }));
        }
        let mut gathered: Vec<Option<ArrayRef>> = vec![None; self.columns.len()];
        let mut column = |at: usize| -> Result<ArrayRef> {
            if let Some(Some(array)) = gathered.get(at) {
                return Ok(Arc::clone(array));
            }
            let array = self.column(at)?.read(rows, &mut *copy)?;
            gathered.get_mut(at).into_iter().for_each(|kept| *kept = Some(Arc::clone(&array)));
            Ok(array)
        };
        let mask = filters.mask(rows, None, &mut column)?;
        let read = |at, rows: Range<usize>| column(at).map(|all| all.slice(rows.start, rows.len()));
        Ok(select_rows(mask.as_ref(), (rows, output.data_columns()), runs, read)?)
    }

    /// Adds the visible rows of the following blocks of the row group, unless they are many.
    fn add_sparse_blocks(&mut self, pieces: &mut Vec<RowRange>, ticks: &mut Option<Vec<i64>>) -> Result<()> {
        let Some(first) = pieces.first() else { return Ok(()) };
        let ((_, group), rows) = (self.file.row_group(first.rows.start)?, count(pieces));
        let room = (BATCH_ROWS as u64).saturating_sub(rows);
        let (mut next, mut unsearched, mut blocks) = (Vec::new(), Vec::new(), 0);
        while blocks < self.lookahead_blocks.min(room / rows.max(1))
            && self.ranges.front().is_some_and(|next| next.rows.start < group.end)
        {
            self.take_block(u64::MAX, &mut unsearched);
            blocks += 1;
            // Timestamps that were just decoded are searched while they are in the CPU cache, and are then freed.
            if self.visibility.as_ref().is_some_and(|v| self.is_uncached(v.ticks_at..v.ticks_at + 1)) {
                next.append(&mut self.visible(std::mem::take(&mut unsearched), ticks)?);
            }
        }
        next.append(&mut self.visible(unsearched, ticks)?);
        if count(&next) > blocks * SPARSE_ROWS_MAX {
            self.put_back_excess(&mut next, 0);
            self.lookahead_blocks = 1;
        } else {
            self.put_back_excess(&mut next, room);
            pieces.append(&mut next);
            self.lookahead_blocks = (self.lookahead_blocks * 4).min(SPARSE_BLOCKS_MAX - 1);
        }
        Ok(())
    }

    /// Moves the ranges, or their parts, that lie in the next block of every column to `pieces`.
    fn take_block(&mut self, rows_max: u64, pieces: &mut Vec<RowRange>) {
        let Some(start) = self.ranges.front().map(|range| range.rows.start) else { return };
        let readers = self.columns.iter().filter_map(|column| column.reader.as_ref());
        let end = start.saturating_add(self.rows_max.min(rows_max));
        let end = readers.map(|reader| reader.block_end(start)).fold(end, u64::min).max(start + 1);
        while let Some(next) = self.ranges.front_mut().filter(|next| next.rows.start < end) {
            let rows = next.rows.start..next.rows.end.min(end);
            next.rows.start = rows.end;
            pieces.push(RowRange { table: next.table, rows });
            if next.rows.is_empty() {
                self.ranges.pop_front();
            }
        }
    }

    /// Leaves the rows after the first `rows_max` of `pieces` to the next step.
    fn put_back_excess(&mut self, pieces: &mut Vec<RowRange>, rows_max: u64) {
        let mut excess = count(pieces).saturating_sub(rows_max);
        while let Some(last) = pieces.last_mut().filter(|_| excess > 0) {
            let cut = last.rows.end - excess.min(last.len());
            self.ranges.push_front(RowRange { table: last.table, rows: cut..last.rows.end });
            excess -= last.rows.end - cut;
            last.rows.end = cut;
            pieces.pop_if(|last| last.rows.is_empty());
        }
    }

    /// The parts of `pieces` that are in the time range and not deleted.
    fn visible(&mut self, pieces: Vec<RowRange>, ticks: &mut Option<Vec<i64>>) -> Result<Vec<RowRange>> {
        let Some(visibility) = &self.visibility else { return Ok(pieces) };
        let timestamps = self.columns.get_mut(visibility.ticks_at).and_then(|column| column.reader.as_mut());
        let timestamps =
            timestamps.ok_or_else(|| damaged(&self.file.path, "timestamp column is missing or invalid"))?;
        visibility.filter(&self.file, timestamps, &pieces, ticks)
    }

    fn read(&mut self, at: usize, rows: Range<u64>) -> Result<ArrayRef> {
        self.column(at)?.read(narrow(rows.end - rows.start), |reader| reader.read(rows))
    }

    fn column(&mut self, at: usize) -> Result<&mut Column> {
        self.columns.get_mut(at).invariant("a scan reads only its projection")
    }
}

fn narrow(rows: u64) -> usize {
    usize::try_from(rows).unwrap_or(usize::MAX)
}

fn count(pieces: &[RowRange]) -> u64 {
    pieces.iter().map(RowRange::len).sum()
}

/// The rows that `mask` selects from `start` on, if there are some and decoding only them is cheaper.
fn few_ranges(mask: &BooleanBuffer, start: u64) -> Option<Vec<Range<u64>>> {
    let ranges_max = mask.len().checked_sub(2 * mask.count_set_bits())? / RANGE_COST_ROWS;
    let ranges = mask.set_slices().take(ranges_max + 1);
    let ranges: Vec<_> = ranges.map(|(first, end)| start + first as u64..start + end as u64).collect();
    (1..=ranges_max).contains(&ranges.len()).then_some(ranges)
}

/// The rows of `pieces` among the `rows` from `start` on; `None` if they have no gap.
fn mask(pieces: &[RowRange], start: u64, rows: usize) -> Option<BooleanBuffer> {
    if count(pieces) == rows as u64 {
        return None;
    }
    let mut mask = BooleanBufferBuilder::new(rows);
    for piece in pieces {
        mask.append_n(narrow(piece.rows.start - start).saturating_sub(mask.len()), false);
        mask.append_n(narrow(piece.len()), true);
    }
    Some(mask.finish())
}
