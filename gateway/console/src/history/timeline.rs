//! The samples of one quantity.

use std::collections::VecDeque;

/// How long samples are kept.
pub(crate) const WINDOW_MS: i64 = 15 * 60_000;
/// Bounds the memory even if the clock stands still.
const SAMPLES_MAX: usize = 512;

/// Values by Unix milliseconds, in time order.
#[derive(Debug, Default)]
pub(super) struct Timeline<T>(VecDeque<(i64, T)>);

impl<T: Clone> Timeline<T> {
    pub fn push(&mut self, time_ms: i64, value: T) {
        // The clock may have been set back.
        self.0.truncate(self.0.partition_point(|(time, _)| *time < time_ms));
        let expired = self.0.partition_point(|(time, _)| *time < time_ms.saturating_sub(WINDOW_MS));
        self.0.drain(..expired.max((self.0.len() + 1).saturating_sub(SAMPLES_MAX)));
        self.0.push_back((time_ms, value));
    }

    pub fn to_vec(&self) -> Vec<(i64, T)> {
        self.0.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_stay_sorted_and_bounded() {
        let mut timeline = Timeline::default();
        (0..2_000).for_each(|time| timeline.push(time, 0));
        assert_eq!(timeline.to_vec().len(), SAMPLES_MAX);
        timeline.push(1_999 + WINDOW_MS, 1);
        assert_eq!(timeline.to_vec(), [(1_999, 0), (1_999 + WINDOW_MS, 1)]);
        timeline.push(2_000, 2);
        assert_eq!(timeline.to_vec(), [(1_999, 0), (2_000, 2)]);
    }
}
