//! Keeps a scan for the latest rows of each table from downloading older ones.
//!
//! The table index of each file has the time of a table's last row. If that row is visible and has the values that the
//! query asks for, it supersedes the table's earlier rows in all files.

use std::collections::{HashMap, VecDeque};

use arrow_schema::DataType;
use model::{ColumnId, Precision, Result, TableUid};
use query::source::{LatestRow, TimeRange};

use super::merge_groups::{Inputs, MergeGroup};
use super::plan::ScanPlan;
use super::row_ranges::{FileRows, table_rows};
use crate::file::OpenFile;
use crate::format::table_index::TableRows;

/// The rows that LAST and LAST_ROW do not need.
#[derive(Debug)]
pub(super) struct Superseded {
    /// A row supersedes others only if it has a value in each of these.
    columns: Vec<(ColumnId, DataType)>,
    /// The time of each table's latest such row; `None` before the search.
    ticks: Option<HashMap<TableUid, i64>>,
}

impl Superseded {
    /// `None` if a requested column was dropped.
    pub(super) fn new(requested: &[LatestRow], plan: &ScanPlan, precision: Precision) -> Option<Self> {
        let ids =
            requested.iter().filter_map(|row| row.with_value_of).filter(|id| *id != ColumnId::TIMESTAMP);
        let columns = ids.map(|id| Some((id, plan.schema.column_by_id(id)?.1.data_type.arrow(precision))));
        Some(Self { columns: columns.collect::<Option<_>>()?, ticks: None })
    }

    pub(super) const fn needs_search(&self) -> bool {
        self.ticks.is_none()
    }

    /// Opens the files of `groups`, and reads no rows. Memtables are left out, because their times include later writes.
    pub(super) fn search(
        &mut self,
        groups: &VecDeque<MergeGroup>,
        plan: &ScanPlan,
        inputs: &Inputs,
    ) -> Result<()> {
        let mut ticks = HashMap::<TableUid, i64>::new();
        // In a merge, a newer version of the row could replace a value by NULL.
        let is_usable = |group: &&MergeGroup| {
            self.columns.is_empty() || (group.files.len() == 1 && group.memtables.is_empty())
        };
        for group in groups.iter().rev().filter(is_usable) {
            let deletions = inputs.deletions_in(group.time);
            for data in &group.files {
                let file = data.open()?;
                let note = |entry: TableRows| {
                    let last = entry.time.last_inclusive;
                    if ticks.get(&entry.table).is_some_and(|known| *known >= last) {
                        return;
                    }
                    let instant = group.time.intersect(TimeRange { first: last, last_inclusive: last });
                    let mut is_visible = false;
                    deletions.undeleted(entry.table, data.meta.last_version, instant, |_| is_visible = true);
                    if is_visible && self.ends_with_values(&file, &entry) {
                        ticks.insert(entry.table, last);
                    }
                };
                match plan.tables.listed_from(file.tables.first_table()) {
                    None => file.tables.iter().for_each(note),
                    Some(listed) => {
                        listed.iter().filter_map(|table| table_rows(&file, *table)).for_each(note)
                    }
                }
            }
        }
        self.ticks = Some(ticks);
        Ok(())
    }

    /// Whether the statistics show that a table's last row has a value in each column.
    fn ends_with_values(&self, file: &OpenFile, entry: &TableRows) -> bool {
        let last = entry.rows.end.saturating_sub(1)..entry.rows.end;
        self.columns.iter().all(|(column, data_type)| {
            let statistics = file.statistics(*column, data_type);
            !statistics.rows_where(std::slice::from_ref(&last), &|page| page.nulls_max == 0).is_empty()
        })
    }

    /// Removes the tables whose rows in a file are all superseded. With `is_exact`, it also leaves only the last row of a
    /// table that ends with the superseding one.
    pub(super) fn remove(&self, FileRows { file, ranges, .. }: &mut FileRows, is_exact: bool) {
        let Some(ticks) = &self.ticks else { return };
        ranges.retain_mut(|range| {
            let Some((entry, tick)) = table_rows(file, range.table).zip(ticks.get(&range.table)) else {
                return true;
            };
            if is_exact && entry.time.last_inclusive == *tick {
                range.rows.start = range.rows.start.max(entry.rows.end.saturating_sub(1));
            }
            entry.time.last_inclusive >= *tick && !range.rows.is_empty()
        });
    }
}
