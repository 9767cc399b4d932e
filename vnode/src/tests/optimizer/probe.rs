//! A vnode that records which optimizations take effect in the vnode behind it.

use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use futures::TryStreamExt;
use model::Result;
use parking_lot::Mutex;
use query::source::{
    ScanRequest, Summary, SummedScan, TableChunks, TableListRequest, TimeRange, VnodeSource,
};

use super::Fired;
use crate::Vnode;

const BLOCK_SUMS: &str = "block sums";
const LAST_CACHE: &str = "last cache";

/// Removes one pushdown from a request, and returns whether it was there.
type Remove = fn(&mut ScanRequest) -> bool;

const PUSHDOWNS: [(&str, Remove); 6] = [
    ("time pruning", |request| std::mem::replace(&mut request.time, TimeRange::ALL) != TimeRange::ALL),
    ("tag pruning", |request| request.table_filter.take().is_some_and(|filter| filter.names.is_none())),
    ("name lookup", |request| request.table_filter.take().is_some_and(|filter| filter.names.is_some())),
    ("row filters", |request| !std::mem::take(&mut request.row_filters).is_empty()),
    ("scan limit", |request| request.limit.take().is_some()),
    ("top N", |request| request.top.take().is_some()),
];

pub(super) fn optimizations() -> impl Iterator<Item = &'static str> {
    PUSHDOWNS.into_iter().map(|(name, _)| name).chain([BLOCK_SUMS, LAST_CACHE])
}

#[derive(Debug)]
pub(super) struct Probe {
    pub(super) vnode: Arc<Vnode>,
    /// Scans that asked for an optimization.
    scans: Mutex<Vec<(ScanRequest, Option<Summary>)>>,
}

impl Probe {
    pub(super) fn new(vnode: Arc<Vnode>) -> Self {
        Self { vnode, scans: Mutex::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.scans.lock().is_empty()
    }

    /// Replays the recorded scans. A pushdown has fired if the vnode returns more rows without it.
    pub(super) async fn drain_into(&self, fired: &mut Fired) {
        let scans = std::mem::take(&mut *self.scans.lock());
        for (request, summary) in scans {
            for (name, remove) in PUSHDOWNS {
                let mut without = request.clone();
                if !fired.contains(name) && remove(&mut without) {
                    let [on, off] =
                        [request.clone(), without].map(|request| self.vnode.scan(request).unwrap());
                    fired.extend((count(on).await < count(off).await).then_some(name));
                }
            }
            if let Some(summary) = summary {
                let scan = self.vnode.scan_summed(request, &summary).unwrap();
                count(scan.rows).await;
                fired.extend(
                    scan.blocks.lock().iter().any(|blocks| !blocks.rows.is_empty()).then_some(BLOCK_SUMS),
                );
                fired.extend(
                    scan.latest.lock().iter().any(|latest| latest.rows.num_rows() > 0).then_some(LAST_CACHE),
                );
            }
        }
    }
}

impl VnodeSource for Probe {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        if PUSHDOWNS.iter().any(|(_, remove)| remove(&mut request.clone())) {
            self.scans.lock().push((request.clone(), None));
        }
        self.vnode.scan(request)
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        self.scans.lock().push((request.clone(), Some(summary.clone())));
        self.vnode.scan_summed(request, summary)
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        VnodeSource::tables(self.vnode.as_ref(), request)
    }
}

async fn count(rows: SendableRecordBatchStream) -> usize {
    rows.try_fold(0, |sum, batch| async move { Ok(sum + batch.num_rows()) }).await.unwrap()
}
