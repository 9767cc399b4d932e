//! The recursion over set operations, joins and subqueries. The other modules each plan one node from planned inputs.

use compute::expr::Typed;
use compute::operator::scan::Reading;
use model::{Code, Error, Result};
use sql::ast::{Expr, ObjectName, OrderBy, Query, Select, SetExpr, TableRef, Window};

use crate::binder::clauses::{BoundItem, SortKey};
use crate::plan::context::Context;
use crate::plan::from::{self, From};
use crate::plan::join::{self, JoinClause};
use crate::plan::output::{Output, Planned, Tail, finish};
use crate::plan::select::{lists_children, plan_select};
use crate::plan::standard::plan_standard;
use crate::plan::subquery::plan_subqueries;
use crate::plan::union::union;
use crate::plan::view::{check_join_input, plan_view, view_named};

/// Plans a query.
pub(super) fn plan_query(cx: &Context<'_>, query: &Query) -> Result<Planned> {
    let outer = cx.depth.replace(cx.depth.get() + 1);
    let planned = plan_clauses(cx, query);
    cx.depth.set(outer);
    planned
}

fn plan_clauses(cx: &Context<'_>, query: &Query) -> Result<Planned> {
    if let SetExpr::Select(select) = &query.body {
        let from = plan_from(cx, select, &query.order_by)?;
        return plan_select(cx, from, select, &query.order_by, query.limit, query.slimit);
    }
    let inner = plan_set(cx, &query.body)?;
    if query.slimit.is_some() {
        return Err(Error::of(Code::SlimitWithoutPartition));
    }
    if query.order_by.is_empty() && query.limit.is_none() {
        return Ok(inner);
    }
    let mut order = Vec::new();
    for item in &query.order_by {
        order.push(SortKey::new(order_column(&item.expr, &inner.columns)?, item));
    }
    let items = inner
        .columns
        .iter()
        .map(|c| BoundItem {
            name: c.name.clone(),
            alias: None,
            nameless: c.nameless,
            value: Typed { timeline: c.timeline, ..Typed::column(c.column.clone(), c.ty) },
        })
        .collect();
    finish(
        cx,
        Tail {
            plan: inner.plan,
            items,
            distinct: false,
            ordered: !order.is_empty(),
            order,
            keys: Vec::new(),
            cluster: false,
            natural: Vec::new(),
            limit: query.limit,
            slimit: None,
        },
    )
}

/// Behind a UNION only output columns can be sorted by.
fn order_column(expr: &Expr, columns: &[Output]) -> Result<Typed> {
    let column = match expr {
        Expr::Literal(model::Value::Int(position)) => {
            let index = usize::try_from(*position).ok().and_then(|p| p.checked_sub(1));
            index.and_then(|i| columns.get(i)).ok_or_else(|| Error::of(Code::OrderByPosition))?
        }
        Expr::Column { qualifier: None, name, .. } => {
            columns.iter().find(|c| c.name == *name).ok_or_else(|| Error::of(Code::OrderByExpression))?
        }
        _ => return Err(Error::of(Code::OrderByExpression)),
    };
    Ok(Typed::column(column.column.clone(), column.ty))
}

fn plan_set(cx: &Context<'_>, set: &SetExpr) -> Result<Planned> {
    match set {
        SetExpr::Select(select) => plan_select(cx, plan_from(cx, select, &[])?, select, &[], None, None),
        SetExpr::Nested(query) => plan_query(cx, query),
        SetExpr::Standard(query) => plan_standard(cx, query, plan_named),
        SetExpr::Union { all, left, right } => {
            let (left, right) = (plan_set(cx, left)?, plan_set(cx, right)?);
            union(cx, left, right, *all)
        }
    }
}

/// Plans FROM and the other queries that `select` contains.
fn plan_from(cx: &Context<'_>, select: &Select, order_by: &[OrderBy]) -> Result<From> {
    join::check_select(select)?;
    let reading = if lists_children(cx, select, order_by) { Reading::Children } else { Reading::Rows };
    let mut from = match &select.from {
        Some(table) => plan_table_ref(cx, table, reading)?,
        None => from::plan_no_table()?,
    };
    if let Some(Window::External { query, .. }) = &select.window {
        from.external = Some(plan_query(cx, query)?);
    }
    plan_subqueries(cx, &from.scope, select, order_by, plan_query)?;
    Ok(from)
}

/// Plans a view or system table that a standard query reads.
pub(super) fn plan_named(cx: &Context<'_>, name: &ObjectName) -> Result<From> {
    plan_table_ref(cx, &TableRef::Table { name: name.clone(), alias: None }, Reading::Rows)
}

fn plan_table_ref(cx: &Context<'_>, table: &TableRef, reading: Reading) -> Result<From> {
    match table {
        TableRef::Table { name, alias } => match view_named(cx, name) {
            Some(view) => Ok(from::plan_subquery(
                plan_view(cx, name, view)?,
                Some(alias.as_ref().unwrap_or(&name.name)),
            )),
            None => from::plan_table(cx, name, alias.as_deref(), reading),
        },
        TableRef::Subquery { query, alias } => {
            Ok(from::plan_subquery(plan_query(cx, query)?, alias.as_deref()))
        }
        TableRef::Join { left, right, kind, on, window_offset, limit } => {
            join::check_inputs(left, right, *kind)?;
            check_join_input(cx, left, *kind)?;
            check_join_input(cx, right, *kind)?;
            let left = plan_table_ref(cx, left, Reading::Rows)?;
            let right = plan_table_ref(cx, right, Reading::Rows)?;
            let clause =
                JoinClause { kind: *kind, on: on.as_ref(), window_offset: *window_offset, limit: *limit };
            join::plan_join(cx, left, right, &clause)
        }
    }
}
