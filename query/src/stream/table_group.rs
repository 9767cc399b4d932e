//! The source tables that can have rows in the same partition.

use arrow::record_batch::RecordBatch;
use model::Result;
use sha2::{Digest as _, Sha256};
use sql::ast::{Query, Select};

use super::child::hash_value;
use super::syntax::{pseudo, query, table_in};
use super::value::cell;
use super::{FittedPlan, Partitioning, StreamPlan};

/// The hash of the partition keys that have one value in each table, such as tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TableGroup(u64);

impl TableGroup {
    /// The only group of a stream without [table groups](StreamPlan::has_table_groups).
    pub const ALL: Self = Self(0);

    /// Decodes a row of [`StreamPlan::table_groups_query`].
    ///
    /// # Errors
    /// If `batch` is not a result of that query.
    pub fn listed(batch: &RecordBatch, row: usize) -> Result<Self> {
        Self::of(batch, row, 1..batch.num_columns())
    }

    fn of(batch: &RecordBatch, row: usize, columns: impl Iterator<Item = usize>) -> Result<Self> {
        let mut hasher = Sha256::new();
        for column in columns {
            hash_value(&mut hasher, &cell(batch, column, row)?);
        }
        Ok(Self(hasher.finalize().iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte))))
    }
}

impl StreamPlan {
    /// Whether partitions are not tables, but some tables cannot share one.
    #[must_use]
    pub fn has_table_groups(&self) -> bool {
        self.has_child_tables()
            && self.partitioning() == Partitioning::Other
            && !self.partitions.table_keys.is_empty()
    }

    /// One row for each source table. The first column is its name, and [`TableGroup::listed`] gives its group.
    #[must_use]
    pub fn table_groups_query(&self, tables: Option<&[String]>) -> Query {
        let (from, filter) = (self.select.from.clone(), tables.map(table_in));
        let keys = self.partitions.table_keys.iter().filter_map(|index| self.partitions.keys.get(*index));
        let items = [pseudo("tbname")].into_iter().chain(keys.map(|key| key.expr.clone()));
        query(Select { tags_only: true, from, filter, ..Select::default() }, items)
    }
}

impl FittedPlan {
    /// The group of the tables of a row of [`Self::query`] or [`Self::probe`].
    ///
    /// # Errors
    /// If `batch` is not a result of those.
    pub fn table_group(&self, batch: &RecordBatch, row: usize) -> Result<TableGroup> {
        if !self.has_table_groups() {
            return Ok(TableGroup::ALL);
        }
        let start = self.identity_start(batch)?;
        TableGroup::of(batch, row, self.partitions.table_keys.iter().map(|index| start + index))
    }
}
