//! Builds syntax trees of the dialect.

use model::invariant::Invariant as _;
use model::{ColumnDef, Result, Value};
use query::ast::{
    At, BinaryOp, Expr, Limit, ObjectName, OrderBy, Query, Select, SelectItem, SetExpr, Statement, TableRef,
};

use super::measurement::Measurement;
use crate::plan::TimeRange;

pub(super) fn column(column: &ColumnDef) -> Expr {
    Expr::Column { qualifier: None, name: column.name.clone(), quoted: true, at: At::default() }
}

/// `tbname` or `_wstart`.
pub(super) fn pseudo_column(name: &str) -> Expr {
    Expr::Column { qualifier: None, name: name.to_owned(), quoted: false, at: At::default() }
}

pub(super) fn time_column(measurement: &Measurement) -> Result<Expr> {
    measurement.stable.schema.columns.first().map(column).invariant("a table has a timestamp")
}

pub(super) fn call(name: &str, args: Vec<Expr>) -> Expr {
    Expr::Function { name: name.to_owned(), args, at: At::default() }
}

/// `value` in the row that `selector` chooses.
pub(super) fn of_selected(selector: &Expr, value: Expr) -> Expr {
    call("cols", vec![selector.clone(), value])
}

pub(super) fn constant(holds: bool) -> Expr {
    Expr::Literal(Value::Bool(holds))
}

pub(super) fn binary(left: Expr, op: BinaryOp, right: Expr) -> Expr {
    Expr::Binary { left: Box::new(left), op, right: Box::new(right) }
}

pub(super) fn is_null(expr: Expr, negated: bool) -> Expr {
    Expr::IsNull { expr: Box::new(expr), negated }
}

pub(super) fn in_list(expr: Expr, values: &mut dyn Iterator<Item = &str>, negated: bool) -> Expr {
    let list = values.map(|value| Expr::Literal(Value::Text(value.to_owned()))).collect();
    Expr::InList { expr: Box::new(expr), negated, list }
}

pub(super) fn table_names(names: &mut dyn Iterator<Item = &str>) -> Expr {
    in_list(pseudo_column("tbname"), names, false)
}

/// Joins the terms with AND or OR. The tree is balanced, because the planner recurses over it.
pub(super) fn join(op: BinaryOp, mut terms: Vec<Expr>) -> Option<Expr> {
    if terms.len() <= 1 {
        return terms.pop();
    }
    let right = terms.split_off(terms.len() / 2);
    Some(binary(join(op, terms)?, op, join(op, right)?))
}

/// The conditions for the ticks within `time`. Without bounds they exclude the times that nanoseconds cannot express.
pub(super) fn time_bounds(measurement: &Measurement, time: TimeRange) -> Result<[Expr; 2]> {
    let (tick, column) = (measurement.ns_per_tick(), time_column(measurement)?);
    let first = time.first.div_euclid(tick) + i64::from(time.first.rem_euclid(tick) != 0);
    let last = time.last.div_euclid(tick);
    Ok([
        binary(column.clone(), BinaryOp::GtEq, Expr::Literal(Value::Int(first))),
        binary(column, BinaryOp::LtEq, Expr::Literal(Value::Int(last))),
    ])
}

/// Those of [`time_bounds`] that `time` has.
pub(super) fn given_time_bounds(measurement: &Measurement, time: TimeRange) -> Result<Vec<Expr>> {
    let [first, last] = time_bounds(measurement, time)?;
    let first = (time.first > TimeRange::ALL.first).then_some(first);
    Ok(first.into_iter().chain((time.last < TimeRange::ALL.last).then_some(last)).collect())
}

pub(super) fn table(measurement: &Measurement) -> ObjectName {
    ObjectName::new(Some(measurement.database.name.as_str()), measurement.stable.name.as_str())
}

pub(super) fn select(measurement: &Measurement, items: Vec<Expr>, conditions: Vec<Expr>) -> Select {
    let item = |(index, expr)| SelectItem::Expr { expr, alias: None, text: format!("c{index}") };
    Select {
        items: items.into_iter().enumerate().map(item).collect(),
        from: Some(TableRef::Table { name: table(measurement), alias: None }),
        filter: join(BinaryOp::And, conditions),
        ..Select::default()
    }
}

/// The item of the select list at `index`, for ORDER BY.
pub(super) fn position(index: usize) -> Expr {
    Expr::Literal(Value::Int(index as i64 + 1))
}

pub(super) fn query(select: Select, order: Vec<Expr>, descending: bool, limit: Option<u64>) -> Statement {
    Statement::Query(Box::new(Query {
        body: SetExpr::Select(Box::new(select)),
        order_by: order.into_iter().map(|expr| OrderBy { expr, descending, nulls_first: None }).collect(),
        slimit: None,
        limit: limit.map(|count| Limit { count: Some(count), offset: 0 }),
    }))
}

/// The index of `item` in `items`, to which it is added if it is new.
pub(super) fn index_in(items: &mut Vec<Expr>, item: Expr) -> usize {
    items.iter().position(|known| *known == item).unwrap_or_else(|| {
        items.push(item);
        items.len() - 1
    })
}
