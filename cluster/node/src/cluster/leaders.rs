//! Carries the calls of [`Leaders`] to the node that leads.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use model::{DnodeId, Result, VgroupId};
use routing::{LeaderHandler, LeaderService, Leaders, NextAttempt, PendingWrite};
use vnode::{ChangeAttempt, WriteId, WriteRequest};

use super::peers::Peers;
use super::wire::{PeerHandler, Service, encode, malformed};
use crate::local::leaders::LocalLeaders;
use crate::local::vnodes::Vnodes;

#[derive(Debug)]
pub(super) struct ClusterLeaders {
    peers: Arc<Peers>,
    local: LocalLeaders,
}

impl ClusterLeaders {
    pub fn new(peers: Arc<Peers>, vnodes: Arc<Vnodes>) -> Self {
        Self { peers, local: LocalLeaders::new(vnodes) }
    }
}

#[async_trait]
impl Leaders for ClusterLeaders {
    fn set_handler(&self, service: LeaderService, handler: Weak<dyn LeaderHandler>) {
        self.local.set_handler(service, handler);
    }

    async fn call(
        &self,
        service: LeaderService,
        vgroup: VgroupId,
        request: NextAttempt<'_>,
    ) -> Result<Bytes> {
        let attempt = |leader| async move {
            let request = request()?;
            if leader == self.peers.id() {
                return self.local.answer(service, vgroup, request).await;
            }
            let body = [encode(&(service, vgroup))?, request].concat();
            self.peers.call(leader, Service::Leader, body.into()).await
        };
        self.peers.on_leader(vgroup.0, attempt).await
    }

    async fn confirm(&self, vgroup: VgroupId) -> Result<u64> {
        self.local.confirm(vgroup).await
    }

    async fn admit(&self, vgroup: VgroupId, attempt: ChangeAttempt) -> Result<Vec<u64>> {
        self.local.admit(vgroup, attempt).await
    }

    async fn begin_write_in(
        &self,
        vgroup: VgroupId,
        term: u64,
        id: WriteId,
        request: &WriteRequest,
    ) -> Result<PendingWrite> {
        self.local.begin_write_in(vgroup, term, id, request).await
    }
}

#[async_trait]
impl PeerHandler for ClusterLeaders {
    async fn call(&self, _from: DnodeId, body: Bytes) -> Result<Bytes> {
        let ((service, vgroup), request): ((LeaderService, VgroupId), _) =
            postcard::take_from_bytes(&body).map_err(malformed)?;
        self.local.answer(service, vgroup, body.slice_ref(request)).await
    }
}
