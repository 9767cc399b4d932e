//! Rows that are not flushed yet: blocks in apply order, and an index of the slices that belong to each table.
//!
//! Writes sort nothing. A block costs one reference, and each table's slice of it a 12-byte index entry. Readers
//! merge the slices, each of which is already sorted, or regroup whole chunks of blocks. Only the small blocks of a
//! memtable with many owners are copied, by `pack`.

mod block;
mod chunk;
mod index;
mod pack;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use arrow_array::Array;
use model::invariant::{self, Invariant as _};
use model::{ColumnId, Result, TableUid, Version};
use parking_lot::RwLock;
use query::source::TimeRange;

use self::index::{OwnerRows, PAGE_BITS};
use super::cache::{FileNumber, PageCache};
use super::cut_offs::CutOffs;
use super::rows::ticks_of;
use crate::block::RowBlock;

pub(crate) use block::{BlockSlice, MemBlock};
pub(crate) use chunk::Chunk;
pub(crate) use index::TableNumbers;
pub(crate) use pack::{Packed, Packer};

/// Blocks without duplicate keys, which need no merge, in apply order.
#[derive(Debug)]
pub(crate) struct DisjointBlocks {
    pub(crate) blocks: Vec<Arc<MemBlock>>,
    /// Uids by table number; `None` for unused numbers.
    pub(crate) tables: Vec<Option<TableUid>>,
}

/// All slices of one table, in apply order.
#[derive(Clone, Debug)]
pub(crate) struct TableSlices {
    pub(crate) table: TableUid,
    pub(crate) slices: Vec<BlockSlice>,
}

/// The size of an inserted block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Added {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
}

/// A memtable, shared by the writer and readers. A reader gets a snapshot by ignoring blocks from a given sequence
/// number on. The writer holds the lock for one block, and a reader for a bounded number of index entries.
#[derive(Debug)]
pub(crate) struct Memtable {
    pub(crate) generation: u64,
    owners: RwLock<BTreeMap<TableUid, OwnerRows>>,
    cache: Arc<PageCache>,
    /// Identifies its regrouped chunks in `cache`, once a query has used that.
    cache_number: OnceLock<FileNumber>,
}

impl Drop for Memtable {
    fn drop(&mut self) {
        if let Some(number) = self.cache_number.get() {
            self.cache.evict_file(*number);
        }
    }
}

impl Memtable {
    pub(crate) fn new(generation: u64, cache: Arc<PageCache>) -> Self {
        Self { generation, owners: RwLock::default(), cache, cache_number: OnceLock::new() }
    }

    /// The most that one query may add to the cache.
    pub(crate) fn cache_bytes_max(&self) -> u64 {
        self.cache.fill_bytes_max()
    }

    /// Where to keep what is derived from its chunks. It is evicted with the memtable.
    pub(crate) fn cache(&self) -> (&PageCache, FileNumber) {
        (&self.cache, *self.cache_number.get_or_init(|| self.cache.file()))
    }

    /// Inserts a block. `duration_ticks` is the length of a time bucket.
    pub(crate) fn insert(
        &self,
        seq: u64,
        version: Version,
        block: RowBlock,
        duration_ticks: i64,
    ) -> Result<Added> {
        let ticks = block.columns.first().and_then(|(_, column)| ticks_of(column));
        let ticks = ticks.invariant("a block begins with its timestamps")?;
        let rows = ticks.len();
        invariant::ensure(
            block.columns.iter().all(|(_, column)| column.len() == rows),
            "the columns of a block are equally long",
        )?;
        let value_bytes = MemBlock::value_bytes_of(&block.columns);
        let (columns, complete) = (block.columns, block.complete);
        let mut owners = self.owners.write();
        let owner = owners.entry(block.owner).or_default();
        let mut tables = Vec::with_capacity(block.runs.len());
        let mut ends = Vec::with_capacity(block.runs.len());
        let mut start = 0;
        for run in &block.runs {
            if run.end > start {
                tables.push(owner.number(run.table));
                ends.push(run.end);
            }
            start = run.end.max(start);
        }
        invariant::ensure(start as usize == rows, "the runs of a block cover its rows")?;
        if ends.len() == rows {
            ends = Vec::new();
        }
        let time = MemBlock::time_of(&ticks);
        let block = MemBlock {
            seq,
            version,
            ticks,
            columns,
            complete,
            is_packed: false,
            value_bytes,
            time,
            tables,
            ends,
        };
        let bytes = block.bytes();
        owner.insert(Arc::new(block), duration_ticks)?;
        Ok(Added { rows, bytes })
    }

    /// Owners with rows, ascending.
    pub(crate) fn owners(&self) -> Vec<TableUid> {
        self.owners.read().keys().copied().collect()
    }

    /// About `count` evenly spaced blocks of an owner, or all if it has fewer.
    pub(crate) fn spaced_blocks(&self, owner: TableUid, count: usize) -> Vec<Arc<MemBlock>> {
        let owners = self.owners.read();
        let Some(rows) = owners.get(&owner) else { return Vec::new() };
        rows.blocks.iter().step_by((rows.blocks.len() / count.max(1)) | 1).cloned().collect()
    }

    /// Whether a write after `version` may have a row before the cut-off of its table.
    pub(crate) fn has_expired_row_after(
        &self,
        owner: TableUid,
        version: Version,
        cut_offs: &CutOffs,
    ) -> bool {
        let owners = self.owners.read();
        let Some(rows) = owners.get(&owner) else { return false };
        let (latest, mut tables) = (cut_offs.latest(), None::<Vec<Option<TableUid>>>);
        let newer = rows.blocks.iter().rev().take_while(|block| block.version > version);
        newer.filter(|block| block.time.first < latest).any(|block| {
            let tables = tables.get_or_insert_with(|| rows.tables());
            let all_kept = block.try_for_each_run(|number, run| {
                let first_kept = cut_offs.of((*tables.get(number)?)?);
                block.ticks.get(run)?.iter().all(|tick| *tick >= first_kept).then_some(())
            });
            all_kept.is_none()
        })
    }

    /// Statistics for planning a scan or flush; `None` if the owner has no rows.
    pub(crate) fn summary(&self, owner: TableUid) -> Option<OwnerSummary> {
        let owners = self.owners.read();
        let rows = owners.get(&owner)?;
        Some(OwnerSummary {
            time: rows.time,
            rows: rows.rows,
            tables: rows.table_count,
            slices: rows.slice_count(),
            buckets: rows.buckets.iter().copied().collect(),
            partial: rows.partial,
            first_version: rows.first_version,
        })
    }

    /// The owner's blocks in `time` that were applied before `seq_end`, if they need no merge: no key repeats,
    /// every block supplies all columns, and no block is only partly within `time`.
    pub(crate) fn disjoint_blocks(
        &self,
        owner: TableUid,
        seq_end: u64,
        time: TimeRange,
    ) -> Option<DisjointBlocks> {
        let owners = self.owners.read();
        let rows = owners.get(&owner).filter(|rows| !rows.partial && rows.is_sorted)?;
        let mut blocks = Vec::with_capacity(rows.blocks.len());
        for block in rows.blocks.iter().filter(|block| block.seq < seq_end) {
            let within = block.time.intersect(time);
            if within == block.time {
                blocks.push(Arc::clone(block));
            } else if !within.is_empty() {
                return None;
            }
        }
        Some(DisjointBlocks { blocks, tables: rows.tables() })
    }

    /// Chunks, in apply order, that have all of the owner's rows in `time` that were applied before `seq_end`.
    pub(crate) fn chunks(&self, owner: TableUid, seq_end: u64, time: TimeRange) -> Vec<Chunk> {
        let owners = self.owners.read();
        owners.get(&owner).map(|rows| rows.units.chunks(seq_end, time)).unwrap_or_default()
    }

    /// The uids of the table numbers in an owner's blocks.
    pub(crate) fn table_numbers(&self, owner: TableUid) -> TableNumbers {
        self.owners.read().get(&owner).map(OwnerRows::table_numbers).unwrap_or_default()
    }

    /// An owner's tables that got a row out of order, or twice.
    pub(crate) fn unsorted_tables(&self, owner: TableUid) -> Vec<TableUid> {
        self.owners.read().get(&owner).map(OwnerRows::unsorted_tables).unwrap_or_default()
    }

    /// Bytes of the longest value that was written to a text or binary column.
    pub(crate) fn longest_value(&self, owner: TableUid, column: ColumnId) -> usize {
        self.owners.read().get(&owner).and_then(|rows| rows.longest.get(&column).copied()).unwrap_or(0)
    }

    /// For each table, a range that contains its timestamps; `None` if it has no rows.
    pub(crate) fn table_times(
        &self,
        owner: TableUid,
        tables: impl Iterator<Item = TableUid>,
    ) -> Result<Vec<Option<TimeRange>>> {
        let owners = self.owners.read();
        let Some(rows) = owners.get(&owner) else { return Ok(tables.map(|_| None).collect()) };
        let mut times = Vec::with_capacity(tables.size_hint().0);
        for table in tables {
            times.push(rows.table_time(table)?);
        }
        Ok(times)
    }

    /// Whether an owner's table has rows.
    pub(crate) fn has_table(&self, owner: TableUid, table: TableUid) -> Result<bool> {
        self.owners.read().get(&owner).map_or(Ok(false), |rows| Ok(rows.head(table)?.is_some()))
    }

    /// The slices applied before `seq_end` of tables starting at `from`, up to about `slices_max`. Those outside
    /// `time` may be left out. Also returns the table to resume at, or `None` at the end.
    pub(crate) fn tables_from(
        &self,
        owner: TableUid,
        from: TableUid,
        seq_end: u64,
        time: TimeRange,
        slices_max: usize,
    ) -> Result<(Vec<TableSlices>, Option<TableUid>)> {
        let owners = self.owners.read();
        let Some(rows) = owners.get(&owner) else { return Ok((Vec::new(), None)) };
        let mut found = Vec::new();
        let mut count = 0;
        for (page, at) in rows.page_indexes.range(from.0 >> PAGE_BITS..) {
            for (slot, head) in rows.page(*at)?.heads.iter().enumerate() {
                let table = TableUid(page << PAGE_BITS | slot as u64);
                if *head == 0 || table < from {
                    continue;
                }
                if count >= slices_max {
                    return Ok((found, Some(table)));
                }
                let (slices, visited) = rows.slices(*head, seq_end, time)?;
                count += visited;
                if !slices.is_empty() {
                    found.push(TableSlices { table, slices });
                }
            }
        }
        Ok((found, None))
    }

    /// The slices applied before `seq_end` of the given tables, up to about `slices_max`. Those outside `time`
    /// may be left out. Also returns the number of tables consumed.
    pub(crate) fn tables_of(
        &self,
        owner: TableUid,
        tables: impl Iterator<Item = TableUid>,
        seq_end: u64,
        time: TimeRange,
        slices_max: usize,
    ) -> Result<(Vec<TableSlices>, usize)> {
        let owners = self.owners.read();
        let rows = owners.get(&owner);
        let (mut found, mut count, mut seen) = (Vec::new(), 0, 0);
        for table in tables {
            if count >= slices_max {
                break;
            }
            seen += 1;
            count += 1;
            let Some(rows) = rows else { continue };
            let Some(head) = rows.head(table)? else { continue };
            let (slices, visited) = rows.slices(head, seq_end, time)?;
            count += visited;
            if !slices.is_empty() {
                found.push(TableSlices { table, slices });
            }
        }
        Ok((found, seen))
    }
}

/// Statistics of one owner's rows in a memtable.
#[derive(Clone, Debug)]
pub(crate) struct OwnerSummary {
    pub(crate) time: TimeRange,
    /// Number of rows written, including duplicate keys.
    pub(crate) rows: usize,
    /// Number of tables with rows.
    pub(crate) tables: usize,
    /// Number of runs of one table in all blocks.
    pub(crate) slices: usize,
    /// Time buckets with rows, ascending.
    pub(crate) buckets: Vec<i64>,
    /// Whether some block does not supply all columns.
    pub(crate) partial: bool,
    /// Version of the first block.
    pub(crate) first_version: Version,
}

#[cfg(test)]
mod tests {
    use arrow_array::{ArrayRef, Int32Array, TimestampMillisecondArray};
    use model::SchemaVersion;

    use super::*;
    use crate::block::BlockRun;

    #[test]
    fn a_block_of_one_row_counts_the_objects_that_hold_its_columns() {
        let ticks: ArrayRef = Arc::new(TimestampMillisecondArray::from(vec![1]));
        let mut columns = vec![(ColumnId(1), ticks)];
        columns.extend((2..=20).map(|id| (ColumnId(id), Arc::new(Int32Array::from(vec![7])) as ArrayRef)));
        let (owner, schema_version) = (TableUid(1), SchemaVersion(1));
        let runs = vec![BlockRun { table: owner, end: 1 }];
        let block = RowBlock { owner, schema_version, runs, columns, complete: true };
        let added =
            Memtable::new(1, Arc::new(PageCache::new(0))).insert(0, Version(1), block, 1_000).unwrap();
        assert!(added.bytes > 20 * size_of::<Int32Array>(), "{added:?}");
    }

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "the runs of a block cover its rows"))]
    fn a_run_beyond_its_block_is_a_broken_invariant() {
        let ticks: ArrayRef = Arc::new(TimestampMillisecondArray::from(vec![1]));
        let (owner, schema_version) = (TableUid(1), SchemaVersion(1));
        let (runs, columns) = (vec![BlockRun { table: owner, end: 2 }], vec![(ColumnId(1), ticks)]);
        let block = RowBlock { owner, schema_version, runs, columns, complete: true };
        let inserted = Memtable::new(1, Arc::new(PageCache::new(0))).insert(0, Version(1), block, 1_000);
        assert_eq!(inserted.unwrap_err().code(), model::Code::Internal);
    }
}
