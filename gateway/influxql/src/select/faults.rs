//! The faults of InfluxDB 1.6 that drop or misplace rows. They are reproduced, so each gets a warning.

use std::iter::successors;

use crate::eval::window::Windows;
use crate::plan::{Aggregate, Plan, TimeRange, Transform};
use crate::syntax::ast::{Literal, Page};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    EarlyWindow,
    NoLowerBound,
    OffsetAlone,
    LimitedExtremes,
    /// `length` and `offset` are those of the remedy.
    MisplacedWindow {
        length: i64,
        offset: i64,
    },
}

impl Fault {
    /// The fault that limits the points which `plan` reads from a measurement.
    pub fn of_page(plan: &Plan) -> Option<Self> {
        use Aggregate::{Bottom, Top};
        match plan.calls.first().map(|call| &call.aggregate) {
            _ if plan.rows == Page::default() => None,
            None if plan.rows.limit.is_none() => Some(Self::OffsetAlone),
            Some(Some(Top { by, .. } | Bottom { by, .. })) if by.is_empty() => Some(Self::LimitedExtremes),
            _ => None,
        }
    }

    /// The fault that leaves transformations without points.
    pub fn of_range(plan: &Plan) -> Option<Self> {
        let is_open = plan.interval.is_some() && !plan.descending && plan.time.first == TimeRange::ALL.first;
        (is_open && plan.calls.iter().any(|call| call.extra_windows() > 0)).then_some(Self::NoLowerBound)
    }

    /// The fault that moves a boundary of the windows from which the rows at `times` are computed.
    pub fn of_rows(plan: &Plan, times: &[i64]) -> Option<Self> {
        use Aggregate::{Bottom, Top};
        let windows = Windows::of_plan(plan).filter(|windows| windows.can_be_misplaced())?;
        let has_own_times =
            plan.calls.iter().any(|call| matches!(call.aggregate, Some(Top { .. } | Bottom { .. })));
        let is_misplaced = |time: i64, is_start: bool| {
            let window = windows.of(time);
            windows.correction(if is_start { time } else { window.start }).is_some()
                || windows.correction(window.end).is_some_and(|end| end.min(window.end) <= plan.time.last)
        };
        let earlier = successors(times.first().copied(), |&time| {
            let window = windows.of(time);
            Some(if plan.descending { window.end } else { window.start.saturating_sub(1) })
        });
        let is_met = times.iter().any(|&time| is_misplaced(time, !has_own_times))
            || earlier.skip(1).take(earlier_windows(plan)).any(|time| is_misplaced(time, false));
        is_met.then(|| Self::MisplacedWindow { length: windows.length(), offset: windows.opposite_offset() })
    }

    pub fn warning(self) -> String {
        let text: &str = match self {
            Self::MisplacedWindow { length, offset } => &format!(
                "a clock change within the offset moves the start of a window: write time({}, {}), or use INTERVAL in \
                 SQL if that warns too",
                Literal::Duration(length),
                Literal::Duration(offset)
            ),
            Self::EarlyWindow => {
                "a total omits series once a subquery's window starts before the time range: put the time range \
                 into the subquery"
            }
            Self::NoLowerBound => {
                "a transformation of windows is empty without a lower bound on time: add one"
            }
            Self::OffsetAlone => "OFFSET without LIMIT gives one row of each series: add LIMIT",
            Self::LimitedExtremes => {
                "top and bottom see only the first points of a series if there is a LIMIT or OFFSET: omit them"
            }
        };
        format!("as in InfluxDB 1.6, {text}")
    }
}

/// How many windows before a row's own contribute to it.
fn earlier_windows(plan: &Plan) -> usize {
    let windows = |transform: &Transform| match transform {
        Transform::MovingAverage(count) => count.saturating_sub(1),
        Transform::CumulativeSum => 0,
        _ => 1,
    };
    let calls =
        plan.calls.iter().map(|call| call.transforms.iter().map(windows).fold(0, usize::saturating_add));
    calls.fold(0, usize::max)
}
