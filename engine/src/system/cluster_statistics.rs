//! This node's part in its cluster, for monitoring.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use model::VgroupId;
use model::cold::ColdCollect as _;
use routing::MNODE_GROUP;

use crate::engine::Engine;

/// Listed even with no replica, so that a series does not vanish at zero.
const ROLES: [&str; 7] = ["leader", "follower", "candidate", "learner", "restoring", "damaged", "offline"];

/// The cluster as one node sees it.
#[derive(Debug)]
pub struct ClusterStatistics {
    /// Dnodes that answer this node's heartbeats, with itself.
    pub dnodes_online: u64,
    /// The other dnodes.
    pub dnodes_offline: u64,
    /// The dnodes that are mnodes, online or not.
    pub mnodes: u64,
    /// Whether this node leads the mnode.
    pub leads_mnode: bool,
    /// The number of this node's vnodes for each status of SHOW VNODES.
    pub replicas: BTreeMap<&'static str, u64>,
    /// For each open replica on this node, the committed versions that it has not applied. Group 1 is the mnode.
    pub replication_lags: BTreeMap<VgroupId, u64>,
}

impl Engine {
    /// Asks the reachable nodes for their positions, because a replica that is behind does not know by how much.
    pub(crate) fn cluster_statistics(&self) -> BoxFuture<'_, ClusterStatistics> {
        Box::pin(async move {
            let (topology, this) = (self.topology().await, self.cluster.id());
            let (online, offline): (Vec<_>, Vec<_>) =
                topology.metadata.dnodes().partition(|dnode| self.cluster.is_online(dnode.id));
            let mut replicas = BTreeMap::from(ROLES.map(|role| (role, 0)));
            for (vgroup, _) in
                topology.metadata.placements().filter(|(_, placement)| placement.is_hosted_on(this))
            {
                *replicas.entry(topology.replica(vgroup.0, this).status).or_default() += 1;
            }
            let own = topology.report(this).into_iter().flat_map(|report| &report.replicas);
            let open = own.filter(|replica| replica.role.is_some());
            ClusterStatistics {
                dnodes_online: online.len() as u64,
                dnodes_offline: offline.len() as u64,
                mnodes: topology.metadata.dnodes().filter(|dnode| dnode.is_mnode).count() as u64,
                leads_mnode: self.cluster.leader(MNODE_GROUP) == Some(this),
                replicas,
                replication_lags: open
                    .map(|replica| (VgroupId(replica.group), topology.lag(replica)))
                    .cold_collect(),
            }
        })
    }
}
