//! Narrows row ranges of a file to the rows that are in a scan's time range and not deleted.

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use model::invariant::Invariant as _;
use model::{Result, Version};
use query::source::TimeRange;

use super::plan::{BATCH_ROWS, SPARSE_ROWS_MAX};
use super::time_search::{predicted_tick, rows_within};
use crate::deletions::OwnerDeletions;
use crate::file::{ColumnReader, OpenFile, RowRange, Rows, damaged};
use crate::format::table_index::TableRows;

#[derive(Debug)]
pub(super) struct Visibility {
    pub(super) time: TimeRange,
    pub(super) deletions: Arc<OwnerDeletions>,
    /// The file reflects the deletions up to this version.
    pub(super) version: Version,
    /// Index of the timestamp in the scan's columns.
    pub(super) ticks_at: usize,
}

/// Some rows of a table, of which those within `time` are visible.
struct Search {
    table: TableRows,
    rows: Range<u64>,
    time: TimeRange,
    /// The index of the block with their timestamps; `None` if `time` covers the whole table.
    block: Option<usize>,
}

impl Visibility {
    /// The visible parts of the sorted `pieces`. Each piece lies within one block of `timestamps`.
    ///
    /// Their timestamps are appended to `kept`. It becomes `None` if they are many, or if some were not read.
    pub(super) fn filter(
        &self,
        file: &OpenFile,
        timestamps: &mut ColumnReader,
        pieces: &[RowRange],
        kept: &mut Option<Vec<i64>>,
    ) -> Result<Vec<RowRange>> {
        let (searches, blocks) = self.searches(file, timestamps, pieces)?;
        let ticks = searches.iter().map(|search| match search.block {
            Some(block) => blocks.get(block)?.ticks(&search.rows),
            None => Some(&[][..]),
        });
        let ticks: Option<Vec<&[i64]>> = ticks.collect();
        let ticks = ticks.ok_or_else(|| damaged(&file.path, "timestamp column is missing or invalid"))?;
        // Each search begins with a miss of the CPU cache. In a loop that does nothing else, those misses overlap.
        let starts = searches.iter().zip(&ticks);
        let starts: Vec<&i64> = starts
            .filter_map(|(s, ticks)| predicted_tick(s.time.first, &s.table, s.rows.start, ticks))
            .collect();
        black_box(starts.into_iter().fold(0, |all, tick| all ^ tick));

        let mut visible = Vec::with_capacity(searches.len());
        for (Search { table, rows, time, block }, ticks) in searches.into_iter().zip(ticks) {
            let start = rows.start;
            let rows = if block.is_some() { rows_within(time, &table, start, ticks) } else { rows };
            if !rows.is_empty() {
                *kept =
                    kept.take().and_then(|kept| extended(kept, ticks, rows.start - start..rows.end - start));
                visible.push(RowRange { table: table.table, rows });
            }
        }
        Ok(visible)
    }

    /// The searches in row order, and the blocks of timestamps that they need.
    fn searches(
        &self,
        file: &OpenFile,
        timestamps: &mut ColumnReader,
        pieces: &[RowRange],
    ) -> Result<(Vec<Search>, Vec<Rows>)> {
        let (mut searches, mut blocks) = (Vec::with_capacity(pieces.len()), Vec::<Rows>::new());
        let (span, mut times, mut at) = (span(pieces).unwrap_or_default(), Vec::new(), 0);
        for RowRange { table, rows } in pieces {
            self.deletions.undeleted(*table, self.version, self.time, |time| times.push(time));
            at = file.tables.seek(at, *table);
            for time in times.drain(..) {
                let table = file.tables.get(at).filter(|entry| entry.table == *table);
                let table = table.invariant("a selected table is in its file")?;
                let shared = time.intersect(table.time);
                if shared.is_empty() {
                    continue;
                }
                let is_partial = shared != table.time;
                if is_partial && blocks.last().is_none_or(|block| block.range.end < rows.end) {
                    blocks.push(timestamps.read_block(rows.start, &span)?);
                }
                let block = is_partial.then(|| blocks.len() - 1);
                searches.push(Search { table, rows: rows.clone(), time, block });
            }
        }
        Ok((searches, blocks))
    }
}

/// `kept` with some `rows` of `ticks` appended, if they are there and are few.
fn extended(mut kept: Vec<i64>, ticks: &[i64], rows: Range<u64>) -> Option<Vec<i64>> {
    let found = ticks.get(usize::try_from(rows.start).ok()?..usize::try_from(rows.end).ok()?)?;
    (found.len() as u64 <= SPARSE_ROWS_MAX && kept.len() + found.len() <= BATCH_ROWS).then(|| {
        kept.extend_from_slice(found);
        kept
    })
}

/// From the first to the last row of sorted pieces.
pub(super) fn span(pieces: &[RowRange]) -> Option<Range<u64>> {
    Some(pieces.first()?.rows.start..pieces.last()?.rows.end)
}
