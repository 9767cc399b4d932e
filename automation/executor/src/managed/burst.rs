//! Decides when a burst of messages has ended, for a sink that wants all of it in one pack.

use std::time::Duration;

use tokio::time::Instant;

/// Steady traffic has no gap, so a burst also ends when it has lasted for this many.
const GAPS_MAX: u32 = 6;

/// When the queued messages of a partition arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Burst {
    first: Instant,
    last: Instant,
}

impl Burst {
    /// `burst` with a message that arrives `now`.
    pub(super) fn extended(burst: Option<Self>, now: Instant) -> Self {
        Self { first: burst.map_or(now, |burst| burst.first), last: now }
    }

    pub(super) fn has_ended(self, gap: Duration, now: Instant) -> bool {
        now >= (self.last + gap).min(self.first + gap * GAPS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_burst_ends_at_a_gap_or_after_six_gaps() {
        let (start, gap) = (Instant::now(), Duration::from_secs(5));
        let at = |second| start + Duration::from_secs(second);
        let end = |arrivals: &[u64]| {
            let burst = arrivals.iter().fold(None, |burst, second| Some(Burst::extended(burst, at(*second))));
            (0..60).find(|second| burst.unwrap().has_ended(gap, at(*second)))
        };
        assert_eq!(end(&[0]), Some(5));
        assert_eq!(end(&[0, 4, 8]), Some(13));
        assert_eq!(end(&[0, 4, 8, 12, 16, 20, 24, 28]), Some(30));
    }
}
