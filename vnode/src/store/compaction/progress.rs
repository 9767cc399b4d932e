//! Progress reporting and cancellation of a compaction.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

/// Told to those who wait, and asked whether to go on.
#[derive(Debug, Default)]
pub struct CompactionProgress {
    rows: AtomicU64,
    rows_total: AtomicU64,
    buckets: AtomicU64,
    buckets_total: AtomicU64,
    stopped: AtomicBool,
    stop: Notify,
}

/// How much there is to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionSize {
    /// Owners' buckets with something to merge.
    pub buckets: u64,
    /// Rows that are read, about.
    pub rows: u64,
}

impl CompactionProgress {
    /// What is to be done, as far as is known.
    pub fn begin(&self, size: CompactionSize) {
        self.buckets_total.fetch_add(size.buckets, Ordering::Relaxed);
        self.rows_total.fetch_add(size.rows, Ordering::Relaxed);
    }

    /// One more bucket is done.
    pub fn bucket_done(&self) {
        self.buckets.fetch_add(1, Ordering::Relaxed);
    }

    /// Buckets that are done, and all of them.
    #[must_use]
    pub fn buckets(&self) -> (u64, u64) {
        (self.buckets.load(Ordering::Relaxed), self.buckets_total.load(Ordering::Relaxed))
    }

    /// Ends the work at the next batch; what is merged by then stays.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.stop.notify_waiters();
    }

    /// Returns once it was told to end.
    pub(crate) async fn stopped(&self) {
        let stop = self.stop.notified();
        tokio::pin!(stop);
        stop.as_mut().enable();
        if !self.is_stopped() {
            stop.await;
        }
    }

    /// Whether it was told to end.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Share of the rows that are done, in percent; 100 where there is nothing to do.
    #[must_use]
    pub fn percent(&self) -> u8 {
        let (rows, total) = (self.rows.load(Ordering::Relaxed), self.rows_total.load(Ordering::Relaxed));
        let share = u128::from(rows.min(total)) * 100 / u128::from(total.max(1));
        if total == 0 { 100 } else { u8::try_from(share).unwrap_or(100) }
    }

    pub(super) fn done(&self, rows: u64) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
    }
}
