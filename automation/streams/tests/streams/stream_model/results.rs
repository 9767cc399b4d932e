//! What a check reads from a target, and what the checks have met.

use std::ops::Range;

use super::source::TABLES;

/// For each table, the hours in which its final windows begin.
pub(super) type FinalHours = [Option<Range<i64>>; TABLES];

/// One result. Times are hours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    /// `None` unless partitions are tables.
    pub table: Option<usize>,
    pub start: i64,
    pub end: i64,
    /// The tag of the target's child, or 0 without partitions.
    pub tag: i64,
    pub count: i64,
    pub total: Option<i64>,
}

/// Sums over all checks, which show that a run has tested something.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub expired_rows: usize,
    pub removed_rows: usize,
    /// Windows with results that had to equal the model.
    pub current_windows: usize,
    /// Windows with results that had to stay.
    pub final_windows: usize,
    /// Final ranges in which the model has changed since.
    pub ignored_changes: usize,
    /// Rows before a final range.
    pub early_rows: usize,
    pub cut_windows: usize,
}
