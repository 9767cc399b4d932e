//! [`Leaders`] for the vgroups that this node leads.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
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

#[async_trait]
impl Leaders for LocalLeaders {
    fn set_handler(&self, service: LeaderService, handler: Weak<dyn LeaderHandler>) {
        self.handlers.write().insert(service, handler);
    }

    async fn call(
        &self,
        service: LeaderService,
        vgroup: VgroupId,
        request: NextAttempt<'_>,
    ) -> Result<Bytes> {
        self.answer(service, vgroup, request()?).await
    }

    async fn confirm(&self, vgroup: VgroupId) -> Result<u64> {
        let vnode = self.vnodes.client(vgroup)?;
        // Passes the read barrier, and refuses a vgroup that is sealed for a split.
        vnode.locate().await?;
        vnode.0.serving_term()
    }

    async fn admit(&self, vgroup: VgroupId, attempt: ChangeAttempt) -> Result<Vec<u64>> {
        self.vnodes.get(vgroup)?.admit_writes(attempt).await
    }

    async fn begin_write_in(
        &self,
        vgroup: VgroupId,
        term: u64,
        id: WriteId,
        request: &WriteRequest,
    ) -> Result<PendingWrite> {
        self.vnodes.client(vgroup)?.begin_write_in(term, id, request).await
    }
}
