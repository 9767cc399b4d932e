//! Recognizes the correlated subqueries that DataFusion turns into joins correctly.
//!
//! A scalar subquery must be correlated by equalities. One that uses `<`, `>` or BETWEEN is joined with the distinct
//! values of the outer columns, which it compares with instead, and is correlated by their equality.

use compute::error::to_datafusion;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result as DfResult};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable as _, Filter, LogicalPlan, LogicalPlanBuilder, Operator,
};
use model::Error;

use super::dependent_join::is_correlated;
use super::types::{is_interval, is_text};

/// The most operators in a subquery that is planned several times. Nesting such subqueries multiplies them.
const REPEATED_OPERATORS_MAX: usize = 300;
const VALUES: &str = "outer#values";

/// The filters of `plan` that read outer columns, if DataFusion can move them to the top. Only they and projections may
/// lie above the uncorrelated part, and for a semi join, which ignores duplicates, also DISTINCT and GROUP BY.
pub(super) fn plain_filters(mut plan: &LogicalPlan, is_semi_join: bool) -> Option<Vec<&Filter>> {
    let mut filters = Vec::new();
    let mut columns = if is_semi_join { plan.schema().columns() } else { Vec::new() };
    while is_correlated(plan) {
        plan = match plan {
            LogicalPlan::Filter(filter) => {
                filters.extend(Some(filter).filter(|filter| filter.predicate.contains_outer()));
                &filter.input
            }
            LogicalPlan::Projection(projection) if !plan.contains_outer_reference() => {
                columns.extend(projection.schema.columns());
                &projection.input
            }
            LogicalPlan::Distinct(Distinct::All(input)) if is_semi_join => input,
            LogicalPlan::Aggregate(groups)
                if is_semi_join
                    && !matches!(groups.group_expr[..], [] | [Expr::GroupingSet(_), ..])
                    && !plan.contains_outer_reference()
                    && is_keyed(&groups.input) =>
            {
                columns.extend(groups.schema.columns());
                &groups.input
            }
            _ => return None,
        };
    }
    // The columns of a moved condition join the result, where only their names tell them apart.
    let parts = filters.iter().flat_map(|filter| split_conjunction(&filter.predicate));
    let moved: Vec<&Column> =
        parts.filter(|part| part.contains_outer()).flat_map(Expr::column_refs).collect();
    let collides = |own: &&Column| {
        columns.iter().chain(moved.iter().copied()).any(|other| other.name == own.name && other != *own)
    };
    (!moved.iter().any(collides)).then_some(filters)
}

/// Whether an aggregation of `plan` can group by the inner columns of its conditions instead.
pub(super) fn is_keyed(plan: &LogicalPlan) -> bool {
    plain_filters(plan, false).is_some_and(|filters| filters.into_iter().all(has_only_equalities))
}

fn has_only_equalities(filter: &Filter) -> bool {
    let parts = split_conjunction(&filter.predicate).into_iter();
    parts.filter(|part| part.contains_outer()).all(|part| is_equality(part, filter.input.schema()))
}

/// `subquery` correlated by equalities, or unchanged if that is not possible. `outer` are the inputs of its operator.
pub(super) fn correlate_by_equality(subquery: &LogicalPlan, outer: &[LogicalPlan]) -> DfResult<LogicalPlan> {
    let [outer] = outer else { return Ok(subquery.clone()) };
    let rewritten = subquery.clone().rewrite_up(&mut |node| match &node {
        LogicalPlan::Filter(filter) => {
            Ok(joined(filter, outer)?.map_or(Transformed::no(node), Transformed::yes))
        }
        _ => Ok(Transformed::no(node)),
    });
    Ok(rewritten?.data)
}

fn joined(filter: &Filter, outer: &LogicalPlan) -> DfResult<Option<LogicalPlan>> {
    let parts = split_conjunction(&filter.predicate);
    let correlated = || parts.iter().filter(|part| part.contains_outer());
    if has_only_equalities(filter) || !correlated().all(|part| rejects_null(part)) {
        return Ok(None);
    }
    let mut references: Vec<(Expr, Column)> = Vec::new();
    let condition = filter.predicate.clone().rewrite_up(&mut |part| {
        let Expr::OuterReferenceColumn(_, column) = &part else { return Ok(Transformed::no(part)) };
        let index = references.iter().position(|(_, known)| known == column).unwrap_or(references.len());
        if index == references.len() {
            references.push((part.clone(), column.clone()));
        }
        Ok(Transformed::yes(value(index)))
    })?;
    if !references.iter().all(|(_, column)| outer.schema().has_column(column)) || is_correlated(outer) {
        return Ok(None);
    }
    check_size(outer)?;
    let columns = references
        .iter()
        .enumerate()
        .map(|(index, (_, column))| Expr::Column(column.clone()).alias(name(index)));
    let values =
        LogicalPlanBuilder::from(outer.clone()).project(columns)?.distinct()?.alias(VALUES)?.build()?;
    let equalities =
        references.into_iter().enumerate().map(|(index, (reference, _))| value(index).eq(reference));
    let plan = LogicalPlanBuilder::from(filter.input.as_ref().clone())
        .cross_join(values)?
        .filter(equalities.fold(condition.data, Expr::and))?;
    plan.build().map(Some)
}

fn name(index: usize) -> String {
    format!("outer#{index}")
}

fn value(index: usize) -> Expr {
    Expr::Column(Column::new(Some(VALUES), name(index)))
}

/// Whether `condition` equates an inner column with an expression of outer ones, and needs no conversion of the column.
fn is_equality(condition: &Expr, schema: &DFSchema) -> bool {
    let is_pair = |inner: &Expr, outer: &Expr| {
        matches!(inner, Expr::Column(_))
            && !outer.any_column_refs()
            && matches!((inner.get_type(schema), outer.get_type(schema)), (Ok(one), Ok(other))
                if (one == other && !is_interval(&one))
                    || (one.is_integer() && other.is_integer())
                    || (is_text(&one) && is_text(&other)))
    };
    matches!(condition, Expr::BinaryExpr(binary)
        if binary.op == Operator::Eq && (is_pair(&binary.left, &binary.right) || is_pair(&binary.right, &binary.left)))
}

/// Whether `condition` is never true if an outer column in it is NULL, as the equalities that replace it.
fn rejects_null(condition: &Expr) -> bool {
    use Operator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus};
    let mut is_strict = true;
    let _ = condition.walk(&mut |part| {
        is_strict &= match part {
            _ if !part.contains_outer() => return Ok(TreeNodeRecursion::Jump),
            Expr::OuterReferenceColumn(..) | Expr::Cast(_) | Expr::Negative(_) => true,
            Expr::Between(between) => !between.negated && std::ptr::eq(part, condition),
            Expr::BinaryExpr(binary) => {
                matches!(
                    binary.op,
                    Eq | NotEq | Lt | LtEq | Gt | GtEq | Plus | Minus | Multiply | Divide | Modulo
                )
            }
            Expr::ScalarFunction(call) => {
                ["checked_", "date_"].iter().any(|prefix| call.name().starts_with(prefix))
            }
            _ => false,
        };
        Ok(TreeNodeRecursion::Continue)
    });
    is_strict
}

pub(super) fn has_set_comparison(expr: &Expr) -> bool {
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

/// The size of `plan`, or an error if it is too large to be planned several times.
pub(super) fn check_size(plan: &LogicalPlan) -> DfResult<usize> {
    let size = size(plan)?;
    if size > REPEATED_OPERATORS_MAX {
        let error = Error::not_supported("subqueries that are this large or this deeply nested");
        return Err(to_datafusion(error.hint("use joins, or EXISTS as a whole condition of WHERE")));
    }
    Ok(size)
}
