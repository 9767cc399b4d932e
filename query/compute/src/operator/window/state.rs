//! STATE_WINDOW: a new window begins when a value changes.
//!
//! Rows whose state is NULL belong to the surrounding window if the states on both sides are equal, and to the first or
//! last window at the ends of a partition. Between different states, [`Extend`] decides.

use arrow::array::{Array as _, ArrayRef, make_comparator};
use arrow::compute::{SortOptions, partition};
use datafusion::common::Result as DfResult;

use super::{Part, Spans, Splitter};
use crate::error::Invariant as _;

/// Which window covers the time between two different states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extend {
    /// A window has the bounds of its own rows.
    Neither,
    /// The earlier window ends one tick before the later one.
    End,
    /// The later window starts one tick after the earlier one.
    Start,
}

pub(super) struct States {
    column: usize,
    extend: Extend,
    /// The state of the current window, as an array of one row.
    current: Option<ArrayRef>,
    /// The time of the last row that has a state.
    last_time: i64,
    /// The first row that is not assigned yet.
    pending: usize,
}

impl States {
    pub(super) fn new(column: usize, extend: Extend) -> Self {
        Self { column, extend, current: None, last_time: 0, pending: 0 }
    }

    /// Adds the pending rows before `next` to the current window.
    fn assign_before(&mut self, next: usize, mark: Option<i64>, spans: &mut Spans) {
        // One row stays behind to carry the end of the window, which the next window determines.
        let next = if self.extend == Extend::End { next - 1 } else { next };
        spans.add(self.pending..next, mark);
        self.pending = next;
    }

    /// Begins a window whose first state is in `row` at `time`, and returns its mark.
    fn change_state(&mut self, row: usize, time: i64, spans: &mut Spans) -> Option<i64> {
        if self.extend == Extend::End {
            spans.add(self.pending..row, Some(time.saturating_sub(1)));
        }
        spans.next_window();
        if self.extend == Extend::Start {
            return Some(self.last_time.saturating_add(1));
        }
        self.pending = row;
        None
    }
}

impl Splitter for States {
    fn push(&mut self, part: &Part<'_>, spans: &mut Spans) -> DfResult<()> {
        let states = part.column(self.column)?;
        let nulls = states.logical_nulls();
        let compare = |earlier: &ArrayRef| make_comparator(earlier, &states, SortOptions::default());
        let (with_current, with_row) = (self.current.as_ref().map(compare).transpose()?, compare(&states)?);
        let time = |row: usize| part.times.get(row).copied().invariant("each row has a time");
        let mut last_state = None;
        for run in partition(std::slice::from_ref(&states))?.ranges() {
            if nulls.as_ref().is_some_and(|nulls| nulls.is_null(run.start)) {
                if self.extend == Extend::End && (last_state.is_some() || self.current.is_some()) {
                    self.assign_before(part.rows.start + run.end, None, spans);
                }
                continue;
            }
            let differs = match last_state {
                Some(row) => with_row(row, run.start).is_ne(),
                None => with_current.as_ref().is_some_and(|compare| compare(0, run.start).is_ne()),
            };
            let first = part.rows.start + run.start;
            let mark = if differs { self.change_state(first, time(run.start)?, spans) } else { None };
            self.assign_before(part.rows.start + run.end, mark, spans);
            (last_state, self.last_time) = (Some(run.start), time(run.end - 1)?);
        }
        if let Some(row) = last_state {
            self.current = Some(states.slice(row, 1));
        }
        Ok(())
    }

    fn end_partition(&mut self, next: usize, spans: &mut Spans) -> DfResult<()> {
        if self.current.take().is_some() {
            spans.add(self.pending..next, None);
        }
        self.pending = next;
        Ok(())
    }

    fn first_needed(&self) -> Option<usize> {
        Some(self.pending)
    }
}
