//! Pushes partial aggregations below a union and its projections.
//!
//! COUNT grouped by tags reads a union of the rows and one placeholder row per child table. Below the union the
//! aggregation reads a scan directly, so [`super::scan_pushdown`] applies.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

use super::rewrite::{AggregateRule, Replacement, is_simple};
use crate::tree::Tree as _;

/// Aggregates each input of a union separately.
pub const PUSH_BELOW_UNION: AggregateRule = AggregateRule { name: "PushAggregateBelowUnion", rewrite };

fn rewrite(aggregate: &AggregateExec) -> Replacement {
    let plain = matches!(aggregate.mode(), AggregateMode::Partial) && is_simple(aggregate);
    let Some(union) = aggregate.input().downcast_ref::<UnionExec>().filter(|_| plain) else {
        return Ok(None);
    };
    let branches = union.inputs().iter().map(|branch| aggregate_branch(aggregate, Arc::clone(branch)));
    let Some(branches) = branches.collect::<DfResult<Option<Vec<_>>>>()? else { return Ok(None) };
    let union = UnionExec::try_new(branches)?;
    // The parent node expects an unchanged schema.
    Ok((union.schema() == aggregate.schema()).then_some(union))
}

/// The aggregation over one branch, with its projections inlined. `None` if a call cannot be rewritten.
fn aggregate_branch(aggregate: &AggregateExec, mut branch: Arc<dyn ExecutionPlan>) -> Replacement {
    let mut keys = aggregate.group_expr().expr().to_vec();
    let mut calls: Vec<AggregateFunctionExpr> =
        aggregate.aggr_expr().iter().map(|call| call.as_ref().clone()).collect();
    while let Some(projection) = branch.downcast_ref::<ProjectionExec>()
        && projection.expr().iter().all(|column| is_trivial(&column.expr))
    {
        let input = Arc::clone(projection.input());
        let below = |expr: &Arc<dyn PhysicalExpr>| {
            simplified(projection.projection_expr().unproject_expr(expr)?, &input)
        };
        for (key, _) in &mut keys {
            *key = below(key)?;
        }
        for call in &mut calls {
            let args = call.expressions().iter().map(below).collect::<DfResult<_>>()?;
            let order = call.order_bys().iter().map(|by| below(&by.expr)).collect::<DfResult<_>>()?;
            let Some(rewritten) = call.with_new_expressions(args, order) else { return Ok(None) };
            *call = rewritten;
        }
        branch = input;
    }
    let input_schema = branch.schema();
    Ok(Some(Arc::new(AggregateExec::try_new(
        AggregateMode::Partial,
        PhysicalGroupBy::new_single(keys),
        calls.into_iter().map(Arc::new).collect(),
        aggregate.filter_expr().to_vec(),
        branch,
        input_schema,
    )?)))
}

/// Whether `expr` is cheap enough to evaluate more than once.
fn is_trivial(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let inner = expr.downcast_ref::<CastExpr>().map_or(expr, CastExpr::expr);
    inner.is::<Column>() || inner.is::<Literal>()
}

/// Removes no-op casts and `CASE WHEN true`, which inlining leaves behind.
fn simplified(
    expr: Arc<dyn PhysicalExpr>,
    input: &Arc<dyn ExecutionPlan>,
) -> DfResult<Arc<dyn PhysicalExpr>> {
    let schema = input.schema();
    expr.rewrite_up(&mut |expr| {
        if let Some(cast) = expr.downcast_ref::<CastExpr>()
            && cast.expr().data_type(&schema)? == *cast.cast_type()
        {
            return Ok(Transformed::yes(Arc::clone(cast.expr())));
        }
        if let Some(case) = expr.downcast_ref::<CaseExpr>()
            && case.expr().is_none()
            && let [(when, then), ..] = case.when_then_expr()
            && let Some(when) = when.downcast_ref::<Literal>()
            && *when.value() == ScalarValue::Boolean(Some(true))
        {
            return Ok(Transformed::yes(Arc::clone(then)));
        }
        Ok(Transformed::no(expr))
    })
    .data()
}
