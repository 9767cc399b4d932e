//! Which results of a partition a run writes, and which target rows it may replace.

use query::source::TimeRange;

use super::ranges::{RangeSet, range};

/// The part of a target child that one run is responsible for. Stored rows in it that the run does not produce are
/// deleted.
#[derive(Clone, Debug)]
pub(super) struct Scope {
    /// Window starts, or the timestamps of a projection.
    pub keys: RangeSet,
    /// The keys that are not final.
    pub live: TimeRange,
    /// From the first to the last change.
    pub dirty: TimeRange,
    /// A window that ends at this time or later is open, even if no table waits in it.
    pub open_from: i64,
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
    /// They are not in the target, because no time closes them.
    Omit,
    /// The target keeps their earlier results.
    Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Write,
    Skip,
    /// Not written, because it is open, although no table waits in it.
    Wait,
    /// Not written, because it has rows of a final window.
    Final,
}

impl Scope {
    /// Judges the next window of the partition, and narrows the scope around those that must stay as they are.
    /// Tables wait in the times `held`. `has_end` tells whether the query read the source to its end.
    pub fn judge(
        &mut self,
        window: Window,
        open: OpenWindows,
        held: Option<&RangeSet>,
        has_end: bool,
    ) -> Verdict {
        if window.start < self.live.first {
            self.keys.clip(range(window.end.saturating_add(1), i64::MAX));
            return if window.end < self.dirty.first { Verdict::Skip } else { Verdict::Final };
        }
        if !self.keys.contains(window.start) {
            return Verdict::Skip;
        }
        if window.end > self.live.last_inclusive {
            self.keys.clip(range(i64::MIN, window.start.saturating_sub(1)));
            return Verdict::Final;
        }
        let is_short = window.is_full == Some(false);
        if window.is_full == Some(true) && window.end < self.dirty.first {
            self.keys.clip(range(window.start.saturating_add(1), i64::MAX));
            return Verdict::Skip;
        }
        if is_short && !has_end {
            return Verdict::Skip;
        }
        let time = range(window.start, window.end);
        let (is_held, is_last) =
            (held.is_some_and(|held| held.overlaps(time)), is_short || window.end >= self.open_from);
        if open == OpenWindows::Write || !(is_held || is_last) {
            return Verdict::Write;
        }
        if open == OpenWindows::Keep {
            self.keys.remove(if is_last { range(window.start, i64::MAX) } else { time });
        }
        if is_held { Verdict::Skip } else { Verdict::Wait }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_and_delayed_count_windows_leave_the_scope() {
        let mut scope = Scope {
            keys: RangeSet::of(range(0, 100)),
            live: TimeRange::ALL,
            dirty: range(15, 15),
            open_from: 100,
        };
        let verdicts = [(0, 9, true), (10, 19, true), (20, 22, false)].map(|(start, end, is_full)| {
            scope.judge(Window { start, end, is_full: Some(is_full) }, OpenWindows::Keep, None, true)
        });
        assert_eq!(verdicts, [Verdict::Skip, Verdict::Write, Verdict::Wait]);
        assert_eq!(scope.keys.ranges(), [range(1, 19)]);
    }
}
