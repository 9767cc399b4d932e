//! Pings a broker, and notices when it is silent.

use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::encode::PINGREQ;

/// The resolution of a session's timers.
pub(crate) const TICK: Duration = Duration::from_millis(250);

pub(crate) struct KeepAlive {
    /// `None` turns the pings off.
    period: Option<Duration>,
    pinged_at: Instant,
}

impl KeepAlive {
    pub(crate) const fn new(period: Option<Duration>, now: Instant) -> Self {
        Self { period, pinged_at: now }
    }

    /// Adds PINGREQ to an empty `output` if half a period has passed since the last. Returns whether it did.
    pub(crate) fn ping(&mut self, output: &mut Vec<u8>, now: Instant) -> bool {
        let elapsed = now.duration_since(self.pinged_at);
        let is_due = output.is_empty() && self.period.is_some_and(|period| elapsed >= period / 2);
        if is_due {
            output.extend(PINGREQ);
            self.pinged_at = now;
        }
        is_due
    }

    /// Fails if the broker's `silence` has lasted `periods_max` periods.
    pub(crate) fn check(&self, silence: Duration, periods_max: f64) -> Result<(), String> {
        match self.period {
            Some(period) if silence >= period.mul_f64(periods_max) => {
                Err(format!("the broker did not answer PINGREQ within {} s", period.as_secs()))
            }
            _ => Ok(()),
        }
    }
}

pub(crate) fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
