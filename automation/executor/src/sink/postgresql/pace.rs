//! How many rows one COPY may have, so that it ends before the statement timeout. It does no I/O.

use std::time::Duration;

/// A timeout does not tell how far the statement got, and each costs its whole time, so the limit falls steeply.
const SHRINK_FACTOR: usize = 8;

/// There is no limit until a statement times out.
#[derive(Debug)]
pub(super) struct Pace {
    rows_max: usize,
    /// How long the last statement that timed out had run.
    timeout: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self { rows_max: usize::MAX, timeout: Duration::ZERO }
    }
}

impl Pace {
    /// At least 1.
    pub(super) const fn rows_max(&self) -> usize {
        self.rows_max
    }

    pub(super) fn timed_out(&mut self, rows: usize, elapsed: Duration) {
        *self = Self { rows_max: (rows / SHRINK_FACTOR).max(1), timeout: elapsed };
    }

    /// Doubles the limit if twice the rows would take less than half of the timeout.
    pub(super) fn succeeded(&mut self, rows: usize, elapsed: Duration) {
        if rows >= self.rows_max && elapsed < self.timeout / 4 {
            self.rows_max = self.rows_max.saturating_mul(2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_falls_at_a_timeout_and_grows_only_while_there_is_room() {
        let (mut pace, ms) = (Pace::default(), Duration::from_millis);
        pace.timed_out(3000, ms(2000));
        for (rows, elapsed, expected) in [(10, 10, 375), (375, 375, 750), (750, 750, 750), (750, 5, 1500)] {
            pace.succeeded(rows, ms(elapsed));
            assert_eq!(pace.rows_max(), expected);
        }
        pace.timed_out(2, ms(2000));
        assert_eq!(pace.rows_max(), 1);
    }
}
