//! Exponential backoff with jitter.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The pauses between the attempts of a retry loop.
///
/// The nominal pause doubles after each failure, up to a maximum. Jitter shortens each pause by up to a quarter, so that
/// clients do not return in step after an outage. No pause exceeds the maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    seed: u64,
    failures: u32,
}

impl Backoff {
    /// Starts at the beginning of `pauses` and grows to its end. The same `seed` gives the same pauses.
    #[must_use]
    pub const fn new(pauses: RangeInclusive<Duration>, seed: u64) -> Self {
        Self { first: *pauses.start(), max: *pauses.end(), seed, failures: 0 }
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.pause_after(self.failures)
    }

    /// The pause after `failures` failures in a row, for callers that keep their own count. 0 is the same as 1.
    #[must_use]
    pub fn pause_after(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1);
        let nominal = self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max);
        let random = u32::try_from(split_mix(self.seed, doublings) >> 48).unwrap_or(0);
        nominal.saturating_sub((nominal / 4 / (1 << 16)).saturating_mul(random))
    }

    /// Starts again from the first pause, with new jitter. Call it after a success.
    pub const fn reset(&mut self) {
        self.seed = split_mix(self.seed, self.failures);
        self.failures = 0;
    }
}

/// Output number `index` of the SplitMix64 generator.
const fn split_mix(seed: u64, index: u32) -> u64 {
    let mut bits = seed.wrapping_add((index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const PAUSES: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(1);

    fn pauses(seed: u64) -> [Duration; 7] {
        let mut backoff = Backoff::new(PAUSES, seed);
        std::array::from_fn(|_| backoff.next_pause())
    }

    #[test]
    fn pauses_double_up_to_the_maximum_and_lose_at_most_a_quarter() {
        let nominal = [100, 200, 400, 800, 1_000, 1_000, 1_000].map(Duration::from_millis);
        for seed in 0..1_000 {
            for (pause, nominal) in pauses(seed).into_iter().zip(nominal) {
                assert!((nominal * 3 / 4..=nominal).contains(&pause), "seed={seed} pause={pause:?}");
            }
        }
    }

    #[test]
    fn seeds_are_repeatable_and_spread_the_pauses() {
        assert_eq!(pauses(7), pauses(7));
        assert_ne!(pauses(7)[5], pauses(7)[6], "pauses at the maximum vary too");
        let first_ms = BTreeSet::from_iter((0..1_000).map(|seed| pauses(seed)[0].as_millis()));
        assert!(first_ms.len() >= 25, "{first_ms:?}");
    }

    #[test]
    fn reset_returns_to_the_first_pause() {
        let mut backoff = Backoff::new(PAUSES, 1);
        backoff.next_pause();
        assert!(backoff.next_pause() > *PAUSES.start());
        backoff.reset();
        assert!(backoff.next_pause() <= *PAUSES.start());
    }

    #[test]
    fn extreme_settings_stay_within_the_maximum() {
        let second = Duration::from_secs(1);
        assert!(Backoff::new(second * 9..=second, 1).next_pause() <= second);
        assert_eq!(Backoff::new(Duration::ZERO..=second, 1).pause_after(9), Duration::ZERO);
        assert!(Backoff::new(Duration::MAX..=Duration::MAX, 1).pause_after(u32::MAX) > Duration::MAX / 2);
    }
}
