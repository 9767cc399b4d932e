//! Which groups can serve requests, as this node sees it. Nothing here waits long for a node that is down.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use mnode::Metadata;
use model::{Code, DnodeId, Error, Result, VgroupId};
use routing::{MNODE_GROUP, VnodeStatus};
use tokio::time::timeout;

use crate::engine::Engine;

/// How long a status query waits for another node.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

impl Engine {
    /// Whether this node belongs to a cluster, even if it is the only member.
    pub fn is_clustered(&self) -> bool {
        self.cache.metadata().cluster_id().is_some()
    }

    /// How long this node's disk has not answered a call, if it is stalled. Does no I/O.
    pub fn disk_stall(&self) -> Option<Duration> {
        self.cluster.disk_stall(self.cluster.id())
    }

    /// Whether a load balancer should send requests to this node. Does no I/O.
    ///
    /// # Errors
    /// The reason why not. It names no database or user.
    pub fn check_ready(&self) -> Result<()> {
        if self.shutting_down().now_or_never().is_some() {
            return Err(Error::text(Code::ShuttingDown, "the node is stopping"));
        }
        self.cluster.check_ready()?;
        // One vgroup that is down is down through every node, and must not take all of them out of service.
        let catalog = self.cache.catalog();
        let mut vgroups = catalog.databases().flat_map(|database| &database.info.vgroups).peekable();
        if vgroups.peek().is_some() && !vgroups.any(|&vgroup| self.is_available(vgroup)) {
            return Err(Error::text(Code::NotLeader, "no vgroup is available")
                .hint("SHOW VNODES and SHOW DNODES give the reason"));
        }
        Ok(())
    }

    /// The status of each vgroup, from its leader.
    #[inline(never)]
    pub fn statuses<'a>(&'a self, vgroups: &'a [VgroupId]) -> BoxFuture<'a, Vec<Result<VnodeStatus>>> {
        Box::pin(
            async move { join_all(Vec::from_iter(vgroups.iter().map(|&vgroup| self.status(vgroup)))).await },
        )
    }

    async fn status(&self, vgroup: VgroupId) -> Result<VnodeStatus> {
        let vnode = self.router.route(vgroup)?;
        if !self.is_clustered() {
            return vnode.status().await;
        }
        if !self.has_majority(replicas(&self.cache.metadata(), vgroup)) {
            return Err(Error::with(
                Code::DnodeOffline,
                format_args!("no majority of replicas: vgroup={vgroup}"),
            ));
        }
        let status = timeout(STATUS_TIMEOUT, vnode.status()).await;
        status.unwrap_or_else(|_| Err(Error::not_leader(vgroup.0, None)))
    }

    /// Whether the vgroup has a leader and a majority. Does no I/O.
    pub(crate) fn is_available(&self, vgroup: VgroupId) -> bool {
        self.router.route(vgroup).is_ok()
            && self.cluster.leader(vgroup.0).is_some()
            && self.has_majority(replicas(&self.cache.metadata(), vgroup))
    }

    /// Whether the mnode group has a leader and a majority. Does no I/O.
    pub(crate) fn is_mnode_available(&self) -> bool {
        let metadata = self.cache.metadata();
        let mnodes = Vec::from_iter(metadata.dnodes().filter(|dnode| dnode.is_mnode).map(|dnode| dnode.id));
        self.cluster.leader(MNODE_GROUP).is_some() && self.has_majority(&mnodes)
    }

    /// True without any members, which is how a node without a cluster lists its mnodes.
    fn has_majority(&self, members: &[DnodeId]) -> bool {
        let online = members.iter().filter(|&&dnode| self.cluster.is_online(dnode)).count();
        members.is_empty() || 2 * online > members.len()
    }
}

fn replicas(metadata: &Metadata, vgroup: VgroupId) -> &[DnodeId] {
    metadata.placement(vgroup).map_or(&[], |placement| &placement.replicas)
}
