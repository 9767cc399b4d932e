//! Time ranges, intervals and date strings. All times are nanoseconds.

/// The times `first..=last`. It is empty if `first > last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeRange {
    pub first: i64,
    pub last: i64,
}

impl TimeRange {
    /// From the earliest to the latest time of InfluxQL. Each stands for a missing bound.
    pub const ALL: Self = Self { first: i64::MIN + 2, last: i64::MAX - 1 };

    pub fn is_empty(self) -> bool {
        self.first > self.last
    }

    pub fn intersect(self, other: Self) -> Self {
        Self { first: self.first.max(other.first), last: self.last.min(other.last) }
    }
}

/// `GROUP BY time(length, offset)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    /// Positive.
    pub length: i64,
    /// Shorter than `length`. It may be negative.
    pub offset: i64,
}
