//! Replaces the calls of `increase`, `rate` and `consumption` with aggregates of their steps, and those of `counter_event`
//! with columns. Runs once types are coerced and views are inlined.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::error::to_datafusion;
use compute::expr::{Typed, all_of, conjuncts};
use compute::function::Aggregation;
use compute::function::counter::{
    COUNTER_EVENT, CounterCall, CounterFunction, is_counter, refused_over, shifts_times,
};
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult, internal_err};
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, Filter, LogicalPlan, Projection};
use model::{Code, Error, SqlDialect};

use super::analyze::rewrite_node;
use super::source::column_named;
use super::step_times::with_stored_times;
use crate::plan::context::Context;
use crate::plan::steps::{FilteredCall, add_steps};

pub(super) fn plan(cx: &Context<'_>, plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut is_found = false;
    plan.walk_with_subqueries(&mut |node| {
        if let LogicalPlan::Window(window) = node {
            window.window_expr.iter().try_for_each(check_over)?;
        }
        is_found |= has_call(node)?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !is_found {
        return Ok(plan);
    }
    // From the top, so that all clauses of a SELECT share one operator.
    let rewritten = plan.rewrite_down_with_subqueries(&mut |node| {
        if has_call(&node)? { over_steps(cx, &node).map(Transformed::yes) } else { Ok(Transformed::no(node)) }
    });
    rewritten.data()
}

fn check_over(expr: &Expr) -> DfResult<()> {
    expr.walk(&mut |part| match part {
        Expr::WindowFunction(call) if is_counter(call.fun.name()) => {
            Err(to_datafusion(refused_over(call.fun.name())))
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(())
}

fn has_call(node: &LogicalPlan) -> DfResult<bool> {
    Ok(!counters_of(node).is_empty() || !events_of(std::slice::from_ref(node))?.is_empty())
}

fn counters_of(node: &LogicalPlan) -> Vec<(CounterFunction, &AggregateFunction)> {
    let LogicalPlan::Aggregate(aggregate) = node else { return Vec::new() };
    aggregate.aggr_expr.iter().filter_map(counter_of).collect()
}

fn counter_of(expr: &Expr) -> Option<(CounterFunction, &AggregateFunction)> {
    match expr {
        Expr::Alias(alias) => counter_of(&alias.expr),
        Expr::AggregateFunction(call) => Some((CounterFunction::named(call.func.name())?, call)),
        _ => None,
    }
}

fn event_of(expr: &Expr) -> Option<&ScalarFunction> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == COUNTER_EVENT => Some(call),
        _ => None,
    }
}

/// Whether `expr` calls `counter_event`.
pub(super) fn has_event(expr: &Expr) -> bool {
    matches!(expr.any_node(&mut |part| Ok(event_of(part).is_some())), Ok(true))
}

/// The distinct calls of `counter_event` in the expressions of `nodes`.
fn events_of(nodes: &[LogicalPlan]) -> DfResult<Vec<ScalarFunction>> {
    let mut events: Vec<ScalarFunction> = Vec::new();
    for node in nodes {
        node.walk_expressions(&mut |expr| {
            expr.walk(&mut |part| {
                if let Some(call) = event_of(part)
                    && !events.contains(call)
                {
                    events.push(call.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
    }
    Ok(events)
}

/// A plan with the columns of `top`, in which the calls of its SELECT are replaced.
fn over_steps(cx: &Context<'_>, top: &LogicalPlan) -> DfResult<LogicalPlan> {
    let shifting = counters_of(top).into_iter().find(|(function, _)| shifts_times(function.name()));
    let shifted = match (top, shifting.and_then(|(_, call)| call.params.args.first())) {
        (LogicalPlan::Aggregate(aggregate), Some(value)) => {
            Some(with_stored_times(aggregate.clone(), value)?)
        }
        _ => None,
    };
    let top = shifted.as_ref().unwrap_or(top);
    let (nodes, rows) = divided(top)?;
    let (events, mut calls) = (events_of(&nodes)?, Vec::new());
    for event in &events {
        calls.push(bind_call(CounterFunction::Event, &event.args, None, rows.schema())?);
    }
    for (function, call) in counters_of(top) {
        calls.push(bind_aggregate(function, call, rows.schema())?);
    }
    let keys = match top {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.as_slice(),
        _ => &[],
    };
    let keys = keys.iter().filter(|key| !has_event(key)).cloned().collect();
    let (mut plan, mut columns) = add_steps(cx, rows, &calls, keys)?;
    let (totals, step_columns) = (calls.split_off(events.len()), columns.split_off(events.len()));
    let replace = |expr: Expr, _: &DFSchema| -> DfResult<Expr> {
        let index = event_of(&expr).and_then(|call| events.iter().position(|event| event == call));
        Ok(index.and_then(|index| columns.get(index)?.first()).cloned().map_or(expr, Expr::Column))
    };
    for node in nodes.into_iter().rev() {
        let node = node.rewrite_children(&mut |_| Ok(Transformed::yes(plan.clone())))?;
        plan = rewrite_node(node.data, &replace)?;
    }
    match plan {
        LogicalPlan::Aggregate(aggregate) if !totals.is_empty() => {
            with_totals(cx, &aggregate, &totals, step_columns)
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Projection(_) => Ok(plan),
        _ => {
            let outputs = top.schema().columns().into_iter().map(Expr::Column).collect();
            Projection::try_new(outputs, Arc::new(plan)).map(LogicalPlan::Projection)
        }
    }
}

/// The nodes from `top` down that stay above the steps, and the rows below those. They are `top` itself, its windows, and
/// the conditions of WHERE that read events.
fn divided(top: &LogicalPlan) -> DfResult<(Vec<LogicalPlan>, LogicalPlan)> {
    let (mut nodes, mut node) = (Vec::new(), top);
    loop {
        match node {
            LogicalPlan::Filter(filter) if has_event(&filter.predicate) => {
                let mut parts = Vec::new();
                conjuncts(&filter.predicate, &mut parts);
                let (on_events, on_rows): (Vec<Expr>, Vec<Expr>) =
                    parts.into_iter().cloned().partition(has_event);
                let filtered = |conditions: Vec<Expr>| match all_of(conditions) {
                    Some(all) => Filter::try_new(all, Arc::clone(&filter.input)).map(LogicalPlan::Filter),
                    None => Ok(filter.input.as_ref().clone()),
                };
                nodes.push(filtered(on_events)?);
                return Ok((nodes, filtered(on_rows)?));
            }
            LogicalPlan::Window(_) => {}
            _ if nodes.is_empty() => {}
            _ => return Ok((nodes, node.clone())),
        }
        let &[input] = node.inputs().as_slice() else {
            let error = Error::not_supported(format_args!("{COUNTER_EVENT} in this position"));
            return Err(to_datafusion(error.hint("select it in a subquery, and use its alias here")));
        };
        nodes.push(node.clone());
        node = input;
    }
}

/// A plan with the columns of `aggregate`, whose input has the `columns` of each of its counters.
fn with_totals(
    cx: &Context<'_>,
    aggregate: &Aggregate,
    calls: &[FilteredCall],
    columns: Vec<Vec<Column>>,
) -> DfResult<LogicalPlan> {
    let Aggregate { input, group_expr, aggr_expr, schema, .. } = aggregate;
    let (mut steps, mut aggregates) = (calls.iter().zip(columns), Vec::new());
    let mut outputs: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
    let keys = outputs.len().saturating_sub(aggr_expr.len());
    for (expr, (output, column)) in aggr_expr.iter().zip(outputs.iter_mut().zip(schema.columns()).skip(keys))
    {
        let Some(((call, filter), columns)) = counter_of(expr).and_then(|_| steps.next()) else {
            aggregates.push(expr.clone());
            continue;
        };
        let mut sink = |mut aggregate: Expr| {
            if let Expr::AggregateFunction(function) = &mut aggregate {
                function.params.filter = filter.clone().map(Box::new);
            }
            let name = format!("counter#{}", cx.unique());
            aggregates.push(aggregate.alias(&name));
            column_named(&name)
        };
        let mut aggregation = Aggregation { single_table: false, windowed: false, sink: &mut sink };
        let columns: Vec<Expr> = columns.into_iter().map(Expr::Column).collect();
        let result = call.result(&columns, SqlDialect::Standard, &mut aggregation).map_err(to_datafusion)?;
        *output = result.expr.alias_qualified(column.relation, column.name);
    }
    let groups =
        LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(input), group_expr.clone(), aggregates)?);
    Projection::try_new(outputs, Arc::new(groups)).map(LogicalPlan::Projection)
}

fn bind_aggregate(
    function: CounterFunction,
    call: &AggregateFunction,
    input: &DFSchema,
) -> DfResult<FilteredCall> {
    let params = &call.params;
    if params.distinct || !params.order_by.is_empty() {
        let error = Error::not_supported(format_args!("DISTINCT or ORDER BY in {}", function.name()));
        return Err(to_datafusion(
            error.hint("remove it: the readings of each table are taken in time order"),
        ));
    }
    bind_call(function, &params.args, params.filter.as_deref(), input)
}

fn bind_call(
    function: CounterFunction,
    args: &[Expr],
    filter: Option<&Expr>,
    input: &DFSchema,
) -> DfResult<FilteredCall> {
    function.check_arity(args.len()).map_err(to_datafusion)?;
    if args.iter().chain(filter).any(has_event) {
        let error = Error::with(Code::NestedAggregates, COUNTER_EVENT);
        return Err(to_datafusion(error.hint("put a condition on events into WHERE")));
    }
    let Some(value) = args.first() else { return internal_err!("a counter function has an argument") };
    let bound = args.get(1).map(|bound| constant_text(bound).unwrap_or_default());
    let call = CounterCall::new(function, value.clone(), &value.get_type(input)?, bound.as_deref());
    Ok((call.map_err(to_datafusion)?, filter.cloned()))
}

/// Text counts too, because a parameter without a type is text.
fn constant_text(expr: &Expr) -> Option<String> {
    let folded = Typed::bigint(expr.clone()).folded().ok()?;
    let text = folded.constant()?.cast_to(&Arrow::Utf8).ok()?;
    text.try_as_str().flatten().map(str::to_owned)
}
