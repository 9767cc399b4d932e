//! The rows of a snapshot, ordered by owner, table, time and key. They are evaluated like the rows of a WAL record.
//!
//! An order by table reads all files of an owner at once, and the block cache cannot hold a part of each of thousands. So a
//! super table with remote files is read in periods, each of which ends with a remote time bucket.

use std::ops::Range;
use std::sync::Arc;

use model::invariant::Invariant as _;
use model::{ColumnDef, Precision, Result, TableSchema, TableUid};
use proto::keys::RowKeys;
use query::source::{ScanColumn, TimeRange};
use store::cold::ColdTier;
use store::conversion::convert_or_null;
use store::{BlockRun, BlockScan, RowBlock, StoreSnapshot};

use super::view::{MESSAGE_BYTES_MAX, View, after};
use crate::propose::ticks;
use crate::record::{RowPosition, SnapshotCursor, TopicMeta};
use crate::state::VnodeState;
use crate::subscribe::batch_builder::BatchBuilder;
use crate::subscribe::blocks::RunSelection;
use crate::subscribe::compiled::Source;
use crate::subscribe::evaluate::{TopicOutput, WriteOutput};
use crate::subscribe::{Batch, BlockSchema, rows};

/// The most tables in one scan.
const SCAN_TABLES_MAX: usize = 4_096;
/// A message that has rows is sent after this many were scanned for it, so that a selective filter makes progress.
const SCANNED_ROWS_MAX: usize = 1 << 20;

/// Builds the messages with rows.
pub(super) struct Rows {
    store: StoreSnapshot,
    /// The owner and the table at which the next scan begins.
    next: (TableUid, TableUid),
    /// The times that are read of that owner. Its end is chosen at the first table.
    period: TimeRange,
    /// The last row that was looked at.
    last: Option<RowPosition>,
    /// The period of `last`.
    last_period: TimeRange,
    scan: Option<Scan>,
    /// The previous scan's columns. Normal tables often have equal ones, and then share them.
    block_schema: Option<Arc<BlockSchema>>,
    draft: Draft,
}

/// A scan of some tables of one owner.
struct Scan {
    blocks: BlockScan,
    block_schema: Arc<BlockSchema>,
    is_composite: bool,
    /// Set if columns have changed their type since the snapshot's version. The scan reads the new types.
    is_retyped: bool,
    /// The current block, and its first row that is not taken yet.
    block: Option<(RowBlock, usize)>,
}

/// The message being built.
#[derive(Default)]
struct Draft {
    builder: BatchBuilder,
    rows: usize,
    bytes: usize,
    scanned: usize,
}

impl Rows {
    /// `None` if no row follows `cursor`.
    pub(super) fn after(view: &View, store: StoreSnapshot, cursor: &SnapshotCursor) -> Option<Self> {
        let (last, period) = match cursor {
            _ if view.topic.meta == TopicMeta::Only => return None,
            SnapshotCursor::End => return None,
            SnapshotCursor::Row(last) => (Some(last.clone()), TimeRange::ALL),
            SnapshotCursor::RowInPeriod { row, first, last_inclusive } => {
                (Some(row.clone()), TimeRange { first: *first, last_inclusive: *last_inclusive })
            }
            SnapshotCursor::Start | SnapshotCursor::Stable(_) | SnapshotCursor::Table(_) => {
                (None, TimeRange::ALL)
            }
        };
        let next = last.as_ref().map_or((TableUid(0), TableUid(0)), |last| (last.owner, last.table));
        Some(Self {
            store,
            next,
            period,
            last,
            last_period: period,
            scan: None,
            block_schema: None,
            draft: Draft::default(),
        })
    }

    /// The tier in whose pool the next step must run, if it reads remote files.
    pub(super) fn tier(&self) -> Option<&Arc<ColdTier>> {
        self.scan.as_ref()?.blocks.tier()
    }

    /// Adds at most one scan batch. Returns false once there are no more rows. Blocks on I/O.
    pub(super) fn step(&mut self, view: &View) -> Result<bool> {
        let Some(scan) = &mut self.scan else { return self.open_scan(view) };
        let is_composite = scan.is_composite;
        let Some((block, start)) = scan.block.take() else {
            match scan.blocks.next_block()? {
                Some(mut block) => {
                    if scan.is_retyped {
                        restore_types(&mut block, &scan.block_schema, self.store.precision)?;
                    }
                    for row in 0..block.rows() {
                        if self.last_period != self.period
                            || Some(position(&block, row, is_composite)?) > self.last
                        {
                            scan.block = Some((block, row));
                            break;
                        }
                    }
                }
                None => self.scan = None,
            }
            return Ok(true);
        };
        // Slices grow while a filter drops their rows.
        let Draft { rows, scanned, .. } = self.draft;
        let wanted = view.message_items().saturating_sub(rows).max(scanned.saturating_sub(rows)).max(1);
        let end = start.saturating_add(wanted).min(block.rows());
        let write = evaluate(view, &slice(&block, start..end)?, &scan.block_schema)?;
        self.last = Some(position(&block, end - 1, is_composite)?);
        self.last_period = self.period;
        scan.block = (end < block.rows()).then_some((block, end));
        self.draft.scanned += end - start;
        if write.rows() > 0 {
            self.draft.rows += write.rows();
            self.draft.bytes += write.bytes();
            self.draft.builder.add(view.request.options, view.version, TopicOutput::Writes(vec![write]));
        }
        Ok(true)
    }

    pub(super) fn is_full(&self, view: &View) -> bool {
        let Draft { rows, bytes, scanned, .. } = self.draft;
        rows >= view.message_items()
            || bytes >= MESSAGE_BYTES_MAX
            || (rows > 0 && scanned >= SCANNED_ROWS_MAX)
    }

    /// Takes the rows so far as a message, unless there are none.
    pub(super) fn take(&mut self, view: &View) -> Result<Option<Batch>> {
        let Draft { builder, .. } = std::mem::take(&mut self.draft);
        if builder.is_empty() {
            return Ok(None);
        }
        let batch =
            builder.finish(&view.topic, view.request.options, view.state(), view.version, view.range())?;
        Ok(Some(Batch { snapshot: self.cursor(), ..batch }))
    }

    fn cursor(&self) -> Option<SnapshotCursor> {
        let row = self.last.clone()?;
        if self.last_period == TimeRange::ALL {
            return Some(SnapshotCursor::Row(row));
        }
        let TimeRange { first, last_inclusive } = self.last_period;
        Some(SnapshotCursor::RowInPeriod { row, first, last_inclusive })
    }

    /// Moves on to the next tables, and opens a scan if the topic shows any of them. Returns false after the last owner.
    fn open_scan(&mut self, view: &View) -> Result<bool> {
        let state = view.state().read();
        let Some(owner) = owner_from(view, &state, self.next.0) else { return Ok(false) };
        if owner != self.next.0 {
            (self.next, self.period) = ((owner, TableUid(0)), TimeRange::ALL);
        }
        let mut uids = tables_from(view, &state, owner, self.next.1);
        // A single table reads one file after the other anyway.
        if self.next.1 == TableUid(0)
            && uids.len() > 1
            && let Some(end) = self.store.end_of_remote_bucket(owner, self.period.first)
        {
            self.period.last_inclusive = end;
        }
        // The group never gets a row that is left out here, so only a trusted clock may hide any.
        let replica = &view.shared.replica;
        let cut_offs =
            state.cut_offs(&replica.database().options, owner, None, replica.clock.expiry_now_ns());
        let mut time = TimeRange { first: cut_offs.earliest().max(self.period.first), ..self.period };
        // A table that is resumed in the middle needs its own time range.
        if self.last_period == self.period
            && let Some(last) = self.last.as_ref().filter(|last| uids.first() == Some(&last.table))
        {
            uids.truncate(1);
            time.first = time.first.max(last.tick);
        }
        let (Some(schema), Some(last_table)) = (schema_of(view, &state, owner), uids.last()) else {
            (self.next, self.period) = match self.period.last_inclusive.checked_add(1) {
                Some(first) => ((owner, TableUid(0)), TimeRange { first, ..TimeRange::ALL }),
                None => ((after(owner), TableUid(0)), TimeRange::ALL),
            };
            return Ok(true);
        };
        self.next = (owner, after(*last_table));
        let stable = state.stable_info(owner).map(|stable| stable.name.clone());
        let tables = rows::live_tables_at(&state, view.version, &uids);
        let retyped = state.current_schema(owner).and_then(|current| with_types_of(&schema, current));
        drop(state);

        let shown = uids.into_iter().zip(view.shows(&tables)?);
        let uids: Vec<TableUid> = shown.filter_map(|(uid, is_shown)| is_shown.then_some(uid)).collect();
        if uids.is_empty() || time.is_empty() {
            return Ok(true);
        }
        let columns = schema.columns.iter().map(|column| (column.name.clone(), column.data_type)).collect();
        let block_schema = BlockSchema { columns, stable };
        let block_schema = self
            .block_schema
            .take()
            .filter(|known| **known == block_schema)
            .unwrap_or_else(|| Arc::new(block_schema));
        self.block_schema = Some(Arc::clone(&block_schema));
        let is_wanted = |id| match &view.topic.source {
            Source::Query(query) => query.topic.required().contains(&ScanColumn::Column(id)),
            Source::Stable { .. } | Source::Database => true,
        };
        let blocks = BlockScan::new(
            &self.store,
            (owner, retyped.as_ref().unwrap_or(&schema)),
            uids,
            time,
            cut_offs,
            is_wanted,
        );
        let (is_composite, is_retyped) = (schema.key().is_some(), retyped.is_some());
        self.scan = Some(Scan { blocks, block_schema, is_composite, is_retyped, block: None });
        Ok(true)
    }
}

/// The first super table or normal table of the topic from `first` on.
fn owner_from(view: &View, state: &VnodeState, first: TableUid) -> Option<TableUid> {
    let only = match &view.topic.source {
        Source::Query(query) => query.owner(),
        Source::Stable { stable, .. } => *stable,
        Source::Database => {
            let stable = state.stables.entries_from(first).next().map(|entry| entry.info.uid);
            return stable.into_iter().chain(state.tables.normal_from(first).next()).min();
        }
    };
    (only >= first).then_some(only)
}

/// The owner's tables for one scan, from `first` on.
fn tables_from(view: &View, state: &VnodeState, owner: TableUid, first: TableUid) -> Vec<TableUid> {
    let child = match &view.topic.source {
        Source::Query(query) => query.topic.definition().child,
        Source::Stable { .. } | Source::Database => None,
    };
    match child.or_else(|| state.tables.exists(owner).then_some(owner)) {
        Some(only) => Vec::from_iter((only >= first).then_some(only)),
        None => state.tables.children_from(owner, first).take(SCAN_TABLES_MAX).collect(),
    }
}

/// A query names its own columns, which after a RELOAD can be newer than the snapshot.
fn schema_of(view: &View, state: &VnodeState, owner: TableUid) -> Option<Arc<TableSchema>> {
    match &view.topic.source {
        Source::Query(_) => state.current_schema(owner).cloned(),
        Source::Stable { .. } | Source::Database => state.schema_in(view.snapshot(state)?, owner),
    }
}

/// `schema` with the types that its columns have in `current`; `None` if none was converted.
fn with_types_of(schema: &TableSchema, current: &TableSchema) -> Option<Arc<TableSchema>> {
    let new_type = |column: &ColumnDef| {
        let (_, now) = current.column_by_id(column.id)?;
        column.data_type.was_changed_to(now.data_type).then_some(now.data_type)
    };
    schema.columns.iter().any(|column| new_type(column).is_some()).then(|| {
        let mut retyped = schema.clone();
        for column in &mut retyped.columns {
            column.data_type = new_type(&*column).unwrap_or(column.data_type);
        }
        Arc::new(retyped)
    })
}

/// Gives a block with all columns the types of the snapshot's version. A resumed snapshot also has later rows. Their values
/// are NULL if they do not fit, and the WAL delivers them.
fn restore_types(block: &mut RowBlock, schema: &BlockSchema, precision: Precision) -> Result<()> {
    for ((_, values), (_, data_type)) in block.columns.iter_mut().zip(&schema.columns) {
        *values = convert_or_null(values, &data_type.arrow(precision))?;
    }
    Ok(())
}

/// What the topic shows of a block. Like a WAL reader, it leaves out the tables that are dropped by now.
fn evaluate(view: &View, block: &RowBlock, block_schema: &Arc<BlockSchema>) -> Result<WriteOutput> {
    let uids: Vec<TableUid> = block.runs.iter().map(|run| run.table).collect();
    let tables = rows::live_tables_at(&view.state().read(), view.version, &uids);
    let mut write = WriteOutput::default();
    if tables.iter().all(Option::is_none) {
        return Ok(write);
    }
    if let Source::Query(query) = &view.topic.source {
        let input = rows::query_input(&query.topic, block, &tables, |uid| query.reads(uid))?;
        write.batches.push(view.topic.failures.record(|failures| query.topic.evaluate(&input, failures))?);
        return Ok(write);
    }
    let (mut part, mut start) = (RunSelection::default(), 0);
    for (run, table) in block.runs.iter().zip(&tables) {
        if let Some(table) = table {
            part.add(&table.name, start, run.end - start);
        }
        start = run.end;
    }
    write.blocks.push(part.select(block, Arc::clone(block_schema))?);
    Ok(write)
}

/// A composite key is the second column.
fn position(block: &RowBlock, row: usize, is_composite: bool) -> Result<RowPosition> {
    let run = block.runs.get(block.runs.partition_point(|run| run.end as usize <= row));
    let tick = block.columns.first().and_then(|(_, times)| ticks(times)?.get(row));
    let (run, tick) = run.zip(tick).invariant("a row has a table and a timestamp")?;
    let key = if is_composite {
        let keys = block.columns.get(1).and_then(|(_, keys)| RowKeys::of(keys));
        let keys = keys.invariant("a block has the column of its composite key")?;
        (keys.number(row), keys.text(row).to_owned())
    } else {
        (0, String::new())
    };
    Ok(RowPosition { owner: block.owner, table: run.table, tick: *tick, key })
}

/// `rows` must be within the block and not empty.
fn slice(block: &RowBlock, rows: Range<usize>) -> Result<RowBlock> {
    let first = block.runs.partition_point(|run| run.end as usize <= rows.start);
    let last = block.runs.partition_point(|run| (run.end as usize) < rows.end);
    let cut = |run: &BlockRun| {
        let end = (run.end as usize).min(rows.end) - rows.start;
        BlockRun { table: run.table, end: u32::try_from(end).unwrap_or(u32::MAX) }
    };
    let runs = block.runs.get(first..=last).invariant("the runs of a block cover its rows")?;
    Ok(RowBlock {
        runs: runs.iter().map(cut).collect(),
        columns: block
            .columns
            .iter()
            .map(|(id, column)| (*id, column.slice(rows.start, rows.len())))
            .collect(),
        ..*block
    })
}
