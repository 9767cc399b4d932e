//! Finds calls of functions that other nodes may lack.

use std::sync::Arc;

use compute::function::kernel::base_name;
use compute::operator::aggregate::StrategyKind;
use compute::operator::scan::VnodeScan;
use compute::operator::spill::SpillExec;
use compute::operator::steps::StepsExec;
use compute::source::TableFilter;
use compute::tree::Tree as _;
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;

/// Whether an operator or a scan of `plan` calls one of `functions`.
pub(super) fn plan_calls(plan: &Arc<dyn ExecutionPlan>, functions: &[&str]) -> DfResult<bool> {
    if functions.is_empty() {
        return Ok(false);
    }
    plan.any_node(&mut |node| {
        let node = SpillExec::inner(node);
        let aggregate =
            StrategyKind::of(node).map(|(_, aggregate)| aggregate).or_else(|| node.downcast_ref());
        let mut calls = aggregate.into_iter().flat_map(|aggregate| aggregate.aggr_expr());
        let mut found = calls.any(|call| functions.contains(&base_name(call.fun().name())));
        if let Some(exec) = node.downcast_ref::<StepsExec>() {
            found |= exec.steps().series.iter().any(|series| functions.contains(&series.function.name()));
        }
        node.apply_expressions(&mut |expr| {
            found |= expr_calls(expr, functions)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if let Some(scan) = node.downcast_ref::<VnodeScan>() {
            let request = scan.parts().request;
            found |= filter_calls(request.table_filter.as_ref(), functions)?;
            for filter in &request.row_filters {
                found |= expr_calls(&filter.predicate, functions)?;
            }
        }
        Ok(found)
    })
}

/// The conditions on single tags are parts of the predicate.
pub(super) fn filter_calls(filter: Option<&TableFilter>, functions: &[&str]) -> DfResult<bool> {
    let predicate = filter.and_then(|filter| filter.predicate.as_ref());
    predicate.map_or(Ok(false), |predicate| expr_calls(predicate, functions))
}

fn expr_calls(expr: &Arc<dyn PhysicalExpr>, functions: &[&str]) -> DfResult<bool> {
    expr.any_node(&mut |part| {
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        Ok(call.is_some_and(|call| functions.contains(&base_name(call.fun().name()))))
    })
}
