//! SELECT with groups: aggregates, GROUP BY, PARTITION BY, windows, FILL.

use std::sync::Arc;

use compute::error::from_datafusion;
use compute::expr::binary;
use compute::function::conditional::any_not_null;
use compute::function::multi_row::chooses_rows;
use compute::function::{self, Category};
use compute::operator::barrier::Barrier;
use compute::operator::node::OperatorNode;
use compute::operator::top_n::ANY_ROW;
use datafusion::common::{Column, UnnestOptions};
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, Operator, lit};
use model::{Code, Error, Result};
use sql::ast::{Expr, Fill, Select, SelectItem};

use crate::binder::clauses::{BoundItem, SortKey, bind_items, bind_key, bind_order};
use crate::binder::groups::Groups;
use crate::binder::items::Item;
use crate::binder::scope::{Role, Scope};
use crate::binder::visit::{any, walk};
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::counters::Counters;
use crate::plan::empty_children::add_placeholders;
use crate::plan::fill::{Input, plan_fill};
use crate::plan::input::SelectInput;
use crate::plan::output::{Planned, Tail, finish};
use crate::plan::over::bind_over_groups;
use crate::plan::window::{PlannedWindow, check_window_items, plan_window};
use crate::plan::{build, wide};

/// With more aggregates than this, a [`Barrier`] keeps planning time linear.
const FEW_AGGREGATES: usize = 16;

/// The bound expressions above an aggregation.
struct Outputs {
    items: Vec<BoundItem>,
    order: Vec<SortKey>,
    /// Conditions on groups: HAVING, and the dialect's rule for empty groups.
    filters: Vec<DfExpr>,
}

/// Plans a SELECT with an aggregation, whose aggregates are `calls`.
pub(super) fn plan_groups(
    cx: &Context<'_>,
    mut input: SelectInput<'_>,
    calls: &[Expr],
    counters: Counters,
) -> Result<Planned> {
    let select = input.select;
    if select.window.is_some() {
        if !select.group_by.is_empty() {
            return Err(Error::of(Code::GroupByWithWindow));
        }
        check_window_items(&input.items)?;
    }
    check_multi_row(select, calls)?;

    let mut groups = bind_keys(cx, &mut input, calls)?;
    let counted = counters.aggregate(&mut input.scope, &mut groups)?;
    let keys: Vec<_> = groups.keys.iter().map(|key| key.column.clone()).collect();
    let driving_row = input.scope.implicit_keys.first().map(|key| groups.add_key(key.clone()).expr);
    let window = plan_window(cx, &mut input, &mut groups)?;
    input.scope.computed.extend(counted);
    let over = bind_over_groups(cx, &mut input, &mut groups)?;
    let Outputs { mut items, mut order, filters } = bind_outputs(cx, &input, &mut groups, calls)?;
    let position = groups.row_position().filter(|_| !select.distinct);
    let cluster = match &window {
        Some(window) => !window.is_clustered,
        None => driving_row.is_some() || position.is_some(),
    };
    let mut natural: Vec<_> = window.iter().map(|window| window.start.clone()).chain(driving_row).collect();
    if let Some(position) = position {
        if order.is_empty() { natural.push(position) } else { order.push(SortKey::ascending(position)) }
    }

    // A condition of HAVING may have to be pushed down, or must not be.
    let is_final = cx.depth.get() == 1 && select.having.is_none();
    if is_final && window.is_none() && filters.is_empty() && has_count(calls) {
        cx.counts_zero.set(groups.live.is_some() || keys.is_empty());
    }
    let mut plan = aggregate(input.plan, groups, is_final)?;
    for condition in window.iter().flat_map(|window| &window.filter).chain(&filters) {
        let filtered = if is_final { wide::filter(&plan, condition)? } else { None };
        plan = filtered.map_or_else(|| cx.filter(plan, condition), Ok)?;
    }
    plan = over.apply(plan)?;
    if let Some(fill) = select.fill.as_ref().filter(|fill| **fill != Fill::None) {
        let Some(PlannedWindow { grid: Some(grid), start, .. }) = &window else {
            return Err(Error::of(Code::FillNotAllowed).hint("FILL needs an INTERVAL window"));
        };
        let keys = keys.iter().map(|key| key.expr.clone()).collect();
        let windows = Input { plan, keys, start: start.clone(), grid, range: input.range, select };
        plan = plan_fill(cx, &input.scope, fill, windows, &mut items, &mut order)?;
    }
    let tail = Tail {
        plan,
        items,
        distinct: select.distinct,
        ordered: !input.order_by.is_empty(),
        order,
        cluster,
        keys,
        natural,
        limit: input.limit,
        slimit: input.slimit,
    };
    finish(cx, tail)
}

/// A function that returns several rows for each group must be the only aggregate, and cannot be filled.
fn check_multi_row(select: &Select, calls: &[Expr]) -> Result<()> {
    for call in calls {
        let Expr::Function { name, at, .. } = call else { continue };
        if function::category(name) != Some(Category::MultiRow) {
            continue;
        }
        if calls.iter().any(|other| other != call) {
            let hint = format!("{name} returns several rows; move the other functions to a separate query");
            return Err(Error::with(Code::SelectListOnly, name).hint(hint).or_at(at.0));
        }
        if select.fill.as_ref().is_some_and(|fill| *fill != Fill::None) {
            let text = format!("{name} function is not supported in fill query");
            return Err(Error::text(Code::FillNotAllowed, text).or_at(at.0));
        }
    }
    Ok(())
}

/// Binds PARTITION BY and GROUP BY.
fn bind_keys(cx: &Context<'_>, input: &mut SelectInput<'_>, calls: &[Expr]) -> Result<Groups> {
    let select = input.select;
    let live = if has_count(calls) && select.window.is_none() { add_placeholders(cx, input)? } else { None };
    let missing = if select.window.is_some() {
        Code::InvalidUsage
    } else if select.group_by.is_empty() {
        Code::NotSingleGroup
    } else {
        Code::NotGroupBy
    };
    let mut groups = Groups::new(cx.unique(), missing);
    groups.live = live;
    let scope = &input.scope;
    for expr in input.keys() {
        let key = bind_key(&cx.bind, scope, expr, &input.items, &[])?;
        groups.tags_follow |= key.expr.column_refs().iter().any(|c| scope.role(c) == Some(Role::Tbname));
        groups.add_key(key);
    }
    Ok(groups)
}

/// Binds the select list, HAVING and ORDER BY, and adds their aggregate calls to `groups`.
fn bind_outputs(
    cx: &Context<'_>,
    input: &SelectInput<'_>,
    groups: &mut Groups,
    calls: &[Expr],
) -> Result<Outputs> {
    let scope = &input.scope;
    let companion = single_selector(calls).filter(|_| needs_companion(cx, input, groups));
    let mut binder = Binder {
        range: input.range.shifted(-input.shift_ticks),
        groups: Some(&mut *groups),
        ..Binder::rows(&cx.bind, scope, Clause::Select)
    };
    if let Some(call) = companion {
        binder.select_companion(call)?;
    }
    let mut items = bind_items(&mut binder, &input.items)?;
    binder.clause = Clause::Having;
    let having = input.select.having.as_ref().map(|having| binder.condition(having, true)).transpose();
    let having = having.map_err(|error| explain_alias_in_having(error, input.select))?;
    binder.clause = Clause::Select;
    let order = bind_order(&mut binder, input.order_by, &items)?;
    if let Some(window) = &groups.window {
        demote_window_end(&mut items, &window.end.expr);
    }

    let calls: &[Expr] = &calls.iter().map(without_cols).cloned().collect::<Vec<_>>();
    // Empty input gives no row unless the query counts. A window is omitted if every FIRST and LAST is NULL.
    let omits_empty = (groups.keys.is_empty() && !has_count(calls))
        || (groups.window.is_some() && companion.is_none() && only_first_last(calls));
    let non_empty = omits_empty.then(|| non_empty_condition(cx, scope, groups, calls)).transpose()?;
    Ok(Outputs { items, order, filters: non_empty.into_iter().chain(having).collect() })
}

/// Gives the error of HAVING another hint if the column that it misses is an alias of the select list.
fn explain_alias_in_having(error: Error, select: &Select) -> Error {
    let is_missed = |part: &Expr, alias: &str| {
        let Expr::Column { qualifier: None, name, at, .. } = part else { return false };
        name == alias && at.0 == error.place()
    };
    let hint = select.items.iter().find_map(|item| {
        let SelectItem::Expr { alias: Some(alias), text, .. } = item else { return None };
        any(select.having.as_ref()?, |part| is_missed(part, alias))
            .then(|| format!("HAVING cannot use an alias: write {text} instead of {alias}"))
    });
    match hint {
        Some(hint) if error.code() == Code::InvalidColumn => error.hint(hint),
        _ => error,
    }
}

/// `_wend` is the timeline of an outer query only if the select list has no other, such as `_wstart`.
fn demote_window_end(items: &mut [BoundItem], end: &DfExpr) {
    if items.iter().any(|item| item.value.timeline && item.value.expr != *end) {
        for item in items.iter_mut().filter(|item| item.value.expr == *end) {
            item.value.timeline = false;
        }
    }
}

/// Builds the aggregation node and unnests the rows of its selectors. With `is_final`, nothing is pushed into it.
fn aggregate(input: LogicalPlan, groups: Groups, is_final: bool) -> Result<LogicalPlan> {
    let (row_list, selected) = (groups.row_list(), groups.selected_rows());
    let (keys, aggregates) = groups.expressions();
    let has_many = keys.is_empty() && aggregates.len() > FEW_AGGREGATES;
    // DataFusion would push a filter on such a key below the aggregation and evaluate the key twice.
    let has_volatile_key = keys.iter().any(DfExpr::is_volatile);
    let aggregate = if is_final { wide::aggregate } else { build::aggregate };
    let mut plan = aggregate(input, keys, aggregates)?;
    // DataFusion would take the keys for unique even after unnesting, and drop sort keys and DISTINCT.
    if has_many || has_volatile_key || row_list.is_some() {
        plan = OperatorNode::plan(plan, Vec::new(), Arc::new(Barrier)).map_err(from_datafusion)?;
    }
    // One field access per value would take quadratic time to plan.
    unnest(unnest(plan, row_list.into_iter().collect())?, selected)
}

/// Turns list columns into rows, and struct columns into one column per field.
fn unnest(plan: LogicalPlan, columns: Vec<Column>) -> Result<LogicalPlan> {
    if columns.is_empty() {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan)
        .unnest_columns_with_options(columns, UnnestOptions::default())
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)
}

/// The selection function of a COLS call, or else `call` itself.
fn without_cols(call: &Expr) -> &Expr {
    match call {
        Expr::Function { name, args, .. } if name == "cols" => args.first().unwrap_or(call),
        _ => call,
    }
}

fn has_count(calls: &[Expr]) -> bool {
    calls.iter().any(|call| matches!(call, Expr::Function { name, .. } if function::is_count(name)))
}

/// The selector call, if it is the only distinct aggregate call.
fn single_selector(calls: &[Expr]) -> Option<&Expr> {
    let (call @ Expr::Function { name, .. }, others) = calls.split_first()? else { return None };
    (chooses_rows(name) && others.iter().all(|other| other == call)).then_some(call)
}

/// Whether the query uses an ungrouped column, which then comes from the row of the selector.
fn needs_companion(cx: &Context<'_>, input: &SelectInput<'_>, groups: &Groups) -> bool {
    let SelectInput { scope, items, order_by, .. } = input;
    let is_key = |expr: &DfExpr| {
        groups.key_column(expr).is_some() || scope.implicit_keys.iter().any(|key| key.expr == *expr)
    };
    let mut needed = items.iter().any(|i| i.expr().is_none());
    let exprs = items.iter().filter_map(Item::expr).chain(order_by.iter().map(|o| &o.expr));
    for expr in exprs {
        walk(expr, &mut |e| match e {
            _ if scope.computed_value(e).is_some() => false,
            Expr::Function { name, .. } if function::is_aggregate(name) => false,
            Expr::Column { name, quoted: false, .. } if name.starts_with("_w") || name.starts_with("_q") => {
                false
            }
            Expr::Column { .. } => {
                let bound = Binder::rows(&cx.bind, scope, Clause::Select).value(e);
                needed |= !bound.is_ok_and(|bound| is_key(&bound.expr));
                false
            }
            _ => true,
        });
    }
    needed
}

fn only_first_last(calls: &[Expr]) -> bool {
    !calls.is_empty() && calls.iter().all(|call| is_call_of(call, &["first", "last"]))
}

fn is_call_of(call: &Expr, names: &[&str]) -> bool {
    matches!(call, Expr::Function { name, .. } if names.contains(&&**name))
}

/// A condition that is true for groups that are not empty.
fn non_empty_condition(
    cx: &Context<'_>,
    scope: &Scope,
    groups: &mut Groups,
    calls: &[Expr],
) -> Result<DfExpr> {
    if only_first_last(calls) {
        let mut binder = Binder { groups: Some(groups), ..Binder::rows(&cx.bind, scope, Clause::Select) };
        let values = calls.iter().map(|call| Ok(binder.value(call)?.expr)).collect::<Result<_>>()?;
        return Ok(any_not_null(values));
    }
    if let Some(call) = calls.iter().find(|call| is_call_of(call, &["last_row"]))
        && calls.iter().all(|call| is_call_of(call, &["first", "last", "last_row"]))
    {
        // Unlike a count, this can be answered from the last cache.
        let mut binder = Binder { groups: Some(groups), ..Binder::rows(&cx.bind, scope, Clause::Select) };
        return binder.finds_row(call);
    }
    let rows = match single_selector(calls) {
        Some(_) => groups.add_aggregate(count(lit(ANY_ROW))),
        None => groups.row_count(),
    };
    Ok(binary(rows, Operator::Gt, lit(0_i64)))
}
