//! Which results of a partition a run writes, and which target rows it may replace.

use query::source::TimeRange;

use super::ranges::{RangeSet, range};

/// The part of a target child that one run is responsible for. Stored rows in it that the run does not produce are
/// deleted.
#[derive(Clone, Debug)]
pub(super) struct Scope {
    /// Window starts, or the timestamps of a projection.
    pub keys: RangeSet,
    /// From the first to the last change.
    pub dirty: TimeRange,
    /// The changes themselves. Empty for a former child.
    pub changes: RangeSet,
    /// A window that ends at this time or later is open.
    pub open_from: i64,
    /// The runs of rows between two boundaries that a probe found. For COUNT, only the first window.
    pub segments: Vec<TimeRange>,
    /// The windows that the run has written, or left out because they are open.
    pub windows: Vec<TimeRange>,
    /// For COUNT, the time from which rows are counted.
    pub count_from: i64,
    /// The last time of a missing row, if that has determined `count_from`.
    pub lost_until: Option<i64>,
}

/// A SESSION, STATE, EVENT or COUNT window in a result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub start: i64,
    pub end: i64,
    /// For COUNT, whether it has all its rows.
    pub is_full: Option<bool>,
}

/// What a run does with open windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpenWindows {
    Write,
    /// WINDOW_CLOSE: they are not in the target.
    Omit,
    /// MAX_DELAY: the target keeps their earlier results until the delay ends.
    Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Write,
    Skip,
    /// Not written, because it is open.
    Wait,
}

impl Scope {
    pub fn new(keys: RangeSet, dirty: TimeRange, open_from: i64) -> Self {
        let (count_from, lost_until) = (i64::MAX, None);
        Self {
            keys,
            dirty,
            changes: RangeSet::default(),
            open_from,
            segments: Vec::new(),
            windows: Vec::new(),
            count_from,
            lost_until,
        }
    }

    /// Its results depend on the source rows from this time on.
    pub fn first_row(&self) -> i64 {
        let probed = self.segments.first().map_or(i64::MAX, |segment| segment.first);
        self.keys.hull().first.min(probed).min(self.count_from)
    }

    /// Judges the next window of the partition, and narrows the scope around those that must stay as they are.
    /// `has_end` tells whether the query read the source to its end.
    pub fn judge(&mut self, window: Window, open: OpenWindows, has_end: bool) -> Verdict {
        if !self.keys.contains(window.start) {
            return Verdict::Skip;
        }
        let (time, is_short) = (range(window.start, window.end), window.is_full == Some(false));
        if window.is_full.is_some() && self.segments.is_empty() {
            self.segments.push(time);
        }
        if window.is_full == Some(true) && window.end < self.dirty.first {
            self.keys.clip(range(window.start.saturating_add(1), i64::MAX));
            return Verdict::Skip;
        }
        if is_short && !has_end {
            return Verdict::Skip;
        }
        if open == OpenWindows::Write || (!is_short && window.end < self.open_from) {
            self.windows.push(time);
            return Verdict::Write;
        }
        if open == OpenWindows::Keep {
            self.keys.clip(range(i64::MIN, window.start.saturating_sub(1)));
        } else {
            self.windows.push(time);
        }
        Verdict::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_and_delayed_count_windows_leave_the_scope() {
        let mut scope = Scope::new(RangeSet::of(range(0, 100)), range(15, 15), 100);
        let verdicts = [(0, 9, true), (10, 19, true), (20, 22, false)].map(|(start, end, is_full)| {
            scope.judge(Window { start, end, is_full: Some(is_full) }, OpenWindows::Keep, true)
        });
        assert_eq!(verdicts, [Verdict::Skip, Verdict::Write, Verdict::Wait]);
        assert_eq!(scope.keys.ranges(), [range(1, 19)]);
    }
}
