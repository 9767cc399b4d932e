//! Describes what a scan, and each of its sources, reads.

use std::sync::Arc;

use arrow_schema::SchemaRef;
use model::{TableSchema, TableUid};
use query::memory::QueryMemory;
use query::source::{RowFilter, ScanColumn, ScanOrder, TimeRange, TopN};

use crate::cut_offs::CutOffs;
use crate::deletions::OwnerDeletions;
use crate::rows::{Projection, Selection};

/// Rows of an output batch.
pub(crate) const BATCH_ROWS: usize = 8_192;
/// A block with at most this many visible rows is read together with the following ones.
pub(super) const SPARSE_ROWS_MAX: u64 = BATCH_ROWS as u64 / 8;

/// Bytes of an output batch: 128 per row, plus at most as much again for tags. Wider rows get smaller batches.
/// 8,192 of the widest rows would take half a gigabyte, and a query buffers several batches even while its client
/// is not reading.
pub(crate) const BATCH_BYTES: usize = 1 << 20;

/// Describes a scan of the store.
#[derive(Clone, Debug)]
pub struct ScanPlan {
    /// The super table, or the normal table.
    pub owner: TableUid,
    /// The owner's current schema.
    pub schema: Arc<TableSchema>,
    /// Whether `schema` has former types of some columns instead. A value that they cannot hold then fails the scan.
    pub has_older_types: bool,
    /// The tables to read.
    pub tables: Selection,
    /// Output columns in order; a column that `schema` does not know is NULL.
    pub columns: Vec<ScanColumn>,
    /// Names and types of the output columns.
    pub output: SchemaRef,
    /// The inclusive time range, already clamped to the longest KEEP among the tables.
    pub time: TimeRange,
    /// Set if a shorter KEEP hides a part of `time` for some tables.
    pub cut_offs: Option<Arc<CutOffs>>,
    /// Only rows that pass all of these are returned. A filter causes no error on rows that earlier ones reject.
    pub filters: Vec<RowFilter>,
    /// Order that the caller relies on.
    pub order: ScanOrder,
    /// Maximum number of rows.
    pub limit: Option<usize>,
    /// Only the first rows in some order are needed. Ignored unless `order` is [`ScanOrder::Any`].
    pub top: Option<TopN>,
    /// The pool in which buffered rows are reserved.
    pub memory: QueryMemory,
}

impl ScanPlan {
    /// Leaves out the rows before each table's cut-off. This only hides rows, so a wrong clock does no lasting damage.
    pub fn hiding(self, cut_offs: CutOffs) -> Self {
        let from = |first: i64| TimeRange { first: self.time.first.max(first), ..self.time };
        let time = from(cut_offs.earliest());
        if time.first >= cut_offs.latest() {
            return Self { time, cut_offs: None, ..self };
        }
        // A query of one retention policy needs only a time range, which leaves block sums usable.
        match self.tables.listed_from(TableUid(0)).and_then(|tables| cut_offs.shared_by(tables)) {
            Some(first) => Self { time: from(first), cut_offs: None, ..self },
            None => Self { time, cut_offs: Some(Arc::new(cut_offs)), ..self },
        }
    }

    /// Whether one of the output columns is a BLOB.
    pub(crate) fn reads_blob(&self) -> bool {
        let mut blobs = self.schema.columns.iter().filter(|column| column.data_type.is_blob());
        blobs.any(|blob| self.columns.contains(&ScanColumn::Column(blob.id)))
    }
}

/// The rows and columns that one merge input reads.
#[derive(Clone, Debug)]
pub(crate) struct SourceRange {
    pub(crate) owner: TableUid,
    pub(crate) time: TimeRange,
    pub(crate) selection: Selection,
    pub(crate) projection: Arc<Projection>,
    pub(crate) deletions: Arc<OwnerDeletions>,
}
