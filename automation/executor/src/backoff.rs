//! Backoff for the executor's retry loops.

use std::ops::RangeInclusive;
use std::time::Duration;

use model::Backoff;

use crate::settings::IntegrationSettings;

const REINIT_PAUSE_FIRST: Duration = Duration::from_secs(10);

/// A backoff with a random seed, so that executors do not retry in step.
pub(crate) fn backoff(pauses: RangeInclusive<Duration>) -> Backoff {
    Backoff::new(pauses, rand::random_range(0..=u64::MAX))
}

/// The backoff after an integration or a rule chain has failed to start.
pub(crate) fn reinit_backoff(settings: &IntegrationSettings) -> Backoff {
    backoff(REINIT_PAUSE_FIRST..=Duration::from_millis(settings.reinit_frequency_ms))
}
