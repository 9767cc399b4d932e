//! Carries the calls of [`Leaders`] to the node that leads.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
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

impl Leaders for ClusterLeaders {
    fn set_handler(&self, service: LeaderService, handler: Weak<dyn LeaderHandler>) {
        self.local.set_handler(service, handler);
    }

    fn call<'a>(
        &'a self,
        service: LeaderService,
        vgroup: VgroupId,
        request: NextAttempt<'a>,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                let request = request()?;
                if leader == self.peers.id() {
                    return self.local.answer(service, vgroup, request).await;
                }
                let body = [encode(&(service, vgroup))?, request].concat();
                self.peers.call(leader, Service::Leader, body.into()).await
            };
            self.peers.on_leader(vgroup.0, attempt).await
        })
    }

    fn confirm(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move { self.local.confirm(vgroup).await })
    }

    fn admit(&self, vgroup: VgroupId, attempt: ChangeAttempt) -> BoxFuture<'_, Result<Vec<u64>>> {
        Box::pin(async move { self.local.admit(vgroup, attempt).await })
    }

    fn begin_write_in<'a>(
        &'a self,
        vgroup: VgroupId,
        term: u64,
        id: WriteId,
        request: &'a WriteRequest,
    ) -> BoxFuture<'a, Result<PendingWrite>> {
        Box::pin(async move { self.local.begin_write_in(vgroup, term, id, request).await })
    }
}

impl PeerHandler for ClusterLeaders {
    fn call(&self, _from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let ((service, vgroup), request): ((LeaderService, VgroupId), _) =
                postcard::take_from_bytes(&body).map_err(malformed)?;
            self.local.answer(service, vgroup, body.slice_ref(request)).await
        })
    }
}
