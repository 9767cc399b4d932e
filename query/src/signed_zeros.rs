//! Makes IN agree with `=`, for which -0.0 equals 0.0. DataFusion looks a float up in a list by its bits.

use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};

/// `plan` must be optimized already, because the optimizer folds constants and turns OR into IN.
pub(crate) fn in_plan(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            if !expr.exists(|part| Ok(missing_zero(part).is_some()))? {
                return Ok(Transformed::no(expr));
            }
            let rewrite = |expr: Expr| -> DfResult<Transformed<Expr>> {
                let name = names.save(&expr);
                Ok(Transformed::yes(name.restore(in_expr(expr)?)))
            };
            // Each key of a grouping set is a column.
            if matches!(expr, Expr::GroupingSet(_)) { expr.map_children(rewrite) } else { rewrite(expr) }
        })
    });
    rewritten.data()
}

/// Adds the other zero to each list that has one.
pub(crate) fn in_expr(expr: Expr) -> DfResult<Expr> {
    let rewritten = expr.transform_up(|part| match (missing_zero(&part), part) {
        (Some(zero), Expr::InList(mut list)) => {
            list.list.push(lit(zero));
            Ok(Transformed::yes(Expr::InList(list)))
        }
        (_, other) => Ok(Transformed::no(other)),
    });
    rewritten.data()
}

fn missing_zero(expr: &Expr) -> Option<ScalarValue> {
    let Expr::InList(list) = expr else { return None };
    let constants = list.list.iter().filter_map(|item| match item {
        Expr::Cast(cast) => cast.expr.as_literal()?.cast_to(cast.field.data_type()).ok(),
        other => other.as_literal().cloned(),
    });
    // The pattern matches both signs, whereas scalars compare by their bits.
    let mut zeros = constants
        .filter(|item| matches!(item, ScalarValue::Float32(Some(0.0)) | ScalarValue::Float64(Some(0.0))));
    let other = zeros.next()?.arithmetic_negate().ok()?;
    zeros.all(|zero| zero != other).then_some(other)
}
