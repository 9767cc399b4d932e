//! Plain scans: another node sends rows and evaluates nothing, and the whole plan runs on the coordinator.
//!
//! They serve two cases of a rolling upgrade. A query with a function that the previous release lacks sends each scan as
//! an ordinary task without expressions. A node with [another plan encoding](super::encoding) gets the frozen request of
//! `format`, through `client` and `service`.

mod client;
mod conditions;
mod format;
mod service;

use std::fmt;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use compute::error::{from_datafusion, to_datafusion};
use compute::operator::scan::{Reading, ScanParts, VnodeScan};
use compute::source::{RemoteVnode, ScanRequest, TableChunks, TableListRequest, VnodeSource};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use model::{ColumnId, Error, Result};

use self::conditions::Conditions;
pub(super) use self::format::{BOUNDED_PATH, PATH, RESTRICTED_PATH};
pub(super) use self::service::PlainScanService;
use super::task::WireTask;
use super::{Distributor, Dnodes as _, Executable};

/// Replaces each remote vnode of `plan` with a source that reads it by plain scans.
pub(super) fn localize(
    plan: &Arc<dyn ExecutionPlan>,
    distributor: &Distributor,
    context: &Arc<TaskContext>,
) -> DfResult<Arc<dyn ExecutionPlan>> {
    if let Some(scan) = plan.downcast_ref::<VnodeScan>() {
        let tag_ids = scan.parts().tag_ids;
        let local = |vnode: &Arc<dyn VnodeSource>| -> Arc<dyn VnodeSource> {
            let Some(remote) = vnode.remote() else { return Arc::clone(vnode) };
            let (distributor, context) = (distributor.clone(), Arc::clone(context));
            Arc::new(PlainVnode { remote, tag_ids: Arc::clone(&tag_ids), distributor, context })
        };
        return Ok(Arc::new(scan.with_vnodes(scan.vnodes().iter().map(local).collect())));
    }
    if plan.children().is_empty() {
        return Ok(Arc::clone(plan));
    }
    let inputs = plan.children().into_iter().map(|input| localize(input, distributor, context));
    let inputs = inputs.collect::<DfResult<_>>()?;
    Arc::clone(plan).replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
}

/// A remote vnode that looks like a local one.
struct PlainVnode {
    remote: RemoteVnode,
    tag_ids: Arc<[ColumnId]>,
    distributor: Distributor,
    context: Arc<TaskContext>,
}

impl PlainVnode {
    fn read(&self, mut request: ScanRequest, reading: Reading) -> DfResult<SendableRecordBatchStream> {
        let schema = Arc::clone(&request.schema);
        let conditions = Conditions::take(&mut request);
        let (output, tag_ids) = (Arc::clone(&request.schema), Arc::clone(&self.tag_ids));
        let scan = ScanParts { request, output, reading, ordering: Vec::new(), tag_ids, fetch: None };
        let batches = self.fetch(scan)?.map(move |batch| conditions.apply(batch?));
        let batches = batches.try_filter(|batch| std::future::ready(batch.num_rows() > 0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }

    fn fetch(&self, scan: ScanParts) -> DfResult<BoxStream<'static, DfResult<RecordBatch>>> {
        let (RemoteVnode { vgroup, dnode, within }, dnodes) = (self.remote.clone(), &self.distributor.dnodes);
        if dnodes.reads_our_plans(dnode) {
            let plan = Arc::new(VnodeScan::from_parts(scan, Arc::new(self.remote.clone()))?);
            let local = Executable { plan, context: Arc::clone(&self.context) };
            let Executable { plan, context } = self.distributor.in_stages(local, false)?;
            return Ok(execute_stream(plan, context)?.boxed());
        }
        let batch_rows = self.context.session_config().batch_size();
        let is_bounded = scan.request.bounds.is_some();
        let request =
            format::encode_request(WireTask { coordinator: dnodes.id(), vgroup, batch_rows }, scan)?;
        let (path, request) = match (within, is_bounded) {
            (None, false) => (PATH, request),
            (None, true) => (BOUNDED_PATH, request),
            (Some(tables), false) => (RESTRICTED_PATH, format::encode_restricted(&tables, request)?),
            (Some(_), true) => return internal_err!("a stream reads a restricted source"),
        };
        Ok(client::scan(Arc::clone(dnodes), dnode, path, request).map_err(to_datafusion).boxed())
    }
}

impl fmt::Debug for PlainVnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlainVnode").field("remote", &self.remote).finish_non_exhaustive()
    }
}

impl VnodeSource for PlainVnode {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        self.read(request, Reading::Rows).map_err(from_datafusion)
    }

    fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
        Err(Error::internal("the tables of another node are listed only as a stream"))
    }

    fn table_stream(&self, request: &ScanRequest) -> Result<Option<SendableRecordBatchStream>> {
        self.read(request.clone(), Reading::Children).map(Some).map_err(from_datafusion)
    }
}
