//! The simulated mnode holds users only, so it has no vnode to control.

use std::sync::Arc;

use async_trait::async_trait;
use mnode::{OwnerChange, StableDdl, TopicDdl, VnodeControl};
use model::{Code, DatabaseInfo, DnodeId, Error, Origin, Result, TopicId, VgroupId};
use wal::Watermark;

#[derive(Debug)]
pub struct NoVnodes;

fn no_such_vnode<T>() -> Result<T> {
    Err(Error::of(Code::InvalidVgroup))
}

#[async_trait]
impl VnodeControl for NoVnodes {
    async fn ready(&self, _: VgroupId) -> Result<()> {
        no_such_vnode()
    }

    fn applied(&self, _: VgroupId) -> Option<Arc<Watermark>> {
        None
    }

    async fn create_vnode(&self, _: &Arc<DatabaseInfo>, _: VgroupId, _: &[DnodeId]) -> Result<()> {
        no_such_vnode()
    }

    async fn alter_vnode(&self, _: &Arc<DatabaseInfo>, _: VgroupId) -> Result<()> {
        no_such_vnode()
    }

    async fn drop_vnode(&self, _: VgroupId) -> Result<()> {
        no_such_vnode()
    }

    async fn apply_stable(&self, _: VgroupId, _: &StableDdl, _: Origin) -> Result<()> {
        no_such_vnode()
    }

    async fn apply_topic(&self, _: VgroupId, _: &TopicDdl) -> Result<()> {
        no_such_vnode()
    }

    async fn drop_group(&self, _: VgroupId, _: TopicId, _: &str) -> Result<()> {
        no_such_vnode()
    }

    async fn set_owner(&self, _: VgroupId, _: &OwnerChange) -> Result<()> {
        no_such_vnode()
    }

    fn is_online(&self, _: DnodeId) -> bool {
        true
    }

    async fn leader(&self, _: VgroupId) -> Option<DnodeId> {
        None
    }

    async fn transfer_leader(&self, _: VgroupId, _: DnodeId) -> Result<()> {
        no_such_vnode()
    }

    async fn set_replicas(&self, _: VgroupId, _: &[DnodeId]) -> Result<()> {
        no_such_vnode()
    }

    async fn split_vnode(
        &self,
        _: &Arc<DatabaseInfo>,
        _: VgroupId,
        _: [VgroupId; 2],
        _: &[DnodeId],
    ) -> Result<()> {
        no_such_vnode()
    }

    async fn is_drained(&self, _: VgroupId) -> Result<bool> {
        no_such_vnode()
    }

    async fn has_backlog(&self, _: VgroupId, _: TopicId, _: &str) -> Result<bool> {
        no_such_vnode()
    }
}
