//! Options for opening a vnode.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{DatabaseInfo, DnodeId, Result, ServiceReader, Version, VgroupId};
use serde::{Deserialize, Serialize};
use store::VnodeMemory;
use store::cold::ColdTier;

use crate::held_space::HeldSpace;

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
    /// The disk space for unread WAL segments, which is shared too.
    pub space: Arc<HeldSpace>,
    /// The network to the other replicas, and the voters of a new vgroup.
    pub replication: raft::Replication,
    /// Confirms the options before anything is deleted by age. `None` if the vnode is [told](crate::Vnode::alter) of
    /// every change before that is acknowledged, as on a single node.
    pub current_options: Option<Arc<dyn OptionsSource>>,
    /// Lists the services that read this vgroup. `None` if there are none.
    pub readers: Option<Arc<dyn ReaderSource>>,
    /// The node's cold tier. Without it nothing moves, and rows of remote files cannot be read.
    pub cold: Option<Arc<ColdTier>>,
}

/// This node's view of the streams, alerts, integrations and queues.
pub trait ReaderSource: Send + Sync + fmt::Debug {
    /// Those that read `vgroup`. Does no I/O.
    fn readers(&self, vgroup: VgroupId) -> Vec<ServiceReader>;
}

/// Confirms what a deletion rests on. A node's own copy of the options, and its replica's keep version, can be outdated.
pub trait OptionsSource: Send + Sync + fmt::Debug {
    /// The database of `vgroup`, with every change that was acknowledged before the call. The caller bounds the wait.
    ///
    /// # Errors
    /// If that cannot be confirmed.
    fn current(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>>;

    /// What those of `voters` on other nodes keep of the WAL. It does not wait long for one that is silent.
    ///
    /// # Errors
    /// If the answers and this node are no majority of `voters`.
    fn wal_holds(&self, vgroup: VgroupId, voters: Vec<DnodeId>) -> BoxFuture<'_, Result<Vec<WalHold>>>;
}

/// What one replica keeps from WAL retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalHold {
    /// The last record that this rests on.
    pub last: Version,
    /// The keep version or the oldest hold of a snapshot, whichever is lower.
    pub from: Option<Version>,
    /// The first version that may have something for a reader. WAL_UNREAD_PERIOD keeps the WAL from there on.
    pub unread: Option<Version>,
}
