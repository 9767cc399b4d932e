//! Finds the measurements and tables that have rows. A table stays when its rows are deleted or expire.

use std::collections::HashSet;

use model::Result;
use model::invariant::Invariant as _;
use query::ast::Select;

use super::batches::Batches;
use super::cells::Cells;
use super::measurement::Measurement;
use super::tables::Tables;
use super::{condition, tree};
use crate::context::Context;
use crate::plan::TimeRange;

/// Above this many tables, a query reads all of the super table instead of naming them.
const NAMED_TABLES_MAX: usize = 1_000;

/// Whether the measurement has a point within `time`.
pub(crate) async fn has_rows(cx: &Context, measurement: &Measurement, time: TimeRange) -> Result<bool> {
    let mut conditions = tree::given_time_bounds(measurement, time)?;
    conditions.extend(condition::in_policy(measurement));
    let select = tree::select(measurement, vec![tree::time_column(measurement)?], conditions);
    let mut batches =
        Batches::start(cx, measurement, tree::query(select, Vec::new(), false, Some(1))).await?;
    Ok(batches.next_batch().await?.is_some())
}

/// Removes the tables without a point within `time`.
pub(crate) async fn remove_empty(
    cx: &Context,
    measurement: &Measurement,
    tables: &mut Tables,
    time: TimeRange,
) -> Result<()> {
    if tables.list.is_empty() {
        return Ok(());
    }
    let mut empty: HashSet<String> = tables.list.iter().map(|table| table.name.clone()).collect();
    let mut conditions = tree::given_time_bounds(measurement, time)?;
    if tables.list.len() <= NAMED_TABLES_MAX {
        conditions.push(tree::table_names(&mut tables.list.iter().map(|table| table.name.as_str())));
    }
    // The engine finds a table's last time without reading its older rows.
    let last = tree::call("last_row", vec![tree::time_column(measurement)?]);
    let name = tree::pseudo_column("tbname");
    let select =
        Select { group_by: vec![name.clone()], ..tree::select(measurement, vec![name, last], conditions) };
    let mut batches = Batches::start(cx, measurement, tree::query(select, Vec::new(), false, None)).await?;
    while let Some(batch) = batches.next_batch().await? {
        let columns = Cells::all(batch.columns())?;
        let (names, times) = columns.first().zip(columns.get(1)).invariant("a table has its last time")?;
        for row in (0..batch.num_rows()).filter(|row| !times.is_null(*row)) {
            empty.remove(&*names.text(row));
        }
    }
    tables.list.retain(|table| !empty.contains(&table.name));
    Ok(())
}
