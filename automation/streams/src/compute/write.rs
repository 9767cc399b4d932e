//! Fenced upserts and deletes in the target.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt64Array};
use arrow::compute::take;
use futures::future::try_join_all;
use model::invariant::Invariant as _;
use model::{Code, Error, Result, TableKind, VgroupId};
use proto::size::parts;
use proto::write::{TableName, TableRun, WriteBlock};
use query::insert::{InsertPlan, VgroupWrite};
use query::source::TimeRange;
use routing::layout::vgroup_for;

use super::context::Context;
use super::diff::ChildRows;
use super::ranges::range;
use super::retagged::restore_keys;

/// The limits of one WAL record.
const RECORD_ROWS_MAX: usize = 8_192;
const RECORD_BYTES_MAX: usize = 2 << 20;
const CONCURRENT_DELETES: usize = 32;

/// Deletes a range from each named child. Children with the same range share a record.
pub(super) async fn delete(cx: &Context<'_>, deletes: Vec<(&str, TimeRange)>) -> Result<()> {
    let mut by_range: BTreeMap<(i64, i64), Vec<&str>> = BTreeMap::new();
    for (child, time) in deletes {
        by_range.entry((time.first, time.last_inclusive)).or_default().push(child);
    }
    for group in Vec::from_iter(by_range).chunks(CONCURRENT_DELETES) {
        let mut pending = Vec::new();
        for ((first, last), names) in group {
            let (database, time) = (&cx.target_database, range(*first, *last));
            pending.push(cx.engine.delete_from_children(&cx.session, database, cx.target_uid, names, time));
        }
        try_join_all(pending).await?;
    }
    Ok(())
}

/// Writes the `selected` rows, which ascend by child and key, and creates missing children. Returns the number of rows.
pub(super) async fn upsert(
    cx: &mut Context<'_>,
    children: &[Arc<TableName>],
    rows: &ChildRows,
    selected: Vec<usize>,
) -> Result<u64> {
    let child_of = |row: usize| Some((children.get(*rows.children.get(row)?)?, row));
    let mut selected = Vec::from_iter(selected.into_iter().filter_map(child_of));
    let written = Vec::from_iter(selected.chunk_by(is_same_child).filter_map(<[_]>::first).map(|row| row.0));
    Box::pin(restore_keys(cx, &written)).await?;
    let error = match write(cx, &rows.columns, &selected).await {
        Err(error) if error.code() == Code::OtherStable => error,
        outcome => return outcome,
    };
    // A table that is not the target's child has one of the names.
    let names = Vec::from_iter(children.iter().map(|child| (cx.target_database.id, child.name.as_str())));
    let tables = cx.engine.lookup_tables(&names).await?;
    let is_child =
        |kind: &TableKind| matches!(kind, TableKind::Child { stable, .. } if *stable == cx.target_uid);
    let taken: BTreeSet<&str> = tables
        .iter()
        .flatten()
        .filter(|table| !is_child(&table.kind))
        .map(|table| table.name.as_str())
        .collect();
    let all = selected.len();
    selected.retain(|(child, _)| !taken.contains(child.name.as_str()));
    cx.skip(error.hint("drop the table that has the name of the stream's child table"), all - selected.len());
    write(cx, &rows.columns, &selected).await
}

/// A child, and the index of a row for it.
type Selected<'a> = (&'a Arc<TableName>, usize);

async fn write(cx: &Context<'_>, columns: &[ArrayRef], rows: &[Selected<'_>]) -> Result<u64> {
    if rows.is_empty() {
        return Ok(0);
    }
    cx.engine.require_write(&cx.session, &cx.target_database.name)?;
    let plan = InsertPlan {
        writes: route(cx, columns, rows)?,
        affected: rows.len() as u64,
        ..InsertPlan::default()
    };
    cx.engine.write_plan(&cx.session, plan, cx.statement.now_ns, &|| false).await.map(|written| written.rows)
}

fn route(cx: &Context<'_>, columns: &[ArrayRef], rows: &[Selected<'_>]) -> Result<Vec<VgroupWrite>> {
    let mut by_vgroup: BTreeMap<VgroupId, Vec<Selected<'_>>> = BTreeMap::new();
    for run in rows.chunk_by(is_same_child) {
        let (child, _) = run.first().invariant("a run has a row")?;
        by_vgroup.entry(vgroup_for(&cx.target_database, &child.name)?).or_default().extend(run);
    }
    let mut writes = Vec::new();
    for (vgroup, rows) in by_vgroup {
        let indices = UInt64Array::from_iter_values(rows.iter().map(|&(_, row)| row as u64));
        let columns = columns.iter().map(|column| take(column, &indices, None));
        let columns = columns.collect::<Result<Vec<_>, _>>().map_err(Error::internal)?;
        for part in parts(&columns, rows.len(), RECORD_ROWS_MAX, RECORD_BYTES_MAX) {
            let blocks = vec![block(cx, &columns, &rows, part)?];
            writes.push(VgroupWrite { database: Arc::clone(&cx.target_database), vgroup, blocks });
        }
    }
    Ok(writes)
}

fn block(
    cx: &Context<'_>,
    columns: &[ArrayRef],
    rows: &[Selected<'_>],
    part: Range<usize>,
) -> Result<WriteBlock> {
    let ids = cx.plan().columns().iter().map(|column| column.id);
    let columns = ids.zip(columns.iter().map(|column| column.slice(part.start, part.len()))).collect();
    let (mut runs, mut end) = (Vec::new(), 0);
    for run in rows.get(part).invariant("a block lies within its rows")?.chunk_by(is_same_child) {
        end += u32::try_from(run.len()).map_err(Error::internal)?;
        runs.extend(run.first().map(|(child, _)| TableRun { table: Arc::clone(child), end }));
    }
    Ok(WriteBlock { stable: Some(cx.target_uid), columns, runs })
}

fn is_same_child(left: &Selected<'_>, right: &Selected<'_>) -> bool {
    Arc::ptr_eq(left.0, right.0)
}
