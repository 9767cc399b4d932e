//! A source that shows only some tables, for a user who may not read the others.

use std::fmt;
use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{Result, TableUid};
use serde::{Deserialize, Serialize};

use super::{
    RemoteVnode, ScanRequest, Summary, SummedScan, TableBatches, TableChunks, TableFilter, TableListRequest,
    VnodeSource,
};

/// A set of tables that is cheap to clone.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<TableUid>")]
pub struct TableUids(Arc<[TableUid]>);

impl TableUids {
    /// In ascending order.
    #[must_use]
    pub fn as_slice(&self) -> &[TableUid] {
        &self.0
    }

    /// Whether `table` is in the set.
    #[must_use]
    pub fn contains(&self, table: TableUid) -> bool {
        self.0.binary_search(&table).is_ok()
    }

    /// Those that are also in `other`, if there is one.
    fn within(&self, other: Option<&Self>) -> Self {
        let Some(other) = other else { return self.clone() };
        Self(self.0.iter().copied().filter(|table| other.contains(*table)).collect())
    }
}

impl From<Vec<TableUid>> for TableUids {
    fn from(mut tables: Vec<TableUid>) -> Self {
        tables.sort_unstable();
        tables.dedup();
        Self(tables.into())
    }
}

impl fmt::Debug for TableUids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} tables", self.0.len())
    }
}

/// Adds its tables to every request, as [`TableFilter::within`]. It is outside the plan, so no rule or operator that
/// rewrites a request can lose them, and a cached plan does not hold them.
///
/// The methods that are not forwarded decline by default. `size`, `newest_rows` and `split` would tell about other
/// tables, and only a source with a size is asked to be `frozen`.
#[derive(Debug)]
pub struct RestrictedSource {
    source: Arc<dyn VnodeSource>,
    tables: TableUids,
}

impl RestrictedSource {
    /// `source` with only those of `tables` that it has, which are child or normal tables.
    #[must_use]
    pub fn wrap(source: Arc<dyn VnodeSource>, tables: TableUids) -> Arc<dyn VnodeSource> {
        Arc::new(Self { source, tables })
    }

    fn filter(&self, filter: Option<TableFilter>) -> TableFilter {
        let filter = filter.unwrap_or_else(TableFilter::all);
        TableFilter { within: Some(self.tables.within(filter.within.as_ref())), ..filter }
    }

    fn request(&self, request: ScanRequest) -> ScanRequest {
        ScanRequest { table_filter: Some(self.filter(request.table_filter)), ..request }
    }
}

impl VnodeSource for RestrictedSource {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        self.source.scan(self.request(request))
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        self.source.scan_summed(self.request(request), summary)
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        self.source.tables(TableListRequest { filter: Some(self.filter(request.filter)), ..request })
    }

    fn table_batches(&self, request: &ScanRequest) -> Result<Option<TableBatches>> {
        self.source.table_batches(&self.request(request.clone()))
    }

    fn pinned(&self) -> Option<Arc<dyn VnodeSource>> {
        Some(Self::wrap(self.source.pinned()?, self.tables.clone()))
    }

    fn remote(&self) -> Option<RemoteVnode> {
        let remote = self.source.remote()?;
        Some(RemoteVnode { within: Some(self.tables.within(remote.within.as_ref())), ..remote })
    }

    fn is_restricted(&self) -> bool {
        true
    }
}
