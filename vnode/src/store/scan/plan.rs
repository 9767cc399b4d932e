//! Describes what a scan, and each of its sources, reads.

use std::sync::Arc;

use arrow_schema::SchemaRef;
use model::{TableSchema, TableUid};
use query::memory::QueryMemory;
use query::source::{RowFilter, ScanColumn, ScanOrder, TimeRange};

use crate::store::deletions::OwnerDeletions;
use crate::store::rows::{Projection, Selection};

/// Rows of an output batch.
pub(crate) const BATCH_ROWS: usize = 8_192;

/// Bytes of an output batch, its labels apart, which are as many again at most: 128 bytes a row. Wider rows come in
/// smaller batches; 8,192 of the widest would be half a gigabyte, and a query holds several, also while its client reads
/// nothing.
pub(crate) const BATCH_BYTES: usize = 1 << 20;

/// What to read of the store.
#[derive(Clone, Debug)]
pub struct ScanPlan {
    /// The super table, or the normal table.
    pub owner: TableUid,
    /// Its columns and tags now.
    pub schema: Arc<TableSchema>,
    /// Which tables.
    pub tables: Selection,
    /// Output columns in order; a column that `schema` does not know is NULL.
    pub columns: Vec<ScanColumn>,
    /// Their names and types.
    pub output: SchemaRef,
    /// Timestamps wanted, both ends included, not before what KEEP still shows.
    pub time: TimeRange,
    /// Rows that one of these says no to may be left out.
    pub filters: Vec<RowFilter>,
    /// Order that the caller relies on.
    pub order: ScanOrder,
    /// No more rows than this.
    pub limit: Option<usize>,
    /// Where rows that are held are reserved.
    pub memory: QueryMemory,
}

/// What a source reads.
#[derive(Clone, Debug)]
pub(crate) struct SourceRange {
    pub(crate) owner: TableUid,
    pub(crate) time: TimeRange,
    pub(crate) selection: Selection,
    pub(crate) projection: Arc<Projection>,
    pub(crate) deletions: Arc<OwnerDeletions>,
}
