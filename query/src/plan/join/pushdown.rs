//! Moves conditions of WHERE below a merge join.
//!
//! A condition on the driving table selects the same rows before and after the join. A condition on the other table
//! does not: applied earlier, it would make a more distant row the match.

use compute::error::from_datafusion;
use compute::expr::all_of;
use compute::operator::join::MergeJoin;
use compute::operator::pushdown::time_range;
use compute::source::TimeRange;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr as DfExpr, ExprSchemable as _, LogicalPlan, lit};
use model::Result;

use super::merge::reads_only;
use crate::plan::build;
use crate::plan::context::Context;

/// If `plan` is a merge join, applies those of `conditions` that read only its driving table and removes them.
pub(in crate::plan) fn push_into_join(
    cx: &Context<'_>,
    plan: LogicalPlan,
    conditions: &mut Vec<&DfExpr>,
) -> Result<LogicalPlan> {
    let Some(join) = MergeJoin::of(&plan) else { return Ok(plan) };
    let pushed =
        conditions.extract_if(.., |condition| reads_only(condition, &join.driving)).cloned().collect();
    let Some(pushed) = all_of(pushed) else { return Ok(plan) };
    let mut join = join.clone();
    if let Some(reachable) = reachable_times(&join, &pushed) {
        join.other.plan = build::filter(join.other.plan, reachable)?;
    }
    join.driving.plan = cx.filter(join.driving.plan, &pushed)?;
    join.into_plan().map_err(from_datafusion)
}

/// A condition for the times of the other table that can match a driving row that passes `filter`.
fn reachable_times(join: &MergeJoin, filter: &DfExpr) -> Option<DfExpr> {
    let (DfExpr::Column(driving), other @ DfExpr::Column(_)) = (&join.driving.time, &join.other.time) else {
        return None;
    };
    let TimeRange { first, last_inclusive } = time_range(filter, &driving.name)?.range;
    let time_type = other.get_type(join.other.plan.schema()).ok()?;
    let bound = |ticks: i64, offset: Option<i64>| {
        let ticks =
            Some(ticks).filter(|ticks| ![i64::MIN, i64::MAX].contains(ticks))?.checked_add(offset?)?;
        ScalarValue::Int64(Some(ticks)).cast_to(&time_type).ok().map(lit)
    };
    let from = bound(first, join.matching.first).map(|first| other.clone().gt_eq(first));
    let to = bound(last_inclusive, join.matching.last_inclusive).map(|last| other.clone().lt_eq(last));
    all_of(from.into_iter().chain(to).collect())
}
