//! The limit on how fast one connection publishes, or one device sends over HTTP.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

const SWEEP_PERIOD: Duration = Duration::from_mins(1);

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

/// A [`Rate`] for each device that has sent something recently.
#[derive(Debug)]
pub(super) struct DeviceRates {
    full: Rate,
    by_device: HashMap<String, Rate>,
    next_sweep: Option<Instant>,
}

impl DeviceRates {
    pub fn new(full: Rate) -> Self {
        Self { full, by_device: HashMap::new(), next_sweep: None }
    }

    /// Counts a message if it is allowed. Otherwise returns when the next one is.
    pub fn take(&mut self, device: &str, now: Instant) -> Option<Instant> {
        if self.next_sweep.is_none_or(|at| now >= at) {
            self.by_device.retain(|_, rate| rate.0.iter().any(|bucket| bucket.full_at > Some(now)));
            self.next_sweep = Some(now + SWEEP_PERIOD);
        }
        let rate = self.by_device.entry(device.to_owned()).or_insert_with(|| self.full.clone());
        let until = rate.blocked_until(now);
        if until.is_none() {
            rate.take(now);
        }
        until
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
    fn each_device_has_its_own_rate_until_that_is_full_again() {
        let (mut rates, start) = (DeviceRates::new(Rate::parse("1:100").unwrap()), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let waits =
            [("a", 0), ("b", 0), ("a", 70), ("a", 100)].map(|(device, now)| rates.take(device, at(now)));
        assert_eq!(waits, [None, None, Some(at(100)), None]);
        assert_eq!((rates.take("a", at(150)), rates.by_device.len()), (Some(at(200)), 1));
    }

    #[test]
    fn malformed_limits_are_refused() {
        assert!(["10", "0:1", "1:0", "a:1", "1:1,,", "-1:1"].iter().all(|text| Rate::parse(text).is_none()));
    }
}
