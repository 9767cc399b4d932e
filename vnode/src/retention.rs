//! What a stream learns about the rows of its source that KEEP hides or has deleted.

use model::{DatabaseOptions, TableUid};
use query::source::TimeRange;
use serde::{Deserialize, Serialize};

/// Asks about a super table, a child or a normal table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionRequest {
    /// The super table or normal table.
    pub relation: TableUid,
    /// Restricts the summary of a super table to one child.
    pub child: Option<TableUid>,
    /// Tables of the relation to list. Names that this vgroup does not have are left out.
    pub names: Vec<String>,
    /// More tables to list, after those.
    pub page: Option<TablePage>,
}

/// Up to `limit` tables of a relation in uid order, starting at `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePage {
    /// The lowest uid.
    pub first: TableUid,
    /// The most tables.
    pub limit: usize,
}

/// The answer of one vgroup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// Covers every row that expiry has deleted, also of children that were dropped since, except for `unrecorded`. Rows
    /// that KEEP hid when their child was dropped count as deleted. It only grows, and can also contain rows that are still
    /// stored.
    pub deleted: Option<TimeRange>,
    /// Set if expiry may have deleted rows of any table before the vnode began to record that.
    pub unrecorded: Option<Unrecorded>,
    /// The shortest effective KEEP among its tables, and of a child that would be created now.
    pub keep_minutes: u64,
    /// [`DatabaseOptions::keep_digest`] of the options that the vgroup applies. `None` if the leader cannot be asked.
    pub keep_digest: Option<u64>,
    /// False only if KEEP hides no stored row.
    pub may_hide_rows: bool,
    /// The tables that were asked for. `None` if the leader cannot be asked.
    pub tables: Option<Vec<TableRetention>>,
}

/// Bounds on the rows that expiry has deleted before format 11, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unrecorded {
    /// No row from here on was deleted. It can be far too late, because the past values of KEEP are unknown.
    pub before: i64,
    /// An estimate that is at most `before`. It is too early only if KEEP was raised after an expiry.
    pub likely_before: i64,
}

/// One child or normal table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRetention {
    /// Its uid.
    pub uid: TableUid,
    /// Its name.
    pub name: String,
    /// Covers every row that expiry has deleted, except for [`Retention::unrecorded`].
    pub deleted: Option<TimeRange>,
    /// Its effective KEEP.
    pub keep_minutes: u64,
    /// False only if KEEP hides none of its stored rows.
    pub may_hide_rows: bool,
}

impl RetentionRequest {
    /// Asks for the summary alone.
    #[must_use]
    pub const fn summary(relation: TableUid, child: Option<TableUid>) -> Self {
        Self { relation, child, names: Vec::new(), page: None }
    }
}

impl Unrecorded {
    /// The bounds for every expiry up to `now_ns`. A database's KEEP is always at least three times its DURATION.
    pub(crate) fn at(options: &DatabaseOptions, now_ns: i64, likely_before: i64) -> Self {
        let before =
            *options.accepted_ticks_within(options.duration_minutes.saturating_mul(3), now_ns).start();
        Self { before, likely_before: likely_before.min(before) }
    }
}
