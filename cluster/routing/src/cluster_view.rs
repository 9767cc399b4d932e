//! What this node knows about the nodes of its cluster.

use std::fmt;
use std::sync::Weak;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{ClockStatus, DnodeId, Error, Release, Result, Version};
use serde::{Deserialize, Serialize};

use crate::load::{DnodeLoad, MemoryMeter};
use crate::tier::TierReport;

/// The Raft group of the mnode. Vgroups are 2 and up.
pub const MNODE_GROUP: u32 = 1;

/// Liveness, leaders and replica positions. A node without a cluster is dnode 1 and leads everything.
pub trait ClusterView: fmt::Debug + Send + Sync {
    /// This node.
    fn id(&self) -> DnodeId;

    /// Whether `dnode` answers this node's heartbeats, directly or through a relay. Does no I/O.
    fn is_online(&self, dnode: DnodeId) -> bool;

    /// The node through which this one reaches `dnode`, if their direct link is broken. Does no I/O.
    fn relay_of(&self, dnode: DnodeId) -> Option<DnodeId>;

    /// Why this node refuses the certificate of `dnode`, if it does. Does no I/O.
    fn certificate_refusal(&self, dnode: DnodeId) -> Option<Error>;

    /// How long the disk of `dnode` has not answered a call, if it is stalled. Does no I/O.
    fn disk_stall(&self, dnode: DnodeId) -> Option<Duration>;

    /// Fails with the reason while this node cannot serve clients. Does no I/O.
    fn check_ready(&self) -> Result<()>;

    /// Ends the grace period that follows a jump of the clock of `dnode`, and returns whether one was running.
    fn confirm_clock(&self, dnode: DnodeId) -> BoxFuture<'_, Result<bool>>;

    /// Makes `dnode` read all its files now, at the highest rate that its settings allow. It checks the length of each
    /// object in the cold store, and `with_objects` also their content.
    fn start_scrub(&self, dnode: DnodeId, with_objects: bool) -> BoxFuture<'_, Result<()>>;

    /// Asks `dnode` about its cold tier. Fails unless it answers within two seconds.
    fn tier_report(&self, dnode: DnodeId) -> BoxFuture<'_, Result<TierReport>>;

    /// Asks `dnode` how far its scrub is. Fails unless it answers within two seconds.
    fn scrub_status(&self, dnode: DnodeId) -> BoxFuture<'_, Result<ScrubStatus>>;

    /// The number of this node's replicas that are damaged, with the mnode's. Does no I/O.
    fn damaged_replicas(&self) -> u64;

    /// Asks `dnode` for its release. Fails unless it answers within two seconds.
    fn release_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<Release>>;

    /// Asks `dnode` when its process started, in nanoseconds since the epoch. Fails unless it answers within two seconds.
    fn started_ns_of(&self, dnode: DnodeId) -> BoxFuture<'_, Result<i64>>;

    /// The leader of a Raft group: 1 for the mnode, else a vgroup's id. Does no I/O.
    fn leader(&self, group: u32) -> Option<DnodeId>;

    /// The reports of the nodes that answer within two seconds, in id order.
    fn reports(&self) -> BoxFuture<'_, Vec<DnodeReport>>;

    /// The load of the nodes that answer within two seconds, in id order. It covers all databases.
    fn loads(&self) -> BoxFuture<'_, Vec<DnodeLoad>>;

    /// Sets who measures this node's memory for [`Self::loads`].
    fn set_memory_meter(&self, meter: Weak<dyn MemoryMeter>);
}

/// The progress of one node's scrub.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// Whether passes start by themselves.
    pub is_periodic: bool,
    /// Whether a statement has asked for a pass that has not ended.
    pub is_requested: bool,
    /// The part of `total_bytes` that is done.
    pub done_bytes: u64,
    /// The size of the files of the current pass, or of the last one.
    pub total_bytes: u64,
    /// When the last pass ended, in nanoseconds since the epoch.
    pub finished_ns: Option<i64>,
    /// As [`ClusterView::damaged_replicas`].
    pub damaged_replicas: u64,
    /// The latest I/O error that made this pass, or the last one, skip a file.
    pub failure: Option<String>,
}

/// What a node says about itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DnodeReport {
    /// The node.
    pub dnode: DnodeId,
    /// When its process started, in nanoseconds since the epoch.
    pub started_ns: i64,
    /// Whether it trusts its clock.
    pub clock: ClockStatus,
    /// Its replicas, in group order.
    pub replicas: Vec<ReplicaReport>,
}

/// The state of one replica.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReplicaReport {
    /// 1 for the mnode, else a vgroup's id.
    pub group: u32,
    /// `None` while the replica is offline or being restored.
    pub role: Option<raft::Role>,
    /// When it took this role, in nanoseconds since the epoch.
    pub role_since_ns: i64,
    /// The last applied record.
    pub applied: Version,
    /// The last record that it knows to be committed.
    pub committed: Version,
    /// The last record in its WAL.
    pub appended: Version,
    /// Why it is offline, or the damage that it has found. Empty if it is healthy.
    pub note: String,
}
