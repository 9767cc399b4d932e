//! The merge join behind ASOF, WINDOW and SEMI JOIN.
//!
//! Both inputs are sorted by their grouping keys and then by time. Each row of the driving input is paired with the rows
//! of the other input that have the same keys and lie in a time range around it. The output has the driving columns, the
//! other columns, the number of the driving row and the number of the output row.

mod exec;
mod input;
mod merge;
mod node;
mod output;
mod window;

pub(crate) use exec::MergeJoinExec;
pub use exec::plan_merge_join;
pub use node::{JoinSide, MergeJoin};

/// Which rows of the other input match a driving row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct Matching {
    /// Ticks from the driving row to the earliest match. `None` is unbounded.
    pub first: Option<i64>,
    /// Ticks from the driving row to the latest match. `None` is unbounded.
    pub last_inclusive: Option<i64>,
    /// Which of the matches are kept.
    pub keep: Keep,
    /// Emits only the first match, and nothing instead of NULLs for a row without one.
    pub is_semi: bool,
}

/// Which of the rows in the time range are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub enum Keep {
    /// Every match.
    All,
    /// At most this many of the earliest.
    Earliest(usize),
    /// At most this many of the latest.
    Latest(usize),
}
