//! Queries that tell where a table has rows, without reading their values.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::Array as _;
use engine::ResultStream;
use model::{Result, Value};
use query::ast::{At, BinaryOp, Expr, Query, Select, SelectItem, SetExpr, TableRef};
use query::source::TimeRange;
use query::stream::{Partitioning, Segment};

use super::context::{Context, NAMES_MAX, names_of};
use super::diff::ticks_of;
use super::ranges::{hull, range};

/// The number of rows, and the range from the first to the last.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub rows: usize,
    pub time: TimeRange,
}

/// The rows of some source tables, or of all, during `time`.
pub(super) async fn source_extent(
    cx: &Context<'_>,
    tables: Option<&[String]>,
    time: TimeRange,
) -> Result<Extent> {
    extent(cx.read(cx.plan().extent_query(tables, time)).await?).await
}

/// The results of some target children, or of all, with one of `keys`.
pub(super) async fn target_extent(
    cx: &Context<'_>,
    children: Option<&[String]>,
    keys: TimeRange,
) -> Result<Extent> {
    extent(cx.query(cx.plan().target_extent_query(children, keys)).await?).await
}

async fn extent(mut result: ResultStream) -> Result<Extent> {
    let mut extent = Extent { rows: 0, time: hull([]) };
    while let Some(batch) = result.query.next().await.transpose()? {
        let value = |index: usize| {
            let column = batch.columns().get(index).filter(|column| column.null_count() == 0);
            ticks_of(column).ok()?.first().copied()
        };
        if let (Some(rows), Some(first), Some(last)) = (value(0), value(1), value(2)) {
            extent = Extent { rows: usize::try_from(rows).unwrap_or(usize::MAX), time: range(first, last) };
        }
    }
    Ok(extent)
}

/// The first and the last row during `time` of each source table that has one.
pub(super) async fn table_extents(
    cx: &Context<'_>,
    tables: Option<&[String]>,
    time: TimeRange,
) -> Result<HashMap<Arc<str>, TimeRange>> {
    let (mut result, mut extents) =
        (cx.read(cx.plan().table_extents_query(tables, time)).await?, HashMap::new());
    while let Some(batch) = result.query.next().await.transpose()? {
        let (names, lasts) = (names_of(batch.columns().first())?, batch.columns().get(2));
        let (firsts, last_ticks) = (ticks_of(batch.columns().get(1))?, ticks_of(lasts)?);
        for (row, ((name, first), last)) in names.iter().zip(firsts.iter()).zip(last_ticks.iter()).enumerate()
        {
            // An empty table forms a group too.
            if let Some(name) = name.filter(|_| lasts.is_some_and(|lasts| lasts.is_valid(row))) {
                extents.insert(name.into(), range(*first, *last));
            }
        }
    }
    Ok(extents)
}

/// The names of the source's tables. A source without child tables has the empty name.
pub(super) async fn all_tables(cx: &Context<'_>) -> Result<Vec<Arc<str>>> {
    if !cx.plan().has_child_tables() {
        return Ok(vec![Arc::from("")]);
    }
    let (mut result, mut tables) = (cx.query(cx.plan().tables_query()).await?, Vec::new());
    while let Some(batch) = result.query.next().await.transpose()? {
        tables.extend(names_of(batch.columns().first())?.iter().flatten().map(Arc::<str>::from));
    }
    Ok(tables)
}

/// Which segments to list.
#[derive(Clone, Copy)]
pub(super) enum Probe {
    Segments,
    EventStarts,
}

/// Passes the segments during `time` to `note`, ascending within each partition. A partition is named by its source table
/// or its target child, and has the empty name if it is the only one. If partitions are tables, `tables` has those to read.
pub(super) async fn each_segment(
    cx: &Context<'_>,
    probe: Probe,
    tables: &[String],
    time: TimeRange,
    note: &mut (dyn FnMut(&str, Segment) + Send),
) -> Result<()> {
    let plan = cx.plan();
    let is_per_table = plan.partitioning() == Partitioning::PerTable;
    for tables in if is_per_table { Vec::from_iter(tables.chunks(NAMES_MAX).map(Some)) } else { vec![None] } {
        let query = match probe {
            Probe::Segments => plan.probe(tables, time),
            Probe::EventStarts => plan.probe_event_starts(tables, time),
        };
        let mut result = cx.read(query).await?;
        while let Some(batch) = result.query.next().await.transpose()? {
            for rows in plan.partitions(&batch)? {
                let name = match plan.partitioning() {
                    Partitioning::Other => plan.child_name(&batch, rows.start)?,
                    _ => plan.source_table(&batch, rows.start)?.unwrap_or_default(),
                };
                for row in rows {
                    note(&name, plan.segment(&batch, row)?);
                }
            }
        }
    }
    Ok(())
}

/// Passes the child and the key of the stream's results with one of `keys` to `note`, in no particular order.
pub(super) async fn each_key(
    cx: &Context<'_>,
    children: Option<&[String]>,
    keys: TimeRange,
    note: &mut (dyn FnMut(&str, i64) + Send),
) -> Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let mut result = cx.query(query(select(cx, [table_name(), timestamp()], children, keys))).await?;
    while let Some(batch) = result.query.next().await.transpose()? {
        let (names, keys) = (names_of(batch.columns().first())?, ticks_of(batch.columns().get(1))?);
        let mut owned = None;
        for (name, key) in names.iter().zip(keys.iter()) {
            if name != owned {
                owned = name.filter(|name| cx.plan().owns_child(name));
            }
            owned.inspect(|name| note(name, *key));
        }
    }
    Ok(())
}

/// The first timestamp of each target child that has rows during `time`.
pub(super) async fn first_keys(
    cx: &Context<'_>,
    children: Option<&[String]>,
    time: TimeRange,
) -> Result<HashMap<String, i64>> {
    let first = Expr::Function { name: "first".to_owned(), args: vec![timestamp()], at: At::default() };
    let select = select(cx, [table_name(), first], children, time);
    let mut result = cx.query(query(Select { group_by: vec![table_name()], ..select })).await?;
    let mut keys = HashMap::new();
    while let Some(batch) = result.query.next().await.transpose()? {
        let (names, times) = (names_of(batch.columns().first())?, batch.columns().get(1));
        for (row, (name, ticks)) in names.iter().zip(ticks_of(times)?.iter()).enumerate() {
            // An empty child forms a group too.
            if let Some(name) = name.filter(|_| times.is_some_and(|times| times.is_valid(row))) {
                keys.insert(name.to_owned(), *ticks);
            }
        }
    }
    Ok(keys)
}

/// Whether the stream has a result with one of `keys`.
pub(super) async fn has_results(cx: &Context<'_>, keys: TimeRange) -> Result<bool> {
    if keys.is_empty() {
        return Ok(false);
    }
    let found = first_keys(cx, None, keys).await?;
    Ok(found.keys().any(|child| cx.plan().owns_child(child)))
}

/// The children that the stream has named, each with its source table if a tag has that.
pub(super) async fn target_children(cx: &Context<'_>) -> Result<Vec<(String, Option<String>)>> {
    let tag = cx.plan().table_tag().map(str::to_owned);
    let tag = tag.map(|name| Expr::Column { qualifier: None, name, quoted: true, at: At::default() });
    let select = select(cx, [table_name()].into_iter().chain(tag), None, TimeRange::ALL);
    let mut result = cx.query(query(Select { tags_only: true, ..select })).await?;
    let mut children = Vec::new();
    while let Some(batch) = result.query.next().await.transpose()? {
        let (names, tables) = (names_of(batch.columns().first())?, names_of(batch.columns().last())?);
        for (name, table) in names.iter().zip(tables.iter()) {
            let table = table.filter(|_| batch.num_columns() > 1).map(str::to_owned);
            children
                .extend(name.filter(|name| cx.plan().owns_child(name)).map(|name| (name.to_owned(), table)));
        }
    }
    Ok(children)
}

/// A source table that has a row at `time`.
pub(super) async fn source_table_at(cx: &Context<'_>, time: i64) -> Result<Option<String>> {
    let from = Some(TableRef::Table { name: cx.plan().source().clone(), alias: None });
    let select = select(cx, [table_name(), timestamp()], None, range(time, time));
    let mut result = cx.query(query(Select { from, ..select })).await?;
    while let Some(batch) = result.query.next().await.transpose()? {
        let names = names_of(batch.columns().first())?;
        if let Some(name) = names.iter().flatten().next() {
            return Ok(Some(name.to_owned()));
        }
    }
    Ok(None)
}

/// A SELECT from the target.
fn select(
    cx: &Context<'_>,
    items: impl IntoIterator<Item = Expr>,
    children: Option<&[String]>,
    time: TimeRange,
) -> Select {
    let binary = |left, op, right| Expr::Binary { left: Box::new(left), op, right: Box::new(right) };
    let bound = |op, ticks| binary(timestamp(), op, Expr::Literal(Value::Timestamp(ticks)));
    let is_listed = |names: &[String]| Expr::InList {
        expr: Box::new(table_name()),
        negated: false,
        list: names.iter().map(|name| Expr::Literal(Value::Text(name.clone()))).collect(),
    };
    let conditions = [
        children.map(is_listed),
        (time.first > i64::MIN).then(|| bound(BinaryOp::GtEq, time.first)),
        (time.last_inclusive < i64::MAX).then(|| bound(BinaryOp::LtEq, time.last_inclusive)),
    ];
    let item = |(index, expr)| SelectItem::Expr { expr, alias: None, text: format!("_item{index}") };
    Select {
        items: items.into_iter().enumerate().map(item).collect(),
        from: Some(TableRef::Table { name: cx.definition.target.clone(), alias: None }),
        filter: conditions.into_iter().flatten().reduce(|left, right| binary(left, BinaryOp::And, right)),
        ..Select::default()
    }
}

fn query(select: Select) -> Query {
    Query { body: SetExpr::Select(Box::new(select)), order_by: Vec::new(), slimit: None, limit: None }
}

fn timestamp() -> Expr {
    Expr::Column { qualifier: None, name: "_rowts".to_owned(), quoted: false, at: At::default() }
}

fn table_name() -> Expr {
    Expr::Column { qualifier: None, name: "tbname".to_owned(), quoted: false, at: At::default() }
}
