//! Finds last rows for the last cache by scanning time windows from newest to oldest.
//!
//! It reads no remote file. A table whose last row may be in one is not cached, so queries scan it.

use std::sync::Arc;

use arrow_schema::{Field, Schema};
use model::{ColumnId, Result, TableSchema, TableUid, invariant};
use query::memory::QueryMemory;
use query::source::{ScanColumn, ScanOrder, TimeRange};

use super::plan::ScanPlan;
use super::scanner::Scan;
use super::snapshot::StoreSnapshot;
use crate::block::{BlockRun, RowBlock};
use crate::cache::{LastRows, LoadRequest, LoadedRows};
use crate::file::DataFile;
use crate::rows::{MergedBatch, Selection};

/// The first window is 1/n of the owner's time range. Each further window is twice as long.
const FIRST_WINDOW_DIVISOR: u64 = 64;
/// After this many rows, stop looking for last non-NULL values. A column that is never written would otherwise
/// force a full scan.
const VALUE_ROWS_MAX: usize = 4 << 20;

/// Loads the last rows of uncached tables. It does not borrow the store, so reads and writes continue meanwhile.
#[derive(Debug)]
pub struct LastCacheLoad {
    pub(crate) owner: TableUid,
    pub(crate) schema: Arc<TableSchema>,
    /// The rows that it reads.
    pub snapshot: StoreSnapshot,
    pub(crate) request: LoadRequest,
}

impl LastCacheLoad {
    /// Runs the load. Blocks. Returns `None` if `should_continue` returned false.
    ///
    /// # Errors
    /// I/O errors, or `Damaged` with the file name.
    pub fn run(self, should_continue: impl Fn() -> bool) -> Result<Option<LoadedRows>> {
        let Self { owner, schema, snapshot, request } = self;
        let LoadRequest { number, tables, cached, available_bytes, mut rows } = request;
        let mut left: Vec<TableUid> = tables.into_iter().filter(|table| !cached.holds(*table)).collect();
        // Release the pages, or writers would have to copy them.
        drop(cached);
        let requested = left.len();
        let mut added = 0;
        for table in &left {
            if rows.bytes() + rows.table_bytes() > available_bytes {
                break;
            }
            rows.add(*table)?;
            added += 1;
        }
        left.truncate(added);
        let is_partial = left.len() < requested;
        let (local, remote) = snapshot.without_remote_files(owner);
        let mut search = Search { owner, schema, snapshot: local, rows, left, read: 0 };
        let (mut time, mut remote_tables) = (search.snapshot.time(owner), 0);
        if let Some(remote_end) = remote.iter().map(|file| file.meta.last_tick_inclusive).max() {
            let local_first = remote_end.saturating_add(1);
            if remote_end < i64::MAX
                && !search.run(TimeRange { first: time.first.max(local_first), ..time }, &should_continue)?
            {
                return Ok(None);
            }
            let Some(left_out) = search.end_for_tables_in(&remote, local_first, &should_continue)? else {
                return Ok(None);
            };
            remote_tables = left_out;
            time.last_inclusive = time.last_inclusive.min(remote_end);
        }
        let is_done = search.run(time, &should_continue)?;
        Ok(is_done.then_some(LoadedRows { number, rows: search.rows, is_partial, remote_tables }))
    }
}

impl StoreSnapshot {
    /// The snapshot with only the local files of an owner, and its remote files.
    fn without_remote_files(self, owner: TableUid) -> (Self, Vec<Arc<DataFile>>) {
        let (remote, local): (Vec<_>, Vec<_>) =
            self.files_of(owner).iter().cloned().partition(|file| file.is_remote());
        (Self { files: Arc::new(local), ..self }, remote)
    }
}

/// The data that a load scans, and what it has found.
struct Search {
    owner: TableUid,
    schema: Arc<TableSchema>,
    snapshot: StoreSnapshot,
    rows: LastRows,
    /// The tables that may still miss a row or a value.
    left: Vec<TableUid>,
    /// Rows so far.
    read: usize,
}

impl Search {
    /// Searches `time` backwards. Returns false if `should_continue` did.
    fn run(&mut self, time: TimeRange, should_continue: &dyn Fn() -> bool) -> Result<bool> {
        let mut length = time.last_inclusive.abs_diff(time.first) / FIRST_WINDOW_DIVISOR + 1;
        let mut last_inclusive = time.last_inclusive;
        while last_inclusive >= time.first && !self.left.is_empty() {
            let first = last_inclusive.saturating_sub_unsigned(length - 1).max(time.first);
            let plan = self.plan(TimeRange { first, last_inclusive }, &self.left);
            let mut scan = Scan::new(plan.clone(), self.snapshot.inputs(&plan));
            while let Some(merged) = scan.next_rows()? {
                if !should_continue() {
                    return Ok(false);
                }
                self.read += merged.rows;
                let block = self.block(merged)?;
                self.rows.write(&block)?;
            }
            if first == time.first {
                break;
            }
            for table in std::mem::take(&mut self.left) {
                if self.rows.misses(table, self.read < VALUE_ROWS_MAX, first)? {
                    self.left.push(table);
                }
            }
            (last_inclusive, length) = (first - 1, length.saturating_mul(2));
        }
        Ok(true)
    }

    /// Ends the search for the tables with rows in `remote` files, which all end before `first`. Their missing values
    /// become unknown. Returns how many have no row yet and are left out, or `None` if `should_continue` returned false.
    fn end_for_tables_in(
        &mut self,
        remote: &[Arc<DataFile>],
        first: i64,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<Option<usize>> {
        let mut left_out = 0;
        for file in remote.iter().rev() {
            if self.left.is_empty() {
                break;
            }
            if !should_continue() {
                return Ok(None);
            }
            // Unlike opening the file, this keeps nothing in memory.
            let index = file.salvage_table_index()?;
            for table in std::mem::take(&mut self.left) {
                if index.get(index.seek(0, table)).is_none_or(|entry| entry.table != table) {
                    self.left.push(table);
                } else if self.rows.misses(table, false, first)? {
                    self.rows.remove(table)?;
                    left_out += 1;
                }
            }
        }
        Ok(Some(left_out))
    }

    /// The columns that the cache holds.
    fn columns(&self) -> impl Iterator<Item = &model::ColumnDef> {
        self.schema.columns.iter().filter(|column| !column.data_type.is_blob())
    }

    fn plan(&self, time: TimeRange, tables: &[TableUid]) -> ScanPlan {
        let columns = || self.columns();
        let precision = self.snapshot.precision;
        let field = |column: &model::ColumnDef| Field::new("", column.data_type.arrow(precision), true);
        ScanPlan {
            owner: self.owner,
            schema: Arc::clone(&self.schema),
            has_older_types: false,
            tables: Selection::listed(tables.to_vec(), None),
            columns: columns().map(|column| ScanColumn::Column(column.id)).collect(),
            output: Arc::new(Schema::new(columns().map(field).collect::<Vec<_>>())),
            time,
            cut_offs: None,
            filters: Vec::new(),
            order: ScanOrder::Any,
            limit: None,
            top: None,
            memory: QueryMemory::default(),
        }
    }

    /// Converts scanned rows to the form of a write.
    fn block(&self, merged: MergedBatch) -> Result<RowBlock> {
        invariant::ensure(merged.columns.len() == self.columns().count(), "a scan returns its columns")?;
        let runs = merged.runs.iter();
        let runs =
            runs.map(|run| BlockRun { table: run.table, end: u32::try_from(run.end).unwrap_or(u32::MAX) });
        let ids = self.columns().map(|column| column.id);
        Ok(RowBlock {
            owner: self.owner,
            schema_version: self.schema.version,
            runs: runs.collect(),
            columns: ids.zip(merged.columns).collect::<Vec<(ColumnId, _)>>(),
            complete: true,
        })
    }
}
