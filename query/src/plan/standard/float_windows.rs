//! Corrects how DataFusion's windows treat floats.

use arrow_schema::DataType;
use compute::float_order::Unify;
use compute::function::comoments::statistic;
use compute::function::over::Sliding;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan};

/// `plan` must be optimized already, so that arguments have their final types.
pub(super) fn correct_float_windows(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let (schema, names) = (window.input.schema().clone(), NamePreserver::new(&node));
        node.rewrite_expressions(&mut |expr| {
            let name = names.save(&expr);
            let corrected = expr.rewrite_up(&mut |mut part| {
                if let Expr::WindowFunction(call) = &mut part {
                    unify_keys(call, &schema);
                    avoid_subtraction(call, &schema);
                }
                Ok(Transformed::yes(part))
            });
            Ok(corrected?.update_data(|expr| name.restore(expr)))
        })
    });
    rewritten.data()
}

/// Keys are compared by their bits.
fn unify_keys(call: &mut WindowFunction, schema: &DFSchema) {
    let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
    for key in call.params.partition_by.iter_mut().chain(order) {
        // The optimizer aliases a shared key in only some calls, and the planner asserts that all have the same keys.
        *key = std::mem::take(key).unalias_nested().data;
        Unify::Key.apply(key, schema);
    }
}

/// DataFusion subtracts the values that leave a frame, so one large value would spoil all later results.
fn avoid_subtraction(call: &mut WindowFunction, schema: &DFSchema) {
    let function = match call.fun.name() {
        _ if call.params.distinct || call.params.window_frame.start_bound.is_unbounded() => return,
        "sum" => Sliding::Sum,
        "avg" => Sliding::Avg,
        name if statistic(name).is_some() => Sliding::Statistic(name.to_owned()),
        _ => return,
    };
    if call.params.args.iter().all(|argument| matches!(argument.get_type(schema), Ok(DataType::Float64))) {
        call.fun = function.udaf().into();
    }
}
