//! Lets aggregates and window functions without an ORDER BY use that of a subquery in FROM, as they do in PostgreSQL.
//! DataFusion would drop the sort.

use std::sync::Arc;

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, Filter, Limit, LogicalPlan, Projection, SortExpr, SubqueryAlias, WindowFrameUnits,
};

/// Gives the calls of `node` the order of its input, if one of them depends on it.
pub(super) fn use_order(node: LogicalPlan) -> DfResult<LogicalPlan> {
    let (input, calls) = match &node {
        LogicalPlan::Aggregate(aggregate) => (&aggregate.input, &aggregate.aggr_expr),
        LogicalPlan::Window(window) => (&window.input, &window.window_expr),
        _ => return Ok(node),
    };
    let (mut is_needed, mut is_allowed) = (false, true);
    for call in calls {
        call.walk(&mut |part| {
            is_needed |= depends_on_order(part);
            is_allowed &= allows_order(part);
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    let sorted = if is_needed && is_allowed { with_sort_keys(input, "order")? } else { None };
    let Some((input, order)) = sorted else { return Ok(node) };
    let (columns, names) = (node.schema().columns(), NamePreserver::new(&node));
    let ordered = node.rewrite_expressions(&mut |expr| {
        if matches!(expr, Expr::GroupingSet(_)) {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        let ordered = expr.rewrite_up(&mut |mut part| {
            let is_dependent = depends_on_order(&part);
            match &mut part {
                Expr::AggregateFunction(call) if is_dependent => call.params.order_by.clone_from(&order),
                // All calls of one operator must have the same keys.
                Expr::WindowFunction(call) => call.params.order_by.clone_from(&order),
                _ => {}
            }
            Ok(Transformed::yes(part))
        });
        Ok(ordered?.update_data(|expr| name.restore(expr)))
    })?;
    let node = ordered.data.rewrite_children(&mut |_| Ok(Transformed::yes(input.clone())))?.data;
    if matches!(node, LogicalPlan::Aggregate(_)) {
        return Ok(node);
    }
    let columns = columns.into_iter().map(Expr::Column).collect();
    Projection::try_new(columns, Arc::new(node.recompute_schema()?)).map(LogicalPlan::Projection)
}

fn depends_on_order(expr: &Expr) -> bool {
    let reads_order = |name: &str| matches!(name, "string_agg" | "first_value" | "last_value");
    match expr {
        Expr::AggregateFunction(call) => reads_order(call.func.name()) && !call.params.distinct,
        Expr::WindowFunction(call) => {
            let frame = &call.params.window_frame;
            reads_order(call.fun.name())
                || matches!(call.fun.name(), "row_number" | "lag" | "lead" | "nth_value" | "ntile")
                || !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded())
        }
        _ => false,
    }
}

/// Whether an order would neither conflict with that of `expr` nor change which rows are its peers.
fn allows_order(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(call) => call.params.order_by.is_empty(),
        Expr::WindowFunction(call) => {
            call.params.order_by.is_empty()
                && call.params.window_frame.units == WindowFrameUnits::Rows
                && !matches!(call.fun.name(), "rank" | "dense_rank" | "percent_rank" | "cume_dist")
        }
        _ => true,
    }
}

/// If a sort decides the order of `plan`: the plan with its keys as more columns, and the order by those.
/// Their names start with `prefix`.
pub(super) fn with_sort_keys(
    plan: &LogicalPlan,
    prefix: &str,
) -> DfResult<Option<(LogicalPlan, Vec<SortExpr>)>> {
    let (extended, order) = match plan {
        LogicalPlan::Sort(sort) => {
            let columns = plan.schema().columns().into_iter().map(Expr::Column);
            let keys = sort
                .expr
                .iter()
                .enumerate()
                .map(|(index, key)| key.expr.clone().alias(format!("{prefix}#{index}")));
            let keyed = Projection::try_new(columns.chain(keys).collect(), Arc::new(plan.clone()))?;
            (LogicalPlan::Projection(keyed), sort.expr.clone())
        }
        LogicalPlan::Projection(Projection { input, .. })
        | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. })
        | LogicalPlan::Filter(Filter { input, .. })
        | LogicalPlan::Limit(Limit { input, .. }) => {
            let Some((input, order)) = with_sort_keys(input, prefix)? else { return Ok(None) };
            let extended = match plan {
                LogicalPlan::Projection(projection) => {
                    let exprs = projection.expr.iter().chain(order.iter().map(|key| &key.expr));
                    LogicalPlan::Projection(Projection::try_new(exprs.cloned().collect(), Arc::new(input))?)
                }
                other => other.with_new_exprs(other.expressions(), vec![input])?,
            };
            (extended, order)
        }
        _ => return Ok(None),
    };
    let columns = extended.schema().columns().into_iter().skip(plan.schema().fields().len());
    let order = order.iter().zip(columns).map(|(key, column)| key.with_expr(Expr::Column(column))).collect();
    Ok(Some((extended, order)))
}
