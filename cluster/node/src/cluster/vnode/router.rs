//! The routing table of a node in a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use mnode::Metadata;
use model::{Code, Error, Result, VgroupId};
use parking_lot::RwLock;
use routing::{VnodeClient, VnodeRouter};
use vnode::Ack;

use super::change::ChangeIds;
use super::handle::ClusterVnode;
use super::pipeline::Pipeline;
use crate::cluster::peers::Peers;
use crate::local::vnodes::Vnodes;

/// Routes each request to the leader of its vgroup.
pub(crate) struct ClusterRouter(Arc<Routes>);

pub(super) struct Routes {
    peers: Arc<Peers>,
    vnodes: Arc<Vnodes>,
    changes: Arc<ChangeIds>,
    /// Created on first use, and shared so that the writes to a vgroup have one order.
    clients: RwLock<BTreeMap<VgroupId, Arc<ClusterVnode>>>,
}

impl ClusterRouter {
    pub(crate) fn new(peers: Arc<Peers>, vnodes: Arc<Vnodes>) -> Self {
        Self(Arc::new(Routes {
            peers,
            vnodes,
            changes: Arc::new(ChangeIds::random()),
            clients: RwLock::default(),
        }))
    }
}

impl VnodeRouter for ClusterRouter {
    fn route(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        self.0.check_online(&self.0.peers.metadata(), vgroup)?;
        Ok(self.0.client(vgroup)?)
    }
}

impl Routes {
    /// Refuses a vgroup for which waiting cannot produce a leader, because no replica is running.
    fn check_online(&self, metadata: &Metadata, vgroup: VgroupId) -> Result<()> {
        let placement = metadata.placement(vgroup).ok_or_else(|| no_vgroup(vgroup))?;
        let mut hosts = placement.replicas.iter().chain(placement.target.iter().flatten());
        if placement.replicas == [self.peers.id()] && placement.target.is_none() {
            return match self.vnodes.client(vgroup) {
                Err(error) if error.code() != Code::NotLeader => Err(error),
                _ => Ok(()),
            };
        }
        if hosts.any(|&dnode| self.peers.network().is_reachable(dnode)) {
            return Ok(());
        }
        let dnodes = Vec::from_iter(placement.replicas.iter().map(ToString::to_string)).join(",");
        let error = Error::with(Code::DnodeOffline, format_args!("vgroup={vgroup} dnodes={dnodes}"));
        Err(self.peers.explain(vgroup.0, error))
    }

    pub(super) fn client(self: &Arc<Self>, vgroup: VgroupId) -> Result<Arc<ClusterVnode>> {
        if let Some(client) = self.clients.read().get(&vgroup) {
            return Ok(Arc::clone(client));
        }
        let mut clients = self.clients.write();
        if let Some(client) = clients.get(&vgroup) {
            return Ok(Arc::clone(client));
        }
        // Read under the lock: a parent that is live here is in the table before any of its children.
        let metadata = self.peers.metadata();
        let layout = &metadata.catalog().database_of(vgroup).ok_or_else(|| no_vgroup(vgroup))?.info;
        clients.retain(|&vgroup, client| {
            let is_idle = client.writes.is_idle() && client.unsynced_writes.is_idle();
            metadata.placement(vgroup).is_some() || Arc::strong_count(client) > 1 || !is_idle
        });
        let split = clients.range(..vgroup).filter(|(older, client)| {
            client.writes.database() == layout.id && !layout.vgroups.contains(older)
        });
        let predecessors = split.map(|(_, client)| Arc::downgrade(&client.writes)).collect();
        let (peers, vnodes) = (Arc::clone(&self.peers), Arc::clone(&self.vnodes));
        let pipeline = |ack, predecessors| {
            let (peers, vnodes, routes) = (Arc::clone(&peers), Arc::clone(&vnodes), Arc::downgrade(self));
            Arc::new(Pipeline::new(peers, vnodes, routes, layout.id, vgroup, ack, predecessors))
        };
        let (writes, unsynced_writes) =
            (pipeline(Ack::Durable, predecessors), pipeline(Ack::Applied, Vec::new()));
        let (changes, takes_writes) = (Arc::clone(&self.changes), layout.vgroups.contains(&vgroup));
        let client =
            Arc::new(ClusterVnode { vgroup, peers, vnodes, writes, unsynced_writes, changes, takes_writes });
        clients.insert(vgroup, Arc::clone(&client));
        Ok(client)
    }
}

pub(super) fn no_vgroup(vgroup: VgroupId) -> Error {
    Error::with(Code::InvalidVgroup, format_args!("vgroup={vgroup}"))
}

impl fmt::Debug for ClusterRouter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterRouter").finish_non_exhaustive()
    }
}
