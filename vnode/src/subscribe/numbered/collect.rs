//! Applies a topic to numbered rows. Consecutive blocks with the same columns are concatenated first, so that small
//! records share one evaluation.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{Array, ArrayRef};
use bytes::Bytes;
use model::{ColumnId, Error, Result, SchemaVersion, TableUid, invariant};
use proto::size::rows_bytes;
use query::source::ScanColumn;
use store::{BlockRun, RowBlock};

use super::search::Span;
use super::{NumberedBlock, RowRequest};
use crate::record::{BlockHeader, DataHeader, TopicMeta};
use crate::subscribe::blocks::RunSelection;
use crate::subscribe::compiled::{QueryTopic, Source};
use crate::subscribe::evaluate::Evaluator;
use crate::subscribe::rows::{self, RunTable};
use crate::subscribe::{Block, BlockSchema, Tables, Values};

/// Bounds a batch, whatever was requested.
const BYTES_MAX: usize = 16 << 20;
/// Bounds one evaluation, whose output can be much larger than its input.
const CHUNK_ROWS_MAX: usize = 8_192;
/// Once a row was hidden, this much is evaluated at a time even if the batch has less room.
const CHUNK_ROWS_MIN: usize = 1_024;
const CHUNK_BYTES_MIN: usize = 64 << 10;
/// The number and the receive time.
const ROW_OVERHEAD_BYTES: usize = 16;

/// Builds the blocks of one batch.
pub(super) struct Collector<'a> {
    evaluator: Evaluator<'a>,
    chunk: Option<Chunk>,
    blocks: Vec<NumberedBlock>,
    rows_left: usize,
    bytes_left: usize,
    has_hidden_rows: bool,
}

/// Rows with the same columns that are not evaluated yet.
struct Chunk {
    owner: TableUid,
    schema_version: SchemaVersion,
    stored_columns: Vec<ColumnId>,
    /// Of the output.
    schema: Arc<BlockSchema>,
    /// The pieces of each column that the topic reads.
    columns: Vec<(ColumnId, Vec<ArrayRef>)>,
    runs: Vec<BlockRun>,
    /// The table of each run as of its record. Empty if the topic needs no tags.
    tables: Vec<Option<RunTable>>,
    numbers: Vec<u64>,
    received_ns: Vec<i64>,
    bytes: usize,
}

impl<'a> Collector<'a> {
    pub(super) fn new(evaluator: Evaluator<'a>, request: RowRequest) -> Self {
        let (rows_left, bytes_left) = (request.rows_max.max(1), request.bytes_max.clamp(1, BYTES_MAX));
        Self { evaluator, chunk: None, blocks: Vec::new(), rows_left, bytes_left, has_hidden_rows: false }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.rows_left == 0 || self.bytes_left == 0
    }

    /// Takes a record's rows from the number `from` on, until the batch is full. Returns the number after the last one.
    pub(super) fn add(&mut self, span: Span, header: &DataHeader, body: &Bytes, from: u64) -> Result<u64> {
        let mut first = span.first;
        for block in &header.blocks {
            let end = first.saturating_add(block.row_count().into());
            if end > from && self.reads(block) {
                let start = usize::try_from(from.saturating_sub(first)).unwrap_or(usize::MAX);
                let reached = self.add_block(Span { first, next: end, ..span }, block, body, start)?;
                if reached < end {
                    return Ok(reached);
                }
            }
            first = end;
        }
        Ok(span.next)
    }

    pub(super) fn finish(mut self) -> Result<Vec<NumberedBlock>> {
        self.evaluate()?;
        self.evaluator.state.read().tables.check()?;
        Ok(self.blocks)
    }

    fn reads(&self, block: &BlockHeader) -> bool {
        let topic = self.evaluator.topic;
        let reads_table = || match &topic.source {
            Source::Query(query) => block.runs.iter().any(|run| query.reads(run.table)),
            Source::Stable { .. } | Source::Database => true,
        };
        topic.meta != TopicMeta::Only && self.evaluator.reads_owner(block.owner) && reads_table()
    }

    /// `span` has the numbers of this block alone. Starts at its row `start`.
    fn add_block(&mut self, span: Span, header: &BlockHeader, body: &Bytes, mut start: usize) -> Result<u64> {
        if self.chunk.as_ref().is_some_and(|chunk| !chunk.has_columns_of(header)) {
            self.evaluate()?;
        }
        let (topic, state) = (self.evaluator.topic, self.evaluator.state);
        let block = header.rows_of(body, |id| match &topic.source {
            Source::Query(query) => query.topic.required().contains(&ScanColumn::Column(id)),
            Source::Stable { .. } | Source::Database => true,
        })?;
        let needs_tags = matches!(topic.source, Source::Query(_) | Source::Stable { filter: Some(_), .. });
        let count = header.row_count() as usize;
        let bytes: usize = block.columns.iter().map(|(_, column)| rows_bytes(column, 0..count)).sum();
        let row_bytes = bytes / count.max(1) + ROW_OVERHEAD_BYTES;
        while start < count && !self.is_full() {
            let mut chunk = match self.chunk.take() {
                Some(chunk) => chunk,
                None => self.new_chunk(header, &block)?,
            };
            let room = self.room(&chunk, row_bytes);
            let end = count.min(start + room);
            let runs_before = chunk.runs.len();
            chunk.push(&block, start..end, span, row_bytes);
            if needs_tags {
                let uids = Vec::from_iter(chunk.runs.iter().skip(runs_before).map(|run| run.table));
                chunk.tables.extend(rows::live_tables_at(&state.read(), span.version, &uids));
            }
            self.chunk = Some(chunk);
            if end - start == room {
                self.evaluate()?;
            }
            start = end;
        }
        Ok(span.first.saturating_add(start as u64))
    }

    /// How many more rows `chunk` takes before it is evaluated. At least one.
    fn room(&self, chunk: &Chunk, row_bytes: usize) -> usize {
        let (rows_min, bytes_min) =
            if self.has_hidden_rows { (CHUNK_ROWS_MIN, CHUNK_BYTES_MIN) } else { (1, 1) };
        let rows = self.rows_left.clamp(rows_min, CHUNK_ROWS_MAX).saturating_sub(chunk.numbers.len());
        let bytes = self.bytes_left.max(bytes_min).saturating_sub(chunk.bytes);
        rows.min(bytes.div_ceil(row_bytes)).max(1)
    }

    fn new_chunk(&mut self, header: &BlockHeader, block: &RowBlock) -> Result<Chunk> {
        let topic = self.evaluator.topic;
        let schema = match &topic.source {
            Source::Query(query) => Arc::clone(&query.schema),
            Source::Stable { .. } | Source::Database => self.evaluator.block_schema(header)?,
        };
        Ok(Chunk {
            owner: header.owner,
            schema_version: header.schema_version,
            stored_columns: header.columns.clone(),
            schema,
            columns: block.columns.iter().map(|(id, _)| (*id, Vec::new())).collect(),
            runs: Vec::new(),
            tables: Vec::new(),
            numbers: Vec::new(),
            received_ns: Vec::new(),
            bytes: 0,
        })
    }

    /// Moves the visible rows of the chunk to the batch.
    fn evaluate(&mut self) -> Result<()> {
        let Some(mut chunk) = self.chunk.take() else { return Ok(()) };
        let (block, count) = (chunk.take_block()?, chunk.numbers.len());
        let rows = match &self.evaluator.topic.source {
            Source::Query(query) => chunk.select(&self.evaluator, query, &block)?,
            Source::Stable { .. } | Source::Database => chunk.filter_tables(&self.evaluator, &block)?,
        };
        let Chunk { numbers, received_ns, .. } = chunk;
        self.has_hidden_rows |= numbers.len() < count;
        if let Some(rows) = rows {
            let bytes = rows.bytes() + rows.tables.names.len() + numbers.len() * ROW_OVERHEAD_BYTES;
            self.rows_left = self.rows_left.saturating_sub(numbers.len());
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            self.blocks.push(NumberedBlock { rows, numbers, received_ns });
        }
        Ok(())
    }
}

impl Chunk {
    fn has_columns_of(&self, header: &BlockHeader) -> bool {
        (self.owner, self.schema_version, &self.stored_columns)
            == (header.owner, header.schema_version, &header.columns)
    }

    /// Appends `rows` of a block whose numbers are `span`.
    fn push(&mut self, block: &RowBlock, rows: Range<usize>, span: Span, row_bytes: usize) {
        for ((_, pieces), (_, column)) in self.columns.iter_mut().zip(&block.columns) {
            let is_whole = rows.len() == column.len();
            pieces.push(if is_whole { Arc::clone(column) } else { column.slice(rows.start, rows.len()) });
        }
        let passed = block.runs.partition_point(|run| run.end as usize <= rows.start);
        for run in block.runs.iter().skip(passed) {
            let end = rows.end.min(run.end as usize);
            let end_in_chunk = u32::try_from(self.numbers.len() + end - rows.start).unwrap_or(u32::MAX);
            self.runs.push(BlockRun { table: run.table, end: end_in_chunk });
            if end == rows.end {
                break;
            }
        }
        self.bytes += rows.len() * row_bytes;
        self.received_ns.extend(std::iter::repeat_n(span.received_ns, rows.len()));
        self.numbers.extend(rows.map(|row| span.first.saturating_add(row as u64)));
    }

    /// All rows as one block. Unlike a stored one, it may have several runs of a table.
    fn take_block(&mut self) -> Result<RowBlock> {
        let concat = |(id, pieces): (ColumnId, Vec<ArrayRef>)| {
            let pieces: Vec<&dyn Array> = pieces.iter().map(AsRef::as_ref).collect();
            let column = arrow_select::concat::concat(&pieces);
            let column =
                column.map_err(|e| Error::internal("cannot concatenate the rows of a topic").caused_by(e));
            column.map(|column| (id, column))
        };
        Ok(RowBlock {
            owner: self.owner,
            schema_version: self.schema_version,
            runs: std::mem::take(&mut self.runs),
            columns: std::mem::take(&mut self.columns).into_iter().map(concat).collect::<Result<_>>()?,
            complete: false,
        })
    }

    /// Runs a topic's query, and keeps the numbers of its output.
    fn select(
        &mut self,
        evaluator: &Evaluator<'_>,
        query: &QueryTopic,
        block: &RowBlock,
    ) -> Result<Option<Block>> {
        let runs = run_rows(block).zip(&self.tables);
        let read = runs.filter(|((uid, _), table)| table.is_some() && query.reads(*uid));
        let read: Vec<_> = read.map(|((_, rows), _)| rows).collect();
        self.keep(read.into_iter().flatten().map(|row| row as usize))?;
        if self.numbers.is_empty() {
            return Ok(None);
        }
        let input = rows::query_input(&query.topic, block, &self.tables, |uid| query.reads(uid))?;
        let (batch, positions) = evaluator
            .topic
            .failures
            .record(|failures| query.topic.evaluate_with_positions(&input, failures))?;
        self.keep(positions.into_iter())?;
        let values = Values::Columns(batch.columns().to_vec());
        let rows = Block { tables: Tables::default(), schema: Arc::clone(&self.schema), values };
        Ok((!self.numbers.is_empty()).then_some(rows))
    }

    /// Keeps the rows of the tables that still exist and match the topic's filter, and their numbers.
    fn filter_tables(&mut self, evaluator: &Evaluator<'_>, block: &RowBlock) -> Result<Option<Block>> {
        let passes = match &evaluator.topic.source {
            Source::Stable { stable, filter: Some(_) } => Some(evaluator.passes(*stable, &self.tables)?),
            _ => None,
        };
        invariant::ensure(
            passes.as_ref().is_none_or(|passes| passes.len() == block.runs.len()),
            "a filter has a result for each run",
        )?;
        let (mut selection, mut shown) = (RunSelection::default(), Vec::new());
        {
            let state = evaluator.state.read();
            for (at, (uid, rows)) in run_rows(block).enumerate() {
                let is_shown = passes.as_ref().is_none_or(|passes| passes.get(at) == Some(&true));
                if let Some(name) = state.tables.name(uid).filter(|_| is_shown && state.tables.exists(uid)) {
                    selection.add(name, rows.start, rows.end - rows.start);
                    shown.push(rows);
                }
            }
        }
        self.keep(shown.into_iter().flatten().map(|row| row as usize))?;
        if selection.is_empty() {
            Ok(None)
        } else {
            selection.select(block, Arc::clone(&self.schema)).map(Some)
        }
    }

    /// Keeps the numbers and times at `positions`, which ascend.
    fn keep(&mut self, positions: impl Iterator<Item = usize>) -> Result<()> {
        let (count, mut kept) = (self.numbers.len(), 0);
        for at in positions {
            invariant::ensure(at < count, "each row has a number")?;
            self.numbers.swap(kept, at);
            self.received_ns.swap(kept, at);
            kept += 1;
        }
        self.numbers.truncate(kept);
        self.received_ns.truncate(kept);
        if kept < count {
            self.numbers.shrink_to_fit();
            self.received_ns.shrink_to_fit();
        }
        Ok(())
    }
}

/// The table and the rows of each run.
fn run_rows(block: &RowBlock) -> impl Iterator<Item = (TableUid, Range<u32>)> {
    let starts = std::iter::once(0).chain(block.runs.iter().map(|run| run.end));
    block.runs.iter().zip(starts).map(|(run, start)| (run.table, start..run.end))
}
