//! The windows of `GROUP BY time(length, offset)`, in a time zone.

use model::Zone;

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

    /// The window that a point at `time` belongs to. As in InfluxDB, the zone's clock is read before the offset is added, so
    /// a clock change within the offset misplaces the boundary.
    pub(crate) fn of(self, time: i64) -> Window {
        let time = time.saturating_sub(self.offset);
        let shift = self.shift_at(time);
        let into = self.remainder(i128::from(time) + i128::from(shift));
        let start = time.saturating_sub(into).max(TimeRange::ALL.first);
        let start = start.saturating_add(self.absorbed(shift - self.shift_at(start)));

        let end = time.saturating_add(self.length - into).min(TimeRange::ALL.last);
        let end_shift = self.shift_at(end);
        let change = self.absorbed(shift - end_shift);
        let moved = end.saturating_add(change);
        // Time that the clock skips is taken from the window after the change.
        let end = if change > 0 || self.shift_at(moved) == end_shift { moved } else { end };
        Window { start: start.saturating_add(self.offset), end: end.saturating_add(self.offset) }
    }

    /// Whether a clock change can misplace a boundary because of the offset. Short windows do not absorb clock changes.
    pub(crate) fn can_be_misplaced(self) -> bool {
        self.offset != 0 && self.length > HOUR_NS && matches!(self.zone, Zone::Named(_))
    }

    /// If the zone's clock does not show the start of a window at `boundary`: the nearest time at which it would.
    pub(crate) fn correction(self, boundary: i64) -> Option<i64> {
        let late_by =
            |shift: i64| self.remainder(i128::from(boundary) + i128::from(shift) - i128::from(self.offset));
        let (before, shift) = (self.shift_at(boundary.saturating_sub(1)), self.shift_at(boundary));
        let late = late_by(shift);
        let is_skipped = before < shift && late_by(before) == 0;
        let error = if late > self.length / 2 { late - self.length } else { late };
        (late != 0 && !is_skipped).then(|| boundary.saturating_sub(error))
    }

    /// The offset that gives the same windows from the other side. It spans the clock changes that this one does not.
    pub(crate) fn opposite_offset(self) -> i64 {
        self.offset - self.offset.signum() * self.length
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
                if (i64::from(zone.offset_at(at_s)) * SECOND_NS - shift) % self.length != 0 {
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
        let step = if self.descending { -self.windows.length } else { self.windows.length };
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
    fn a_clock_change_within_the_offset_misplaces_a_boundary() {
        let late_by = |offset: i64| {
            let windows = Windows { offset, ..berlin(24) };
            let start = windows.of(CHANGE_NS + 12 * HOUR_NS).start;
            windows.correction(start).map(|right| start - right)
        };
        assert_eq!(late_by(6 * HOUR_NS), Some(HOUR_NS));
        assert_eq!(late_by(Windows { offset: 6 * HOUR_NS, ..berlin(24) }.opposite_offset()), None);
        // The clock jumps at the boundary itself.
        assert_eq!(late_by(2 * HOUR_NS), None);
    }

    #[test]
    fn the_ends_of_time_do_not_overflow() {
        for (length, offset) in [(1, 0), (i64::MAX, i64::MAX - 1), (i64::MAX, 1 - i64::MAX)] {
            let windows = Windows::new(length, offset, Zone::Fixed(3_600)).unwrap();
            for time in [TimeRange::ALL.first, TimeRange::ALL.last] {
                let window = windows.of(time);
                assert!(window.start <= window.end);
            }
        }
    }
}
