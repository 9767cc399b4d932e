//! Finds calls of functions that other nodes may lack, or evaluate differently.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Schema};
use compute::function::conversion::{Target, of_udf};
use compute::function::kernel::base_name;
use compute::function::standard::ZONE_ARGUMENT;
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
    let differs = |expr: &Arc<dyn PhysicalExpr>, input: &Schema| -> DfResult<bool> {
        Ok(expr_calls(expr, functions)?
            || (functions.contains(&ZONE_ARGUMENT) && parses_instants(expr, input)?))
    };
    plan.any_node(&mut |node| {
        let node = SpillExec::inner(node);
        let aggregate =
            StrategyKind::of(node).map(|(_, aggregate)| aggregate).or_else(|| node.downcast_ref());
        let mut calls = aggregate.into_iter().flat_map(|aggregate| aggregate.aggr_expr());
        let mut found = calls.any(|call| functions.contains(&base_name(call.fun().name())));
        if let Some(exec) = node.downcast_ref::<StepsExec>() {
            found |= exec.steps().series.iter().any(|series| functions.contains(&series.function.name()));
        }
        let input = node.children().first().map_or_else(|| node.schema(), |child| child.schema());
        node.apply_expressions(&mut |expr| {
            found |= differs(expr, &input)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if let Some(scan) = node.downcast_ref::<VnodeScan>() {
            let request = scan.parts().request;
            if let Some(TableFilter { predicate: Some(predicate), schema, .. }) = &request.table_filter {
                found |= differs(predicate, schema)?;
            }
            for filter in &request.row_filters {
                found |= differs(&filter.predicate, &filter.schema)?;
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

/// Whether `expr` converts text to an instant. A node without [`ZONE_ARGUMENT`] gives a `CET` in it daylight saving time.
fn parses_instants(expr: &Arc<dyn PhysicalExpr>, input: &Schema) -> DfResult<bool> {
    let is_text = |data_type: Arrow| match data_type {
        Arrow::Dictionary(_, values) => values.is_string(),
        plain => plain.is_string(),
    };
    expr.any_node(&mut |part| {
        let Some(call) = part.downcast_ref::<ScalarFunctionExpr>() else { return Ok(false) };
        let target = of_udf(call.fun()).map(|conversion| conversion.target);
        Ok(matches!(target, Some(Target::Instant(_) | Target::Nanos))
            && call.args().iter().any(|arg| arg.data_type(input).is_ok_and(is_text)))
    })
}
