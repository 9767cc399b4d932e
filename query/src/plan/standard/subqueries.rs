//! Rewrites subqueries into the forms that DataFusion turns into joins correctly.

use std::sync::Arc;

use compute::error::to_datafusion;
use compute::expr::binary;
use compute::function::conversion::Target;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::functions_aggregate::expr_fn::{count, first_value};
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{merge_schema, split_conjunction};
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, FetchType, LogicalPlan, LogicalPlanBuilder, SkipType, Subquery, exists, lit,
    scalar_subquery, when,
};
use model::Error;

use super::correlation::correlate_by_equality;
use super::types::TimeTypes;

/// The most operators in a subquery that is planned several times. Nesting such subqueries multiplies them.
const REPEATED_OPERATORS_MAX: usize = 300;

/// Rewrites the subqueries in the expressions of `node`. Runs before type coercion.
pub(super) fn rewrite(node: LogicalPlan, times: TimeTypes) -> DfResult<Transformed<LogicalPlan>> {
    if matches!(node, LogicalPlan::Window(_)) && !node.all_out_ref_exprs().is_empty() {
        // DataFusion would apply the condition on the outer row after the window function.
        let error = Error::not_supported("a window function in a correlated subquery");
        return Err(to_datafusion(error.hint("use PARTITION BY in a subquery in FROM, and join it")));
    }
    let inputs: Vec<LogicalPlan> = node.inputs().into_iter().cloned().collect();
    let schema = merge_schema(&node.inputs());
    let names = NamePreserver::new(&node);
    // As a whole condition, IN is a semi join, and an uncorrelated NOT IN of a column is an anti join that knows about NULL.
    let mut joins = Vec::new();
    if let LogicalPlan::Filter(filter) = &node {
        let is_join = |part: &&Expr| {
            matches!(part, Expr::InSubquery(test) if !test.negated
                || (test.subquery.outer_ref_columns.is_empty() && test.expr.try_as_col().is_some()))
        };
        joins.extend(split_conjunction(&filter.predicate).into_iter().filter(is_join).cloned());
    }
    node.rewrite_expressions(&mut |expr| {
        let name = names.save(&expr);
        let rewritten = expr.rewrite_down(&mut |part| {
            let replacement = match &part {
                Expr::Exists(test) if is_correlated_total(&test.subquery)? => Some(lit(!test.negated)),
                Expr::InSubquery(test) if is_correlated_total(&test.subquery)? => {
                    let (value, total) =
                        (test.expr.as_ref().clone(), Expr::ScalarSubquery(test.subquery.clone()));
                    Some(if test.negated { value.not_eq(total) } else { value.eq(total) })
                }
                Expr::SetComparison(test) if is_correlated_total(&test.subquery)? => Some(binary(
                    test.expr.as_ref().clone(),
                    test.op,
                    Expr::ScalarSubquery(test.subquery.clone()),
                )),
                Expr::InSubquery(_) if joins.contains(&part) => None,
                Expr::InSubquery(test) => Some(three_valued(test, &schema)?),
                Expr::SetComparison(comparison) => {
                    check_size(&comparison.subquery.subquery).map(|()| None)?
                }
                Expr::ScalarSubquery(scalar) if !scalar.outer_ref_columns.is_empty() => {
                    let plan = correlate_by_equality(&scalar.subquery, &inputs)?;
                    Some(aggregated(plan, times)?)
                }
                _ => None,
            };
            Ok(replacement
                .map_or(Transformed::no(part), |new| Transformed::new(new, true, TreeNodeRecursion::Jump)))
        })?;
        Ok(rewritten.update_data(|expr| match name.restore(expr) {
            // DataFusion's rule for ANY and ALL does not keep the names of aggregates.
            call @ Expr::AggregateFunction(_) if has_set_comparison(&call) => {
                let name = call.schema_name().to_string();
                call.alias(name)
            }
            other => other,
        }))
    })
}

/// Whether a correlated subquery aggregates without GROUP BY. It has one row even if no row matches the outer one,
/// which DataFusion considers only for scalar subqueries.
fn is_correlated_total(subquery: &Subquery) -> DfResult<bool> {
    let (mut plan, mut has_condition) = (&*subquery.subquery, false);
    while !subquery.outer_ref_columns.is_empty() {
        plan = match plan {
            LogicalPlan::Projection(projection) => &*projection.input,
            LogicalPlan::Filter(having) => {
                has_condition = true;
                &*having.input
            }
            LogicalPlan::Aggregate(total) if total.group_expr.is_empty() && has_condition => {
                let error =
                    Error::not_supported("HAVING without GROUP BY in a correlated EXISTS, IN, ANY or ALL");
                return Err(to_datafusion(error.hint("compare with a scalar subquery")));
            }
            LogicalPlan::Aggregate(total) => return Ok(total.group_expr.is_empty()),
            _ => break,
        };
    }
    Ok(false)
}

fn has_set_comparison(expr: &Expr) -> bool {
    expr.any_node(&mut |part| Ok(matches!(part, Expr::SetComparison(_)))).unwrap_or(true)
}

/// The number of operators in `plan`, once ANY and ALL have become three EXISTS each.
fn size(plan: &LogicalPlan) -> DfResult<usize> {
    let mut operators = 0_usize;
    plan.walk(&mut |node| {
        let copies = if node.expressions().iter().any(has_set_comparison) { 3 } else { 1 };
        operators = operators.saturating_add(1);
        node.walk_subqueries(&mut |subquery| {
            operators = operators.saturating_add(size(subquery)?.saturating_mul(copies));
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(operators)
}

pub(super) fn check_size(plan: &LogicalPlan) -> DfResult<()> {
    if size(plan)? > REPEATED_OPERATORS_MAX {
        let error = Error::not_supported("subqueries that are this large or this deeply nested");
        return Err(to_datafusion(error.hint("use joins, or EXISTS as a whole condition of WHERE")));
    }
    Ok(())
}

fn first_column(plan: &LogicalPlan) -> Expr {
    plan.schema().iter().next().map(|field| Expr::Column(Column::from(field))).unwrap_or_default()
}

/// IN with its NULL results. DataFusion gives false for them.
fn three_valued(test: &InSubquery, schema: &DFSchema) -> DfResult<Expr> {
    let rows = &test.subquery.subquery;
    check_size(rows)?;
    let unknown = || lit(ScalarValue::Boolean(None));
    let nulls = LogicalPlanBuilder::from(Arc::clone(rows)).filter(first_column(rows).is_null())?.build()?;
    let mut cases = when(Expr::InSubquery(InSubquery { negated: false, ..test.clone() }), lit(!test.negated));
    if first_column(rows).nullable(rows.schema()).unwrap_or(true) {
        cases = cases.when(exists(Arc::new(nulls)), unknown());
    }
    if test.expr.nullable(schema).unwrap_or(true) {
        cases = cases.when(test.expr.clone().is_null().and(exists(Arc::clone(rows))), unknown());
    }
    cases.otherwise(lit(test.negated))
}

/// A correlated scalar subquery as an aggregation, the only kind that DataFusion supports.
fn aggregated(plan: LogicalPlan, times: TimeTypes) -> DfResult<Expr> {
    let value = first_column(&plan);
    let over = |input: &LogicalPlan, call: Expr| {
        let plan =
            LogicalPlanBuilder::from(input.clone()).aggregate(Vec::<Expr>::new(), [call.alias("value#")])?;
        DfResult::<Expr>::Ok(scalar_subquery(Arc::new(plan.build()?)))
    };
    match &plan {
        _ if plan.schema().fields().len() != 1 => Ok(scalar_subquery(Arc::new(plan))),
        LogicalPlan::Limit(limit)
            if matches!(
                (limit.get_skip_type()?, limit.get_fetch_type()?),
                (SkipType::Literal(0), FetchType::Literal(Some(1)))
            ) =>
        {
            // A projection above a sort only drops the sort keys.
            let sorted = match &*limit.input {
                LogicalPlan::Projection(projection) if projection.expr == [value.clone()] => {
                    &*projection.input
                }
                other => other,
            };
            match sorted {
                LogicalPlan::Sort(sort) => over(&sort.input, first_value(value, sort.expr.clone())),
                _ => over(&limit.input, first_value(value, Vec::new())),
            }
        }
        _ if plan.max_rows().is_some_and(|rows| rows <= 1) => Ok(scalar_subquery(Arc::new(plan))),
        _ => {
            check_size(&plan)?;
            let args = vec![over(&plan, first_value(value, Vec::new()))?, over(&plan, count(lit(1)))?];
            Ok(times.conversion(Target::OnlyRow).call(args))
        }
    }
}
