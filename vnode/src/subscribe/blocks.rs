//! Selects the rows of a write for database and super table topics. A block is passed on as it is stored in the WAL if
//! all its tables are shown. Otherwise it is decoded and filtered.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use model::{ColumnId, Error, Result, TableUid, Version, invariant};
use store::RowBlock;

use super::compiled::Source;
use super::evaluate::Evaluator;
use super::{Block, BlockSchema, Tables, Values, rows};
use crate::record::BlockHeader;

impl Evaluator<'_> {
    /// The runs of a block that the topic shows: first those of tables that the write created, and then the others.
    pub(super) fn parts(
        &self,
        version: Version,
        header: &BlockHeader,
        created: &HashSet<TableUid>,
        has_skipped_rows: &mut bool,
    ) -> Result<[RunSelection; 2]> {
        let passes = match &self.topic.source {
            Source::Stable { stable, filter: Some(_) } => {
                let uids: Vec<_> = header.runs.iter().map(|run| run.table).collect();
                Some(self.passes(*stable, &rows::live_tables_at(&self.state.read(), version, &uids))?)
            }
            // Every table matches, so no tags are needed.
            _ => None,
        };
        invariant::ensure(
            passes.as_ref().is_none_or(|passes| passes.len() == header.runs.len()),
            "a filter has a result for each run",
        )?;
        let (mut new, mut existing) = (RunSelection::default(), RunSelection::default());
        let mut start = 0;
        let state = self.state.read();
        for (at, run) in header.runs.iter().enumerate() {
            let rows = run.end.saturating_sub(start);
            match state.tables.name(run.table).filter(|_| state.tables.exists(run.table)) {
                None => *has_skipped_rows = true,
                Some(name) if passes.as_ref().is_none_or(|passes| passes.get(at) == Some(&true)) => {
                    let part = if created.contains(&run.table) { &mut new } else { &mut existing };
                    part.add(name, start, rows);
                }
                Some(_) => {}
            }
            start = run.end;
        }
        Ok([new, existing])
    }

    /// The selected runs of a block, with all columns. The block is not decoded if all its runs are selected.
    pub(super) fn rows_of(
        &mut self,
        part: RunSelection,
        header: &BlockHeader,
        body: &Bytes,
    ) -> Result<Option<Block>> {
        if part.is_empty() {
            return Ok(None);
        }
        let schema = self.block_schema(header)?;
        let whole = header.frame(body).filter(|_| part.rows == header.row_count());
        let Some(bytes) = whole else {
            let block = header.rows(body)?;
            self.counters.decoded(block.columns.len());
            return part.select(&block, schema).map(Some);
        };
        let values = Values::Frame { bytes, rows: usize::try_from(part.rows).unwrap_or(usize::MAX) };
        Ok(Some(Block { tables: part.tables, schema, values }))
    }

    /// Names and types of a write's columns, as they were when it was written.
    pub(super) fn block_schema(&mut self, block: &BlockHeader) -> Result<Arc<BlockSchema>> {
        let key = (block.owner, block.schema_version, block.columns.clone());
        if let Some(known) = self.block_schemas.get(&key) {
            return Ok(Arc::clone(known));
        }
        let state = self.state.read();
        let column = |id: &ColumnId| {
            let column = state.column_at(block.owner, block.schema_version, *id)?;
            Some((column.name.clone(), column.data_type))
        };
        let columns = key.2.iter().map(column).collect::<Option<Vec<_>>>();
        let columns = columns.ok_or_else(|| {
            Error::internal(format!("WAL record refers to an unknown column: owner={}", block.owner))
        })?;
        let stable = state.stable_info(block.owner).map(|stable| stable.name.clone());
        let block_schema = Arc::new(BlockSchema { columns, stable });
        self.block_schemas.insert(key, Arc::clone(&block_schema));
        Ok(block_schema)
    }
}

/// Selected runs of one block.
#[derive(Debug, Default)]
pub(super) struct RunSelection {
    tables: Tables,
    /// The start and length of each range of rows. Adjacent runs are merged.
    ranges: Vec<(usize, usize)>,
    rows: u32,
}

impl RunSelection {
    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Takes these runs from a decoded block, with all columns.
    pub(super) fn select(self, block: &RowBlock, schema: Arc<BlockSchema>) -> Result<Block> {
        let columns = block.columns.iter().map(|(_, column)| rows::concat_ranges(column, &self.ranges));
        let values = Values::Columns(columns.collect::<Result<_>>()?);
        Ok(Block { tables: self.tables, schema, values })
    }

    pub(super) fn add(&mut self, table: &str, start: u32, rows: u32) {
        self.tables.push(table, rows);
        self.rows = self.rows.saturating_add(rows);
        let narrow = |rows: u32| usize::try_from(rows).unwrap_or(usize::MAX);
        let (start, len) = (narrow(start), narrow(rows));
        match self.ranges.last_mut() {
            Some((first, previous_len)) if *first + *previous_len == start => *previous_len += len,
            _ => self.ranges.push((start, len)),
        }
    }
}
