//! Where KEEP ends for each table of one owner.

use std::collections::BTreeMap;

use model::TableUid;

use super::rows::{bucket_of, bucket_range};

/// The first tick that each table of a super table or normal table keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutOffs {
    common: i64,
    /// The children whose cut-off differs from `common`.
    others: BTreeMap<TableUid, i64>,
}

impl CutOffs {
    /// `common` applies to the tables that `tables` does not list.
    pub(crate) fn new(common: i64, tables: impl IntoIterator<Item = (TableUid, i64)>) -> Self {
        Self { common, others: tables.into_iter().filter(|(_, first_kept)| *first_kept != common).collect() }
    }

    pub(crate) fn of(&self, table: TableUid) -> i64 {
        self.others.get(&table).copied().unwrap_or(self.common)
    }

    /// The cut-off of the tables that are not among the [`others`](Self::others).
    pub(crate) const fn common(&self) -> i64 {
        self.common
    }

    /// In uid order.
    pub(crate) fn others(&self) -> impl Iterator<Item = TableUid> {
        self.others.keys().copied()
    }

    /// No table keeps a row before this.
    pub(crate) fn earliest(&self) -> i64 {
        self.others.values().copied().fold(self.common, i64::min)
    }

    /// Every table keeps its rows from this on.
    pub(crate) fn latest(&self) -> i64 {
        self.others.values().copied().fold(self.common, i64::max)
    }

    /// For each table, the earlier of its two cut-offs.
    pub(crate) fn earlier_of(&self, other: &Self) -> Self {
        let tables = self.others().chain(other.others());
        Self::new(
            self.common.min(other.common),
            tables.map(|table| (table, self.of(table).min(other.of(table)))),
        )
    }

    /// Rounds each down to the start of its time bucket.
    pub(crate) fn rounded(&self, duration_ticks: i64) -> Self {
        let round = |tick: i64| bucket_range(bucket_of(tick, duration_ticks), duration_ticks).first;
        Self::new(round(self.common), self.others.iter().map(|(table, tick)| (*table, round(*tick))))
    }
}
