//! Counts the disk space of records that are not yet in the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Disk space that is spoken for. Given back when dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    bytes: u64,
    total: Arc<AtomicU64>,
}

impl Reservation {
    /// Adds `bytes` to `total`. Also returns what `total` was before.
    pub(crate) fn take(total: &Arc<AtomicU64>, bytes: u64) -> (Self, u64) {
        let before = total.fetch_add(bytes, Ordering::AcqRel);
        (Self { bytes, total: Arc::clone(total) }, before)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}
