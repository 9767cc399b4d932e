//! Executes a scan of one owner: merges each group of inputs and builds the output batches.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, RecordBatchOptions, StringArray, new_null_array};
use arrow_buffer::ScalarBuffer;
use arrow_schema::{ArrowError, Schema, SchemaRef};
use model::{ColumnId, Error, Precision, Result, TableUid};
use parking_lot::Mutex;
use proto::size::batch_bytes;
use query::memory::{Reservation, SCAN_ROWS};
use query::source::{LatestRows, ScanColumn, ScanOrder, Summand, SummedBlocks};

use super::file_source::{AggregatedBlocks, DecodeLimit, FileSource};
use super::memtable_source::{MemtableSource, project};
use super::merge::{Merge, Source};
use super::merge_groups::{Inputs, MergeGroup, groups};
use super::plan::{BATCH_BYTES, BATCH_ROWS, ScanPlan, SourceRange};
use super::sort::{sort_blobs_by_time, sort_by_time};
use super::tag_columns::{TableBatch, TagColumns, tags_bytes};
use super::unordered_scan::{PendingBlock, TableValues, UnorderedScan};
use crate::arrays::value_array;
use crate::store::cache::CacheHits;
use crate::store::memtable::DisjointBlocks;
use crate::store::rows::{
    BatchBuilder, BatchLimit, KeyKind, MergedBatch, Projection, Rank, Run, Segment, SelectedTable, Selection,
    ticks_of,
};

/// Decoded batches that all inputs of a merge may buffer in total.
const INPUT_BATCHES: usize = 16;
/// Decoded bytes that all inputs of a merge may buffer in total.
const INPUT_BYTES: usize = 4 * BATCH_BYTES;
/// An input of a merge decodes at least this many rows at once.
const INPUT_ROWS_MIN: usize = 256;
/// The most tables whose names and tags an unordered scan loads. Each batch is charged for the whole name
/// dictionary, and a memtable may have a million tables.
const UNORDERED_TABLES_MAX: usize = 2 * BATCH_ROWS;
/// Rows sorted at once in a time-ordered scan.
const SORT_ROWS: u64 = 1 << 20;

/// Where an output column comes from.
#[derive(Clone, Copy, Debug)]
enum Origin {
    /// An index into the projection.
    Column(usize),
    /// An index into the tags.
    Tag(usize),
    Tbname,
    Null,
}

/// A running scan that produces batches on demand. Blocks on I/O.
#[derive(Debug)]
pub(crate) struct Scan {
    plan: ScanPlan,
    inputs: Inputs,
    groups: VecDeque<MergeGroup>,
    projection: Arc<Projection>,
    origins: Vec<Origin>,
    /// Index of the timestamp column in the projection, if rows must be sorted.
    ticks_at: Option<usize>,
    merge: Option<Merge>,
    unordered: UnorderedScan,
    /// Merged rows that do not have their tag columns yet.
    untagged: VecDeque<TableBatch>,
    sorted: VecDeque<RecordBatch>,
    /// Covers the batch being built, the inputs' decoded rows and the sort buffer.
    held: Reservation,
    /// The part of `held` for one batch; set with the first batch.
    batch_bytes: Option<usize>,
    /// The part of `held` for the inputs.
    input_bytes: usize,
    /// Rows that the limit still allows.
    remaining: usize,
    summing: Option<Summing>,
    latest: Option<Latest>,
}

/// The request and output for blocks that are returned as sums instead of rows.
#[derive(Debug)]
struct Summing {
    summands: Vec<Summand>,
    /// Only the newest values of each table are needed.
    newest: bool,
    blocks: Arc<Mutex<Vec<SummedBlocks>>>,
}

/// Last cache hits that are not emitted yet.
#[derive(Debug)]
struct Latest {
    hits: CacheHits,
    rows: Arc<Mutex<Vec<LatestRows>>>,
}

impl Scan {
    pub(crate) fn new(plan: ScanPlan, inputs: Inputs) -> Self {
        let mut projection = Projection::none(&plan.schema);
        let origins = plan
            .columns
            .iter()
            .map(|column| match column {
                ScanColumn::Tbname => Origin::Tbname,
                ScanColumn::Tag(id) => {
                    let at = plan.schema.tags.iter().position(|tag| tag.id == *id);
                    at.map_or(Origin::Null, Origin::Tag)
                }
                ScanColumn::Column(id) => match plan.schema.column_by_id(*id) {
                    Some((_, def)) => {
                        Origin::Column(projection.add(*id, def.data_type.arrow(inputs.precision)))
                    }
                    None => Origin::Null,
                },
            })
            .collect();
        let sorts = plan.order == ScanOrder::Time && !plan.tables.is_single();
        let ticks_at = sorts.then(|| projection.add(ColumnId::TIMESTAMP, timestamp_type(inputs.precision)));
        let mut groups = groups(&plan, &inputs);
        if sorts {
            groups = groups.into_iter().flat_map(|group| group.split(SORT_ROWS, &plan.tables)).collect();
        }
        let remaining = plan.limit.unwrap_or(usize::MAX);
        let projection = Arc::new(projection);
        let held = plan.memory.reservation(SCAN_ROWS);
        Self {
            plan,
            inputs,
            groups,
            projection,
            origins,
            ticks_at,
            merge: None,
            unordered: UnorderedScan::default(),
            untagged: VecDeque::new(),
            sorted: VecDeque::new(),
            held,
            batch_bytes: None,
            input_bytes: 0,
            remaining,
            summing: None,
            latest: None,
        }
    }

    pub(crate) fn schema(&self) -> SchemaRef {
        Arc::clone(&self.plan.output)
    }

    /// Sends blocks whose sums cover `summands` to `blocks` instead of returning their rows. With `newest`, a
    /// table's rows before such a block may be skipped.
    pub(crate) fn use_block_sums(
        &mut self,
        summands: &[Summand],
        newest: bool,
        blocks: Arc<Mutex<Vec<SummedBlocks>>>,
    ) {
        self.summing = Some(Summing { summands: summands.to_vec(), newest, blocks });
    }

    /// Sends last cache hits to `rows` before the first batch is returned.
    pub(crate) fn set_cached_rows(&mut self, hits: CacheHits, rows: Arc<Mutex<Vec<LatestRows>>>) {
        self.latest = Some(Latest { hits, rows });
    }

    /// Whether the scan reads at most `rows_max` rows, all from memory. May open the first merge to find out.
    pub(crate) fn can_run_inline(&mut self, rows_max: usize) -> bool {
        let latest = self.latest.as_ref().map_or(0, |latest| latest.hits.len());
        let rows = self.groups.iter().map(|group| group.memtable_rows).sum::<usize>() + latest;
        if rows > rows_max || self.groups.iter().skip(1).any(|group| !group.files.is_empty()) {
            return false;
        }
        let Some(group) = self.groups.front().filter(|group| !group.files.is_empty()).cloned() else {
            return true;
        };
        if self.ticks_at.is_some() || !group.files.iter().all(|file| file.is_open()) {
            return false;
        }
        // An error recurs and is reported when the group is read.
        let Ok(Some(sources)) = self.sources_if(&group, FileSource::has_cached_sums) else { return false };
        let room = (rows_max - rows) as u64;
        let remaining =
            sources.iter().try_fold(room, |room, source| room.checked_sub(source.cached_rows(room)?));
        self.merge = Some(Merge::new(sources, &self.projection));
        self.groups.pop_front();
        remaining.is_some()
    }

    /// Reserves memory for a finished batch until it is consumed. Returns `None` if the pool is full: the scan must
    /// then pause, and the batch is covered by the reservation made with the first batch. A scan can thus be
    /// rejected only at its start, and afterwards makes progress regardless of other queries.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<Option<Reservation>> {
        if self.batch_bytes.is_some() {
            return Ok(self.held.another(bytes).ok());
        }
        self.held.grow(bytes)?;
        let reservation = self.held.another(bytes)?;
        self.batch_bytes = Some(bytes);
        Ok(Some(reservation))
    }

    /// Grows the reservation for the inputs' decoded rows. Like [`Self::reserve`], it can fail only before the
    /// first batch.
    fn reserve_inputs(&mut self, bytes: usize) -> Result<()> {
        if bytes <= self.input_bytes {
            return Ok(());
        }
        match self.held.resize(self.batch_bytes.unwrap_or_default() + bytes) {
            Ok(()) => self.input_bytes = bytes,
            Err(error) if self.batch_bytes.is_none() => return Err(error),
            Err(_) => {}
        }
        Ok(())
    }

    /// Whether the scan is known to have no more batches.
    pub(crate) fn is_finished(&self) -> bool {
        let is_read = self.groups.is_empty() && self.merge.is_none() && self.unordered.is_finished();
        self.remaining == 0 || (is_read && self.untagged.is_empty() && self.sorted.is_empty())
    }

    /// The next batch, never an empty one; `None` at the end.
    pub(crate) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(latest) = self.latest.take() {
            self.emit_cached_rows(&latest)?;
        }
        while self.remaining > 0 {
            let batch = match self.ticks_at {
                None => self.next_merged()?,
                Some(ticks_at) => self.next_sorted(ticks_at)?,
            };
            let Some(batch) = batch else { return Ok(None) };
            let batch =
                if batch.num_rows() > self.remaining { batch.slice(0, self.remaining) } else { batch };
            self.remaining -= batch.num_rows();
            if batch.num_rows() > 0 {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    fn next_merged(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(rows) = self.untagged.pop_front() {
                return Ok(Some(self.attach_tags(&self.plan.output, &rows)?));
            }
            if let Some((rows, tag_columns)) = self.unordered.next(&self.projection, self.limit())? {
                return Ok(Some(self.record_batch(&self.plan.output, &rows, &tag_columns)?));
            }
            if self.merge.is_none() {
                let Some(group) = self.groups.pop_front() else { return Ok(None) };
                match self.unordered(&group) {
                    Some(rows) => self.unordered = rows,
                    None => self.merge = Some(Merge::new(self.sources(&group)?, &self.projection)),
                }
            }
            let Some(merged) = self.next_of_group()? else { continue };
            let rows = self.resolve_tables(merged, &self.plan.tables)?;
            self.untagged.extend(rows.split(&self.tags(), BATCH_BYTES));
        }
    }

    /// The next merged rows, without tags or sorting by time; `None` at the end.
    pub(crate) fn next_rows(&mut self) -> Result<Option<MergedBatch>> {
        loop {
            if self.merge.is_none() {
                let Some(group) = self.groups.pop_front() else { return Ok(None) };
                self.merge = Some(Merge::new(self.sources(&group)?, &self.projection));
            }
            if let Some(rows) = self.next_of_group()? {
                return Ok(Some(rows));
            }
        }
    }

    /// The next rows of the current merge; `None` once it has ended.
    fn next_of_group(&mut self) -> Result<Option<MergedBatch>> {
        let limit = self.limit();
        while let Some(merge) = &mut self.merge {
            let mut output = BatchBuilder::default();
            let more = merge.fill(&mut output, limit)?;
            let held_bytes = merge.held_bytes();
            if !more {
                self.merge = None;
            }
            self.reserve_inputs(held_bytes)?;
            if output.rows() > 0 {
                return output.finish(&self.projection).map(Some);
            }
        }
        Ok(None)
    }

    /// The size limit of the next batch.
    fn limit(&self) -> BatchLimit {
        BatchLimit { rows: BATCH_ROWS.min(self.remaining).max(1), bytes: BATCH_BYTES }
    }

    /// Sorts one group at a time. That suffices because groups are ordered by time.
    fn next_sorted(&mut self, ticks_at: usize) -> Result<Option<RecordBatch>> {
        while self.sorted.is_empty() {
            let Some(group) = self.groups.pop_front() else { return Ok(None) };
            let mut merge = Merge::new(self.sources(&group)?, &self.projection);
            let (mut batches, mut ticks): (Vec<RecordBatch>, Vec<ScalarBuffer<i64>>) =
                (Vec::new(), Vec::new());
            let (mut more, mut bytes) = (true, 0);
            while more {
                let mut output = BatchBuilder::default();
                more = merge.fill(&mut output, BatchLimit { rows: BATCH_ROWS, bytes: BATCH_BYTES })?;
                let merged = output.finish(&self.projection)?;
                for rows in self.resolve_tables(merged, &self.plan.tables)?.split(&self.tags(), BATCH_BYTES) {
                    let batch = self.attach_tags(&self.plan.output, &rows)?;
                    bytes += batch_bytes(&batch);
                    // Sorting needs three copies: the input, its concatenation and the output.
                    self.held
                        .resize(self.batch_bytes.unwrap_or_default() + merge.held_bytes() + 3 * bytes)?;
                    ticks.extend(rows.merged.columns.get(ticks_at).and_then(|array| ticks_of(array)));
                    batches.push(batch);
                }
            }
            // Keep about the size of the input batches.
            let batch_rows = batches.iter().map(RecordBatch::num_rows).max().unwrap_or(BATCH_ROWS);
            self.sorted = match self.plan.reads_blob() {
                true => sort_blobs_by_time(&batches, &ticks)?.into(),
                false => sort_by_time(&self.plan.output, &batches, &ticks, batch_rows.max(1))?.into(),
            };
            self.held.resize(self.batch_bytes.unwrap_or_default() + bytes)?;
        }
        Ok(self.sorted.pop_front())
    }

    /// Returns an unordered scan if the group needs no merge: it has only memtables with disjoint time ranges,
    /// nothing is deleted, and no order is required.
    fn unordered(&self, group: &MergeGroup) -> Option<UnorderedScan> {
        let is_unordered = self.plan.order == ScanOrder::Any
            && matches!(self.plan.tables, Selection::All(_))
            && self.projection.key == KeyKind::None;
        if !is_unordered || !group.files.is_empty() || !self.inputs.deletions.is_empty() {
            return None;
        }
        let (mut parts, mut times) = (VecDeque::new(), Vec::new());
        for (memtable, seq_end) in &group.memtables {
            times.push(memtable.summary(self.plan.owner)?.time);
            let DisjointBlocks { blocks, tables } =
                memtable.disjoint_blocks(self.plan.owner, *seq_end, group.time)?;
            let tag_columns = self.table_values(&tables)?;
            parts.extend(blocks.into_iter().map(|block| {
                let rank = Rank { generation: memtable.generation, seq: block.seq };
                let set = project(&block, &self.projection);
                let rows = Segment { start: 0, end: set.len, rows: Arc::new(set), rank };
                PendingBlock { rows, block, tag_columns: Arc::clone(&tag_columns) }
            }));
        }
        times.sort_by_key(|time| time.first);
        let follow = times.is_sorted_by(|one, next| one.last_inclusive < next.first);
        follow.then(|| UnorderedScan::new(parts))
    }

    /// Loads names and tags by table number, for each output column. Returns `None` if a table is hidden or the
    /// values would take more memory than the rows.
    fn table_values(&self, tables: &[Option<TableUid>]) -> Option<Arc<[Option<TableValues>]>> {
        if matches!(self.plan.tables, Selection::All(None)) {
            return Some(self.origins.iter().map(|_| None).collect());
        }
        let (tags, uids): (_, Vec<TableUid>) = (self.tags(), tables.iter().copied().flatten().collect());
        if uids.len() > UNORDERED_TABLES_MAX {
            return None;
        }
        let found = self.plan.tables.lookup(&uids, !tags.is_empty());
        let found: Vec<SelectedTable> = found.into_iter().collect::<Option<_>>()?;
        let width = |table: &SelectedTable| table.name.len().max(tags_bytes(table, &tags));
        if found.iter().any(|table| width(table) > BATCH_BYTES / BATCH_ROWS) {
            return None;
        }
        let mut found = found.iter();
        let tables: Vec<Option<&SelectedTable>> =
            tables.iter().map(|table| table.and_then(|_| found.next())).collect();
        let tag_columns =
            self.origins.iter().zip(self.plan.output.fields()).map(|(origin, field)| match origin {
                Origin::Tag(at) => {
                    let values = tables.iter().map(|table| table.and_then(|table| table.tags.get(*at)));
                    Some(TableValues::Tags(value_array(field.data_type(), values)))
                }
                Origin::Tbname => {
                    let names = tables.iter().map(|table| table.map_or("", |table| &*table.name));
                    Some(TableValues::Names(Arc::new(StringArray::from_iter_values(names))))
                }
                Origin::Column(_) | Origin::Null => None,
            });
        Some(tag_columns.collect())
    }

    fn sources(&self, group: &MergeGroup) -> Result<Vec<Source>> {
        Ok(self.sources_if(group, |_| true)?.unwrap_or_default())
    }

    /// Opens the group's sources. Returns `None`, without side effects, if block sums apply but `may_sum` rejects
    /// them.
    fn sources_if(
        &self,
        group: &MergeGroup,
        may_sum: impl Fn(&FileSource) -> bool,
    ) -> Result<Option<Vec<Source>>> {
        let range = SourceRange {
            owner: self.plan.owner,
            time: group.time,
            selection: self.plan.tables.clone(),
            projection: Arc::clone(&self.projection),
            deletions: Arc::clone(&self.inputs.deletions),
        };
        let count = group.files.len() + group.memtables.len();
        let input_rows = (BATCH_ROWS * INPUT_BATCHES / count.max(1)).clamp(INPUT_ROWS_MIN, BATCH_ROWS);
        let input_rows = input_rows.min(self.remaining.max(INPUT_ROWS_MIN));
        let chunk = DecodeLimit { rows: input_rows, bytes: (INPUT_BYTES / count.max(1)).min(BATCH_BYTES) };
        let mut sources = Vec::with_capacity(count);
        for file in &group.files {
            let Some(mut source) = FileSource::open(file, range.clone(), count == 1, chunk)? else {
                continue;
            };
            if let Some(summing) = self.summing.as_ref().filter(|_| count == 1)
                && let Some(bytes) = source.summing_bytes()?
                // If memory is short, read the rows instead.
                && let Ok(held) = self.held.another(bytes)
            {
                if !may_sum(&source) {
                    return Ok(None);
                }
                let blocks = source.take_summed(&summing.summands, summing.newest)?;
                summing.blocks.lock().extend(self.summed(blocks, held)?);
            }
            source.enable_page_cache();
            if count == 1 {
                source.push_down_filters(&self.plan.filters);
            }
            sources.push(Source::File(Box::new(source)));
        }
        for (memtable, seq_end) in &group.memtables {
            sources.push(Source::Mem(MemtableSource::new(Arc::clone(memtable), *seq_end, range.clone())));
        }
        Ok(Some(sources))
    }

    /// Adds names and tags to blocks.
    fn summed(&self, mut blocks: AggregatedBlocks, held: Reservation) -> Result<Option<SummedBlocks>> {
        let count = blocks.tables.len();
        if count == 0 {
            return Ok(None);
        }
        let runs = blocks.tables.iter().zip(1..).map(|(table, end)| Run { table: *table, end }).collect();
        let nulls = self.projection.columns.iter().map(|c| new_null_array(&c.data_type, count));
        let merged = MergedBatch { columns: nulls.collect(), runs, rows: count };
        // A block has no single timestamp, so the schema must be nullable.
        let rows = self.resolve_tables(merged, &self.plan.tables)?;
        let tag_columns = self.attach_tags(&self.nullable(), &rows)?;
        if tag_columns.num_rows() < count {
            // Drop the blocks of tables that were not found.
            let known: BTreeSet<TableUid> = rows.merged.runs.iter().map(|run| run.table).collect();
            blocks.retain(|table| known.contains(&table));
        }
        let AggregatedBlocks { rows, times, sums, .. } = blocks;
        Ok(Some(SummedBlocks { labels: tag_columns, rows, times, sums, held }))
    }

    /// Emits the last cache hits with their names and tags.
    fn emit_cached_rows(&self, Latest { hits, rows }: &Latest) -> Result<()> {
        let schema = self.nullable();
        for start in (0..hits.len()).step_by(BATCH_ROWS) {
            let merged = hits.rows(start..hits.len().min(start + BATCH_ROWS), &self.projection)?;
            let batch = self.attach_tags(&schema, &self.resolve_tables(merged, &hits.tables)?)?;
            let held = self.held.another(batch_bytes(&batch))?;
            rows.lock().push(LatestRows { rows: batch, held });
        }
        Ok(())
    }

    /// The output schema with all columns nullable.
    fn nullable(&self) -> SchemaRef {
        let fields = self.plan.output.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// Adds names and tags.
    fn attach_tags(&self, schema: &SchemaRef, rows: &TableBatch) -> Result<RecordBatch> {
        let TableBatch { merged, tables } = rows;
        let of_runs = self.reads_tags().then(|| TagColumns::new(tables, &merged.runs));
        let tag_columns =
            self.origins.iter().zip(schema.fields()).map(|(origin, field)| match (origin, &of_runs) {
                (Origin::Tag(at), Some(tag_columns)) => tag_columns.tag(*at, field.data_type()).map(Some),
                (Origin::Tbname, Some(tag_columns)) => tag_columns.tbname().map(Some),
                _ => Ok(None),
            });
        let tag_columns: Vec<_> = tag_columns.collect::<Result<_, ArrowError>>().map_err(tag_error)?;
        self.record_batch(schema, merged, &tag_columns)
    }

    /// Combines data columns with `tag_columns`, which is indexed by output column.
    fn record_batch(
        &self,
        schema: &SchemaRef,
        rows: &MergedBatch,
        tag_columns: &[Option<ArrayRef>],
    ) -> Result<RecordBatch> {
        let columns =
            self.origins.iter().zip(tag_columns).zip(schema.fields()).map(|((origin, tag_column), field)| {
                let column = match origin {
                    Origin::Column(at) => rows.columns.get(*at),
                    _ => tag_column.as_ref(),
                };
                column.cloned().unwrap_or_else(|| new_null_array(field.data_type(), rows.rows))
            });
        let options = RecordBatchOptions::new().with_row_count(Some(rows.rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect(), &options);
        batch.map_err(|e| Error::internal("scan batch does not match the output schema").caused_by(e))
    }

    fn reads_tags(&self) -> bool {
        self.origins.iter().any(|origin| matches!(origin, Origin::Tag(_) | Origin::Tbname))
    }

    /// Indexes of the tags that are read.
    fn tags(&self) -> Vec<usize> {
        let places = self.origins.iter().filter_map(|origin| match origin {
            Origin::Tag(at) => Some(*at),
            _ => None,
        });
        places.collect()
    }

    /// Looks up the table of each run, and drops the rows of tables that are not in the directory.
    fn resolve_tables(&self, merged: MergedBatch, tables: &Selection) -> Result<TableBatch> {
        if !self.reads_tags() && !matches!(tables, Selection::All(Some(_))) {
            return Ok(TableBatch { merged, tables: Vec::new() });
        }
        let uids: Vec<TableUid> = merged.runs.iter().map(|run| run.table).collect();
        let found: Vec<Option<SelectedTable>> = tables.lookup(&uids, !self.tags().is_empty());
        let unknown: BTreeSet<TableUid> = merged
            .runs
            .iter()
            .zip(&found)
            .filter(|(_, table)| table.is_none())
            .map(|(run, _)| run.table)
            .collect();
        let merged = merged.retain(|table| !unknown.contains(&table))?;
        Ok(TableBatch { merged, tables: found.into_iter().flatten().collect() })
    }
}

fn tag_error(error: ArrowError) -> Error {
    Error::internal("cannot build the tag columns of a scan").caused_by(error)
}

fn timestamp_type(precision: Precision) -> arrow_schema::DataType {
    model::DataType::Timestamp.arrow(precision)
}
