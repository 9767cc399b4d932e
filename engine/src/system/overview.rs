//! The nodes and vgroups as typed values, for the console.

use futures::future::BoxFuture;
use mnode::Access;
use model::{ClockStatus, DatabaseId, DnodeId, VgroupId};
use routing::{DnodeLoad, MNODE_GROUP, TierReport};
use vnode::VnodeCounts;

use super::topology::Topology;
use super::vgroups::Vgroup;
use crate::engine::Engine;
use crate::session::Session;

/// What one user may know about the nodes and vgroups.
#[derive(Clone, Debug, Default)]
pub struct ClusterOverview {
    /// In id order.
    pub nodes: Vec<NodeOverview>,
    /// Those of the user's databases, with the retired ones that consumers can still read.
    pub vgroups: Vec<VgroupOverview>,
    /// The user's databases, in name order.
    pub databases: Vec<(DatabaseId, String)>,
    /// `None` while the mnode has no leader or no majority.
    pub mnode_leader: Option<DnodeId>,
}

/// One dnode.
#[derive(Clone, Debug)]
pub struct NodeOverview {
    /// Its id.
    pub id: DnodeId,
    /// Where clients reach it.
    pub endpoint: String,
    /// When its process started. `None` if it does not answer.
    pub started_ns: Option<i64>,
    /// Whether it is being dropped.
    pub is_leaving: bool,
    /// `None` if it does not answer.
    pub clock: Option<ClockStatus>,
    /// Only for super users, and only if it answers.
    pub load: Option<DnodeLoad>,
    /// The damage in its replica of the mnode. Only for super users.
    pub mnode_damage: Option<String>,
    /// Its use of the cold store. Only for super users, and only if it answers.
    pub tier: Option<TierReport>,
}

/// One vgroup.
#[derive(Clone, Debug)]
pub struct VgroupOverview {
    /// Its id.
    pub id: VgroupId,
    /// The name of its database.
    pub database: String,
    /// Whether it was split and takes no more writes.
    pub is_retired: bool,
    /// `None` while it has no leader or no majority.
    pub leader: Option<DnodeId>,
    /// `None` unless its leader answers.
    pub counts: Option<VnodeCounts>,
    /// The disk error of the leader's last write.
    pub write_error: Option<String>,
    /// In id order, then those that a move is adding.
    pub replicas: Vec<ReplicaOverview>,
}

/// One replica of a vgroup.
#[derive(Clone, Debug)]
pub struct ReplicaOverview {
    /// Where it is.
    pub dnode: DnodeId,
    /// The status of SHOW VNODES.
    pub status: &'static str,
    /// What is wrong with it.
    pub note: Option<String>,
    /// The committed versions that it has not applied. `None` unless it is running.
    pub lag: Option<u64>,
}

impl Engine {
    /// Asks all nodes and the leaders of the user's vgroups. Waits at most two seconds for one that is down.
    #[inline(never)]
    pub fn cluster_overview<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, ClusterOverview> {
        Box::pin(async move {
            let (topology, vgroups, loads, tiers) = tokio::join!(
                self.topology(),
                self.visible_vgroups(session),
                self.cluster.loads(),
                self.tier_reports()
            );
            let is_super = topology.metadata.privileges(&session.user).is_super();
            let nodes = self.dnodes().into_iter().map(|dnode| NodeOverview {
                id: dnode.id,
                endpoint: dnode.endpoint,
                started_ns: topology.report(dnode.id).map(|report| report.started_ns),
                is_leaving: dnode.leaving,
                clock: topology.report(dnode.id).map(|report| report.clock),
                load: loads.iter().find(|load| is_super && load.dnode == dnode.id).cloned(),
                mnode_damage: Some(topology.replica(MNODE_GROUP, dnode.id))
                    .filter(|replica| is_super && replica.status == "damaged")
                    .and_then(|replica| replica.note.map(str::to_owned)),
                tier: (tiers.iter().find(|(id, _)| is_super && *id == dnode.id))
                    .and_then(|(_, answer)| answer.as_ref().ok().cloned()),
            });
            let databases = self.visible_databases(session, Access::any);
            ClusterOverview {
                nodes: nodes.collect(),
                vgroups: vgroups
                    .iter()
                    .map(|vgroup| self.vgroup_overview(vgroup, &topology, &loads))
                    .collect(),
                databases: databases.iter().map(|found| (found.info.id, found.info.name.clone())).collect(),
                mnode_leader: self.cluster.leader(MNODE_GROUP).filter(|_| self.is_mnode_available()),
            }
        })
    }

    fn vgroup_overview(&self, vgroup: &Vgroup, topology: &Topology, loads: &[DnodeLoad]) -> VgroupOverview {
        let leader = self.cluster.leader(vgroup.id.0).filter(|_| self.is_available(vgroup.id));
        let load = loads.iter().find(|load| Some(load.dnode) == leader).and_then(|load| {
            load.replicas.get(load.replicas.binary_search_by_key(&vgroup.id, |replica| replica.vgroup).ok()?)
        });
        let replicas = vgroup.replicas(topology).into_iter().map(|replica| ReplicaOverview {
            dnode: replica.dnode,
            status: replica.status,
            note: replica.note.map(str::to_owned),
            lag: replica.report.map(|report| topology.lag(report)),
        });
        VgroupOverview {
            id: vgroup.id,
            database: vgroup.database.name.clone(),
            is_retired: vgroup.database.is_retired(vgroup.id),
            leader,
            counts: vgroup.status.as_ref().ok().map(|status| status.counts),
            write_error: load.and_then(|load| Some(load.write_error.as_ref()?.message().to_owned())),
            replicas: replicas.collect(),
        }
    }
}
