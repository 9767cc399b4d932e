//! Counts the work done for subscriptions.

use std::sync::atomic::{AtomicU64, Ordering};

/// What was done for readers, counted for tests.
#[derive(Debug, Default)]
pub(super) struct ReadCounters {
    /// Data records of which it was worked out what a topic shows.
    pub(super) evaluated: AtomicU64,
    /// Those of which another reader had done so.
    pub(super) shared: AtomicU64,
    /// Blocks of rows that were passed over by what their header says.
    pub(super) passed: AtomicU64,
    /// Columns that were decoded.
    pub(super) columns: AtomicU64,
}

impl ReadCounters {
    /// A block was passed over by what its header says.
    pub(super) fn passed(&self) {
        self.passed.fetch_add(1, Ordering::Relaxed);
    }

    /// So many columns of a block were decoded.
    pub(super) fn decoded(&self, columns: usize) {
        self.columns.fetch_add(columns as u64, Ordering::Relaxed);
    }
}
