//! Reads interval literals, and compares intervals by their length. Arrow compares months, then days, then the rest.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::function::conversion::{Conversion, Target, parse_interval};
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::functions_aggregate::expr_fn::min;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan, Projection, Window};
use model::{Result, Zone};
use sql::ast::span_place;
use sqlparser::ast::{self, Spanned as _};

use super::literals::string;
use super::source::column_named;
use super::syntax_nodes::text;

/// Writes an interval literal in the one form that Arrow reads as PostgreSQL does.
pub(super) fn rewrite(expr: &mut ast::Expr) -> Result<()> {
    if let ast::Expr::Interval(interval) = expr
        && interval.last_field.is_none()
        && let Some(written) = string(&interval.value)
    {
        let field = interval.leading_field.take().map(|field| field.to_string());
        let value = parse_interval(written, field.as_deref())
            .map_err(|error| error.or_at(span_place(interval.value.span())))?;
        *interval.value =
            text(&format!("{} months {} days {} nanoseconds", value.months, value.days, value.nanoseconds));
    }
    Ok(())
}

fn converted(target: Target, args: Vec<Expr>) -> Expr {
    Conversion { target, zone: Zone::UTC }.call(args)
}

/// A difference of timestamps is one number, and compares correctly as it is.
fn has_parts(expr: &Expr, schema: &DFSchema) -> bool {
    matches!(expr.get_type(schema), Ok(Arrow::Interval(_)))
}

/// Corrects `expr` if it is GREATEST, LEAST or NULLIF of intervals. Runs after type coercion.
pub(super) fn in_call(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::ScalarFunction(mut call) = expr else { return expr };
    if !matches!(call.name(), "greatest" | "least" | "nullif")
        || !call.args.iter().all(|arg| has_parts(arg, schema))
    {
        return Expr::ScalarFunction(call);
    }
    if call.name() == "nullif" {
        return converted(Target::NullIfSameLength, call.args);
    }
    call.args.iter_mut().for_each(|arg| convert(arg, Target::Sortable, schema));
    converted(Target::FromSortable, vec![Expr::ScalarFunction(call)])
}

fn convert(expr: &mut Expr, target: Target, schema: &DFSchema) {
    if has_parts(expr, schema) {
        *expr = converted(target, vec![std::mem::take(expr)]);
    }
}

/// Makes `plan` sort, group and join by length. It must be optimized already, so that DISTINCT and subqueries have
/// become aggregations and joins.
pub(super) fn compare_lengths(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |mut node| {
        match &mut node {
            LogicalPlan::Sort(sort) => {
                sort.expr
                    .iter_mut()
                    .for_each(|key| convert(&mut key.expr, Target::Nanos, sort.input.schema()));
            }
            LogicalPlan::Join(join) => {
                for (left, right) in &mut join.on {
                    convert(left, Target::Nanos, join.left.schema());
                    convert(right, Target::Nanos, join.right.schema());
                }
            }
            LogicalPlan::Aggregate(Aggregate { input, .. }) | LogicalPlan::Window(Window { input, .. }) => {
                let input = Arc::clone(input.schema());
                return in_calls(node, &input);
            }
            _ => {}
        }
        Ok(Transformed::yes(node))
    });
    rewritten.data()
}

/// Rewrites an aggregation or a window. A projection above it restores the intervals that became numbers.
fn in_calls(node: LogicalPlan, input: &DFSchema) -> DfResult<Transformed<LogicalPlan>> {
    let (output, names) = (Arc::clone(node.schema()), NamePreserver::new(&node));
    let rewritten = node.rewrite_expressions(&mut |expr| {
        if !expr.any_node(&mut |part| Ok(compares_parts(part, input)))? {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        let expr = expr.rewrite_up(&mut |part| Ok(Transformed::yes(by_length(part, input))))?;
        Ok(expr.update_data(|expr| name.restore(expr)))
    })?;
    let (mut node, mut is_changed) = (rewritten.data, rewritten.transformed);
    let mut sources: Vec<Expr> = output.columns().into_iter().map(Expr::Column).collect();
    if let LogicalPlan::Aggregate(aggregate) = &mut node {
        for (index, (key, source)) in aggregate.group_expr.iter_mut().zip(&mut sources).enumerate() {
            if !matches!(key, Expr::GroupingSet(_)) && has_parts(key, input) {
                // One of the intervals of a group stands for it.
                let (value, name) = (key.clone().unalias(), format!("interval#{index}"));
                aggregate.aggr_expr.push(min(converted(Target::Sortable, vec![value.clone()])).alias(&name));
                *key = converted(Target::Nanos, vec![value]).alias(format!("length#{index}"));
                (*source, is_changed) = (column_named(&name), true);
            }
        }
    }
    if !is_changed {
        return Ok(Transformed::no(node));
    }
    let node = node.recompute_schema()?;
    let columns = output.iter().zip(sources).map(|((qualifier, field), source)| {
        Ok(match source.get_type(node.schema())? == *field.data_type() {
            true => Expr::Column(Column::from((qualifier, field))),
            false => converted(Target::FromSortable, vec![source])
                .alias_qualified(qualifier.cloned(), field.name()),
        })
    });
    let columns = columns.collect::<DfResult<_>>()?;
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(node))?)))
}

/// How the first argument of an aggregate must be converted. `ordered_set` is MODE and PERCENTILE_DISC.
fn argument_target(function: &str, is_distinct: bool) -> Option<Target> {
    match function {
        "min" | "max" => Some(Target::Sortable),
        _ if function.starts_with("ordered_set") => Some(Target::Sortable),
        "count" if is_distinct => Some(Target::Nanos),
        _ => None,
    }
}

fn compares_parts(expr: &Expr, schema: &DFSchema) -> bool {
    let (target, args, order, partition) = match expr {
        Expr::AggregateFunction(call) => {
            let params = &call.params;
            (argument_target(call.func.name(), params.distinct), &params.args, &params.order_by, &[][..])
        }
        Expr::WindowFunction(call) => {
            let params = &call.params;
            let target = argument_target(call.fun.name(), params.distinct);
            (target, &params.args, &params.order_by, params.partition_by.as_slice())
        }
        _ => return false,
    };
    let keys = order.iter().map(|key| &key.expr).chain(partition);
    keys.chain(target.and(args.first())).any(|key| has_parts(key, schema))
}

fn by_length(mut expr: Expr, schema: &DFSchema) -> Expr {
    let (target, args, order) = match &mut expr {
        Expr::AggregateFunction(call) => {
            let params = &mut call.params;
            (argument_target(call.func.name(), params.distinct), &mut params.args, &mut params.order_by)
        }
        Expr::WindowFunction(call) => {
            let target = argument_target(call.fun.name(), call.params.distinct);
            let params = &mut call.params;
            params.partition_by.iter_mut().for_each(|key| convert(key, Target::Nanos, schema));
            (target, &mut params.args, &mut params.order_by)
        }
        _ => return expr,
    };
    order.iter_mut().for_each(|key| convert(&mut key.expr, Target::Nanos, schema));
    if let Some((value, target)) = args.first_mut().zip(target) {
        convert(value, target, schema);
    }
    expr
}
