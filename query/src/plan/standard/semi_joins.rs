//! Removes duplicates from the subquery of IN and EXISTS.
//!
//! A hash join visits every matching pair, even if it only asks whether there is one. A device's name repeats in each of
//! its rows on both sides, so that work would be quadratic.

use std::sync::Arc;

use compute::tree::PlanTree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{JoinType, Result as DfResult};
use datafusion::logical_expr::{Aggregate, Expr, Join, LogicalPlan};

/// `plan` must be optimized already, so that subqueries are joins and return only their keys.
pub(super) fn deduplicate_semi_joins(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| match node {
        LogicalPlan::Join(mut join) if only_tests_keys(&join) && !is_grouped(&join.right) => {
            let keys = join.right.schema().columns().into_iter().map(Expr::Column).collect();
            join.right = Arc::new(LogicalPlan::Aggregate(Aggregate::try_new(join.right, keys, Vec::new())?));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    });
    rewritten.data()
}

fn only_tests_keys(join: &Join) -> bool {
    let fields = join.right.schema().fields();
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark)
        && join.filter.is_none()
        && (1..=join.on.len()).contains(&fields.len())
        // Grouping makes -0.0 and 0.0 one value, which a key expression may tell apart.
        && fields.iter().all(|field| !field.data_type().is_floating())
}

fn is_grouped(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Filter(_) => {
            plan.inputs().into_iter().all(is_grouped)
        }
        other => matches!(other, LogicalPlan::Aggregate(_)),
    }
}
