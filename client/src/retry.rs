//! The retry policy, and which errors it applies to.

use std::time::Duration;

use model::{Backoff, Code, Error};

/// A failure that took this long has waited for a leader.
pub(crate) const SLOW_FAILURE: Duration = Duration::from_secs(8);
const SLOW_FAILURE_ATTEMPTS: u32 = 5;

/// A retry policy with exponential backoff.
///
/// Jitter shortens each delay by up to a quarter, so that clients do not return in step after an outage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Maximum number of attempts, including the first.
    pub attempts: u32,
    /// Delay before the first retry. It doubles with each retry.
    pub pause_first: Duration,
    /// Maximum delay.
    pub pause_max: Duration,
}

impl Default for RetryPolicy {
    /// Ten attempts over seven to nine seconds, enough for a typical server restart.
    fn default() -> Self {
        Self { attempts: 10, pause_first: Duration::from_millis(50), pause_max: Duration::from_secs(2) }
    }
}

impl RetryPolicy {
    /// Returns a policy that never retries.
    #[must_use]
    pub fn never() -> Self {
        Self { attempts: 1, ..Self::default() }
    }

    /// Returns the delay after `failed` failed attempts, before jitter, or `None` if no attempts are left.
    #[must_use]
    pub fn pause_after(&self, failed: u32) -> Option<Duration> {
        let doubled = self.pause_first.saturating_mul(1_u32 << failed.saturating_sub(1).min(16));
        (failed < self.attempts).then(|| doubled.min(self.pause_max))
    }

    /// Like [`Self::pause_after`], with jitter from `seed`.
    pub(crate) fn jittered_pause_after(&self, failed: u32, seed: u64) -> Option<Duration> {
        (failed < self.attempts).then(|| self.backoff(seed).pause_after(failed))
    }

    /// The delays of this policy, without its limit on attempts.
    pub(crate) const fn backoff(&self, seed: u64) -> Backoff {
        Backoff::new(self.pause_first..=self.pause_max, seed)
    }
}

/// How many attempts a failure uses up.
pub(crate) fn cost(error: &Error, took: Duration) -> u32 {
    if has_no_leader(error) { cost_of_outage(took) } else { 1 }
}

/// A node looks for a leader for ten seconds before it fails a request. Such a failure counts as several attempts, or a
/// vgroup without a quorum would block a call for minutes.
pub(crate) fn cost_of_outage(took: Duration) -> u32 {
    if took >= SLOW_FAILURE { SLOW_FAILURE_ATTEMPTS } else { 1 }
}

/// Whether the server is unreachable or shutting down, and so may be back soon.
pub(crate) fn is_server_gone(error: &Error) -> bool {
    matches!(error.code(), Code::Unreachable | Code::ShuttingDown)
}

/// Whether the node answered, but found no leader or lost it during the request.
fn has_no_leader(error: &Error) -> bool {
    matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown)
}

/// Whether an idempotent request may succeed at another node, or after a restart or an election.
pub(crate) fn is_transient(error: &Error) -> bool {
    is_server_gone(error) || has_no_leader(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_a_leader_uses_up_attempts() {
        let cost = |code, seconds| cost(&Error::of(code), Duration::from_secs(seconds));
        assert_eq!(
            [cost(Code::NotLeader, 0), cost(Code::NotLeader, 10), cost(Code::Unreachable, 10)],
            [1, 5, 1]
        );
    }

    #[test]
    fn pauses_double_up_to_the_longest_and_end() {
        let policy = RetryPolicy::default();
        let pauses: Vec<_> = (1..).map_while(|n| policy.pause_after(n)).map(|p| p.as_millis()).collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1_600, 2_000, 2_000, 2_000]);
        assert_eq!(RetryPolicy::never().pause_after(1), None);
    }

    #[test]
    fn jitter_shortens_the_pauses_and_keeps_the_attempts() {
        let policy = RetryPolicy::default();
        for failed in 1..policy.attempts {
            let nominal = policy.pause_after(failed).unwrap();
            let pauses = [1, 2].map(|seed| policy.jittered_pause_after(failed, seed).unwrap());
            assert_ne!(pauses[0], pauses[1]);
            assert!(pauses.iter().all(|pause| (nominal * 3 / 4..=nominal).contains(pause)), "{pauses:?}");
        }
        assert_eq!(policy.jittered_pause_after(policy.attempts, 1), None);
    }
}
