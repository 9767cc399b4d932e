//! The windows of `GROUP BY time(length, offset)`, in a time zone.

use model::{Precision, Zone};
use query::WallClock;

use crate::plan::{Plan, TimeRange};

const SECOND_NS: i64 = 1_000_000_000;
const HOUR_NS: i64 = 3_600 * SECOND_NS;

/// The times `start..end`, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) start: i64,
    pub(crate) end: i64,
}

impl Window {
    /// The only window of a statement without `GROUP BY time`.
    pub(super) const ALL: Self = Self { start: i64::MIN, end: i64::MAX };

    pub(crate) fn contains(self, time: i64) -> bool {
        self.start <= time && time < self.end
    }
}

/// Divides time into windows that are aligned to the zone's clock. A clock change that is shorter than a window makes that window
/// longer or shorter. Any other leaves the windows as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Windows {
    length: i64,
    offset: i64,
    zone: Zone,
}

impl Windows {
    /// `None` unless `length` is positive. Both numbers are nanoseconds.
    pub(crate) fn new(length: i64, offset: i64, zone: Zone) -> Option<Self> {
        (length > 0).then_some(Self { length, offset, zone })
    }

    /// `None` without `GROUP BY time`.
    pub(crate) fn of_plan(plan: &Plan) -> Option<Self> {
        plan.interval.and_then(|interval| Self::new(interval.length, interval.offset, plan.zone))
    }

    /// The usual length of a window.
    pub(crate) fn length(self) -> i64 {
        self.length
    }

    /// The window that a point at `time` belongs to.
    pub(crate) fn of(self, time: i64) -> Window {
        if self.follows_wall_clock() {
            let clock = WallClock::new(self.zone, Precision::Ns);
            let reached = clock.reached(time);
            let start = reached - i128::from(self.remainder(reached - i128::from(self.offset)));
            let end = clock.instant(start + i128::from(self.length));
            return Window { start: clock.instant(start).max(TimeRange::ALL.first), end };
        }
        let shift = self.shift_at(time);
        let into = self.remainder(i128::from(time) + i128::from(shift) - i128::from(self.offset));
        let start = time.saturating_sub(into).max(TimeRange::ALL.first);
        let start = start.saturating_add(self.absorbed(shift - self.shift_at(start)));

        let end = time.saturating_add(self.length - into).min(TimeRange::ALL.last);
        let end_shift = self.shift_at(end);
        let change = self.absorbed(shift - end_shift);
        let moved = end.saturating_add(change);
        // Time that the clock skips is taken from the window after the change.
        let end = if change > 0 || self.shift_at(moved) == end_shift { moved } else { end };
        Window { start, end }
    }

    /// Whether a window starts when the zone's clock first reaches its time, as in SQL. An offset can put that time into the hour
    /// that a clock change skips or repeats, where InfluxDB's arithmetic makes windows overlap. Short windows absorb no change.
    pub(crate) fn follows_wall_clock(self) -> bool {
        self.offset != 0 && self.length > HOUR_NS && matches!(self.zone, Zone::Named(_))
    }

    /// If all windows that touch `first..=last` start at `phase + k * length` after the epoch, this is `phase`, in `0..length`.
    /// It is `None` if a clock change moves them.
    pub(crate) fn phase(self, first: i64, last: i64) -> Option<i64> {
        let margin = self.length.saturating_add(self.offset.saturating_abs());
        let (first, last) = (first.saturating_sub(margin), last.saturating_add(margin));
        let shift = self.shift_at(last);
        if let Zone::Named(zone) = self.zone {
            let mut at_s = last.div_euclid(SECOND_NS);
            while let Some(change_s) = zone.last_transition(at_s)
                && change_s > first.div_euclid(SECOND_NS)
            {
                at_s = change_s.min(at_s) - 1;
                let change = i64::from(zone.offset_at(at_s)) * SECOND_NS - shift;
                if change % self.length != 0 || (change != 0 && self.follows_wall_clock()) {
                    return None;
                }
            }
        }
        Some(self.remainder(i128::from(self.offset) - i128::from(shift)))
    }

    /// The starts of the windows from the one at `start` onwards, or backwards, as `fill` visits them.
    pub(crate) fn walk(self, start: i64, descending: bool) -> Walk {
        Walk { windows: self, descending, start: Some(start), shift: self.shift_at(start) }
    }

    /// Nanoseconds that the zone's clock is ahead of UTC.
    fn shift_at(self, time: i64) -> i64 {
        i64::from(self.zone.offset_at(time.div_euclid(SECOND_NS))) * SECOND_NS
    }

    /// The part of a clock change by which a window grows.
    fn absorbed(self, change: i64) -> i64 {
        if change.abs() < self.length { change } else { 0 }
    }

    fn remainder(self, time: i128) -> i64 {
        match i64::try_from(time) {
            Ok(time) => time.rem_euclid(self.length),
            #[expect(clippy::cast_possible_truncation, reason = "less than the length")]
            Err(_) => time.rem_euclid(i128::from(self.length)) as i64,
        }
    }
}

/// A position in a sequence of windows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Walk {
    windows: Windows,
    descending: bool,
    start: Option<i64>,
    shift: i64,
}

impl Walk {
    /// The start of the current window, or `None` past the end of time.
    pub(crate) fn start(&self) -> Option<i64> {
        self.start
    }

    pub(crate) fn advance(&mut self) {
        let (windows, descending) = (self.windows, self.descending);
        if windows.follows_wall_clock() {
            self.start = self.start.and_then(|start| match descending {
                true => (start > TimeRange::ALL.first).then(|| windows.of(start - 1).start),
                false => Some(windows.of(start).end).filter(|&end| start < end && end <= TimeRange::ALL.last),
            });
            return;
        }
        let step = if descending { -windows.length } else { windows.length };
        self.start = self.start.and_then(|start| start.checked_add(step));
        if let (Some(start), Zone::Named(_)) = (self.start, self.windows.zone) {
            let shift = self.windows.shift_at(start.saturating_sub(1));
            self.start = start.checked_add(self.windows.absorbed(self.shift - shift));
            self.shift = shift;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Berlin's clocks go from 02:00 to 03:00 on 29 March 2026.
    const CHANGE_NS: i64 = 1_774_746_000 * SECOND_NS;

    fn berlin(hours: i64) -> Windows {
        Windows::new(hours * HOUR_NS, 0, Zone::parse("Europe/Berlin").unwrap()).unwrap()
    }

    #[test]
    fn a_clock_change_shortens_its_day() {
        let day = Window { start: CHANGE_NS - 2 * HOUR_NS, end: CHANGE_NS + 21 * HOUR_NS };
        assert_eq!([berlin(24).of(day.start), berlin(24).of(day.end - 1)], [day, day]);
    }

    #[test]
    fn windows_have_a_phase_unless_a_clock_change_moves_them() {
        let (before, after) = (CHANGE_NS - 100 * HOUR_NS, CHANGE_NS + 100 * HOUR_NS);
        assert_eq!(berlin(1).phase(before, after), Some(0));
        assert_eq!(berlin(6).phase(before, after), None);
        assert_eq!(berlin(6).phase(before, before), Some(5 * HOUR_NS));
        assert_eq!(berlin(6).phase(after, after), Some(4 * HOUR_NS));
    }

    #[test]
    fn a_clock_change_within_the_offset_moves_no_boundary() {
        // 06:00 on both sides of the change.
        let day = Window { start: CHANGE_NS - 20 * HOUR_NS, end: CHANGE_NS + 3 * HOUR_NS };
        for hours in [6, -18] {
            let windows = Windows { offset: hours * HOUR_NS, ..berlin(24) };
            assert_eq!([windows.of(day.start), windows.of(day.end - 1)], [day, day]);
            assert_eq!(windows.of(day.end), Window { start: day.end, end: day.end + 24 * HOUR_NS });
        }
    }

    /// With 150 minutes, a boundary is skipped in spring and repeated in autumn.
    #[test]
    fn windows_with_an_offset_have_no_gap_or_overlap() {
        const STEP_NS: i64 = HOUR_NS / 4;
        for change in [CHANGE_NS, CHANGE_NS + 210 * 24 * HOUR_NS] {
            for (hours, minutes) in [(24, 150), (24, 120), (24, 180), (24, -1_290), (2, 15), (168, 5_760)] {
                let windows = Windows { offset: minutes * 60 * SECOND_NS, ..berlin(hours) };
                let mut current = windows.of(change - 200 * HOUR_NS);
                for time in (-800..800).map(|step| change + step * STEP_NS) {
                    if time == current.end {
                        let (mut onwards, mut back) =
                            (windows.walk(current.start, false), windows.walk(time, true));
                        onwards.advance();
                        back.advance();
                        assert_eq!((onwards.start(), back.start()), (Some(time), Some(current.start)));
                        current = Window { start: time, end: windows.of(time).end };
                    }
                    assert!(current.contains(time) && windows.of(time) == current, "{windows:?} at {time}");
                }
            }
        }
    }

    #[test]
    fn the_ends_of_time_do_not_overflow() {
        for (length, offset) in [(1, 0), (i64::MAX, i64::MAX - 1), (i64::MAX, 1 - i64::MAX)] {
            for zone in [Zone::Fixed(3_600), berlin(1).zone] {
                let windows = Windows::new(length, offset, zone).unwrap();
                for time in [TimeRange::ALL.first, TimeRange::ALL.last] {
                    let window = windows.of(time);
                    assert!(window.start <= window.end);
                }
            }
        }
    }
}
