//! Combines several writes into one Data record.
//!
//! A record has a fixed cost in the WAL, in Raft and in every reader, whether it holds one row or thousands. Concurrent
//! writes are therefore batched. Rows with the same columns of the same super table share a block, as if they came from
//! one request, and `shares` records which write each row came from.

use std::collections::HashSet;

use arrow_array::{Array, ArrayRef};
use model::{ColumnId, Error, Result, SchemaVersion, TableUid};
use store::{BlockRun, RowBlock};
use wal::{Kind, SchemaBlock};

use super::rows::ticks;
use super::{Checked, ResolvedWrite};
use crate::record::{DataRecord, Share, SharedBlock, WriteRecord};

/// Builds one Data record.
#[derive(Debug, Default)]
pub(crate) struct RecordBuilder {
    writes: Vec<WriteRecord>,
    blocks: Vec<BlockBuilder>,
    schemas: Vec<SchemaBlock>,
}

/// Builds one block from several writes. As in any block, each table has only one run.
#[derive(Debug)]
struct BlockBuilder {
    owner: TableUid,
    schema_version: SchemaVersion,
    complete: bool,
    is_generated: bool,
    runs: Vec<BlockRun>,
    shares: Vec<Share>,
    /// For each column, the array of each write.
    columns: Vec<(ColumnId, Vec<ArrayRef>)>,
    /// The tables in this block. Filled only when a second write arrives.
    tables: HashSet<TableUid>,
}

impl RecordBuilder {
    pub(crate) const fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Appends a write.
    pub(crate) fn add(&mut self, write: ResolvedWrite) {
        let number = u32::try_from(self.writes.len()).unwrap_or(u32::MAX);
        self.writes.push(write.record);
        self.schemas.extend(write.schemas);
        // Only the last block may grow: later rows must come later in the record, because they overwrite earlier ones.
        for (index, block) in write.blocks.into_iter().enumerate() {
            let is_generated = write.generated.binary_search(&index).is_ok();
            let mut last = self.blocks.last_mut().filter(|_| number > 0);
            match last.take_if(|last| last.is_generated == is_generated && last.can_append(&block)) {
                Some(last) => last.add(number, block),
                None => self.blocks.push(BlockBuilder::new(number, block, is_generated)),
            }
        }
    }

    /// How many row numbers the record takes.
    pub(crate) fn rows(&self) -> u64 {
        self.blocks.iter().map(|block| u64::from(block.rows())).sum()
    }

    /// Encodes the record, with rows that are numbered from `first_row`.
    pub(crate) fn checked(mut self, first_row: u64) -> Result<Checked> {
        self.schemas.sort_unstable_by_key(|schema| schema.key);
        self.schemas.dedup_by_key(|schema| schema.key);
        let blocks = self.blocks.into_iter().map(BlockBuilder::finish).collect::<Result<_>>()?;
        let body = DataRecord { first_row: Some(first_row), writes: self.writes, blocks }.encode()?;
        Ok(Checked { kind: Kind::Data, flags: 0, body, schemas: self.schemas, writers: Some(1) })
    }
}

impl BlockBuilder {
    fn new(write: u32, block: RowBlock, is_generated: bool) -> Self {
        let RowBlock { owner, schema_version, runs, columns, complete } = block;
        Self {
            owner,
            schema_version,
            complete,
            is_generated,
            shares: vec![Share { write, end: runs.last().map_or(0, |run| run.end) }],
            runs,
            columns: columns.into_iter().map(|(id, values)| (id, vec![values])).collect(),
            tables: HashSet::new(),
        }
    }

    fn rows(&self) -> u32 {
        self.runs.last().map_or(0, |run| run.end)
    }

    fn can_append(&mut self, block: &RowBlock) -> bool {
        let is_compatible = self.owner == block.owner
            && self.schema_version == block.schema_version
            && self.columns.iter().map(|(id, _)| id).eq(block.columns.iter().map(|(id, _)| id))
            && self.rows().checked_add(block.runs.last().map_or(0, |run| run.end)).is_some();
        if !is_compatible {
            return false;
        }
        if self.tables.is_empty() {
            self.tables.extend(self.runs.iter().map(|run| run.table));
        }
        self.continues_last_run(block) || !block.runs.iter().any(|run| self.tables.contains(&run.table))
    }

    /// Whether `block` has only later rows of this block's last table, as when a device writes row by row.
    fn continues_last_run(&self, block: &RowBlock) -> bool {
        let ([only], Some(last)) = (&block.runs[..], self.runs.last()) else { return false };
        let ends = self.columns.first().and_then(|(_, pieces)| ticks(pieces.last()?)?.last());
        let begins = block.columns.first().and_then(|(_, values)| ticks(values)?.first());
        only.table == last.table && ends.is_some() && ends < begins
    }

    fn add(&mut self, write: u32, block: RowBlock) {
        let before = self.rows();
        if self.continues_last_run(&block) {
            self.runs.pop();
        }
        self.tables.extend(block.runs.iter().map(|run| run.table));
        self.runs
            .extend(block.runs.iter().map(|run| BlockRun { end: before.saturating_add(run.end), ..*run }));
        let end = self.rows();
        match self.shares.last_mut().filter(|last| last.write == write) {
            Some(last) => last.end = end,
            None => self.shares.push(Share { write, end }),
        }
        for ((_, pieces), (_, values)) in self.columns.iter_mut().zip(block.columns) {
            pieces.push(values);
        }
    }

    fn finish(self) -> Result<SharedBlock> {
        let Self { owner, schema_version, runs, complete, is_generated, shares, .. } = self;
        let columns = self.columns.into_iter().map(|(id, pieces)| Ok((id, concat(&pieces)?)));
        let columns = columns.collect::<Result<_>>()?;
        Ok(SharedBlock {
            rows: RowBlock { owner, schema_version, runs, columns, complete },
            shares,
            is_generated,
        })
    }
}

fn concat(pieces: &[ArrayRef]) -> Result<ArrayRef> {
    if let [only] = pieces {
        return Ok(ArrayRef::clone(only));
    }
    let pieces: Vec<&dyn Array> = pieces.iter().map(AsRef::as_ref).collect();
    arrow_select::concat::concat(&pieces)
        .map_err(|e| Error::internal("cannot concatenate batched writes").caused_by(e))
}
