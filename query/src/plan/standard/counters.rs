//! Replaces the calls of `increase` and `rate` with aggregates of their steps. Runs once types are coerced and views
//! are inlined.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::error::to_datafusion;
use compute::expr::Typed;
use compute::function::Aggregation;
use compute::function::counter::{CounterCall, is_counter, refused_over};
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan, Projection};
use model::{Code, Error, SqlDialect};

use super::source::column_named;
use crate::plan::context::Context;
use crate::plan::steps::{FilteredCall, add_steps};

pub(super) fn plan(cx: &Context<'_>, plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let found = plan.walk_with_subqueries(&mut |node| match node {
        LogicalPlan::Aggregate(aggregate) if has_counter(aggregate) => Ok(TreeNodeRecursion::Stop),
        LogicalPlan::Window(window) => {
            window.window_expr.iter().try_for_each(check_over)?;
            Ok(TreeNodeRecursion::Continue)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    if found != TreeNodeRecursion::Stop {
        return Ok(plan);
    }
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| match &node {
        LogicalPlan::Aggregate(aggregate) if has_counter(aggregate) => {
            over_steps(cx, aggregate).map(Transformed::yes)
        }
        LogicalPlan::Window(window) => {
            window.window_expr.iter().try_for_each(check_over)?;
            Ok(Transformed::no(node))
        }
        _ => Ok(Transformed::no(node)),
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

fn has_counter(aggregate: &Aggregate) -> bool {
    aggregate.aggr_expr.iter().any(|expr| counter_of(expr).is_some())
}

fn counter_of(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => counter_of(&alias.expr),
        Expr::AggregateFunction(call) if is_counter(call.func.name()) => Some(call),
        _ => None,
    }
}

/// A plan with the columns of `aggregate`.
fn over_steps(cx: &Context<'_>, aggregate: &Aggregate) -> DfResult<LogicalPlan> {
    let Aggregate { input, group_expr, aggr_expr, schema, .. } = aggregate;
    let calls = aggr_expr.iter().filter_map(counter_of).map(|call| bind_call(call, input.schema()));
    let calls = calls.collect::<DfResult<Vec<_>>>()?;
    let (input, columns) = add_steps(cx, input.as_ref().clone(), &calls)?;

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
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), group_expr.clone(), aggregates)?);
    Projection::try_new(outputs, Arc::new(groups)).map(LogicalPlan::Projection)
}

fn bind_call(call: &AggregateFunction, input: &DFSchema) -> DfResult<FilteredCall> {
    let (name, params) = (call.func.name(), &call.params);
    if params.distinct || !params.order_by.is_empty() {
        let error = Error::not_supported(format_args!("DISTINCT or ORDER BY in {name}"));
        return Err(to_datafusion(
            error.hint("remove it: the readings of each table are taken in time order"),
        ));
    }
    let (value, maximum) = match params.args.as_slice() {
        [value] => (value, None),
        [value, maximum] => (value, Some(constant_text(maximum).unwrap_or_default())),
        _ => {
            let error = Error::with(Code::ParameterCount, name);
            return Err(to_datafusion(error.hint(format!("write {name}(value [, maximum])"))));
        }
    };
    let bound = CounterCall::new(name, value.clone(), &value.get_type(input)?, maximum.as_deref());
    Ok((bound.map_err(to_datafusion)?, params.filter.as_deref().cloned()))
}

/// Text counts too, because a parameter without a type is text.
fn constant_text(expr: &Expr) -> Option<String> {
    let folded = Typed::bigint(expr.clone()).folded().ok()?;
    let text = folded.constant()?.cast_to(&Arrow::Utf8).ok()?;
    text.try_as_str().flatten().map(str::to_owned)
}
