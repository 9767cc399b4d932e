//! Drops duplicate rows before they reach a call that ignores them.

use arrow::array::ArrayRef;
use datafusion::common::Result as DfResult;

use super::key_cache::KeyCache;
use super::local_groups::Splitter;

/// With more distinct rows for each local group, it pays to remember them across batches.
const ROWS_PER_GROUP_MAX: usize = 16;

#[derive(Default)]
pub(super) struct DistinctRows {
    splitter: Splitter,
    seen: KeyCache,
    /// Whether the last batch that was split had many distinct rows.
    has_many: bool,
}

impl DistinctRows {
    /// Rows that have every combination of `columns` in a batch, except those that were returned for an earlier one.
    /// `None` if all rows are needed. `groups` is the number of local groups of the aggregation.
    pub(super) fn of(
        &mut self,
        columns: &[&ArrayRef],
        rows: usize,
        groups: usize,
    ) -> DfResult<Option<Vec<u32>>> {
        if self.has_many
            && let Some(lookup) = self.seen.look_up(columns, rows)?
        {
            // The accumulator must learn the number of groups from some row.
            return Ok(Some(if lookup.new_rows.is_empty() { vec![0] } else { lookup.new_rows }));
        }
        let distinct = self.splitter.split(columns, rows);
        self.has_many = distinct.as_ref().is_none_or(|distinct| distinct.len() > ROWS_PER_GROUP_MAX * groups);
        Ok(distinct.map(|distinct| distinct.firsts().to_vec()))
    }

    pub(super) fn size(&self) -> usize {
        self.seen.size()
    }
}
