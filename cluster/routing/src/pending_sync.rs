//! The fsync of changes that were answered before it, so that a delivery or the next change need not wait for the disk.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use mnode::Metadata;
use model::{Code, DatabaseInfo, Error, Feature, Result, VgroupId};
use vnode::{Ack, SyncRequest};

use crate::vnode_client::VnodeClient;

/// Resolves once the changes are durable. Dropping it cancels nothing.
pub type PendingSync = Shared<BoxFuture<'static, Result<()>>>;

/// [`Ack::Applied`] if a change of `database` would otherwise wait for the fsync of its only replica. Its sender must then
/// call [`start_sync`] before it acknowledges the change.
#[must_use]
pub fn earliest_ack(metadata: &Metadata, database: &DatabaseInfo) -> Ack {
    let waits = database.options.replica == 1 && database.options.wal.acknowledges_after_sync();
    if waits && metadata.level().has(Feature::DeferredSync) { Ack::Applied } else { Ack::Durable }
}

/// Asks `vnode`, the client of `vgroup`, for the fsync.
pub fn start_sync(vnode: Arc<dyn VnodeClient>, vgroup: VgroupId, request: SyncRequest) -> PendingSync {
    let task = tokio::spawn(async move {
        if vnode.sync(request).await? {
            return Ok(());
        }
        let text =
            format!("vgroup {vgroup} has restarted, and may have lost changes that were not synced yet");
        Err(Error::text(Code::OutcomeUnknown, text).hint("send them again"))
    });
    task.map(|joined| joined.unwrap_or_else(|_| Err(Error::of(Code::ShuttingDown)))).boxed().shared()
}
