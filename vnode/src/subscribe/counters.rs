//! Counts the work done for subscriptions.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters that let tests check how much work readers did.
#[derive(Debug, Default)]
pub(super) struct ReadCounters {
    /// Data records for which a topic was evaluated.
    pub(super) evaluated: AtomicU64,
    /// Data records for which another reader's result was reused.
    pub(super) shared: AtomicU64,
    /// Blocks skipped based on their header.
    pub(super) skipped: AtomicU64,
    /// Columns that were decoded.
    pub(super) columns: AtomicU64,
}

impl ReadCounters {
    /// Counts a skipped block.
    pub(super) fn skipped(&self) {
        self.skipped.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts decoded columns.
    pub(super) fn decoded(&self, columns: usize) {
        self.columns.fetch_add(columns as u64, Ordering::Relaxed);
    }
}
