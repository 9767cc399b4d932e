//! Selects the row ranges to read from a data file.

use std::ops::Range;
use std::sync::Arc;

use arrow_schema::DataType;
use model::{ColumnId, Result, TableUid, Version};
use query::source::TimeRange;

use super::admission::joined;
use super::plan::SourceRange;
use super::time_search::predicted_rows_within;
use crate::deletions::OwnerDeletions;
use crate::file::{DataFile, OpenFile, RowRange};
use crate::format::page_statistics::Key;
use crate::format::table_index::TableRows;

/// Some rows of an open file.
#[derive(Debug)]
pub(super) struct FileRows {
    pub(super) data: Arc<DataFile>,
    pub(super) file: Arc<OpenFile>,
    /// In file order.
    pub(super) ranges: Vec<RowRange>,
    /// No row is outside the time range of the scan.
    pub(super) is_within_time: bool,
}

impl FileRows {
    /// The pages of the selected tables that overlap the time range; `None` if there are none. Opens the file if
    /// needed.
    pub(super) fn select(data: &Arc<DataFile>, range: &SourceRange) -> Result<Option<Self>> {
        let file = data.open()?;
        let (mut ranges, is_within_time) = select(&file, data.meta.last_version, range);
        if !is_within_time {
            let [first, last] = [range.time.first, range.time.last_inclusive].map(|t| Key::Integer(t.into()));
            let pages = file
                .statistics(ColumnId::TIMESTAMP, &DataType::Int64)
                .rows_where(&joined(&ranges), &|page| {
                    page.bounds.as_ref().is_none_or(|(min, max)| *min <= last && *max >= first)
                });
            ranges = intersect(&ranges, &pages);
        }
        Ok((!ranges.is_empty()).then(|| Self { data: Arc::clone(data), file, ranges, is_within_time }))
    }

    /// The likely number of these rows that are within `time`, the time range of the scan.
    pub(super) fn predicted_rows(&self, time: TimeRange) -> u64 {
        if self.is_within_time {
            return self.ranges.iter().map(RowRange::len).sum();
        }
        let (tables, mut at) = (&self.file.tables, 0);
        let predicted = |range: &RowRange| {
            at = tables.seek(at, range.table);
            tables.get(at).map_or(0, |table| predicted_rows_within(time, &table)).min(range.len())
        };
        self.ranges.iter().map(predicted).sum()
    }

    /// Whether a deletion overlaps one of these tables in the file.
    pub(super) fn may_have_deleted_rows(&self, deletions: &OwnerDeletions) -> bool {
        let (tables, version, mut at) = (&self.file.tables, self.data.meta.last_version, 0);
        let is_overlapped = |range: &RowRange| {
            at = tables.seek(at, range.table);
            tables.get(at).is_none_or(|table| deletions.hide_any(range.table, version, table.time))
        };
        !deletions.none_after(version) && self.ranges.iter().any(is_overlapped)
    }

    /// A part of these rows.
    pub(super) fn with_ranges(&self, ranges: Vec<RowRange>) -> Self {
        Self { data: Arc::clone(&self.data), file: Arc::clone(&self.file), ranges, ..*self }
    }
}

/// From the first to the last timestamp of a table in a file; `None` if it has no rows there.
pub(super) fn table_time(file: &OpenFile, table: TableUid) -> Option<TimeRange> {
    table_rows(file, table).map(|entry| entry.time)
}

/// A table's entry in the index of a file.
pub(super) fn table_rows(file: &OpenFile, table: TableUid) -> Option<TableRows> {
    file.tables.get(file.tables.seek(0, table)).filter(|entry| entry.table == table)
}

/// Returns the rows of the selected tables that overlap the time range, and whether all of them are within it. Tables whose rows
/// are all deleted are left out.
fn select(file: &OpenFile, version: Version, range: &SourceRange) -> (Vec<RowRange>, bool) {
    let deletions: &OwnerDeletions = &range.deletions;
    let listed = range.selection.listed_from(file.tables.first_table());
    let tables = listed.map_or(usize::MAX, <[TableUid]>::len).min(file.tables.len());
    let (mut selected, mut whole) = (Vec::with_capacity(tables), true);
    let mut take = |entry: TableRows| {
        let within = range.time.intersect(entry.time);
        if within.is_empty()
            || deletions.is_dropped(entry.table)
            || deletions.hide_all(entry.table, version, within)
        {
            return;
        }
        whole &= within == entry.time;
        selected.push(RowRange { table: entry.table, rows: entry.rows });
    };
    match listed {
        None => file.tables.iter().for_each(take),
        Some(listed) => {
            let mut at = 0;
            for table in listed {
                at = file.tables.seek(at, *table);
                match file.tables.get(at) {
                    None => break,
                    Some(entry) if entry.table == *table => take(entry),
                    Some(_) => {}
                }
            }
        }
    }
    (selected, whole)
}

/// Intersects two sorted lists of row ranges.
pub(crate) fn intersect(selected: &[RowRange], mut pages: &[Range<u64>]) -> Vec<RowRange> {
    let mut kept = Vec::new();
    for RowRange { table, rows } in selected {
        while let [page, later @ ..] = pages
            && page.end <= rows.start
        {
            pages = later;
        }
        for page in pages {
            if page.start >= rows.end {
                break;
            }
            kept.push(RowRange { table: *table, rows: rows.start.max(page.start)..rows.end.min(page.end) });
        }
    }
    kept
}
