//! Options for opening a vnode.

use std::path::PathBuf;
use std::sync::Arc;

use model::{DatabaseInfo, VgroupId};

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
}
