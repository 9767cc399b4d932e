//! Plans EXISTS and IN in select lists and aggregates. DataFusion does so only in filters.

use std::sync::Arc;

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// Replaces each such subquery with the column of a mark join. Must run after ANY and ALL have become EXISTS.
#[derive(Debug)]
pub(crate) struct MarkJoins;

impl OptimizerRule for MarkJoins {
    fn name(&self) -> &str {
        "mark_joins"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        let mut input = match &plan {
            LogicalPlan::Projection(projection) => Arc::clone(&projection.input),
            LogicalPlan::Aggregate(aggregate) => Arc::clone(&aggregate.input),
            _ => return Ok(Transformed::no(plan)),
        };
        let names = NamePreserver::new(&plan);
        let marked = plan.rewrite_expressions(&mut |expr| {
            if !expr.any_node(&mut |part| Ok(is_test(part)))? {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            let marked = expr.rewrite_up(&mut |part| match is_test(&part) {
                true => mark(part, &mut input, config),
                false => Ok(Transformed::no(part)),
            })?;
            Ok(marked.update_data(|expr| name.restore(expr)))
        })?;
        if !marked.transformed {
            return Ok(marked);
        }
        marked.data.rewrite_children(&mut |_| Ok(Transformed::yes(input.as_ref().clone())))
    }
}

fn is_test(expr: &Expr) -> bool {
    matches!(expr, Expr::Exists(_) | Expr::InSubquery(_))
}

/// Lets DataFusion plan a filter that contains `test`, and takes the join and the mark out of the result.
fn mark(
    test: Expr,
    input: &mut Arc<LogicalPlan>,
    config: &dyn OptimizerConfig,
) -> DfResult<Transformed<Expr>> {
    let filter = Filter::try_new(test.clone().is_true(), Arc::clone(input))?;
    if let LogicalPlan::Projection(projection) =
        DecorrelatePredicateSubquery::new().rewrite(LogicalPlan::Filter(filter), config)?.data
        && let LogicalPlan::Filter(Filter { predicate: Expr::IsTrue(mark), input: joined, .. }) =
            &*projection.input
    {
        *input = Arc::clone(joined);
        return Ok(Transformed::yes(mark.as_ref().clone()));
    }
    Ok(Transformed::no(test))
}
