//! The vgroups in which a transaction block has changed rows without waiting for the disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::try_join_all;
use mnode::Metadata;
use model::{Code, DatabaseId, DatabaseInfo, Result, Version, VgroupId};
use parking_lot::Mutex;
use routing::{CatalogCache, VnodeClient, VnodeRouter, earliest_ack, start_sync};
use vnode::{Ack, SyncRequest};

/// Has the end of each vgroup's WAL before the first such change. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Unsynced(Arc<Mutex<BTreeMap<VgroupId, (DatabaseId, Version)>>>);

impl Unsynced {
    /// Call it before a change is sent to `vnode`, the client of `vgroup`. Returns when that change is to be answered.
    pub(crate) async fn admit(
        &self,
        metadata: &Metadata,
        database: &DatabaseInfo,
        vgroup: VgroupId,
        vnode: &dyn VnodeClient,
    ) -> Result<Ack> {
        let ack = earliest_ack(metadata, database);
        if ack == Ack::Applied && !self.0.lock().contains_key(&vgroup) {
            let since = vnode.log_end().await?;
            self.0.lock().entry(vgroup).or_insert((database.id, since));
        }
        Ok(ack)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Makes all changes durable, or fails if a vgroup may have lost some.
    pub(crate) async fn sync(&self, router: &dyn VnodeRouter, cache: &CatalogCache) -> Result<()> {
        let all = std::mem::take(&mut *self.0.lock());
        let sync = |(vgroup, (database, since))| async move {
            let synced =
                async { start_sync(router.route(vgroup)?, vgroup, SyncRequest { since, writers: 1 }).await };
            let is_split = || cache.layout(database).is_ok_and(|layout| !layout.vgroups.contains(&vgroup));
            match synced.await {
                // A split has synced it, and may have removed it since.
                Err(error) if error.code() != Code::OutcomeUnknown && is_split() => Ok(()),
                synced => synced,
            }
        };
        try_join_all(Vec::from_iter(all.into_iter().map(sync))).await.map(drop)
    }
}
