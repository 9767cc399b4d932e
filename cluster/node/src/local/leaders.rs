//! [`Leaders`] for the vgroups that this node leads.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Error, Result, VgroupId};
use parking_lot::RwLock;
use routing::{LeaderHandler, LeaderService, Leaders, NextAttempt, PendingWrite, VnodeClient as _};
use vnode::{ChangeAttempt, WriteId, WriteRequest};

use super::vnodes::Vnodes;

#[derive(Debug)]
pub(crate) struct LocalLeaders {
    vnodes: Arc<Vnodes>,
    handlers: RwLock<BTreeMap<LeaderService, Weak<dyn LeaderHandler>>>,
}

impl LocalLeaders {
    pub(crate) fn new(vnodes: Arc<Vnodes>) -> Self {
        Self { vnodes, handlers: RwLock::default() }
    }

    pub(crate) async fn answer(
        &self,
        service: LeaderService,
        vgroup: VgroupId,
        request: Bytes,
    ) -> Result<Bytes> {
        let handler = self.handlers.read().get(&service).and_then(Weak::upgrade);
        handler.ok_or_else(|| Error::not_leader(vgroup.0, None))?.answer(vgroup, request).await
    }
}

impl Leaders for LocalLeaders {
    fn set_handler(&self, service: LeaderService, handler: Weak<dyn LeaderHandler>) {
        self.handlers.write().insert(service, handler);
    }

    fn call<'a>(
        &'a self,
        service: LeaderService,
        vgroup: VgroupId,
        request: NextAttempt<'a>,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move { self.answer(service, vgroup, request()?).await })
    }

    fn confirm(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let vnode = self.vnodes.client(vgroup)?;
            // Passes the read barrier, and refuses a vgroup that is sealed for a split.
            vnode.locate().await?;
            vnode.0.serving_term()
        })
    }

    fn admit(&self, vgroup: VgroupId, attempt: ChangeAttempt) -> BoxFuture<'_, Result<Vec<u64>>> {
        Box::pin(async move { self.vnodes.get(vgroup)?.admit_writes(attempt).await })
    }

    fn begin_write_in<'a>(
        &'a self,
        vgroup: VgroupId,
        term: u64,
        id: WriteId,
        request: &'a WriteRequest,
    ) -> BoxFuture<'a, Result<PendingWrite>> {
        Box::pin(async move { self.vnodes.client(vgroup)?.begin_write_in(term, id, request).await })
    }
}
