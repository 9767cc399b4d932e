//! Filter pushdown with late materialization: filter columns are decoded first, and the other columns only for
//! matching rows.
//!
//! The time range acts as a filter when pages extend beyond it. Timestamps are decoded once and passed on with the
//! matching rows.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::compute::cast;
use arrow_array::{Array as _, ArrayRef, Int64Array, RecordBatch};
use arrow_buffer::BooleanBuffer;
use model::{ColumnId, Error, Result};
use query::source::{RowFilter, TimeRange};

use super::plan::{BATCH_BYTES, BATCH_ROWS};
use crate::arrays::evaluate_predicate;
use crate::store::file::{Decoded, OpenFile, ReadOptions, RowRange, RowReader, damaged};
use crate::store::rows::ticks_of;

// The four constants below are estimates.

/// Minimum number of other columns for each filter column that is decoded twice.
const OTHER_COLUMNS_MIN: usize = 2;
/// Shorter gaps between matching rows are read instead of skipped.
const GAP_MIN: u64 = 64;
/// Rows evaluated per round. Their timestamps are buffered meanwhile.
const ROWS_MAX: u64 = 1 << 17;
/// Restarting the reader is assumed to cost as much as decoding one column for 1/n of the rows.
const ROWS_PER_START: u64 = 8;

/// Evaluates pushed-down filters and tracks their selectivity in the last round.
#[derive(Debug)]
pub(crate) struct RowFilterEvaluator {
    time: Option<TimeRange>,
    filters: Vec<RowFilter>,
    /// The leaf columns that the filters need, sorted.
    leaves: Vec<usize>,
    /// Index of the timestamp column in `leaves`.
    ticks_at: Option<usize>,
    /// Number of columns that are decoded only for matching rows.
    other_columns: usize,
    read_options: ReadOptions,
    evaluated: u64,
    matched: u64,
}

/// The matching rows, including short gaps between them.
#[derive(Debug)]
pub(crate) struct FilteredRows {
    pub(crate) rows: VecDeque<RowRange>,
    /// Their timestamps, if the filter decoded them.
    pub(crate) times: Option<ArrayRef>,
}

impl RowFilterEvaluator {
    /// Uses the filters whose columns exist in the file. `read` lists the leaves that the scan decodes. Returns
    /// `None` if filtering first would save little.
    pub(crate) fn new(
        file: &OpenFile,
        time: Option<TimeRange>,
        filters: &[RowFilter],
        read: &[usize],
        use_cache: bool,
    ) -> Option<Self> {
        let has_columns = |filter: &&RowFilter| filter.columns.iter().all(|id| file.leaf(*id).is_some());
        let filters: Vec<RowFilter> = filters.iter().filter(has_columns).cloned().collect();
        let columns = filters.iter().flat_map(|filter| &filter.columns).copied();
        let columns = columns.chain(time.map(|_| ColumnId::TIMESTAMP));
        let mut leaves: Vec<usize> = columns.filter_map(|id| file.leaf(id)).collect();
        leaves.sort_unstable();
        leaves.dedup();
        // Timestamps are passed on only if the scan reads them.
        let ticks = file.leaf(ColumnId::TIMESTAMP).filter(|leaf| read.contains(leaf));
        let ticks_at = ticks.and_then(|leaf| leaves.binary_search(&leaf).ok());
        let other_columns = read.iter().filter(|leaf| !leaves.contains(leaf)).count();
        let read_twice = leaves.len() - usize::from(ticks_at.is_some());
        if leaves.is_empty() || other_columns < (OTHER_COLUMNS_MIN * read_twice).max(1) {
            // Filtering by time alone may still pay off.
            return if filters.is_empty() { None } else { Self::new(file, time, &[], read, use_cache) };
        }
        let row_bytes = leaves.iter().map(|leaf| file.row_bytes(*leaf)).fold(1, u64::saturating_add);
        let fitting = usize::try_from(BATCH_BYTES as u64 / row_bytes).unwrap_or(BATCH_ROWS);
        let read_options = ReadOptions { batch_rows: fitting.clamp(1, BATCH_ROWS), use_cache };
        Some(Self { time, filters, leaves, ticks_at, other_columns, read_options, evaluated: 0, matched: 0 })
    }

    /// Whether the last round saved more work than it cost.
    pub(crate) fn is_effective(&self) -> bool {
        let read_twice = self.leaves.len() as u64 - u64::from(self.ticks_at.is_some());
        let cost = self.evaluated * read_twice + self.evaluated / ROWS_PER_START;
        cost <= self.evaluated.saturating_sub(self.matched) * self.other_columns as u64
    }

    /// Consumes the next rows of `rows` and returns the matching ones.
    pub(crate) fn next(
        &mut self,
        file: &Arc<OpenFile>,
        rows: &mut VecDeque<RowRange>,
    ) -> Result<FilteredRows> {
        let evaluated = take_rows(rows, ROWS_MAX);
        let mut matched = Matches::new(&evaluated);
        let (mut times, mut ticks) = (None, Vec::new());
        for batch in RowReader::new(file, &self.leaves, &evaluated, self.read_options)? {
            let batch = batch?;
            if let Some(column) = self.ticks_at.and_then(|at| batch.columns.get(at)) {
                let read = ticks_of(column)
                    .ok_or_else(|| damaged(&file.path, "timestamp column is missing or invalid"))?;
                ticks.extend_from_slice(&read);
                times = Some(column.data_type().clone());
            }
            matched.add(&self.mask(file, &batch));
        }
        (self.evaluated, self.matched) = (evaluated.iter().map(RowRange::len).sum(), matched.count());
        let times = times.map(|data_type| cast(&matched.ticks(&ticks), &data_type)).transpose();
        let times = times
            .map_err(|e| Error::internal("cannot convert the timestamps of filtered rows").caused_by(e))?;
        Ok(FilteredRows { rows: matched.rows.into(), times })
    }

    fn mask(&self, file: &OpenFile, batch: &Decoded) -> BooleanBuffer {
        let column = |id: &ColumnId| -> Option<ArrayRef> {
            let at = self.leaves.binary_search(&file.leaf(*id)?).ok()?;
            batch.columns.get(at).cloned()
        };
        let ticks = self.time.zip(column(&ColumnId::TIMESTAMP).and_then(|ticks| ticks_of(&ticks)));
        let mut mask = match ticks {
            Some((time, ticks)) => BooleanBuffer::collect_bool(ticks.len(), |row| {
                ticks.get(row).is_some_and(|t| time.contains(*t))
            }),
            None => BooleanBuffer::new_set(batch.rows),
        };
        for filter in &self.filters {
            let columns = filter.columns.iter().filter_map(column).collect();
            let batch = RecordBatch::try_new(filter.schema.clone(), columns).ok();
            // An error may come from deleted or out-of-range rows. The query plan evaluates the filter again and
            // reports real errors.
            let result = batch.and_then(|batch| evaluate_predicate(filter.predicate.as_ref(), &batch).ok());
            let Some(result) = result else { continue };
            mask = &mask & result.values();
            if let Some(nulls) = result.nulls() {
                mask = &mask & nulls.inner();
            }
        }
        mask
    }
}

/// Removes and returns the first `rows_max` rows, splitting a range if needed.
fn take_rows(rows: &mut VecDeque<RowRange>, rows_max: u64) -> Vec<RowRange> {
    let (mut taken, mut remaining) = (Vec::new(), rows_max);
    while let Some(next) = rows.front_mut().filter(|_| remaining > 0) {
        let end = next.rows.end.min(next.rows.start.saturating_add(remaining));
        remaining -= end - next.rows.start;
        taken.push(RowRange { table: next.table, rows: next.rows.start..end });
        next.rows.start = end;
        if next.rows.is_empty() {
            rows.pop_front();
        }
    }
    taken
}

/// Maps filter results back to row ranges of the file.
struct Matches<'a> {
    evaluated: std::slice::Iter<'a, RowRange>,
    /// The current range. `before` counts the evaluated rows that precede it.
    current: Option<&'a RowRange>,
    before: u64,
    /// Rows evaluated so far.
    seen: u64,
    rows: Vec<RowRange>,
    /// The offset of each range of `rows` among the evaluated rows.
    starts: Vec<u64>,
}

impl<'a> Matches<'a> {
    fn new(evaluated: &'a [RowRange]) -> Self {
        let mut evaluated = evaluated.iter();
        let current = evaluated.next();
        Self { evaluated, current, before: 0, seen: 0, rows: Vec::new(), starts: Vec::new() }
    }

    /// Picks the timestamps of the matching rows from those of all evaluated rows.
    fn ticks(&self, read: &[i64]) -> Int64Array {
        let mut ticks = Vec::with_capacity(usize::try_from(self.count()).unwrap_or_default());
        for (rows, start) in self.rows.iter().zip(&self.starts) {
            let place = |at: u64| usize::try_from(at).unwrap_or(usize::MAX);
            ticks.extend_from_slice(read.get(place(*start)..place(start + rows.len())).unwrap_or_default());
        }
        ticks.into()
    }

    fn count(&self) -> u64 {
        self.rows.iter().map(RowRange::len).sum()
    }

    /// Adds the filter result for the next rows.
    fn add(&mut self, mask: &BooleanBuffer) {
        for (start, end) in mask.set_slices() {
            let (mut start, end) = (self.seen + start as u64, self.seen + end as u64);
            while start < end
                && let Some(current) = self.current
            {
                let current_end = self.before + current.len();
                if start >= current_end {
                    (self.before, self.current) = (current_end, self.evaluated.next());
                    continue;
                }
                let to = end.min(current_end);
                let row = |at: u64| current.rows.start + (at - self.before);
                let rows = row(start)..row(to);
                self.push_range(current, rows, start);
                start = to;
            }
        }
        self.seen += mask.len() as u64;
    }

    fn push_range(&mut self, current: &RowRange, rows: std::ops::Range<u64>, start: u64) {
        match self.rows.last_mut() {
            // Gaps are bridged only within one range, where every row is selected.
            Some(last)
                if last.rows.start >= current.rows.start
                    && last.rows.end <= rows.start
                    && rows.start - last.rows.end < GAP_MIN =>
            {
                last.rows.end = rows.end;
            }
            _ => {
                self.rows.push(RowRange { table: current.table, rows });
                self.starts.push(start);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::TableUid;

    use super::*;

    fn range(table: u64, rows: std::ops::Range<u64>) -> RowRange {
        RowRange { table: TableUid(table), rows }
    }

    #[test]
    fn matches_map_to_file_row_ranges() {
        let evaluated = [range(1, 100..300), range(1, 1_000..1_010), range(2, 1_010..1_500)];
        let mut matched = Matches::new(&evaluated);
        // Batch boundaries do not align with the ranges.
        let passes = |row: u64| matches!(row, 105 | 107 | 290..300 | 1_009..1_012 | 1_300 | 1_499);
        let rows: Vec<u64> = evaluated.iter().flat_map(|current| current.rows.clone()).collect();
        for batch in rows.chunks(37) {
            matched.add(&BooleanBuffer::collect_bool(batch.len(), |at| passes(batch[at])));
        }
        let expected = [
            range(1, 105..108),
            range(1, 290..300),
            range(1, 1_009..1_010),
            range(2, 1_010..1_012),
            range(2, 1_300..1_301),
            range(2, 1_499..1_500),
        ];
        assert_eq!(matched.rows, expected);
        assert_eq!(matched.count(), 3 + 10 + 1 + 2 + 1 + 1);
        // Use each row's number in the file as its timestamp.
        let numbers: Vec<i64> = rows.iter().map(|row| i64::try_from(*row).unwrap()).collect();
        let of_passed = expected.iter().flat_map(|current| current.rows.clone());
        assert!(matched.ticks(&numbers).values().iter().map(|row| row.cast_unsigned()).eq(of_passed));
    }

    #[test]
    fn ranges_are_split_at_the_row_limit() {
        let mut rows = VecDeque::from([range(1, 0..10), range(2, 10..30)]);
        assert_eq!(take_rows(&mut rows, 15), [range(1, 0..10), range(2, 10..15)]);
        assert_eq!(take_rows(&mut rows, 15), [range(2, 15..30)]);
        assert!(take_rows(&mut rows, 15).is_empty());
    }
}
