//! Limits the rate of a log line that clients, peers or a lasting fault can cause again and again.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A reading of a clock.
pub trait Moment: Copy {
    /// The time between two readings, in either direction, so that a clock that is set back silences nothing.
    fn distance(self, other: Self) -> Duration;
}

impl Moment for Instant {
    fn distance(self, other: Self) -> Duration {
        self.max(other) - self.min(other)
    }
}

/// Nanoseconds, as from a [`Clock`](crate::Clock).
impl Moment for i64 {
    fn distance(self, other: Self) -> Duration {
        Duration::from_nanos(self.abs_diff(other))
    }
}

/// Allows a number of lines in each period. A period begins with the first line after the last one has ended.
#[derive(Debug)]
pub struct LogLimit<T = Instant> {
    lines_max: usize,
    period: Duration,
    window: Mutex<Window<T>>,
}

#[derive(Debug)]
struct Window<T> {
    start: Option<T>,
    lines: usize,
    keys: BTreeMap<String, usize>,
    suppressed: u64,
}

impl<T: Moment> LogLimit<T> {
    /// A limit that has allowed nothing yet.
    #[must_use]
    pub const fn new(lines_max: usize, period: Duration) -> Self {
        let window = Window { start: None, lines: 0, keys: BTreeMap::new(), suppressed: 0 };
        Self { lines_max, period, window: Mutex::new(window) }
    }

    /// Whether a line may be logged.
    pub fn allows(&self, now: T) -> bool {
        self.admit(now).is_some()
    }

    /// If a line may be logged, returns how many were suppressed since the last one.
    pub fn admit(&self, now: T) -> Option<u64> {
        self.admit_about(&[], now)
    }

    /// Whether a line about `key` may be logged. Each key gets one line in a period.
    pub fn allows_once(&self, key: &str, now: T) -> bool {
        self.admit_about(&[(key, 1)], now).is_some()
    }

    /// Like [`Self::admit`]. The line also counts for each of `keys`, which come with their own limits for a period.
    pub fn admit_about(&self, keys: &[(&str, usize)], now: T) -> Option<u64> {
        let mut window = self.window_at(now);
        let is_used_up = |(key, max): &(&str, usize)| window.keys.get(*key).is_some_and(|lines| lines >= max);
        if window.lines == self.lines_max || keys.iter().any(is_used_up) {
            window.suppressed += 1;
            return None;
        }
        window.lines += 1;
        for (key, _) in keys {
            *window.keys.entry((*key).to_owned()).or_default() += 1;
        }
        Some(std::mem::take(&mut window.suppressed))
    }

    /// The lines that were suppressed since the last one.
    pub fn suppressed(&self) -> u64 {
        self.window.lock().unwrap_or_else(PoisonError::into_inner).suppressed
    }

    fn window_at(&self, now: T) -> MutexGuard<'_, Window<T>> {
        let mut window = self.window.lock().unwrap_or_else(PoisonError::into_inner);
        if window.start.is_none_or(|start| start.distance(now) >= self.period) {
            (window.start, window.lines) = (Some(now), 0);
            window.keys.clear();
        }
        window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEN_NS: Duration = Duration::from_nanos(10);

    #[test]
    fn suppressed_lines_are_counted_and_do_not_delay_the_next() {
        let limit = LogLimit::<i64>::new(2, TEN_NS);
        let admitted = [0, 1, 2, 9, 10, 11].map(|now_ns| limit.admit(now_ns));
        assert_eq!(admitted, [Some(0), Some(0), None, None, Some(2), Some(0)]);
        assert!(limit.allows(-100), "the clock was set back");
    }

    #[test]
    fn a_key_gets_one_line_in_each_period() {
        let limit = LogLimit::<i64>::new(2, TEN_NS);
        let calls = [("a", 0), ("a", 1), ("b", 2), ("c", 3), ("a", 10)];
        assert_eq!(
            calls.map(|(key, now_ns)| limit.allows_once(key, now_ns)),
            [true, false, true, false, true]
        );
    }
}
