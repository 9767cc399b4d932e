//! Aggregations over a union: each side by itself, without the projection that made it like the others.
//!
//! COUNT by tags reads the rows and, beside them, a row for each child, which counts nothing. Below the union the rows are
//! those of a scan again, which vnodes may sum up (see [`super::sums`]).

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

/// Moves partial aggregations below unions.
#[derive(Debug)]
pub(crate) struct AggregateSides;

impl PhysicalOptimizerRule for AggregateSides {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let sides = match node.downcast_ref::<AggregateExec>() {
                Some(aggregate) => by_sides(aggregate)?,
                None => None,
            };
            Ok(sides.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        "AggregateSides"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn by_sides(aggregate: &AggregateExec) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let plain = matches!(aggregate.mode(), AggregateMode::Partial)
        && !aggregate.group_expr().has_grouping_set()
        && aggregate.limit_options().is_none()
        && aggregate.filter_expr().iter().all(Option::is_none);
    let Some(union) = aggregate.input().downcast_ref::<UnionExec>().filter(|_| plain) else {
        return Ok(None);
    };
    let sides = union.inputs().iter().map(|side| over_side(aggregate, Arc::clone(side)));
    let Some(sides) = sides.collect::<DfResult<Option<Vec<_>>>>()? else { return Ok(None) };
    let union = UnionExec::try_new(sides)?;
    // Whoever stands above expects the fields of before.
    Ok((union.schema() == aggregate.schema()).then_some(union))
}

/// The aggregation over what a side's projections read. `None` where a call cannot be written anew.
fn over_side(
    aggregate: &AggregateExec,
    mut side: Arc<dyn ExecutionPlan>,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let mut keys = aggregate.group_expr().expr().to_vec();
    let mut calls: Vec<AggregateFunctionExpr> =
        aggregate.aggr_expr().iter().map(|call| call.as_ref().clone()).collect();
    while let Some(projection) = side.downcast_ref::<ProjectionExec>()
        && projection.expr().iter().all(|column| is_plain(&column.expr))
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
        side = input;
    }
    let input_schema = side.schema();
    Ok(Some(Arc::new(AggregateExec::try_new(
        AggregateMode::Partial,
        PhysicalGroupBy::new_single(keys),
        calls.into_iter().map(Arc::new).collect(),
        aggregate.filter_expr().to_vec(),
        side,
        input_schema,
    )?)))
}

/// Whether to compute it more than once costs nothing.
fn is_plain(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let inner = expr.downcast_ref::<CastExpr>().map_or(expr, CastExpr::expr);
    inner.is::<Column>() || inner.is::<Literal>()
}

/// Without casts to the type that is there, and choices that are made: that a row is one is known below the union.
fn simplified(
    expr: Arc<dyn PhysicalExpr>,
    input: &Arc<dyn ExecutionPlan>,
) -> DfResult<Arc<dyn PhysicalExpr>> {
    let schema = input.schema();
    expr.transform_up(|expr| {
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
