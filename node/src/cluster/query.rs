//! Gives distributed queries their connections, the failure detector and this node's vnodes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::{DnodeId, Error, Result, VgroupId};
use query::distributed::{Dnodes, WorkerConnection};
use query::source::VnodeSource;
use routing::{Location, VnodeClient as _};
use tonic::body::Body;
use tower::ServiceExt as _;

use super::peers::Peers;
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

    fn connection(&self, dnode: DnodeId) -> Result<WorkerConnection> {
        Ok(WorkerConnection::new(self.peers.channel(dnode)?.map_response(|response| response.map(Body::new))))
    }

    async fn lost(&self, dnode: DnodeId) {
        loop {
            tokio::time::sleep(LIVENESS_INTERVAL).await;
            if !self.peers.network().is_reachable(dnode) {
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
