//! Which results a change can affect, and which source rows they depend on.
//!
//! With CLOSED RIGHT, a window's key is one tick before its first row. Only this module converts between the two.

use compute::source::TimeRange;
use sql::ast::Window;

use super::{StreamPlan, WindowKind};

/// Results to recompute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cover {
    /// The source rows that they depend on.
    pub source: TimeRange,
    /// Their timestamps. A query over `source` may return other rows, which are incomplete.
    pub keys: TimeRange,
}

/// A window before HAVING, TRUE_FOR and the options of STATE_WINDOW apply. For EVENT_WINDOW, it is a run of rows that
/// ends with the first row that meets the end condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// `_wstart` to `_wend`.
    pub time: TimeRange,
    /// The number of rows.
    pub rows: u64,
}

/// The timestamps of the results that a change can affect. An end is `None` if the probed range is too short to tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reach {
    /// The first timestamp.
    pub first: Option<i64>,
    /// The last timestamp.
    pub last_inclusive: Option<i64>,
}

impl StreamPlan {
    /// For INTERVAL, the starts of the first and the last window that overlap `dirty`. An unbounded end stays
    /// unbounded. For other queries, `dirty`.
    #[must_use]
    pub fn starts(&self, dirty: TimeRange) -> TimeRange {
        let Some(grid) = self.grid.as_ref().filter(|_| !dirty.is_empty()) else { return dirty };
        let last = dirty.shifted(-self.row_shift_ticks()).last_inclusive;
        let last_inclusive = if last == i64::MAX { last } else { grid.holding(last).0 };
        TimeRange { first: self.first_open(dirty.first), last_inclusive }
    }

    /// For INTERVAL, the windows that start in `starts`, or `None` if there is none. For other queries, both ranges are
    /// `starts`.
    #[must_use]
    pub fn cover_starts(&self, starts: TimeRange) -> Option<Cover> {
        let (mut keys, mut last_row) = (starts, starts.last_inclusive);
        if let Some(grid) = self.grid.as_ref().filter(|_| !starts.is_empty()) {
            if starts.first != i64::MIN {
                let before = grid.holding(starts.first).0;
                keys.first = if before < starts.first { grid.next(before) } else { before };
            }
            if starts.last_inclusive != i64::MAX {
                keys.last_inclusive = grid.holding(starts.last_inclusive).0;
                // A sliding window of months can end after a later one, because its end is clipped to the month.
                let mut open = vec![keys.last_inclusive];
                grid.starts(keys.last_inclusive, &mut open);
                let end = open.into_iter().map(|start| grid.end(start)).max().unwrap_or(i64::MAX);
                last_row = if end == i64::MAX { end } else { end.saturating_sub(1) };
            }
        }
        let source = TimeRange { last_inclusive: last_row, ..keys }.shifted(self.row_shift_ticks());
        (!keys.is_empty()).then_some(Cover { source, keys })
    }

    /// Source rows before the returned time have no result with a timestamp of `key` or later.
    #[must_use]
    pub fn first_row_from(&self, key: i64) -> i64 {
        self.cover_starts(TimeRange { first: key, ..TimeRange::ALL }).map_or(key, |cover| cover.source.first)
    }

    /// For INTERVAL, the start of the first window that holds a row at `watermark`. For other queries, `watermark`.
    #[must_use]
    pub fn first_open(&self, watermark: i64) -> i64 {
        let watermark = watermark.saturating_sub(self.row_shift_ticks());
        match &self.grid {
            Some(_) if watermark == i64::MIN => watermark,
            Some(grid) if grid.slides() => grid.first_containing(watermark),
            Some(grid) => grid.holding(watermark).0,
            None => watermark,
        }
    }

    fn row_shift_ticks(&self) -> i64 {
        self.select.window.as_ref().map_or(0, Window::row_shift_ticks)
    }

    /// For INTERVAL, the typical distance between the starts of two windows. For other queries, 1.
    #[must_use]
    pub fn step_ticks(&self) -> i64 {
        self.grid.as_ref().map_or(1, |grid| {
            let start = grid.holding(0).0;
            grid.next(start).saturating_sub(start).max(1)
        })
    }

    /// The results of one partition that a change of the rows in `dirty` can affect, for SESSION, STATE_WINDOW and
    /// EVENT_WINDOW. `segments` are the partition's rows of the probe over `probed`, which contains `dirty`.
    ///
    /// Both ends are window boundaries that only rows outside `dirty` determine, so they were boundaries before the
    /// change too. If both are known, the query over `probed` gives the exact results between them.
    #[must_use]
    pub fn reach(&self, dirty: TimeRange, probed: TimeRange, segments: &[Segment]) -> Reach {
        let found = match self.window {
            WindowKind::Session { gap_ticks } => return session_reach(dirty, probed, segments, gap_ticks),
            WindowKind::State => {
                let extends_start = matches!(self.select.window, Some(Window::State { extend: Some(2), .. }));
                state_reach(dirty, segments, extends_start)
            }
            WindowKind::Event => event_reach(dirty, segments),
            WindowKind::Rows | WindowKind::Interval | WindowKind::Count { .. } => {
                Reach { first: None, last_inclusive: None }
            }
        };
        Reach {
            first: found.first.or((probed.first == i64::MIN).then_some(i64::MIN)),
            last_inclusive: found.last_inclusive.or((probed.last_inclusive == i64::MAX).then_some(i64::MAX)),
        }
    }
}

/// A boundary is a gap without rows.
fn session_reach(dirty: TimeRange, probed: TimeRange, segments: &[Segment], gap: i64) -> Reach {
    let near = TimeRange {
        first: dirty.first.saturating_sub(gap),
        last_inclusive: dirty.last_inclusive.saturating_add(gap),
    };
    let (mut first, mut last) = (dirty.first, dirty.last_inclusive);
    for segment in segments.iter().filter(|segment| !segment.time.intersect(near).is_empty()) {
        first = first.min(segment.time.first);
        last = last.max(segment.time.last_inclusive);
    }
    Reach {
        first: (first.saturating_sub(gap) >= probed.first).then_some(first),
        last_inclusive: (last.saturating_add(gap) <= probed.last_inclusive).then_some(last),
    }
}

/// A boundary is a pair of rows with different states and only NULL states between them.
fn state_reach(dirty: TimeRange, segments: &[Segment], extends_start: bool) -> Reach {
    let changes = segments.iter().zip(segments.iter().skip(1));
    let changes = changes.map(|(earlier, later)| (earlier.time.last_inclusive, later.time.first));
    let before = changes.clone().rfind(|(_, start)| *start < dirty.first);
    Reach {
        first: before.map(|(end, start)| if extends_start { end.saturating_add(1) } else { start }),
        last_inclusive: changes.map(|(end, _)| end).find(|end| *end > dirty.last_inclusive),
    }
}

/// No window is open after a row that meets the end condition.
fn event_reach(dirty: TimeRange, segments: &[Segment]) -> Reach {
    let mut ends = segments.iter().map(|segment| segment.time.last_inclusive);
    Reach {
        first: ends.clone().rfind(|end| *end < dirty.first).map(|end| end.saturating_add(1)),
        last_inclusive: ends.find(|end| *end > dirty.last_inclusive),
    }
}
