//! A source for several scans that must agree with each other.

use std::fmt;
use std::sync::OnceLock;

use datafusion::physical_plan::SendableRecordBatchStream;
use model::Result;
use query::source::{ScanRequest, TableChunks, TableListRequest, VnodeSource};
use store::StoreSnapshot;

use super::planner::ScanPlanner;

/// Reads the snapshot of its first scan in all later ones.
pub(crate) struct PinnedVnode {
    planner: ScanPlanner,
    snapshot: OnceLock<StoreSnapshot>,
}

impl PinnedVnode {
    pub(crate) fn new(planner: ScanPlanner) -> Self {
        Self { planner, snapshot: OnceLock::new() }
    }
}

impl VnodeSource for PinnedVnode {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let (snapshot, plan, _) = self.planner.plan_scan(request, false)?;
        Ok(self.snapshot.get_or_init(|| snapshot).scan(plan))
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        self.planner.tables(request)
    }
}

impl fmt::Debug for PinnedVnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PinnedVnode").finish_non_exhaustive()
    }
}
