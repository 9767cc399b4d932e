//! The times at which FILL and INTERP produce rows.

use model::{Code, Error, Result};

use crate::calendar::grid::Grid;
use crate::source::TimeRange;

/// The most points in one partition.
const POINTS_MAX: u64 = 10_000_000;

/// An ascending sequence of times.
#[derive(Clone, Debug)]
pub struct Points {
    range: TimeRange,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    /// A positive number of ticks.
    Every(u64),
    Windows(Grid),
}

impl Points {
    /// The starts of the windows that overlap `range`.
    pub fn windows(grid: &Grid, range: TimeRange) -> Result<Self> {
        let first = if range.is_empty() { range.first } else { grid.first_containing(range.first) };
        // Calendar steps vary, and the first one stands for all.
        let ticks = grid.next(first).abs_diff(first);
        Self { range: TimeRange { first, ..range }, step: Step::Windows(grid.clone()) }.checked(ticks)
    }

    /// The start of `range`, and every `ticks` after it.
    pub fn every(ticks: u64, range: TimeRange) -> Result<Self> {
        Self { range, step: Step::Every(ticks.max(1)) }.checked(ticks)
    }

    fn checked(self, step_ticks: u64) -> Result<Self> {
        let TimeRange { first, last_inclusive } = self.range;
        let steps = last_inclusive.abs_diff(first) / step_ticks.max(1);
        if !self.range.is_empty() && steps >= POINTS_MAX {
            let (what, hint) = match self.step {
                Step::Every(_) => ("points", "use a shorter RANGE or a longer EVERY"),
                Step::Windows(_) => {
                    ("windows", "use a shorter time range in WHERE, or a longer INTERVAL or SLIDING")
                }
            };
            let text =
                format!("time range too large: {what}={} {what}_max={POINTS_MAX}", steps.saturating_add(1));
            return Err(Error::text(Code::FillRange, text).hint(hint));
        }
        Ok(self)
    }

    pub(super) fn first(&self) -> Option<i64> {
        (!self.range.is_empty()).then_some(self.range.first)
    }

    /// The point that follows `point`.
    #[inline]
    pub(super) fn next(&self, point: i64) -> Option<i64> {
        let next = match &self.step {
            Step::Every(ticks) => point.checked_add_unsigned(*ticks)?,
            // The first tick stands for an earlier start, so it is not on the grid.
            Step::Windows(grid) if point == i64::MIN => grid.holding(grid.next(point)).0,
            Step::Windows(grid) => grid.next(point),
        };
        (point < next && next <= self.range.last_inclusive).then_some(next)
    }

    /// A lower bound of the first point after `time`.
    #[inline]
    pub(super) fn bound_after(&self, time: i64) -> i64 {
        let Step::Every(ticks) = self.step else { return time };
        if time < self.range.first {
            return self.range.first;
        }
        let point = time.saturating_sub_unsigned(time.abs_diff(self.range.first) % ticks);
        self.next(point).unwrap_or(i64::MAX)
    }
}
