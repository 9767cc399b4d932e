//! Slows down a script that keeps exceeding its limits. It fails no call, because the next message may be a good one.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::script_settings::ScriptSettings;

/// A rest is this many times as long as its fault, so a script that always loops uses a fifth of a core.
const REST_FACTOR: u32 = 4;

/// The faults of one script, in all partitions.
#[derive(Default)]
pub(super) struct Throttle {
    /// The consecutive calls that have exceeded the time, memory or stack limit, or have crashed.
    faults: AtomicU32,
    rest_end: Mutex<Option<Instant>>,
    /// Set when the script is slowed down, and cleared when that is logged.
    is_unreported: AtomicBool,
}

impl Throttle {
    /// When the script may run again, unless it may now.
    pub(super) fn rest_end(&self, now: Instant) -> Option<Instant> {
        if self.faults.load(Relaxed) == 0 {
            return None;
        }
        self.rest_end.lock().filter(|end| now < *end)
    }

    /// Counts a fault that has taken `time`. Returns whether the script is slowed down.
    pub(super) fn count_fault(&self, time: Duration, limits: &ScriptSettings, now: Instant) -> bool {
        let mut rest_end = self.rest_end.lock();
        let faults = self.faults.load(Relaxed).saturating_add(1);
        self.faults.store(faults, Relaxed);
        if limits.max_faults == 0 || limits.refusal_sec == 0 || faults < limits.max_faults {
            return false;
        }
        self.is_unreported.fetch_or(faults == limits.max_faults, Relaxed);
        // Partitions run the script at the same time, so their rests add up.
        let start = rest_end.map_or(now, |end| end.max(now));
        let latest = now + Duration::from_secs(limits.refusal_sec.into());
        *rest_end = Some(latest.min(start + time * REST_FACTOR));
        true
    }

    /// Ends a series of faults, and its rest.
    pub(super) fn reset(&self) {
        if self.faults.load(Relaxed) > 0 {
            let mut rest_end = self.rest_end.lock();
            *rest_end = None;
            self.faults.store(0, Relaxed);
        }
    }

    /// Returns true once for each series of faults that has slowed the script down.
    pub(super) fn take_report(&self) -> bool {
        self.is_unreported.swap(false, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rest, in seconds, after each of `count` simultaneous faults of 5 s.
    fn rests(throttle: &Throttle, limits: ScriptSettings, now: Instant, count: usize) -> Vec<u64> {
        let rest = |_| {
            throttle.count_fault(Duration::from_secs(5), &limits, now);
            throttle.rest_end(now).map_or(0, |end| (end - now).as_secs())
        };
        (0..count).map(rest).collect()
    }

    #[test]
    fn rests_add_up_to_a_limit_and_end_with_the_faults() {
        let (throttle, limits, now) = (Throttle::default(), ScriptSettings::default(), Instant::now());
        assert_eq!(rests(&throttle, limits, now, 6), [0, 0, 20, 40, 60, 60]);
        assert!(throttle.take_report() && !throttle.take_report());

        let later = now + Duration::from_secs(90);
        assert_eq!(throttle.rest_end(later), None);
        assert_eq!(rests(&throttle, limits, later, 1), [20]);

        throttle.reset();
        assert_eq!(rests(&throttle, limits, later, 3), [0, 0, 20]);
    }

    #[test]
    fn a_setting_of_zero_turns_rests_off() {
        let default = ScriptSettings::default();
        for limits in
            [ScriptSettings { max_faults: 0, ..default }, ScriptSettings { refusal_sec: 0, ..default }]
        {
            assert_eq!(rests(&Throttle::default(), limits, Instant::now(), 4), [0; 4]);
        }
    }
}
