//! The limit on how fast one connection publishes.

use std::time::Duration;

use tokio::time::Instant;

/// Token buckets that all must have a token. Each starts full and refills continuously.
#[derive(Clone, Debug, Default)]
pub(super) struct Rate(Vec<Bucket>);

#[derive(Clone, Debug)]
struct Bucket {
    /// The time in which the bucket gains one token.
    refill: Duration,
    /// The time in which it gains all tokens but one.
    burst: Duration,
    /// When it is full again.
    full_at: Option<Instant>,
}

impl Rate {
    /// Parses `MESSAGES:SECONDS,..`. The empty text is no limit.
    pub fn parse(text: &str) -> Option<Self> {
        let bucket = |pair: &str| {
            let (messages, seconds) = pair.split_once(':')?;
            let seconds = seconds.trim().parse::<std::num::NonZeroU32>().ok()?;
            let period = Duration::from_secs(seconds.get().into());
            let refill = period.checked_div(messages.trim().parse().ok()?)?;
            Some(Bucket { refill, burst: period.saturating_sub(refill), full_at: None })
        };
        text.split_terminator(',').map(bucket).collect::<Option<_>>().map(Self)
    }

    /// When the next message is allowed, or `None` if it is allowed now.
    pub fn blocked_until(&self, now: Instant) -> Option<Instant> {
        let wait = |bucket: &Bucket| bucket.full_at?.duration_since(now).checked_sub(bucket.burst);
        self.0.iter().filter_map(wait).max().filter(|wait| !wait.is_zero()).map(|wait| now + wait)
    }

    /// Counts one message.
    pub fn take(&mut self, now: Instant) {
        for bucket in &mut self.0 {
            bucket.full_at = Some(bucket.full_at.map_or(now, |at| at.max(now)) + bucket.refill);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bucket_limits() {
        let (mut rate, start) = (Rate::parse("2:1, 3:60").unwrap(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        for (now, blocked_until) in [(0, None), (0, Some(500)), (500, Some(20_000))] {
            assert_eq!(rate.blocked_until(at(now)), None);
            rate.take(at(now));
            assert_eq!(rate.blocked_until(at(now)), blocked_until.map(at));
        }
    }

    #[test]
    fn malformed_limits_are_refused() {
        assert!(["10", "0:1", "1:0", "a:1", "1:1,,", "-1:1"].iter().all(|text| Rate::parse(text).is_none()));
    }
}
