//! Finds the measurements and series that have rows.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use arrow::array::{Array as _, AsArray as _};
use futures::future::BoxFuture;
use gateway_http::plain_arrays;
use model::invariant::Invariant as _;
use model::{Result, Value, Zone};
use query::ast::{
    At, BinaryOp, Expr, Limit, ObjectName, Query, Select, SelectItem, SetExpr, Statement, TableRef,
};

use crate::context::{Context, Memory};
use crate::plan::TimeRange;
use crate::scalar::Filter;
use crate::source::{self, Measurement};

/// Above this many tables, a query reads all of the super table instead of naming them.
const NAMED_TABLES_MAX: usize = 1_000;
/// An upper estimate of what a name or value takes beside its text, in a list and in what is made of it.
const ITEM_BYTES: usize = 96;

/// Series that have rows.
pub(super) struct Stored {
    /// The values of the tags that were asked for, `''` if missing. Unordered, and with duplicates.
    pub tags: Vec<Vec<Arc<str>>>,
    _memory: Memory,
}

impl Stored {
    /// The values of the tag at `index`, from the series that have it.
    pub fn column(&self, index: usize) -> impl Iterator<Item = &Arc<str>> {
        self.tags.iter().filter_map(move |values| values.get(index)).filter(|value| !value.is_empty())
    }

    /// Like [`Self::column`], sorted and without duplicates.
    pub fn values(&self, index: usize) -> BTreeSet<&Arc<str>> {
        self.column(index).collect()
    }
}

/// Whether the super table has a row in `time`, in any policy.
pub(super) fn has_rows<'a>(
    cx: &'a Context,
    measurement: &'a Measurement,
    time: TimeRange,
) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let select = select(measurement, vec![pseudo_column("_rowts")], time, None);
        let limit = Limit { count: Some(1), offset: 0 };
        let mut rows = cx.query(statement(select, Some(limit)), Zone::UTC).await?;
        while let Some(batch) = rows.query.next().await {
            if batch?.num_rows() > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// The series that pass `filter` and have a row in `time`, with their values of `keys`.
pub(super) fn series<'a>(
    cx: &'a Context,
    measurement: &'a Measurement,
    filter: &'a Filter,
    keys: &'a [String],
    time: TimeRange,
) -> BoxFuture<'a, Result<Stored>> {
    Box::pin(async move {
        let (mut tags, mut memory) = (Vec::new(), cx.memory().await?);
        let mut tables = source::tables(cx, measurement, filter, keys).await?;
        if tables.list.is_empty() {
            return Ok(Stored { tags, _memory: memory });
        }
        let named = (tables.list.len() <= NAMED_TABLES_MAX).then(|| Expr::InList {
            expr: Box::new(pseudo_column("tbname")),
            negated: false,
            list: tables.list.iter().map(|table| Expr::Literal(Value::Text(table.name.clone()))).collect(),
        });
        let names = tables_with_rows(cx, last_rows(measurement, time, named), &mut memory).await?;
        for chunk in tables.list.chunks_mut(4_096) {
            for table in chunk.iter_mut().filter(|table| names.contains(&table.name)) {
                memory.grow(table.tags.iter().map(|value| value.len() + ITEM_BYTES).sum())?;
                tags.push(std::mem::take(&mut table.tags));
            }
            tokio::task::yield_now().await;
        }
        Ok(Stored { tags, _memory: memory })
    })
}

async fn tables_with_rows(
    cx: &Context,
    last_rows: Statement,
    memory: &mut Memory,
) -> Result<HashSet<String>> {
    let (mut rows, mut names) = (cx.query(last_rows, Zone::UTC).await?, HashSet::new());
    while let Some(batch) = rows.query.next().await {
        let arrays = plain_arrays(&rows.query.columns, &batch?)?;
        let tables = arrays.first().and_then(|array| array.as_string_opt::<i32>());
        let tables = tables.invariant("table names are text")?;
        let times = arrays.get(1).invariant("a table comes with its last time")?;
        memory.grow(tables.iter().flatten().map(str::len).sum::<usize>() + tables.len() * ITEM_BYTES)?;
        let with_rows = tables.iter().enumerate().filter(|(row, _)| times.is_valid(*row));
        names.extend(with_rows.filter_map(|(_, name)| name.map(str::to_owned)));
    }
    Ok(names)
}

/// Each table's name and last time. The engine finds those without reading older rows.
fn last_rows(measurement: &Measurement, time: TimeRange, tables: Option<Expr>) -> Statement {
    let last = Expr::Function {
        name: "last_row".to_owned(),
        args: vec![pseudo_column("_rowts")],
        at: At::default(),
    };
    let select = select(measurement, vec![pseudo_column("tbname"), last], time, tables);
    statement(Select { group_by: vec![pseudo_column("tbname")], ..select }, None)
}

fn select(measurement: &Measurement, items: Vec<Expr>, time: TimeRange, tables: Option<Expr>) -> Select {
    let binary = |left, op, right| Expr::Binary { left: Box::new(left), op, right: Box::new(right) };
    let bound = |op, at_ns| {
        let ticks = measurement.database.options.precision.ticks_from_ns(at_ns);
        binary(pseudo_column("_rowts"), op, Expr::Literal(Value::Int(ticks)))
    };
    let conditions = [
        (time.first > TimeRange::ALL.first).then(|| bound(BinaryOp::GtEq, time.first)),
        (time.last < TimeRange::ALL.last).then(|| bound(BinaryOp::LtEq, time.last)),
        tables,
    ];
    let item = |(index, expr)| SelectItem::Expr { expr, alias: None, text: format!("c{index}") };
    let name = ObjectName::new(Some(&measurement.database.name), &measurement.stable.name);
    Select {
        items: items.into_iter().enumerate().map(item).collect(),
        from: Some(TableRef::Table { name, alias: None }),
        filter: conditions.into_iter().flatten().reduce(|left, right| binary(left, BinaryOp::And, right)),
        ..Select::default()
    }
}

fn statement(select: Select, limit: Option<Limit>) -> Statement {
    let body = SetExpr::Select(Box::new(select));
    Statement::Query(Box::new(Query { body, order_by: Vec::new(), slimit: None, limit }))
}

fn pseudo_column(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: false, at: At::default() }
}
