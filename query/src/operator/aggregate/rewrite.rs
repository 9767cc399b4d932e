//! What rules that replace partial aggregations share.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode, PhysicalExpr};

/// Whether an aggregation reads rows, in whatever order and all of them.
pub(super) fn reads_all(aggregate: &AggregateExec) -> bool {
    matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single)
        && *aggregate.input_order_mode() == InputOrderMode::Linear
        && !aggregate.group_expr().has_grouping_set()
        && aggregate.limit_options().is_none()
        && aggregate.filter_expr().iter().all(Option::is_none)
}

/// `partial`, which gives the states of `aggregate`, in its place: finished if that one is.
pub(super) fn in_place_of(
    aggregate: &AggregateExec,
    partial: Arc<dyn ExecutionPlan>,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    if matches!(aggregate.mode(), AggregateMode::Partial) {
        return Ok(Some(partial));
    }
    let last = AggregateExec::try_new(
        AggregateMode::Final,
        aggregate.group_expr().as_final(),
        aggregate.aggr_expr().to_vec(),
        aggregate.filter_expr().to_vec(),
        partial,
        aggregate.input_schema(),
    )?;
    // Whoever stands above expects the fields of before.
    Ok((last.schema() == aggregate.schema()).then(|| Arc::new(last) as Arc<dyn ExecutionPlan>))
}

/// Whether an expression is made of constants and of parts that `is_one` says yes to; it is asked from the outside inwards,
/// and `None` has it look further inside.
pub(super) fn is_made_of(
    expr: &Arc<dyn PhysicalExpr>,
    is_one: &dyn Fn(&Arc<dyn PhysicalExpr>) -> Option<bool>,
) -> bool {
    if expr.is::<Literal>() {
        return true;
    }
    is_one(expr).unwrap_or_else(|| {
        let parts = expr.children();
        !parts.is_empty()
            && !expr.is_volatile_node()
            && parts.into_iter().all(|part| is_made_of(part, is_one))
    })
}
