//! A synchronous scan that returns rows in the shape of WAL blocks.

use std::sync::Arc;

use arrow_schema::Schema;
use model::{ColumnId, Result, SchemaVersion, TableSchema, TableUid, invariant};
use query::memory::QueryMemory;
use query::source::{ScanColumn, ScanOrder, TimeRange};

use super::plan::ScanPlan;
use super::scanner::Scan;
use super::snapshot::StoreSnapshot;
use crate::block::{BlockRun, RowBlock};
use crate::cold::ColdTier;
use crate::cut_offs::CutOffs;
use crate::rows::Selection;

/// Yields merged rows. Blocks on I/O, and must be read in the pool of its [`tier`](Self::tier) if it has one.
#[derive(Debug)]
pub struct BlockScan {
    scan: Scan,
    owner: TableUid,
    schema_version: SchemaVersion,
    columns: Vec<ColumnId>,
    is_complete: bool,
}

impl BlockScan {
    /// Reads the primary key and the `wanted` columns, in the order of `schema`. Rows are ordered by table, time and key.
    pub fn new(
        store: &StoreSnapshot,
        owner: (TableUid, &Arc<TableSchema>),
        tables: Vec<TableUid>,
        time: TimeRange,
        cut_offs: CutOffs,
        wanted: impl Fn(ColumnId) -> bool,
    ) -> Self {
        Self::with_order(store, owner, tables, time, cut_offs, &wanted, ScanOrder::TableTime)
    }

    /// Reads everything of `tables` in any order, and remote files without the block cache.
    pub fn whole(store: &StoreSnapshot, owner: (TableUid, &Arc<TableSchema>), tables: Vec<TableUid>) -> Self {
        // An order by table would need the current blocks of all files at once.
        let order = if store.has_remote_files(owner.0) { ScanOrder::Any } else { ScanOrder::TableTime };
        let keeps_all = CutOffs::new(i64::MIN, []);
        let mut blocks = Self::with_order(store, owner, tables, TimeRange::ALL, keeps_all, &|_| true, order);
        blocks.scan.bypass_block_cache();
        blocks
    }

    fn with_order(
        store: &StoreSnapshot,
        (owner, schema): (TableUid, &Arc<TableSchema>),
        tables: Vec<TableUid>,
        time: TimeRange,
        cut_offs: CutOffs,
        wanted: &dyn Fn(ColumnId) -> bool,
        order: ScanOrder,
    ) -> Self {
        let read = schema.columns.iter().filter(|c| c.id == ColumnId::TIMESTAMP || c.is_key || wanted(c.id));
        let columns: Vec<ColumnId> = read.map(|column| column.id).collect();
        let plan = ScanPlan {
            owner,
            schema: Arc::clone(schema),
            has_older_types: false,
            tables: Selection::listed(tables, None),
            columns: columns.iter().copied().map(ScanColumn::Column).collect(),
            // Only record batches need it.
            output: Arc::new(Schema::empty()),
            time,
            cut_offs: None,
            filters: Vec::new(),
            order,
            limit: None,
            top: None,
            memory: QueryMemory::default(),
        }
        .hiding(cut_offs);
        let inputs = store.inputs(&plan);
        let is_complete = columns.len() == schema.columns.len();
        Self { scan: Scan::new(plan, inputs), owner, schema_version: schema.version, columns, is_complete }
    }

    /// The tier of its remote files, if it has any.
    pub fn tier(&self) -> Option<&Arc<ColdTier>> {
        self.scan.tier()
    }

    /// The next rows, at most one scan batch; `None` at the end.
    pub fn next_block(&mut self) -> Result<Option<RowBlock>> {
        let Some(merged) = self.scan.next_rows()? else { return Ok(None) };
        invariant::ensure(merged.columns.len() == self.columns.len(), "a scan returns its columns")?;
        let runs = merged.runs.iter();
        let runs =
            runs.map(|run| BlockRun { table: run.table, end: u32::try_from(run.end).unwrap_or(u32::MAX) });
        Ok(Some(RowBlock {
            owner: self.owner,
            schema_version: self.schema_version,
            runs: runs.collect(),
            columns: self.columns.iter().copied().zip(merged.columns).collect(),
            complete: self.is_complete,
        }))
    }
}
