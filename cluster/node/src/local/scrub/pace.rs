//! How fast a scrub reads: pauses between files spread a pass over its time, and a rate limit holds within a file.

use std::io;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// What opening a file counts as, in bytes.
const FILE_BYTES: u64 = 64 << 10;
/// This much is read between two waits.
const BURST_BYTES: u64 = 1 << 20;

/// The share of a pass that a file of this size takes.
pub(super) const fn weight(bytes: u64) -> u64 {
    bytes.saturating_add(FILE_BYTES)
}

/// The time for files of `weight` in a pass over `total`. A pass takes half of the period, because a file that appears
/// just after one has begun may be the last of the next.
pub(super) fn share(period_ms: u64, weight: u64, total: u64) -> Duration {
    let micros = (u128::from(period_ms) * 500).saturating_mul(weight.into()) / u128::from(total.max(1));
    Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
}

#[derive(Debug, Default)]
pub(super) struct RateLimit {
    /// 0 for no limit.
    bytes_per_s: u64,
    /// The bytes read since the last wait.
    burst_bytes: Mutex<u64>,
    is_stopped: Mutex<bool>,
    stopping: Condvar,
}

impl RateLimit {
    pub fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s, ..Self::default() }
    }

    /// Fails the read that waits, and all later ones.
    pub fn stop(&self) {
        *self.is_stopped.lock() = true;
        self.stopping.notify_all();
    }

    /// The wait before `bytes` may be read.
    fn charge(&self, bytes: u64) -> Option<Duration> {
        let mut burst_bytes = self.burst_bytes.lock();
        *burst_bytes = burst_bytes.saturating_add(bytes);
        if *burst_bytes < BURST_BYTES {
            return None;
        }
        let micros =
            std::mem::take(&mut *burst_bytes).saturating_mul(1_000_000).checked_div(self.bytes_per_s);
        micros.map(Duration::from_micros)
    }
}

impl wal::disk::Throttle for RateLimit {
    fn admit(&self, bytes: usize) -> io::Result<()> {
        metrics::counter!("tidemark_scrub_read_bytes_total").increment(bytes as u64);
        let wait = self.charge(bytes as u64);
        let mut is_stopped = self.is_stopped.lock();
        if let Some(wait) = wait.filter(|_| !*is_stopped) {
            self.stopping.wait_for(&mut is_stopped, wait);
        }
        if *is_stopped { Err(io::Error::other("the scrub has stopped")) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use wal::disk::Throttle as _;

    use super::*;

    #[test]
    fn a_pass_takes_half_of_the_period_whatever_its_size() {
        for sizes in [vec![0], vec![1 << 40, 0, 5], vec![1 << 20; 1_000]] {
            let total = sizes.iter().copied().map(weight).sum();
            let pass: Duration = sizes.iter().map(|bytes| share(20_000, weight(*bytes), total)).sum();
            assert!((9_990..=10_000).contains(&pass.as_millis()), "{pass:?}");
        }
    }

    #[test]
    fn waits_add_up_to_the_rate_and_end_with_a_stop() {
        let limit = RateLimit::new(2 << 20);
        let waited: Duration = (0..64).filter_map(|_| limit.charge(64 << 10)).sum();
        assert_eq!(waited, Duration::from_secs(2));
        assert_eq!(RateLimit::new(0).charge(1 << 30), None);
        limit.stop();
        assert!(limit.admit(1 << 30).is_err());
    }
}
