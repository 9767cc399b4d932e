//! What a node writes and how much disk and memory it uses.

use model::{DnodeId, Error, VgroupId};
use serde::{Deserialize, Serialize};

/// The counters and resource use of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DnodeLoad {
    /// The node.
    pub dnode: DnodeId,
    /// When this was measured, by the node's own clock, in nanoseconds since the epoch.
    pub time_ns: i64,
    /// The file system of its data directory. `None` if that does not answer.
    pub disk: Option<DiskSpace>,
    /// Its memory budgets and their use.
    pub memory: MemoryUse,
    /// The resident memory of its process. `None` where the system does not tell it.
    pub process_bytes: Option<u64>,
    /// Its open replicas, in vgroup order.
    pub replicas: Vec<ReplicaLoad>,
}

/// The size of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// What the server can still use.
    pub free_bytes: u64,
    /// The capacity.
    pub total_bytes: u64,
}

/// The memory that a node accounts for. The process uses more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryUse {
    /// Memtables, last caches and the page cache.
    pub storage_bytes: u64,
    /// Their budget. Writes wait for a flush when it is used up.
    pub storage_bytes_max: u64,
    /// Queries and requests.
    pub query_bytes: u64,
    /// Their budget.
    pub query_bytes_max: u64,
}

/// The counters and sizes of one replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplicaLoad {
    /// Its vgroup.
    pub vgroup: VgroupId,
    /// When it was opened, by the node's own clock.
    pub opened_ns: i64,
    /// The rows that it has acknowledged as the leader since then. The sum over all replicas counts each row once.
    pub written_rows: u64,
    /// The disk error of its last write, until a write succeeds.
    pub write_error: Option<Error>,
    /// Size of the retained WAL.
    pub wal_bytes: u64,
    /// Size of the data files.
    pub data_bytes: u64,
}

/// Knows the memory use of this node.
pub trait MemoryMeter: Send + Sync {
    /// The current use.
    fn memory_use(&self) -> MemoryUse;
}
