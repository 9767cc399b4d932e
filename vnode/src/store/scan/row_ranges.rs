//! Selects the row ranges to read from a data file.

use std::ops::Range;

use super::plan::SourceRange;
use crate::store::deletions::OwnerDeletions;
use crate::store::file::{OpenFile, RowRange};

/// Returns the rows of the selected tables that overlap the time range, and whether all of them are within it.
pub(crate) fn select(file: &OpenFile, range: &SourceRange) -> (Vec<RowRange>, bool) {
    let deletions: &OwnerDeletions = &range.deletions;
    let (mut selected, mut whole) = (Vec::new(), true);
    let mut take = |at: usize| {
        let Some(entry) = file.tables.get(at) else { return };
        let within = range.time.intersect(entry.time);
        if within.is_empty() || deletions.is_dropped(entry.table) {
            return;
        }
        whole &= within == entry.time;
        selected.push(RowRange { table: entry.table, rows: entry.rows });
    };
    match range.selection.listed_from(file.tables.first_table()) {
        None => (0..file.tables.len()).for_each(take),
        Some(listed) => {
            let mut at = 0;
            for table in listed {
                at = file.tables.seek(at, *table);
                match file.tables.get(at) {
                    None => break,
                    Some(entry) if entry.table == *table => take(at),
                    Some(_) => {}
                }
            }
        }
    }
    (selected, whole)
}

/// Intersects two sorted lists of row ranges.
pub(crate) fn intersect(selected: &[RowRange], pages: &[Range<u64>]) -> Vec<RowRange> {
    let mut kept = Vec::new();
    let mut first_page = 0;
    for RowRange { table, rows } in selected {
        while pages.get(first_page).is_some_and(|page| page.end <= rows.start) {
            first_page += 1;
        }
        for page in pages.get(first_page..).unwrap_or_default() {
            if page.start >= rows.end {
                break;
            }
            kept.push(RowRange { table: *table, rows: rows.start.max(page.start)..rows.end.min(page.end) });
        }
    }
    kept
}
