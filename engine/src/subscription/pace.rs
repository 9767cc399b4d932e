//! Replay pacing: messages are sent with the same intervals as their writes, divided by a speed factor.

use std::ops::RangeInclusive;
use std::time::Duration;

use model::{Code, Error, Result};

const SPEEDS: RangeInclusive<f64> = 0.001..=1_000_000.0;
/// Concurrent writes, and the clocks of different nodes, put receive times out of order by less than this.
const DISORDER_NS_MAX: i64 = 1_000_000_000;

/// The schedule of one consumer's messages.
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

    /// The due time of the next message. The first is due at once, and so is one that is older than the previous.
    /// Intervals count from the previous due time rather than the send time, so delays do not accumulate.
    pub(super) fn due_ns(&self, now_ns: i64, written_ns: i64) -> i64 {
        let Some((last_due_ns, last_written_ns)) = self.last.filter(|(_, last_ns)| written_ns >= *last_ns)
        else {
            return now_ns;
        };
        let interval_ns = written_ns.saturating_sub(last_written_ns).cast_unsigned();
        let interval = Duration::from_nanos(interval_ns).div_f64(self.speed);
        last_due_ns.saturating_add(i64::try_from(interval.as_nanos()).unwrap_or(i64::MAX))
    }

    /// Records that a message is sent. A much older one turns the schedule back, so that those after it keep their
    /// intervals.
    pub(super) fn advance(&mut self, now_ns: i64, written_ns: i64) {
        let is_slightly_older = |(_, last_ns): (i64, i64)| {
            (last_ns.saturating_sub(DISORDER_NS_MAX)..last_ns).contains(&written_ns)
        };
        if !self.last.is_some_and(is_slightly_older) {
            self.last = Some((self.due_ns(now_ns, written_ns), written_ns));
        }
    }

    /// Makes the next message due at once.
    pub(super) fn restart(&mut self) {
        self.last = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn send(pace: &mut Pace, now_ns: i64, written_ns: i64) -> i64 {
        let due_ns = pace.due_ns(now_ns, written_ns);
        pace.advance(now_ns, written_ns);
        due_ns
    }

    #[test]
    fn gaps_of_five_and_three_seconds_come_back() {
        let mut pace = Pace::at_speed(0.0).unwrap();
        // Written at 0 s, 5 s and 8 s; replayed from 100 s on, each message noticed a little late.
        let due: Vec<i64> = [(100, 0), (101, 5), (106, 8)]
            .map(|(now, written)| send(&mut pace, now * SECOND, written * SECOND) / SECOND)
            .into();
        assert_eq!(due, [100, 105, 108]);
        assert_eq!(pace.due_ns(0, 8 * SECOND), 108 * SECOND, "writes of one instant follow at once");
    }

    #[test]
    fn only_a_much_older_write_turns_the_schedule_back() {
        let mut pace = Pace::at_speed(1.0).unwrap();
        pace.advance(0, 50 * SECOND);
        assert_eq!(send(&mut pace, SECOND, 50 * SECOND - 1), SECOND);
        assert_eq!(pace.due_ns(SECOND, 55 * SECOND), 5 * SECOND);
        assert_eq!(send(&mut pace, SECOND, 10 * SECOND), SECOND);
        assert_eq!(pace.due_ns(SECOND, 12 * SECOND), 3 * SECOND);
    }

    #[test]
    fn the_speed_divides_the_intervals() {
        let second_due = |speed, written_ns| {
            let mut pace = Pace::at_speed(speed).unwrap();
            pace.advance(0, 0);
            pace.due_ns(0, written_ns)
        };
        assert_eq!(second_due(4.0, 8 * SECOND), 2 * SECOND);
        assert_eq!(second_due(0.5, 8 * SECOND), 16 * SECOND);
        assert_eq!(second_due(0.001, i64::MAX), i64::MAX);
        for speed in [-1.0, 1e-9, 1e9, f64::NAN, f64::INFINITY] {
            assert_eq!(Pace::at_speed(speed).unwrap_err().code(), Code::BadRequest);
        }
    }
}
