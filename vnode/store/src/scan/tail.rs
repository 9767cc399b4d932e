//! Reads the newest rows of many tables from a compact copy in the page cache.
//!
//! A file is sorted by table, so those rows lie in as many blocks as there are tables, and are a small part of each. The
//! *tail* of a table is its last 2^n rows. The tails of all tables that end in one row group are cached together, as one
//! array for each column. They depend only on the file and on n, so they serve every time range that they cover.

use std::collections::VecDeque;
use std::iter::successors;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow_array::{Array as _, ArrayRef};
use model::invariant::Invariant as _;
use model::{ColumnId, Error, Result};
use query::memory::QueryMemory;
use query::source::TimeRange;

use super::plan::BATCH_ROWS;
use super::time_search::{predicted_rows_from, rows_within};
use crate::cache::Part;
use crate::file::{Caching, ColumnReader, OpenFile, RowRange, copy_runs, damaged, prefetch_rows};
use crate::format::table_index::TableRows;
use crate::rows::ticks_of;

/// The shortest and the longest tail. More rows of each table are read as fast from blocks.
const ROWS_MIN: u64 = 16;
const ROWS_MAX: u64 = 1_024;
/// If the predicted length is too short, this multiple of it is tried.
const RETRY_FACTOR: u64 = 4;
/// The tails may be at most 1/n of their row group.
const GROUP_DIVISOR: u64 = 4;
/// A scan must read this many of the row group's tables, and at least 1/n of them.
const TABLES_MIN: usize = 8;
const TABLES_DIVISOR: usize = 4;

/// Decides for each row group of a scan whether tails serve it. No row may be deleted.
#[derive(Debug)]
pub(super) struct TailSearch {
    time: TimeRange,
    memory: QueryMemory,
    /// The decision is made for the rows before this one.
    next_row: u64,
}

/// The tails of one row group, and the rows that a scan has yet to read from them.
#[derive(Debug)]
pub(super) struct Tails {
    file: Arc<OpenFile>,
    memory: QueryMemory,
    group: usize,
    /// The length of a tail, unless its table is shorter.
    rows: u64,
    tails: Vec<Tail>,
    /// The leaves that were read, with their values.
    columns: Vec<(usize, ArrayRef)>,
    visible: Pieces,
}

/// Rows of the file, each with their positions in a column of the tails.
type Pieces = VecDeque<(RowRange, Range<usize>)>;

#[derive(Debug)]
struct Tail {
    table: TableRows,
    rows: Range<u64>,
    /// Where they begin in a column of the tails.
    position: usize,
}

/// The rows of one batch.
#[derive(Debug, Default)]
pub(super) struct TailBatch {
    pub(super) pieces: Vec<RowRange>,
    /// The same rows, in the form that [`copy_runs`] takes.
    runs: Vec<(usize, Range<usize>)>,
}

impl TailSearch {
    pub(super) fn new(time: TimeRange, memory: &QueryMemory) -> Self {
        Self { time, memory: memory.clone(), next_row: 0 }
    }

    /// Takes the leading `ranges` whose tables end in one row group, if tails have all their rows of the time range.
    pub(super) fn take(
        &mut self,
        file: &Arc<OpenFile>,
        ranges: &mut VecDeque<RowRange>,
    ) -> Result<Option<Tails>> {
        let Some(first) = ranges.front().filter(|first| first.rows.start >= self.next_row) else {
            return Ok(None);
        };
        let table = |at: usize| file.tables.get(at).ok_or_else(outside);
        let (group, rows) = file.row_group(table(file.tables.at_row(first.rows.start))?.rows.end - 1)?;
        let indexes = file.tables.at_row(rows.start)..file.tables.at_row(rows.end);
        self.next_row = table(indexes.end.saturating_sub(1))?.rows.end;
        let count = ranges.partition_point(|range| range.rows.start < self.next_row);
        let rows_max = ROWS_MAX.min((rows.end - rows.start) / GROUP_DIVISOR / indexes.len().max(1) as u64);
        let tables_min = TABLES_MIN.max(indexes.len() / TABLES_DIVISOR);
        if rows_max < ROWS_MIN || count < tables_min {
            return Ok(None);
        }
        let (mut selected, mut at, mut predicted) = (Vec::with_capacity(count), indexes.start, 0);
        for range in ranges.iter().take(count) {
            at = file.tables.seek(at, range.table);
            predicted = predicted_rows_from(self.time.first, &table(at)?).max(predicted);
            if predicted > rows_max {
                return Ok(None);
            }
            selected.push((at - indexes.start, range.clone()));
        }
        if selected.chunk_by(|one, next| one.0 == next.0).count() < tables_min {
            return Ok(None);
        }
        // A tail must begin before the time range, and timestamps are not quite evenly spaced.
        let length = (predicted + predicted / 8 + 2).next_power_of_two().max(ROWS_MIN);
        let length = cached_length(file, group, length..=rows_max).unwrap_or(length);
        for length in [length, length * RETRY_FACTOR].into_iter().filter(|length| *length <= rows_max) {
            let mut tails = Tails::new(file, group, indexes.clone(), length, &self.memory)?;
            if let Some(visible) = tails.search(&selected, self.time)? {
                ranges.drain(..count);
                return Ok(Some(Tails { visible, ..tails }));
            }
        }
        Ok(None)
    }
}

impl Tails {
    fn new(
        file: &Arc<OpenFile>,
        group: usize,
        tables: Range<usize>,
        rows: u64,
        memory: &QueryMemory,
    ) -> Result<Self> {
        let (mut tails, mut end) = (Vec::with_capacity(tables.len()), 0);
        for at in tables {
            let table = file.tables.get(at).invariant("the tables of a row group are in the index")?;
            let rows = table.rows.end.saturating_sub(rows).max(table.rows.start)..table.rows.end;
            let tail = Tail { table, rows, position: end };
            end = tail.positions(&tail.rows).end;
            tails.push(tail);
        }
        Ok(Self {
            file: Arc::clone(file),
            memory: memory.clone(),
            group,
            rows,
            tails,
            columns: Vec::new(),
            visible: VecDeque::new(),
        })
    }

    /// The rows within `time` of the `selected` ranges, each of which comes with the index of its tail. `None` if a table
    /// may have such rows before its tail.
    fn search(&mut self, selected: &[(usize, RowRange)], time: TimeRange) -> Result<Option<Pieces>> {
        let column = self.file.leaf(ColumnId::TIMESTAMP).map(|leaf| self.column(leaf)).transpose()?;
        let all = column.and_then(|column| ticks_of(&column));
        let all = all.ok_or_else(|| damaged(&self.file.path, "timestamp column is missing or invalid"))?;
        let mut visible = VecDeque::with_capacity(selected.len());
        for (at, RowRange { table, rows }) in selected {
            let tail = self.tails.get(*at).invariant("a selected table has a tail")?;
            let ticks = all.get(tail.positions(&tail.rows)).invariant("a tail lies within its column")?;
            if tail.rows != tail.table.rows && ticks.first().is_none_or(|first| *first >= time.first) {
                return Ok(None);
            }
            let within = rows_within(time, &tail.table, tail.rows.start, ticks);
            let rows = within.start.max(rows.start)..within.end.min(rows.end);
            if !rows.is_empty() {
                let positions = tail.positions(&rows);
                visible.push_back((RowRange { table: *table, rows }, positions));
            }
        }
        Ok(Some(visible))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.visible.is_empty()
    }

    /// Removes the rows of the next batch.
    pub(super) fn next_batch(&mut self) -> TailBatch {
        let (mut batch, mut rows) = (TailBatch::default(), 0);
        while let Some((piece, run)) = self.visible.pop_front_if(|(_, run)| rows + run.len() <= BATCH_ROWS) {
            rows += run.len();
            batch.pieces.push(piece);
            batch.runs.push((0, run));
        }
        batch
    }

    /// The values of a leaf in `batch`.
    pub(super) fn read(&mut self, leaf: usize, batch: &TailBatch) -> Result<ArrayRef> {
        copy_runs(&[self.column(leaf)?], &batch.runs)?.invariant("one array has one encoding")
    }

    /// The values of a leaf in all tails. They are cached at their first read, because they are few.
    fn column(&mut self, leaf: usize) -> Result<ArrayRef> {
        if let Some((_, array)) = self.columns.iter().find(|(held, _)| *held == leaf) {
            return Ok(Arc::clone(array));
        }
        let (file, part) = (&self.file, Part::Tails { leaf, group: self.group, rows: self.rows });
        let array = match file.cache.array(file.number, part, Caching::Read) {
            Some(array) => array,
            None => {
                let ranges: Vec<_> = self.tails.iter().map(|tail| tail.rows.clone()).collect();
                // They include tables that the scan does not read, and so has not requested.
                prefetch_rows(file, leaf, &ranges)?;
                let array = ColumnReader::new(file, leaf, Caching::Read)?.gather(&ranges)?;
                let bytes = array.get_array_memory_size() as u64;
                if self.memory.admit_to_cache(bytes, file.cache.fill_bytes_max()) {
                    file.cache.insert_array(file.number, part, Arc::clone(&array));
                    file.cache.update_gauge();
                }
                array
            }
        };
        self.columns.push((leaf, Arc::clone(&array)));
        Ok(array)
    }
}

impl Tail {
    /// Where some of its `rows` are in a column of the tails.
    fn positions(&self, rows: &Range<u64>) -> Range<usize> {
        let position = |row: u64| self.position + usize::try_from(row - self.rows.start).unwrap_or_default();
        position(rows.start)..position(rows.end)
    }
}

/// The least of `lengths` for which a row group's tails are cached. They are powers of two.
fn cached_length(file: &OpenFile, group: usize, lengths: RangeInclusive<u64>) -> Option<u64> {
    let leaf = file.leaf(ColumnId::TIMESTAMP)?;
    successors(Some(*lengths.start()), |rows| rows.checked_mul(2))
        .take_while(|rows| lengths.contains(rows))
        .find(|&rows| file.cache.contains(file.number, Part::Tails { leaf, group, rows }))
}

fn outside() -> Error {
    Error::internal("scan reads outside the tails of a row group")
}
