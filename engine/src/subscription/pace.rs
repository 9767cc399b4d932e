//! Replay pacing: messages are sent with the same intervals as their writes, divided by a speed factor.

use std::ops::RangeInclusive;
use std::time::Duration;

use model::{Code, Error, Result};

const SPEEDS: RangeInclusive<f64> = 0.001..=1_000_000.0;

/// The schedule of one reader's messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    speed: f64,
    /// The due time and the write time of the previous message, in nanoseconds.
    last: Option<(i64, i64)>,
}

impl Pace {
    /// A speed of 0, which older clients send, means 1.
    pub(super) fn at_speed(speed: f64) -> Result<Self> {
        let speed = if speed == 0.0 { 1.0 } else { speed };
        if !SPEEDS.contains(&speed) {
            let hint = format!("use a factor from {} to {}", SPEEDS.start(), SPEEDS.end());
            return Err(
                Error::with(Code::BadRequest, format_args!("invalid replay speed: {speed}")).hint(hint)
            );
        }
        Ok(Self { speed, last: None })
    }

    /// The due time of the next message. The first is due at once. Intervals count from the previous due time rather
    /// than the send time, so delays do not accumulate.
    pub(super) fn due_ns(&mut self, now_ns: i64, written_ns: i64) -> i64 {
        let due_ns = match self.last {
            None => now_ns,
            Some((last_due_ns, last_written_ns)) => {
                let interval_ns = written_ns.saturating_sub(last_written_ns).max(0).cast_unsigned();
                let interval = Duration::from_nanos(interval_ns).div_f64(self.speed);
                last_due_ns.saturating_add(i64::try_from(interval.as_nanos()).unwrap_or(i64::MAX))
            }
        };
        self.last = Some((due_ns, written_ns));
        due_ns
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::Clock as _;

    use super::*;
    use routing::SystemClock;

    const SECOND: i64 = 1_000_000_000;

    #[test]
    fn gaps_of_five_and_three_seconds_come_back() {
        let mut pace = Pace::at_speed(0.0).unwrap();
        // Written at 0 s, 5 s and 8 s; replayed from 100 s on, each message noticed a little late.
        let due: Vec<i64> = [(100, 0), (101, 5), (106, 8)]
            .map(|(now, written)| pace.due_ns(now * SECOND, written * SECOND) / SECOND)
            .into();
        assert_eq!(due, [100, 105, 108]);
        assert_eq!(pace.due_ns(0, 8 * SECOND), 108 * SECOND, "writes of one instant follow at once");
    }

    #[test]
    fn the_speed_divides_the_intervals() {
        let second_due = |speed, written_ns| {
            let mut pace = Pace::at_speed(speed).unwrap();
            pace.due_ns(0, 0);
            pace.due_ns(0, written_ns)
        };
        assert_eq!(second_due(4.0, 8 * SECOND), 2 * SECOND);
        assert_eq!(second_due(0.5, 8 * SECOND), 16 * SECOND);
        assert_eq!(second_due(0.001, i64::MAX), i64::MAX);
        for speed in [-1.0, 1e-9, 1e9, f64::NAN, f64::INFINITY] {
            assert_eq!(Pace::at_speed(speed).unwrap_err().code(), Code::BadRequest);
        }
    }

    #[tokio::test]
    async fn a_message_waits_on_the_clock_that_it_is_given() {
        let clock = Arc::new(SystemClock::default());
        let mut pace = Pace::at_speed(0.0).unwrap();
        let start_ns = pace.due_ns(clock.now_ns(), 0);
        clock.sleep_until(start_ns).await;
        let due_ns = pace.due_ns(clock.now_ns(), 3_600 * SECOND);
        let waiting = tokio::spawn({
            let clock = Arc::clone(&clock);
            async move { clock.sleep_until(due_ns).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished(), "an hour lies between the writes");
        // The virtual hour passes.
        clock.advance_ns(3_600 * SECOND);
        waiting.await.expect("it wakes");
        assert!(clock.now_ns() >= due_ns);
    }
}
