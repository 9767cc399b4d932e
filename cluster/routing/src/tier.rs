//! What a node says about its cold tier.

use serde::{Deserialize, Serialize};

/// One node's use of its cold store. The counters start at 0 with its process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierReport {
    /// The bucket or directory, without credentials. `None` without `[tiering]`.
    pub url: Option<String>,
    /// Requests to the store.
    pub requests: u64,
    /// Those that have failed.
    pub failed_requests: u64,
    /// Bytes read from the store.
    pub downloaded_bytes: u64,
    /// Bytes written to the store.
    pub uploaded_bytes: u64,
    /// The size of the block cache.
    pub cache_bytes: u64,
    /// Blocks that were found in the cache.
    pub cache_hits: u64,
    /// Blocks that had to be downloaded.
    pub cache_misses: u64,
    /// The remote files of its open replicas.
    pub remote_files: u64,
    /// Their size.
    pub remote_bytes: u64,
    /// Those whose object is known to be lost.
    pub lost_files: u64,
    /// The latest fault of the store. It stays after the store has recovered.
    pub last_error: Option<String>,
    /// Whether the last request found the store unavailable.
    pub is_failing: bool,
    /// When its last sweep ended, in nanoseconds since the epoch. Only the leader of the mnode sweeps.
    pub last_sweep_ns: Option<i64>,
    /// What that sweep did, or why it stopped.
    pub sweep_note: Option<String>,
}
