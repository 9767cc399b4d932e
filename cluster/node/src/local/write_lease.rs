//! The time until which the vnodes of a cluster node take changes.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

/// It is a deadline and not a flag, so that it has also ended for a process that was paused.
#[derive(Debug)]
pub(crate) struct WriteLease {
    origin: Instant,
    end_ms: AtomicU64,
}

impl WriteLease {
    /// A lease that is not held yet.
    pub fn new() -> Self {
        Self { origin: Instant::now(), end_ms: AtomicU64::new(0) }
    }

    /// An earlier end changes nothing.
    pub fn extend(&self, end: Instant) {
        self.end_ms.fetch_max(self.ms_of(end), Ordering::Release);
    }

    pub fn is_held(&self) -> bool {
        self.ms_of(Instant::now()) < self.end_ms.load(Ordering::Acquire)
    }

    fn ms_of(&self, time: Instant) -> u64 {
        u64::try_from(time.saturating_duration_since(self.origin).as_millis()).unwrap_or(u64::MAX)
    }
}
