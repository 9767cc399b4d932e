//! How the caller reports the space on a disk.

use std::sync::Arc;

/// The size of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSize {
    /// What the server can still use.
    pub free_bytes: u64,
    /// The capacity.
    pub total_bytes: u64,
}

/// Measures a file system. It may block.
pub type MeasureDisk = Arc<dyn Fn() -> Option<DiskSize> + Send + Sync>;
