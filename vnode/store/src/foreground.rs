//! Tracks the writes and scans of all vnodes, so that compaction can be throttled while they run.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Counts writes and scans.
#[derive(Debug, Default)]
pub struct ForegroundLoad {
    started: AtomicU64,
    running: AtomicUsize,
}

/// Marks a write or scan as running until it is dropped.
#[derive(Debug)]
pub struct ForegroundGuard(Arc<ForegroundLoad>);

impl ForegroundLoad {
    /// Counts a write or scan as running until the guard is dropped.
    pub fn enter(self: &Arc<Self>) -> ForegroundGuard {
        self.started.fetch_add(1, Ordering::Relaxed);
        self.running.fetch_add(1, Ordering::Relaxed);
        ForegroundGuard(Arc::clone(self))
    }

    /// Number of operations started so far, including finished ones.
    pub(super) fn started(&self) -> u64 {
        self.started.load(Ordering::Relaxed)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.load(Ordering::Relaxed) == 0
    }
}

impl Drop for ForegroundGuard {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}
