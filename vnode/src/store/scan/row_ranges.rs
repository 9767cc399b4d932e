//! Which rows of a data file are read.

use std::ops::Range;

use model::TableUid;

use super::deletions::OwnerDeletions;
use super::file::OpenFile;
use super::mem_source::SourceRange;

/// Rows of one table that will be read: a part of the file's rows.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Wanted {
    pub(super) table: TableUid,
    pub(super) rows: Range<u64>,
}

impl Wanted {
    pub(super) fn len(&self) -> u64 {
        self.rows.end - self.rows.start
    }
}

/// The selected tables with rows in the time range, and whether all these rows lie in it.
pub(super) fn select(file: &OpenFile, range: &SourceRange) -> (Vec<Wanted>, bool) {
    let deletions: &OwnerDeletions = &range.deletions;
    let (mut wanted, mut whole) = (Vec::new(), true);
    let mut take = |at: usize| {
        let Some(entry) = file.tables.get(at) else { return };
        let within = range.time.intersect(entry.time);
        if within.is_empty() || deletions.is_dropped(entry.table) {
            return;
        }
        whole &= within == entry.time;
        wanted.push(Wanted { table: entry.table, rows: entry.rows });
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
    (wanted, whole)
}

/// The wanted rows that lie on one of `pages`, which ascend like them.
pub(super) fn intersect(wanted: &[Wanted], pages: &[Range<u64>]) -> Vec<Wanted> {
    let mut kept = Vec::new();
    let mut first_page = 0;
    for Wanted { table, rows } in wanted {
        while pages.get(first_page).is_some_and(|page| page.end <= rows.start) {
            first_page += 1;
        }
        for page in pages.get(first_page..).unwrap_or_default() {
            if page.start >= rows.end {
                break;
            }
            kept.push(Wanted { table: *table, rows: rows.start.max(page.start)..rows.end.min(page.end) });
        }
    }
    kept
}
