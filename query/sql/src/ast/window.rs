//! The time-series clauses of a SELECT: windows, RANGE, EVERY, FILL and SURROUND.

use model::DurationLiteral;

use super::{Expr, Query};

/// A window clause.
#[derive(Clone, Debug, PartialEq)]
pub enum Window {
    /// INTERVAL
    Interval {
        /// Length.
        interval: WindowDuration,
        /// Offset.
        offset: Option<WindowDuration>,
        /// SLIDING
        sliding: Option<WindowDuration>,
        /// CLOSED RIGHT: a window holds the rows at its end instead of those at its start.
        closes_right: bool,
    },
    /// SESSION
    Session {
        /// The timestamp column.
        column: Expr,
        /// The largest gap between two rows of one window.
        gap: WindowDuration,
    },
    /// STATE_WINDOW
    State {
        /// The state.
        expr: Expr,
        /// How windows extend over rows whose state is NULL.
        extend: Option<i64>,
        /// The state whose windows are dropped.
        zeroth: Option<Expr>,
        /// TRUE_FOR
        true_for: Option<TrueFor>,
    },
    /// EVENT_WINDOW
    Event {
        /// START WITH
        start: Expr,
        /// END WITH
        end: Expr,
        /// TRUE_FOR
        true_for: Option<TrueFor>,
    },
    /// COUNT_WINDOW
    Count {
        /// Rows per window.
        size: i64,
        /// Rows between the starts of two windows.
        slide: Option<i64>,
        /// Rows in which all of these are NULL are skipped.
        columns: Vec<Expr>,
    },
    /// EXTERNAL_WINDOW
    External {
        /// Returns one row per window.
        query: Box<Query>,
        /// The qualifier of that query's columns.
        alias: String,
    },
}

impl Window {
    /// The clause's name.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Interval { .. } => "INTERVAL",
            Self::Session { .. } => "SESSION",
            Self::State { .. } => "STATE_WINDOW",
            Self::Event { .. } => "EVENT_WINDOW",
            Self::Count { .. } => "COUNT_WINDOW",
            Self::External { .. } => "EXTERNAL_WINDOW",
        }
    }

    /// Whether it is an INTERVAL that is CLOSED RIGHT.
    #[must_use]
    pub const fn closes_right(&self) -> bool {
        matches!(self, Self::Interval { closes_right: true, .. })
    }

    /// How far the rows of a window lie after its bounds: the first row can be at `_wstart` plus this.
    #[must_use]
    pub const fn row_shift_ticks(&self) -> i64 {
        if self.closes_right() { 1 } else { 0 }
    }
}

/// TRUE_FOR: the minimum size of a window. At least one of `duration` and `rows` is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrueFor {
    /// Minimum duration.
    pub duration: Option<WindowDuration>,
    /// COUNT: minimum number of rows.
    pub rows: Option<i64>,
    /// Whether both are given and joined by AND.
    pub needs_both: bool,
}

/// A duration in a window clause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowDuration {
    /// `10s` or `'10s'`.
    Literal(DurationLiteral),
    /// A bare integer: ticks.
    Ticks(i64),
    /// AUTO (offset only).
    Auto,
}

/// The RANGE and EVERY clauses of INTERP.
#[derive(Clone, Debug, PartialEq)]
pub struct InterpRange {
    /// The start of RANGE, and its end unless it is a single point.
    pub range: Option<(Expr, Option<Expr>)>,
    /// The duration of `RANGE(point, duration)` or `RANGE(start, end, duration)`.
    pub around: Option<WindowDuration>,
    /// EVERY
    pub every: Option<WindowDuration>,
}

/// SURROUND: limits how far FILL looks for a value.
#[derive(Clone, Debug, PartialEq)]
pub struct Surround {
    /// The largest distance.
    pub distance: WindowDuration,
    /// Constants used when no value is within the distance.
    pub values: Vec<Expr>,
}

/// FILL.
#[derive(Clone, Debug, PartialEq)]
pub enum Fill {
    /// NONE
    None,
    /// NULL, or NULL_F with `force`
    Null {
        /// NULL_F
        force: bool,
    },
    /// VALUE or VALUE_F
    Value {
        /// Constants.
        values: Vec<Expr>,
        /// VALUE_F
        force: bool,
    },
    /// PREV
    Prev,
    /// NEXT
    Next,
    /// LINEAR
    Linear,
    /// NEAR
    Near,
}
