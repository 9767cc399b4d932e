//! Decodes rows of a data file, either directly or through the page cache.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::MutableArrayData;
use arrow_array::{Array as _, ArrayRef, RecordBatch, make_array};
use arrow_select::concat::concat;
use model::{Error, Result, TableUid};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder, RowSelection};
use query::source::TimeRange;

use super::checksum_reader::ChecksumReader;
use super::data_file::{OpenFile, parquet_error, read_error};
use super::error::damaged;
use crate::store::rows::ticks_of;

/// Batches to read ahead. Setting up a decoder costs as much as decoding a page or two.
const BATCHES_AHEAD: usize = 8;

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
    /// Whether to read through the page cache.
    pub(crate) use_cache: bool,
}

/// Yields batches in file order.
pub(crate) enum RowReader {
    Direct(Arc<OpenFile>, ParquetReader),
    Cached(CachedReader),
}

impl fmt::Debug for RowReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The Parquet reader does not implement `Debug`.
        f.write_str("RowReader")
    }
}

impl RowReader {
    /// Reads the `leaves` of the `selected` rows. Both must be sorted.
    pub(crate) fn new(
        file: &Arc<OpenFile>,
        leaves: &[usize],
        selected: &[RowRange],
        ReadOptions { batch_rows, use_cache }: ReadOptions,
    ) -> Result<Self> {
        let rows = selected.iter().map(|range| range.rows.clone());
        if use_cache && !leaves.is_empty() {
            return Ok(Self::Cached(CachedReader::new(file, leaves, rows.collect(), batch_rows)));
        }
        Ok(Self::Direct(Arc::clone(file), parquet_reader(file, leaves, rows, batch_rows)?))
    }
}

impl Iterator for RowReader {
    type Item = Result<Decoded>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Direct(file, reader) => {
                let batch = reader.next_batch(file).transpose()?;
                Some(batch.map(|batch| Decoded { columns: batch.columns().to_vec(), rows: batch.num_rows() }))
            }
            Self::Cached(rows) => rows.next_batch().transpose(),
        }
    }
}

/// A Parquet reader that distinguishes I/O errors from corruption.
pub(crate) struct ParquetReader {
    batches: ParquetRecordBatchReader,
    chunks: ChecksumReader,
}

impl ParquetReader {
    fn next_batch(&mut self, file: &OpenFile) -> Result<Option<RecordBatch>> {
        self.batches.next().transpose().map_err(|error| match self.chunks.take_disk_error() {
            Some(error) => read_error(&file.path, error),
            None => damaged(&file.path, format!("cannot decode rows: {error}")).caused_by(error),
        })
    }
}

/// Builds a reader that skips row groups without selected rows.
fn parquet_reader(
    file: &OpenFile,
    leaves: &[usize],
    selected: impl Iterator<Item = Range<u64>>,
    batch_rows: usize,
) -> Result<ParquetReader> {
    let chunks = file.chunks.for_reader();
    let mut builder =
        ParquetRecordBatchReaderBuilder::new_with_metadata(chunks.clone(), file.metadata.clone());
    let mask = ProjectionMask::leaves(builder.parquet_schema(), leaves.iter().copied());
    // A `RowSelection` counts only the rows of the row groups that are read.
    let (mut groups, mut ranges, mut selectable) = (Vec::new(), Vec::<Range<usize>>::new(), 0usize);
    let mut selected = selected.peekable();
    let mut group_start = 0u64;
    for (number, group) in builder.metadata().row_groups().iter().enumerate() {
        let group_rows = u64::try_from(group.num_rows()).unwrap_or_default();
        let group_end = group_start + group_rows;
        let before = ranges.len();
        while let Some(rows) = selected.peek().filter(|rows| rows.start < group_end) {
            let within = rows.start.max(group_start) - group_start..rows.end.min(group_end) - group_start;
            let narrow = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
            ranges.push(selectable + narrow(within.start)..selectable + narrow(within.end));
            if rows.end > group_end {
                break;
            }
            selected.next();
        }
        if ranges.len() > before {
            groups.push(number);
            selectable += usize::try_from(group_rows).unwrap_or(usize::MAX);
        }
        group_start = group_end;
    }
    let selected_rows: usize = ranges.iter().map(ExactSizeIterator::len).sum();
    builder = builder.with_projection(mask).with_row_groups(groups).with_batch_size(batch_rows);
    if selected_rows < selectable {
        let selection = RowSelection::from_consecutive_ranges(ranges.into_iter(), selectable);
        builder = builder.with_row_selection(selection);
    }
    let batches = builder.build().map_err(|e| parquet_error(&file.path, e))?;
    Ok(ParquetReader { batches, chunks })
}

/// Reads rows from cached pages, and caches the pages that it has to decode.
#[derive(Debug)]
pub(crate) struct CachedReader {
    file: Arc<OpenFile>,
    /// Each leaf with its read-ahead pages.
    leaves: Vec<(usize, VecDeque<Page>)>,
    selected: VecDeque<Range<u64>>,
    batch_rows: usize,
}

/// A decoded page and its row range in the file.
#[derive(Clone, Debug)]
struct Page {
    rows: Range<u64>,
    values: ArrayRef,
}

impl CachedReader {
    fn new(
        file: &Arc<OpenFile>,
        leaves: &[usize],
        selected: VecDeque<Range<u64>>,
        batch_rows: usize,
    ) -> Self {
        let leaves = leaves.iter().map(|leaf| (*leaf, VecDeque::new())).collect();
        Self { file: Arc::clone(file), leaves, selected, batch_rows: batch_rows.max(1) }
    }

    fn next_batch(&mut self) -> Result<Option<Decoded>> {
        let batch = first_rows(&self.selected, self.batch_rows);
        let Some(last) = batch.last().cloned() else { return Ok(None) };
        let mut columns = Vec::with_capacity(self.leaves.len());
        for (leaf, pages) in &mut self.leaves {
            if pages.back().is_none_or(|page| page.rows.end < last.end) {
                let ahead = first_rows(&self.selected, self.batch_rows.saturating_mul(BATCHES_AHEAD));
                *pages = pages_of(&self.file, *leaf, &ahead)?;
            }
            columns.push(gather(&self.file, pages, &batch)?);
        }
        // Remove the returned rows from the selection.
        while let Some(next) = self.selected.front_mut() {
            if next.end > last.end {
                next.start = next.start.max(last.end);
                break;
            }
            self.selected.pop_front();
        }
        Ok(Some(Decoded { columns, rows: batch.iter().map(len).sum() }))
    }
}

fn len(rows: &Range<u64>) -> usize {
    usize::try_from(rows.end.saturating_sub(rows.start)).unwrap_or(usize::MAX)
}

/// The first `rows_max` selected rows.
fn first_rows(selected: &VecDeque<Range<u64>>, rows_max: usize) -> Vec<Range<u64>> {
    let (mut first, mut remaining) = (Vec::new(), rows_max as u64);
    for rows in selected {
        if remaining == 0 {
            break;
        }
        let end = rows.end.min(rows.start.saturating_add(remaining));
        remaining -= end - rows.start;
        first.push(rows.start..end);
    }
    first
}

/// Copies the selected rows from `pages`, which must cover them. Drops the pages before them.
fn gather(file: &OpenFile, pages: &mut VecDeque<Page>, selected: &[Range<u64>]) -> Result<ArrayRef> {
    let mut pieces = Vec::new();
    for rows in selected {
        let mut start = rows.start;
        while start < rows.end {
            while pages.front().is_some_and(|page| page.rows.end <= start) {
                pages.pop_front();
            }
            let page = pages.front().filter(|page| page.rows.start <= start);
            let page = page.ok_or_else(|| damaged(&file.path, "fewer rows than the table index lists"))?;
            let end = rows.end.min(page.rows.end);
            pieces.push(page.values.slice(len(&(page.rows.start..start)), len(&(start..end))));
            start = end;
        }
    }
    if let [piece] = pieces.as_slice() {
        return Ok(Arc::clone(piece));
    }
    let pieces: Vec<_> = pieces.iter().map(AsRef::as_ref).collect();
    concat(&pieces).map_err(|e| Error::internal("cannot concatenate cached pages").caused_by(e))
}

/// Returns the pages of a leaf that contain selected rows, decoding and caching the missing ones.
fn pages_of(file: &OpenFile, leaf: usize, selected: &[Range<u64>]) -> Result<VecDeque<Page>> {
    let rows = page_rows(file, leaf, selected)?;
    let cached: Vec<_> = rows.iter().map(|page| file.cache.page(file.number, leaf, page.start)).collect();
    let missing =
        rows.iter().zip(&cached).filter(|(_, cached)| cached.is_none()).map(|(rows, _)| rows.clone());
    let mut decoded = decode(file, leaf, missing.collect())?.into_iter();
    let pages = rows.into_iter().zip(cached).filter_map(|(rows, cached)| {
        let values = cached.or_else(|| {
            let values = decoded.next()?;
            file.cache.insert_page(file.number, leaf, rows.start, &values);
            Some(values)
        })?;
        Some(Page { rows, values })
    });
    Ok(pages.collect())
}

/// Decodes `pages` in one pass.
fn decode(file: &OpenFile, leaf: usize, pages: Vec<Range<u64>>) -> Result<Vec<ArrayRef>> {
    let rows: usize = pages.iter().map(len).sum();
    if rows == 0 {
        return Ok(Vec::new());
    }
    let batch = parquet_reader(file, &[leaf], pages.iter().cloned(), rows)?.next_batch(file)?;
    let batch = batch.filter(|batch| batch.num_rows() == rows);
    let values = batch.and_then(|batch| batch.columns().first().map(|column| column.to_data()));
    let values = values.ok_or_else(|| damaged(&file.path, "fewer rows than the table index lists"))?;
    let mut start = 0;
    let copies = pages.iter().map(|page| {
        // Copy, because a slice would pin the other pages too.
        let mut copy = MutableArrayData::new(vec![&values], false, len(page));
        copy.try_extend(0, start, start + len(page))
            .map_err(|e| Error::internal("cannot copy a decoded page").caused_by(e))?;
        start += len(page);
        Ok(make_array(copy.freeze()))
    });
    copies.collect()
}

/// Whether all pages of a leaf that contain selected rows are cached.
pub(crate) fn are_cached(file: &OpenFile, leaf: usize, selected: &[Range<u64>]) -> bool {
    let use_cache = |page: &Range<u64>| file.cache.has_page(file.number, leaf, page.start);
    page_rows(file, leaf, selected).is_ok_and(|pages| pages.iter().all(use_cache))
}

/// Trims ranges to `time` using cached pages of the timestamp column `leaf`. Timestamps ascend within each range.
pub(crate) fn trim_to_time(
    file: &OpenFile,
    leaf: usize,
    selected: VecDeque<RowRange>,
    time: TimeRange,
) -> Result<VecDeque<RowRange>> {
    let rows: Vec<_> = selected.iter().map(|range| range.rows.clone()).collect();
    let pages =
        pages_of(file, leaf, &rows)?.into_iter().map(|page| Some((page.rows, ticks_of(&page.values)?)));
    let pages: Option<Vec<_>> = pages.collect();
    let pages = pages.ok_or_else(|| damaged(&file.path, "timestamp column is missing or invalid"))?;
    let mut next = 0;
    let cut = selected.into_iter().filter_map(|RowRange { table, rows }| {
        while pages.get(next).is_some_and(|(page, _)| page.end <= rows.start) {
            next += 1;
        }
        // Page by page, count the rows before the start of `time` and the rows up to its end.
        let (mut start, mut end) = (rows.start, rows.start);
        for (page, ticks) in
            pages.get(next..).unwrap_or_default().iter().take_while(|(page, _)| page.start < rows.end)
        {
            let from = rows.start.max(page.start);
            let ticks = ticks.get(len(&(page.start..from))..len(&(page.start..rows.end.min(page.end))))?;
            start += ticks.partition_point(|tick| *tick < time.first) as u64;
            end += ticks.partition_point(|tick| *tick <= time.last_inclusive) as u64;
        }
        (start < end).then_some(RowRange { table, rows: start..end })
    });
    Ok(cut.collect())
}

/// The row range of each page that contains selected rows.
fn page_rows(file: &OpenFile, leaf: usize, selected: &[Range<u64>]) -> Result<Vec<Range<u64>>> {
    let metadata = file.metadata.metadata();
    let no_index = || damaged(&file.path, "page index is missing");
    let offsets = metadata.offset_index().ok_or_else(no_index)?;
    let (mut found, mut selected) = (Vec::new(), selected.iter().peekable());
    let mut group_start = 0;
    for (number, group) in metadata.row_groups().iter().enumerate() {
        let group_end = group_start + u64::try_from(group.num_rows()).unwrap_or_default();
        let pages =
            offsets.get(number).and_then(|group| group.get(leaf)).ok_or_else(no_index)?.page_locations();
        let start_of = |at: usize| match pages.get(at) {
            Some(page) => group_start + u64::try_from(page.first_row_index).unwrap_or_default(),
            None => group_end,
        };
        let mut next = 0;
        while let Some(rows) = selected.peek().filter(|rows| rows.start < group_end) {
            // Start at the page that contains the first row.
            let first = pages.partition_point(|page| {
                group_start + u64::try_from(page.first_row_index).unwrap_or_default() <= rows.start
            });
            next = next.max(first.saturating_sub(1));
            while next < pages.len() && start_of(next) < rows.end {
                found.push(start_of(next)..start_of(next + 1));
                next += 1;
            }
            if rows.end > group_end {
                break;
            }
            selected.next();
        }
        group_start = group_end;
    }
    Ok(found)
}
