//! Brings tables back into the last cache: looks for their last rows in memtables and files, from the latest time on
//! backwards.

use std::sync::Arc;

use arrow_schema::{Field, Schema};
use model::{ColumnId, Result, TableSchema, TableUid};
use query::memory::QueryMemory;
use query::source::{ScanColumn, ScanOrder, TimeRange};

use super::plan::ScanPlan;
use super::scanner::Scan;
use super::snapshot::StoreSnapshot;
use crate::block::{BlockRun, RowBlock};
use crate::store::cache::{LoadRequest, LoadedRows};
use crate::store::rows::{MergedBatch, Selection};

/// The first stretch of time that is looked through is this part of all, and each further one twice as long.
const FIRST_WINDOW_DIVISOR: u64 = 64;
/// Once so many rows are read, values that last rows do not have are not looked for any more: a column that is never
/// written would have every row read.
const VALUE_ROWS_MAX: usize = 4 << 20;

/// Tables whose last rows are to be found. Needs nothing from the store: writes and reads go on beside it.
#[derive(Debug)]
pub struct LastCacheLoad {
    pub(crate) owner: TableUid,
    pub(crate) schema: Arc<TableSchema>,
    pub(crate) snapshot: StoreSnapshot,
    pub(crate) request: LoadRequest,
}

impl LastCacheLoad {
    /// Reads. Blocks for long: for a thread that may. `None` if `go_on` said no.
    ///
    /// # Errors
    /// The disk's, or `Damaged` with the file's name.
    pub fn run(self, should_continue: impl Fn() -> bool) -> Result<Option<LoadedRows>> {
        let Self { owner, schema, snapshot, request } = self;
        let LoadRequest { number, tables, cached, available_bytes, mut rows } = request;
        let mut left: Vec<TableUid> = tables.into_iter().filter(|table| !cached.holds(*table)).collect();
        // Writes copy what somebody holds.
        drop(cached);
        let requested = left.len();
        left.retain(|table| {
            let fits = rows.bytes() + rows.table_bytes() <= available_bytes;
            if fits {
                rows.add(*table);
            }
            fits
        });
        let is_partial = left.len() < requested;
        let search = Search { owner, schema, snapshot };
        let (mut read, time) = (0, search.snapshot.time(owner));
        let mut length = time.last_inclusive.abs_diff(time.first) / FIRST_WINDOW_DIVISOR + 1;
        let mut last_inclusive = time.last_inclusive;
        while last_inclusive >= time.first && !left.is_empty() {
            let first = last_inclusive.saturating_sub_unsigned(length - 1).max(time.first);
            let plan = search.plan(TimeRange { first, last_inclusive }, &left);
            let mut scan = Scan::new(plan.clone(), search.snapshot.inputs(&plan));
            while let Some(merged) = scan.next_rows()? {
                if !should_continue() {
                    return Ok(None);
                }
                read += merged.rows;
                rows.write(&search.block(merged));
            }
            if first == time.first {
                break;
            }
            left.retain(|table| rows.misses(*table, read < VALUE_ROWS_MAX, first));
            (last_inclusive, length) = (first - 1, length.saturating_mul(2));
        }
        Ok(Some(LoadedRows { number, rows, is_partial }))
    }
}

/// Where rows are looked for.
struct Search {
    owner: TableUid,
    schema: Arc<TableSchema>,
    snapshot: StoreSnapshot,
}

impl Search {
    fn plan(&self, time: TimeRange, tables: &[TableUid]) -> ScanPlan {
        let columns = || self.schema.columns.iter();
        let precision = self.snapshot.precision;
        let field = |column: &model::ColumnDef| Field::new("", column.data_type.arrow(precision), true);
        ScanPlan {
            owner: self.owner,
            schema: Arc::clone(&self.schema),
            tables: Selection::listed(tables.to_vec(), None),
            columns: columns().map(|column| ScanColumn::Column(column.id)).collect(),
            output: Arc::new(Schema::new(columns().map(field).collect::<Vec<_>>())),
            time,
            filters: Vec::new(),
            order: ScanOrder::Any,
            limit: None,
            memory: QueryMemory::default(),
        }
    }

    /// Rows of a scan as a write of them.
    fn block(&self, merged: MergedBatch) -> RowBlock {
        let runs = merged.runs.iter();
        let runs =
            runs.map(|run| BlockRun { table: run.table, end: u32::try_from(run.end).unwrap_or(u32::MAX) });
        let ids = self.schema.columns.iter().map(|column| column.id);
        RowBlock {
            owner: self.owner,
            schema_version: self.schema.version,
            runs: runs.collect(),
            columns: ids.zip(merged.columns).collect::<Vec<(ColumnId, _)>>(),
            complete: true,
        }
    }
}
