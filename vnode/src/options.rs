//! Options for opening a vnode.

use std::path::PathBuf;
use std::sync::Arc;

use model::{DatabaseInfo, VgroupId};

use crate::store::VnodeMemory;

/// Which shard, and where it lives.
#[derive(Clone, Debug)]
pub struct VnodeOptions {
    /// The vgroup; one of `database.vgroups`.
    pub vgroup: VgroupId,
    /// Its database, with the options in force.
    pub database: Arc<DatabaseInfo>,
    /// Its directory, made if it is missing. Nothing else may use it.
    pub dir: PathBuf,
    /// What it shares with the other shards of the server.
    pub memory: Arc<VnodeMemory>,
}
