//! Makes `IS NOT DISTINCT FROM` a join key only after the optimizer has finished.
//!
//! A join has one rule about NULL for all of its keys, and the optimizer moves keys between joins without regard to it.

use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::logical_expr::{BinaryExpr, Expr, Join, LogicalPlan, Operator};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerContext, OptimizerRule};

/// Wraps [`ExtractEquijoinPredicate`], and has its name. It extracts only equalities.
#[derive(Debug, Default)]
pub(crate) struct EqualityKeys(ExtractEquijoinPredicate);

impl OptimizerRule for EqualityKeys {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> DfResult<Transformed<LogicalPlan>> {
        let Some(join) = matching_nulls(&plan)? else { return self.0.rewrite(plan, config) };
        let extracted = self.0.rewrite(plan.clone(), config)?;
        let keeps_rule =
            matches!(&extracted.data, LogicalPlan::Join(keyed) if keyed.null_equality == join.null_equality);
        Ok(if keeps_rule { extracted } else { Transformed::no(plan) })
    }
}

/// Extracts the remaining keys. `plan` must be optimized already.
pub(super) fn match_nulls(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let rewritten = plan.rewrite_up_with_subqueries(&mut |node| match matching_nulls(&node)? {
        Some(_) => ExtractEquijoinPredicate::new().rewrite(node, &OptimizerContext::new()),
        None => Ok(Transformed::no(node)),
    });
    rewritten.data()
}

/// The join, if `plan` is one without keys whose condition has the operator.
fn matching_nulls(plan: &LogicalPlan) -> DfResult<Option<&Join>> {
    let LogicalPlan::Join(join @ Join { filter: Some(condition), .. }) = plan else { return Ok(None) };
    let mut matches_null = |part: &Expr| {
        Ok(matches!(part, Expr::BinaryExpr(BinaryExpr { op: Operator::IsNotDistinctFrom, .. })))
    };
    Ok((join.on.is_empty() && condition.any_node(&mut matches_null)?).then_some(join))
}
