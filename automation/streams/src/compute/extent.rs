//! Queries that tell where a table has rows, without reading their values.

use std::collections::HashMap;

use arrow::array::Array as _;
use model::{Result, Value};
use query::ast::{At, BinaryOp, Expr, Query, Select, SelectItem, SetExpr, TableRef};
use query::source::TimeRange;

use super::context::{Context, names_of};
use super::diff::ticks_of;
use super::ranges::{hull, range};

/// The number of rows, and the range from the first to the last.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub rows: usize,
    pub time: TimeRange,
}

/// Runs an extent query of the stream's plan.
pub(super) async fn extent(cx: &Context<'_>, query: Query) -> Result<Extent> {
    let mut result = cx.query(query).await?;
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
