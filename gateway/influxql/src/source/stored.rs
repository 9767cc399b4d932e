//! Finds the measurements and tables that have rows. A table stays when its rows are deleted or expire.

use std::collections::HashSet;

use arrow::array::Array as _;
use model::Result;
use model::invariant::Invariant as _;
use query::ast::{Expr, Select};

use super::batches::Batches;
use super::cells::Cells;
use super::measurement::Measurement;
use super::tables::Tables;
use super::{condition, tree};
use crate::context::Context;
use crate::plan::TimeRange;

/// Above this many tables, a query reads all of the super table instead of naming them.
const NAMED_TABLES_MAX: usize = 1_000;

/// Divides `time` into the part whose points may be in the cold store, and the rest. Either can be empty.
pub(super) fn remote_and_local(cx: &Context, measurement: &Measurement, time: TimeRange) -> [TimeRange; 2] {
    let tick = measurement.database.options.first_local_tick(cx.now_ns);
    let first = tick.map_or(i64::MIN, |tick| tick.saturating_mul(measurement.ns_per_tick()));
    [TimeRange { last: first.saturating_sub(1), ..TimeRange::ALL }, TimeRange { first, ..TimeRange::ALL }]
        .map(|part| part.intersect(time))
}

/// Whether the measurement has a point within `time`.
pub(crate) async fn has_rows(cx: &Context, measurement: &Measurement, time: TimeRange) -> Result<bool> {
    has_rows_where(cx, measurement, time, None).await
}

/// The same, in the tables that pass `filter`.
pub(super) async fn has_rows_where(
    cx: &Context,
    measurement: &Measurement,
    time: TimeRange,
    filter: Option<Expr>,
) -> Result<bool> {
    let ([remote, local], column) =
        (remote_and_local(cx, measurement, time), tree::time_column(measurement)?);
    // Any row is found soonest, but the last time of a remote file needs no download.
    let last = tree::call("last_row", vec![column.clone()]);
    for (time, item, limit) in [(local, column, Some(1)), (remote, last, None)] {
        if time.is_empty() {
            continue;
        }
        let mut conditions = tree::given_time_bounds(measurement, time)?;
        conditions.extend(condition::in_policy(measurement).into_iter().chain(filter.clone()));
        let query = tree::query(tree::select(measurement, vec![item], conditions), Vec::new(), false, limit);
        let batch = Batches::start(cx, measurement, query).await?.next_batch().await?;
        if batch.is_some_and(|batch| batch.columns().iter().any(|times| times.is_valid(0))) {
            return Ok(true);
        }
    }
    Ok(false)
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
