//! Options for opening a vnode.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{DatabaseInfo, Result, VgroupId};

use crate::store::VnodeMemory;

/// The identity and location of a vnode.
#[derive(Clone, Debug)]
pub struct VnodeOptions {
    /// The vgroup; one of `database.log_vgroups()`.
    pub vgroup: VgroupId,
    /// The database, with its current options.
    pub database: Arc<DatabaseInfo>,
    /// The vnode's own directory, created if missing.
    pub dir: PathBuf,
    /// The memory shared with the server's other vnodes.
    pub memory: Arc<VnodeMemory>,
    /// The network to the other replicas, and the voters of a new vgroup.
    pub replication: raft::Replication,
    /// Confirms the options before anything is deleted by age. `None` if the vnode is [told](crate::Vnode::alter) of
    /// every change before that is acknowledged, as on a single node.
    pub current_options: Option<Arc<dyn OptionsSource>>,
}

/// The authority on a database's options. A node's own copy of them can be outdated.
pub trait OptionsSource: Send + Sync + fmt::Debug {
    /// The database of `vgroup`, with every change that was acknowledged before the call. The caller bounds the wait.
    ///
    /// # Errors
    /// If that cannot be confirmed.
    fn current(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>>;
}
