//! Makes what a source has stored survive a power loss, so that the broker may forget it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::integration::IntegrationId;
use model::source_pack::WalEpoch;
use model::{Code, EXECUTOR_DATABASE, Error, Result, VgroupId};
use ring::digest::{Context, SHA256};

use super::{SourceWriter, find};

impl SourceWriter {
    /// Syncs the WALs that hold the rows and the dead letters of a source.
    ///
    /// A node can have lost them before this call, and have restarted since. The result then differs from that of a call
    /// before they were written.
    ///
    /// # Errors
    /// The source is gone, or a vgroup is offline or cannot sync.
    #[inline(never)]
    pub fn make_durable(&self, source: IntegrationId) -> BoxFuture<'_, Result<WalEpoch>> {
        Box::pin(async move {
            self.engine.cache().admit().await.map(drop)?;
            let (metadata, catalog) = (self.engine.metadata(), self.engine.cache().catalog());
            let target = catalog.database(&find(&metadata, source)?.1.database)?;
            let mut unreplicated = BTreeSet::new();
            for database in [Some(target), catalog.database(EXECUTOR_DATABASE).ok()].into_iter().flatten() {
                let layout = self.engine.sync_database(Arc::clone(&database.info)).await?;
                // Several replicas acknowledge only what a majority has synced.
                if layout.options.replica == 1 {
                    unreplicated.extend(layout.vgroups.iter().copied());
                }
            }
            self.epoch(unreplicated).await
        })
    }

    /// A hash of the start times of the nodes that hold `vgroups`.
    async fn epoch(&self, vgroups: BTreeSet<VgroupId>) -> Result<WalEpoch> {
        if vgroups.is_empty() {
            return Ok(WalEpoch(0));
        }
        let (mut hash, mut unseen) = (Context::new(&SHA256), vgroups.clone());
        for report in self.engine.cluster().reports().await {
            let held = report.replicas.iter().map(|replica| VgroupId(replica.group));
            let held = Vec::from_iter(held.filter(|vgroup| vgroups.contains(vgroup)));
            if !held.is_empty() {
                hash.update(&report.started_ns.to_le_bytes());
                unseen.retain(|vgroup| !held.contains(vgroup));
            }
        }
        if let Some(vgroup) = unseen.first() {
            return Err(Error::with(Code::DnodeOffline, format_args!("no node reports vgroup={vgroup}")));
        }
        Ok(WalEpoch(hash.finish().as_ref().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))))
    }
}
