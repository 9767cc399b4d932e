//! Gives a plan from DataFusion's SQL planner its final types and PostgreSQL's semantics.

use std::sync::Arc;

use compute::function::standard;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, NullEquality, Result as DfResult};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprFunctionExt as _, Join, JoinType, LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::optimizer::{Analyzer, AnalyzerRule as _};

use super::source::column_named;
use super::types::TimeTypes;
use super::{
    branches, bytes, cast_names, casts, common_types, comparisons, epoch_range, frames, gap_fill,
    grouping_sets, guards, intervals, literals, quotients, subqueries, subquery_order,
};
use crate::plan::simplify::simplified;

pub(super) fn analyze(plan: LogicalPlan, times: TimeTypes) -> DfResult<LogicalPlan> {
    let options = times.options();
    let plan = gap_fill::plan(plan, times)?;
    // It finds the arguments of GROUPING among the keys only while both are as they were written.
    let plan = ResolveGroupingFunction::new().analyze(plan, &options)?;
    let plan = plan.rewrite_up_with_subqueries(&mut |node| {
        let node = common_types::align_join(node)?;
        let node = grouping_sets::name_keys(count_duplicates(branches::name_inputs(node)?)?)?;
        let node = quotients::round_away(subquery_order::use_order(node)?, times)?;
        subqueries::rewrite(node, times).map(Transformed::yes)
    })?;
    let plan = rewrite_expressions(plan.data, |expr, schema| {
        let mut expr = standard::for_argument_types(cast_names::unnamed(expr), schema);
        frames::allow_any_key(&mut expr, schema);
        literals::align(&mut expr, schema);
        comparisons::align(&mut expr, schema, times)?;
        bytes::decode_literals(&mut expr, schema)?;
        comparisons::align_text(&mut expr, schema);
        common_types::align(&mut expr, schema);
        Ok(epoch_range::with_range(casts::before_coercion(expr, schema, times), schema, times))
    })?;
    let mut analyzer = Analyzer::new();
    analyzer.rules.retain(|rule| rule.name() != ResolveGroupingFunction::new().name());
    analyzer.rules.extend(standard::analyzer_rules());
    let plan = analyzer.execute_and_check(plan, &options, |_, _| {})?;
    rewrite_expressions(plan, |mut expr, schema| {
        // Coercion adds casts for the columns of a UNION and for IN with a subquery.
        bytes::decode_literals(&mut expr, schema)?;
        let expr = intervals::in_call(expr, schema);
        let expr = if times.has_local_days { standard::with_local_days(expr, schema) } else { expr };
        guards::guard(casts::after_coercion(expr, schema, times)?, schema, times)
    })
}

/// Applies `rewrite` to every expression bottom-up, and keeps the names of columns.
fn rewrite_expressions(
    plan: LogicalPlan,
    rewrite: impl Fn(Expr, &DFSchema) -> DfResult<Expr>,
) -> DfResult<LogicalPlan> {
    let rewritten =
        plan.rewrite_up_with_subqueries(&mut |node| rewrite_node(node, &rewrite).map(Transformed::yes));
    Ok(rewritten?.data)
}

/// As [`rewrite_expressions`], for one node.
pub(super) fn rewrite_node(
    node: LogicalPlan,
    rewrite: &dyn Fn(Expr, &DFSchema) -> DfResult<Expr>,
) -> DfResult<LogicalPlan> {
    let schema = merge_schema(&node.inputs());
    let names = NamePreserver::new(&node);
    let mut rewrite_named = |expr: Expr| -> DfResult<Transformed<Expr>> {
        let name = names.save(&expr);
        let expr = expr.rewrite_up(&mut |part| rewrite(part, &schema).map(Transformed::yes))?;
        Ok(expr.update_data(|expr| name.restore(expr)))
    };
    let node = node.rewrite_expressions(&mut |expr| match expr {
        // Each key of a grouping set is a column.
        Expr::GroupingSet(_) => expr.rewrite_children(&mut rewrite_named),
        _ => rewrite_named(expr),
    })?;
    common_types::align_union(node.data)?.recompute_schema()
}

/// Makes INTERSECT ALL and EXCEPT ALL match each row once, by numbering equal rows. DataFusion plans them as plain
/// semi and anti joins.
fn count_duplicates(node: LogicalPlan) -> DfResult<LogicalPlan> {
    let join = match node {
        LogicalPlan::Join(join)
            if matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
                && join.null_equality == NullEquality::NullEqualsNull
                && !matches!(*join.left, LogicalPlan::Distinct(_)) =>
        {
            join
        }
        other => return Ok(other),
    };
    let columns =
        |plan: &LogicalPlan| plan.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>();
    let numbered = |plan: &LogicalPlan, name: &str| -> DfResult<Arc<LogicalPlan>> {
        let number = row_number().partition_by(columns(plan)).build()?.alias(name);
        Ok(Arc::new(LogicalPlanBuilder::from(plan.clone()).window([number])?.build()?))
    };
    let (left, right) = ("left#row", "right#row");
    let counted = Join::try_new(
        numbered(&join.left, left)?,
        numbered(&join.right, right)?,
        join.on.into_iter().chain([(column_named(left), column_named(right))]).collect(),
        None,
        join.join_type,
        join.join_constraint,
        join.null_equality,
        false,
    )?;
    LogicalPlanBuilder::from(LogicalPlan::Join(counted)).project(columns(&join.left))?.build()
}

/// Evaluates the constant parts of a coerced expression.
pub(super) fn simplify(expr: Expr, schema: &Arc<DFSchema>, times: TimeTypes) -> DfResult<Expr> {
    let context = datafusion::logical_expr::simplify::SimplifyContext::builder()
        .with_schema(Arc::clone(schema))
        .with_config_options(Arc::new(times.options()))
        .build();
    simplified(&ExprSimplifier::new(context), expr)
}
