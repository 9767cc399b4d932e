//! Progress reporting and cancellation of a compaction.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// The progress counters and cancellation flag of a compaction.
#[derive(Debug, Default)]
pub struct CompactionProgress {
    rows: AtomicU64,
    rows_total: AtomicU64,
    buckets: AtomicU64,
    buckets_total: AtomicU64,
    stopped: AtomicBool,
    stop: Notify,
}

/// The amount of work in a compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionSize {
    /// Number of buckets to compact, over all owners.
    pub buckets: u64,
    /// Approximate number of input rows.
    pub rows: u64,
}

impl CompactionProgress {
    /// Adds to the expected total.
    pub fn begin(&self, size: CompactionSize) {
        self.buckets_total.fetch_add(size.buckets, Ordering::Relaxed);
        self.rows_total.fetch_add(size.rows, Ordering::Relaxed);
    }

    /// Records a finished bucket.
    pub fn bucket_done(&self) {
        self.buckets.fetch_add(1, Ordering::Relaxed);
    }

    /// The numbers of finished and total buckets.
    #[must_use]
    pub fn buckets(&self) -> (u64, u64) {
        (self.buckets.load(Ordering::Relaxed), self.buckets_total.load(Ordering::Relaxed))
    }

    /// Cancels the compaction at the next batch. Finished jobs are kept.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.stop.notify_waiters();
    }

    /// Waits until the compaction is cancelled.
    pub async fn stopped(&self) {
        let stop = self.stop.notified();
        tokio::pin!(stop);
        stop.as_mut().enable();
        if !self.is_stopped() {
            stop.await;
        }
    }

    /// Whether the compaction was cancelled.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Percentage of rows processed; 100 if there is nothing to do.
    #[must_use]
    pub fn percent(&self) -> u8 {
        let (rows, total) = (self.rows.load(Ordering::Relaxed), self.rows_total.load(Ordering::Relaxed));
        let share = u128::from(rows.min(total)) * 100 / u128::from(total.max(1));
        if total == 0 { 100 } else { u8::try_from(share).unwrap_or(100) }
    }

    /// Records processed input rows.
    pub fn done(&self, rows: u64) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
    }
}
