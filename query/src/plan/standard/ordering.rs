//! Corrects how DataFusion uses the order of rows in DISTINCT ON, in aggregates and under OFFSET.

use std::sync::Arc;

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt as _, FetchType, LogicalPlan, LogicalPlanBuilder, SkipType, Sort, SortExpr,
    WindowFrame, lit,
};
use sqlparser::ast::{self, Distinct, OrderByExpr, OrderByKind, OrderByOptions, Query, SetExpr};

use super::from_columns::selected_at;
use super::source::column_named;

const ROW: &str = "row#";

/// Makes the keys of DISTINCT ON the first keys of ORDER BY, in the same order. PostgreSQL accepts any order, and an
/// ORDER BY with only some of them.
pub(super) fn align_distinct_on(query: &mut Query) {
    let SetExpr::Select(select) = &mut *query.body else { return };
    let Some(Distinct::On(on)) = &mut select.distinct else { return };
    let Some(OrderByKind::Expressions(order)) = query.order_by.as_mut().map(|order| &mut order.kind) else {
        return;
    };
    let mut leading: Vec<ast::Expr> = Vec::new();
    for key in order.iter() {
        let key = selected_at(&key.expr, &select.projection).unwrap_or(&key.expr);
        if on.contains(key) {
            on.retain(|other| other != key);
            leading.push(key.clone());
        } else {
            leading.append(on);
            *on = leading;
            return;
        }
    }
    let options = OrderByOptions { asc: None, nulls_first: None };
    order.extend(on.iter().map(|key| OrderByExpr { expr: key.clone(), options, with_fill: None }));
    leading.append(on);
    *on = leading;
}

/// `plan` must be optimized already, because the optimizer adds ordered aggregates and sorts.
pub(super) fn correct_orders(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| match &node {
        LogicalPlan::Aggregate(_) => without_repeated_keys(node),
        LogicalPlan::Limit(limit) => match (limit.get_skip_type()?, limit.get_fetch_type()?) {
            // Without a LIMIT, DataFusion thinks that nothing needs the sort below.
            (SkipType::Literal(skip @ 1..), FetchType::Literal(None)) => {
                let skipped = skip_sorted(limit.input.as_ref().clone(), skip)?;
                Ok(if skipped.transformed { skipped } else { Transformed::no(node) })
            }
            _ => Ok(Transformed::no(node)),
        },
        _ => Ok(Transformed::no(node)),
    });
    rewritten.data()
}

/// FIRST_VALUE and LAST_VALUE panic if a key of their ORDER BY repeats.
fn without_repeated_keys(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let has_keys =
        |part: &Expr| matches!(part, Expr::AggregateFunction(call) if call.params.order_by.len() > 1);
    node.rewrite_expressions(&mut |expr| {
        if !expr.any_node(&mut |part| Ok(has_keys(part)))? {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        let corrected = expr.rewrite_up(&mut |mut part| {
            if let Expr::AggregateFunction(call) = &mut part {
                let mut seen: Vec<Expr> = Vec::new();
                call.params.order_by.retain(|key| {
                    let key = key.expr.clone().unalias_nested().data;
                    let is_new = !seen.contains(&key);
                    seen.push(key);
                    is_new
                });
            }
            Ok(Transformed::yes(part))
        });
        Ok(corrected?.update_data(|expr| name.restore(expr)))
    })
}

/// Unchanged unless `plan` is sorted.
fn skip_sorted(plan: LogicalPlan, skip: usize) -> DfResult<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            plan.rewrite_children(&mut |input| skip_sorted(input, skip))
        }
        LogicalPlan::Sort(sort @ Sort { fetch: None, .. }) => {
            let rows = rows_between(sort.input.as_ref().clone(), Vec::new(), sort.expr.clone(), skip, None)?;
            Ok(Transformed::yes(LogicalPlan::Sort(Sort { input: Arc::new(rows), ..sort })))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// OFFSET and LIMIT for each partition of `input`.
pub(super) fn rows_between(
    input: LogicalPlan,
    partition: Vec<Expr>,
    order: Vec<SortExpr>,
    skip: usize,
    fetch: Option<usize>,
) -> DfResult<LogicalPlan> {
    let columns = input.schema().columns().into_iter().map(Expr::Column);
    let rows = WindowFrame::new(Some(true));
    let number = row_number().partition_by(partition).order_by(order).window_frame(rows).build()?;
    let last = fetch.map(|fetch| column_named(ROW).lt_eq(lit(skip.saturating_add(fetch) as u64)));
    let condition = last.into_iter().fold(column_named(ROW).gt(lit(skip as u64)), Expr::and);
    LogicalPlanBuilder::from(input).window([number.alias(ROW)])?.filter(condition)?.project(columns)?.build()
}
