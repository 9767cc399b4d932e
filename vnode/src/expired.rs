//! What one expiry deletes, and what the tables have lost to expiry so far.

use model::TableUid;
use query::source::TimeRange;
use serde::{Deserialize, Serialize};

/// The part of an expiry that concerns one super table or normal table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiredOwner {
    /// The super table or normal table.
    pub owner: TableUid,
    /// The cut-off of the longest KEEP among its tables, in ticks. All of them lose their earlier rows.
    pub first_kept: i64,
    /// What children with a shorter KEEP lose besides.
    pub children: Vec<ExpiredChildren>,
    /// What its tables have lost, with this expiry and all earlier ones. `None` if that is nothing.
    pub lost: Option<LostRanges>,
}

/// Rows that the children with one KEEP lose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiredChildren {
    /// In ascending order.
    pub tables: Vec<TableUid>,
    /// Whether all other children are meant instead.
    pub is_complement: bool,
    /// The deleted times.
    pub time: TimeRange,
}

/// Time ranges that cover the rows which expiry has deleted of one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRanges {
    /// The earliest time, also of tables that were dropped since.
    pub first_tick: i64,
    /// The latest.
    pub last_tick_inclusive: i64,
    /// Disjoint, in uid order. A table outside them has lost nothing.
    pub runs: Vec<LostRun>,
}

/// One time range for the tables in a range of uids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRun {
    /// The lowest uid.
    pub first_table: TableUid,
    /// The highest.
    pub last_table: TableUid,
    /// The earliest time.
    pub first_tick: i64,
    /// The latest.
    pub last_tick_inclusive: i64,
}

impl LostRanges {
    /// The union over all tables.
    pub(crate) const fn time(&self) -> TimeRange {
        TimeRange { first: self.first_tick, last_inclusive: self.last_tick_inclusive }
    }

    /// The range of one table; `None` if it has lost nothing.
    pub(crate) fn of(&self, table: TableUid) -> Option<TimeRange> {
        let run = self.runs.get(self.runs.partition_point(|run| run.last_table < table))?;
        (run.first_table <= table).then_some(run.time())
    }
}

impl LostRun {
    pub(crate) const fn new(first_table: TableUid, last_table: TableUid, time: TimeRange) -> Self {
        Self { first_table, last_table, first_tick: time.first, last_tick_inclusive: time.last_inclusive }
    }

    pub(crate) const fn time(self) -> TimeRange {
        TimeRange { first: self.first_tick, last_inclusive: self.last_tick_inclusive }
    }
}
