//! This node's replica of the mnode, which is closed and reopened to install a snapshot.

use std::sync::Arc;

use mnode::Mnode;
use model::{Error, Result};
use parking_lot::RwLock;
use routing::MNODE_GROUP;

#[derive(Clone, Debug, Default)]
pub(crate) struct MnodeSlot(Arc<RwLock<Option<Mnode>>>);

impl MnodeSlot {
    /// Fails with [`model::Code::NotLeader`] while the replica is closed.
    pub fn get(&self) -> Result<Mnode> {
        self.0.read().clone().ok_or_else(|| Error::not_leader(MNODE_GROUP, None))
    }

    pub(super) fn replace(&self, mnode: Option<Mnode>) -> Option<Mnode> {
        std::mem::replace(&mut self.0.write(), mnode)
    }
}
