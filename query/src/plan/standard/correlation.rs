//! Lets a scalar subquery compare with outer columns by `<`, `>` or BETWEEN.
//!
//! DataFusion turns a scalar subquery into a join only if it is correlated by equalities. Here the subquery is joined
//! with the distinct values of the outer columns, which it compares with instead, and is correlated by their equality.

use compute::tree::Tree as _;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, Result as DfResult};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, LogicalPlanBuilder, Operator};

use super::subqueries::check_size;

const VALUES: &str = "outer#values";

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
    if correlated().all(|part| is_equality(part)) || !correlated().all(|part| rejects_null(part)) {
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
    if !references.iter().all(|(_, column)| outer.schema().has_column(column))
        || !outer.all_out_ref_exprs().is_empty()
    {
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

/// Whether `condition` equates an inner column with an expression of outer ones.
fn is_equality(condition: &Expr) -> bool {
    let is_pair = |inner: &Expr, outer: &Expr| matches!(inner, Expr::Column(_)) && !outer.any_column_refs();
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
