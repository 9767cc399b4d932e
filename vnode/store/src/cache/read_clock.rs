//! Measures how much is read between two reads of the same rows, which decides whether a cache could keep them.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// Reading as much as the cache holds takes this many periods.
pub(crate) const PERIODS_PER_CACHE: u8 = 16;
/// Hits count at most this many times as much as the misses. They may be the same few entries over and over, and must
/// not keep a small new read out of the cache.
const HITS_PER_MISS_MAX: u64 = 7;

/// A clock that counts the bytes that queries read. It advances only at misses.
#[derive(Debug)]
pub(super) struct ReadClock {
    cache_bytes: u64,
    bytes: Mutex<u64>,
    /// The bytes of hits that are not counted yet. Concurrent updates may make it inexact.
    hit_bytes: AtomicU64,
    /// By how much recent misses were overestimated. The next miss subtracts it.
    excess_bytes: AtomicU64,
}

impl ReadClock {
    pub(super) fn new(cache_bytes: u64) -> Self {
        Self {
            cache_bytes,
            bytes: Mutex::new(0),
            hit_bytes: AtomicU64::new(0),
            excess_bytes: AtomicU64::new(0),
        }
    }

    pub(super) fn record_hit(&self, bytes: u64) {
        self.hit_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn record_excess(&self, bytes: u64) {
        self.excess_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the number of the period in which the read begins.
    pub(super) fn record_miss(&self, bytes: u64) -> u64 {
        let bytes = bytes.min(self.cache_bytes);
        let hits = self.hit_bytes.swap(0, Ordering::Relaxed).min(self.cache_bytes);
        let counted = hits.min(bytes.saturating_mul(HITS_PER_MISS_MAX));
        self.hit_bytes.fetch_add(hits - counted, Ordering::Relaxed);
        // The estimate of a miss is capped at half the cache, so the excess cannot be larger.
        let excess = self.excess_bytes.swap(0, Ordering::Relaxed).min(self.cache_bytes / 2);
        let mut total = self.bytes.lock();
        let before = total.saturating_sub(excess);
        *total = before.saturating_add(bytes).saturating_add(counted);
        before / (self.cache_bytes / u64::from(PERIODS_PER_CACHE)).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hits_count_only_in_proportion_to_misses() {
        let clock = ReadClock::new(1_600);
        assert_eq!([100, 200, 0].map(|bytes| clock.record_miss(bytes)), [0, 1, 3]);
        clock.record_hit(1_000_000);
        assert_eq!([0, 100, 500, 100, 0].map(|bytes| clock.record_miss(bytes)), [3, 3, 11, 25, 26]);
    }

    #[test]
    fn a_miss_that_was_estimated_too_high_is_corrected() {
        let clock = ReadClock::new(1_600);
        assert_eq!([800, 800].map(|bytes| clock.record_miss(bytes)), [0, 8]);
        clock.record_excess(700);
        assert_eq!([100, 0].map(|bytes| clock.record_miss(bytes)), [9, 10]);
        clock.record_excess(1_000_000);
        assert_eq!(clock.record_miss(0), 2);
    }
}
