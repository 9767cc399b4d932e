//! Corrects how DataFusion plans ROLLUP, CUBE and GROUPING SETS.

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use sqlparser::ast::{self, GroupByExpr, Select};

use super::from_columns::selected_at;
use super::guards::opaque;

/// Replaces the numbers of selected columns in the sets with their expressions.
pub(super) fn resolve_positions(select: &mut Select) {
    let GroupByExpr::Expressions(keys, _) = &mut select.group_by else { return };
    for key in keys {
        if let ast::Expr::Rollup(sets) | ast::Expr::Cube(sets) | ast::Expr::GroupingSets(sets) = key {
            for key in sets.iter_mut().flatten() {
                if let Some(selected) = selected_at(key, &select.projection) {
                    *key = selected.clone();
                }
            }
        }
    }
}

/// Rewrites each key of the sets of `node`, and gives it its old name as an alias.
fn rewrite_keys(
    node: LogicalPlan,
    rewrite: &mut dyn FnMut(Expr) -> Expr,
) -> DfResult<Transformed<LogicalPlan>> {
    if !matches!(&node, LogicalPlan::Aggregate(own) if matches!(own.group_expr[..], [Expr::GroupingSet(_)])) {
        return Ok(Transformed::no(node));
    }
    node.rewrite_expressions(&mut |expr| match expr {
        Expr::GroupingSet(_) => expr.rewrite_children(&mut |key| {
            let (relation, name) = key.qualified_name();
            Ok(Transformed::yes(match rewrite(key.unalias()) {
                column @ Expr::Column(_) if column.qualified_name() == (relation.clone(), name.clone()) => {
                    column
                }
                other => other.alias_qualified(relation, name),
            }))
        }),
        other => Ok(Transformed::no(other)),
    })
}

/// If type coercion changed the name of a key, it would put one alias around all sets.
pub(super) fn name_keys(node: LogicalPlan) -> DfResult<LogicalPlan> {
    rewrite_keys(node, &mut |key| key).data()
}

/// DataFusion assumes that a key which is sorted, constant or equal to another stays so, although a set makes it NULL.
/// It would then split totals and skip sorts. `plan` must be optimized already.
pub(super) fn hide_keys(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let mut keys: Vec<Expr> = Vec::new();
    let mut hide = |key: Expr| {
        let index = keys.iter().position(|known| *known == key).unwrap_or(keys.len());
        if index == keys.len() {
            keys.push(key.clone());
        }
        opaque(key, vec![lit(index as u64)])
    };
    plan.rewrite_up_with_subqueries(&mut |node| rewrite_keys(node, &mut hide)).data()
}
