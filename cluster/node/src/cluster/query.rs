//! Gives distributed queries their connections, the failure detector and this node's vnodes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::{DnodeId, Error, Result, VgroupId};
use query::distributed::{Dnodes, WorkerConnection};
use query::source::VnodeSource;
use routing::{Location, VnodeClient as _};

use super::peers::Peers;
use super::route::Route;
use crate::local::vnodes::Vnodes;

/// How often a running query asks the failure detector about a node.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct QueryPeers {
    peers: Arc<Peers>,
    vnodes: Arc<Vnodes>,
}

impl QueryPeers {
    pub const fn new(peers: Arc<Peers>, vnodes: Arc<Vnodes>) -> Self {
        Self { peers, vnodes }
    }
}

#[async_trait]
impl Dnodes for QueryPeers {
    fn id(&self) -> DnodeId {
        self.peers.id()
    }

    fn withheld_functions(&self) -> Vec<&'static str> {
        model::NEWER_NAMES.withheld_in_plans(self.peers.metadata().level())
    }

    fn connection(&self, dnode: DnodeId) -> Result<WorkerConnection> {
        Ok(WorkerConnection::new(self.peers.channel(dnode)?))
    }

    async fn lost(&self, dnode: DnodeId) {
        let used = self.peers.links.route(dnode);
        loop {
            tokio::time::sleep(LIVENESS_INTERVAL).await;
            // A query cannot be resumed, so it stays on its relay when the direct link is repaired.
            let route = self.peers.links.route(dnode);
            let has_relay =
                || !matches!(used, Route::Through(relay) if !self.peers.network().is_reachable(relay));
            let is_usable = route == used || (route == Route::Direct && has_relay());
            if !is_usable || !self.peers.network().is_reachable(dnode) {
                return;
            }
        }
    }

    async fn open(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeSource>> {
        match self.vnodes.client(vgroup)?.locate().await? {
            Location::Local(source) => Ok(source),
            Location::Remote(leader) => Err(Error::not_leader(vgroup.0, Some(leader))),
        }
    }
}
