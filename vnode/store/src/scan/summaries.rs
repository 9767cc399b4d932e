//! Answers parts of an aggregation without reading rows: from the block sums of a file, and from the last cache.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::new_null_array;
use model::{Result, TableUid, Version};
use parking_lot::Mutex;
use proto::size::batch_bytes;
use query::memory::Reservation;
use query::source::{BlockSum, LatestRows, Summand, SummedBlocks, TimeRange};

use super::output::Output;
use super::plan::{BATCH_ROWS, SourceRange};
use super::row_ranges::{FileRows, table_time};
use crate::cache::CacheHits;
use crate::file::{OpenFile, RowRange};
use crate::format::block_sums::converted;
use crate::format::block_sums_reader::BlockSumsReader;
use crate::rows::{MergedBatch, Projection, Run};

/// A file's block sums are decoded all at once. With fewer visible rows per block than this, reading the rows is
/// cheaper.
const ROWS_PER_BLOCK_MIN: u64 = 16;
/// Matching a selected range against the blocks costs about as much as reading this many rows.
const RANGE_COST_ROWS: u64 = 4;

/// A side output that a running scan appends to.
pub(crate) type Shared<T> = Arc<Mutex<Vec<T>>>;

/// The request and output for blocks that are returned as sums instead of rows.
#[derive(Debug)]
pub(super) struct Summing {
    pub(super) summands: Vec<Summand>,
    /// Only the newest values of each table are needed.
    pub(super) newest: bool,
    pub(super) blocks: Shared<SummedBlocks>,
}

/// Last cache hits that are not emitted yet.
#[derive(Debug)]
pub(super) struct Latest {
    pub(super) hits: CacheHits,
    pub(super) rows: Shared<LatestRows>,
}

impl Latest {
    /// Emits the hits with their names and tags.
    pub(super) fn emit(self, projection: &Projection, output: &mut Output, held: &Reservation) -> Result<()> {
        let (Self { hits, rows }, schema) = (self, output.nullable_schema());
        for start in (0..hits.len()).step_by(BATCH_ROWS) {
            let merged = hits.rows(start..hits.len().min(start + BATCH_ROWS), projection)?;
            let resolved = output.resolve(merged, &hits.tables)?;
            let batch = output.batch(&schema, &resolved)?;
            let held = held.another(batch_bytes(&batch))?;
            rows.lock().push(LatestRows { rows: batch, held });
        }
        Ok(())
    }
}

impl Summing {
    /// Emits the blocks that block sums can answer, and removes them from `rows`, which must need no merge.
    pub(super) fn take_blocks(
        &self,
        rows: &mut FileRows,
        range: &SourceRange,
        output: &mut Output,
        held: &Reservation,
    ) -> Result<()> {
        let (blocks, columns) = rows.file.block_counts()?;
        // The sums of a remote file are local, and may save every request.
        let is_worth_it = blocks > 0
            && ((rows.is_within_time && rows.data.is_remote())
                || rows.predicted_rows(range.time) / ROWS_PER_BLOCK_MIN >= blocks as u64);
        if !is_worth_it {
            return Ok(());
        }
        // One copy for the decoded sums and one for the result. If memory is short, the rows are read instead.
        let Ok(held) = held.another(BlockSumsReader::bytes(blocks, columns).saturating_mul(2)) else {
            return Ok(());
        };
        let blocks = self.take_summed(&rows.file, rows.data.meta.last_version, &mut rows.ranges, range)?;
        self.emit(blocks, range, output, held)
    }

    /// If only the last time of each table is needed, emits those that the table index of a remote file has, and removes their
    /// tables from `rows`. These need no merge: another version of a row has the same time.
    pub(super) fn take_last_times(
        &self,
        rows: &mut FileRows,
        range: &SourceRange,
        output: &mut Output,
        held: &Reservation,
    ) -> Result<()> {
        if !self.newest || !self.summands.is_empty() || !rows.data.is_remote() {
            return Ok(());
        }
        let Ok(held) = held.another(BlockSumsReader::bytes(rows.ranges.len(), 0).saturating_mul(2)) else {
            return Ok(());
        };
        let (file, version, mut blocks) = (&rows.file, rows.data.meta.last_version, AggregatedBlocks::new(0));
        rows.ranges.retain(|RowRange { table, .. }| {
            let Some(time) = table_time(file, *table) else { return true };
            let last = TimeRange { first: time.last_inclusive, ..time };
            let is_visible =
                range.time.contains(last.first) && !range.deletions.hide_any(*table, version, last);
            if is_visible && blocks.tables.last() != Some(table) {
                blocks.push(*table, 1, last, &[]);
            }
            !is_visible
        });
        output.expect(blocks.tables.iter().copied());
        self.emit(blocks, range, output, held)
    }

    /// Emits `blocks` with the names and tags of their tables. `held` covers them.
    pub(super) fn emit(
        &self,
        mut blocks: AggregatedBlocks,
        range: &SourceRange,
        output: &mut Output,
        held: Reservation,
    ) -> Result<()> {
        let count = blocks.tables.len();
        if count == 0 {
            return Ok(());
        }
        let runs = blocks.tables.iter().zip(1..).map(|(table, end)| Run { table: *table, end }).collect();
        let nulls = range.projection.columns.iter().map(|column| new_null_array(&column.data_type, count));
        let found =
            output.resolve(MergedBatch { columns: nulls.collect(), runs, rows: count }, &range.selection)?;
        // A block has no single timestamp, so the schema must be nullable.
        let labels = output.batch(&output.nullable_schema(), &found)?;
        if labels.num_rows() < count {
            // Drop the blocks of tables that were not found.
            let known: BTreeSet<TableUid> = found.rows.runs.iter().map(|run| run.table).collect();
            blocks.retain(|table| known.contains(&table));
        }
        let AggregatedBlocks { rows, times, sums, .. } = blocks;
        self.blocks.lock().push(SummedBlocks { labels, rows, times, sums, held });
        Ok(())
    }

    /// Removes the usable blocks from `selected`, and returns their sums in the order of the summands. With `newest`,
    /// rows before a table's last block with a value of each summand are removed too.
    fn take_summed(
        &self,
        file: &OpenFile,
        version: Version,
        selected: &mut Vec<RowRange>,
        source: &SourceRange,
    ) -> Result<AggregatedBlocks> {
        let (summands, newest, range) = (self.summands.as_slice(), self.newest, source.time);
        // The stored and the wanted type of each summand whose type has changed.
        let change = |summand: &Summand| {
            let wanted = source.projection.columns.iter().find(|read| read.id == summand.column)?;
            let stored = file.data_type(file.leaf(summand.column)?)?;
            Some((stored, &wanted.data_type)).filter(|(stored, wanted)| stored != wanted)
        };
        let changes: Vec<_> = summands.iter().map(change).collect();
        let blocks = file.blocks()?;
        if !covers(&blocks, selected.len() as u64 * RANGE_COST_ROWS) {
            return Ok(AggregatedBlocks::default());
        }
        // A column that the file does not have is NULL throughout.
        let places: Vec<Option<Option<usize>>> = summands
            .iter()
            .map(|Summand { column: id, .. }| match blocks.columns.iter().position(|other| other == id) {
                Some(place) => Some(Some(place)),
                None if file.leaf(*id).is_none() => Some(None),
                None => None,
            })
            .collect();
        let Some(places) = places.into_iter().collect::<Option<Vec<_>>>() else {
            return Ok(AggregatedBlocks::default());
        };
        let mut taken = AggregatedBlocks::new(places.len());
        let (mut sums, mut next, mut rest) = (Vec::with_capacity(places.len()), 0, Vec::new());
        // Fills `sums` for a block; returns false if the block cannot be used.
        let sum_up = |block: usize, selected: &RowRange, sums: &mut Vec<BlockSum>| {
            sums.clear();
            let (rows, time) = (blocks.rows(block), blocks.time(block));
            if rows.start < selected.rows.start
                || time.intersect(range) != time
                || source.deletions.hide_any(selected.table, version, time)
            {
                return false;
            }
            sums.extend(places.iter().zip(&changes).map(|(place, change)| {
                let sum = place.map_or(BlockSum::EMPTY, |at| blocks.sum(block, at));
                change.map_or(sum, |(stored, wanted)| converted(sum, stored, wanted))
            }));
            sums.iter().zip(summands).all(|(sum, summand)| summand.accepts(sum, rows.end - rows.start))
        };
        for of_table in std::mem::take(selected) {
            let (table, rows) = (of_table.table, &of_table.rows);
            let mut start = rows.start;
            let mut end = next;
            while end < blocks.len() && blocks.rows(end).end <= rows.end {
                end += 1;
            }
            let hides_earlier = |block: &usize| {
                sum_up(*block, &of_table, &mut sums)
                    || (!sums.is_empty() && sums.iter().all(|sum| sum.is_known() && sum.count > 0))
            };
            if newest && let Some(last) = (next..end).rev().find(hides_earlier) {
                (start, next) = (blocks.rows(last).start, last);
            }
            for block in next..end {
                if !sum_up(block, &of_table, &mut sums) {
                    continue;
                }
                let of_block = blocks.rows(block);
                if start < of_block.start {
                    rest.push(RowRange { table, rows: start..of_block.start });
                }
                start = of_block.end;
                taken.push(table, of_block.end - of_block.start, blocks.time(block), &sums);
            }
            next = end;
            if start < rows.end {
                rest.push(RowRange { table, rows: start..rows.end });
            }
        }
        *selected = rest;
        Ok(taken)
    }
}

/// Whether the blocks have at least `rows` rows. Those of a file of many short tables have few.
fn covers(blocks: &BlockSumsReader, mut rows: u64) -> bool {
    (0..blocks.len()).map(|block| blocks.rows(block)).any(|block| {
        rows = rows.saturating_sub(block.end - block.start);
        rows == 0
    })
}

/// Blocks that are answered from block sums instead of being read.
#[derive(Debug, Default)]
pub(super) struct AggregatedBlocks {
    tables: Vec<TableUid>,
    /// Row count of each block.
    rows: Vec<u64>,
    times: Vec<TimeRange>,
    /// Indexed by summand, then by block.
    sums: Vec<Vec<BlockSum>>,
}

impl AggregatedBlocks {
    pub(super) fn new(summands: usize) -> Self {
        Self { sums: vec![Vec::new(); summands], ..Self::default() }
    }

    pub(super) fn push(&mut self, table: TableUid, rows: u64, time: TimeRange, sums: &[BlockSum]) {
        self.tables.push(table);
        self.rows.push(rows);
        self.times.push(time);
        self.sums.iter_mut().zip(sums).for_each(|(of, sum)| of.push(*sum));
    }

    /// Keeps the blocks of the tables for which `keep` returns true.
    fn retain(&mut self, keep: impl Fn(TableUid) -> bool) {
        let kept: Vec<bool> = self.tables.iter().map(|table| keep(*table)).collect();
        if kept.iter().all(|kept| *kept) {
            return;
        }
        retain(&mut self.tables, &kept);
        retain(&mut self.rows, &kept);
        retain(&mut self.times, &kept);
        self.sums.iter_mut().for_each(|sums| retain(sums, &kept));
    }
}

fn retain<T>(values: &mut Vec<T>, kept: &[bool]) {
    let mut kept = kept.iter();
    values.retain(|_| kept.next().is_some_and(|kept| *kept));
}
