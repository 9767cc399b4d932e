//! Makes DataFusion's filters and projections evaluate their expressions with our vectorized loops.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

use super::aggregate::StrategyKind;
use super::spill::SpillExec;
use crate::function::Compiled;
use crate::tree::Tree as _;

type Plan = Arc<dyn ExecutionPlan>;

/// Must follow the rules that inspect expressions.
#[derive(Debug)]
pub struct CompileExpressions;

impl PhysicalOptimizerRule for CompileExpressions {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> DfResult<Plan> {
        plan.rewrite_up(&mut |node| {
            Ok(match compiled(&node)?.filter(|compiled| has_same_properties(compiled, &node)) {
                Some(compiled) => Transformed::yes(compiled),
                None => Transformed::no(node),
            })
        })
        .data()
    }

    fn name(&self) -> &str {
        "CompileExpressions"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn compiled(node: &Plan) -> DfResult<Option<Plan>> {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let Some(predicate) = wrapped(filter.predicate(), filter.input()) else { return Ok(None) };
        return Ok(Some(Arc::new(FilterExecBuilder::from(filter).with_predicate(predicate).build()?)));
    }
    let Some(projection) = node.downcast_ref::<ProjectionExec>() else { return Ok(None) };
    let wrapped: Vec<_> =
        projection.expr().iter().map(|item| wrapped(&item.expr, projection.input())).collect();
    if wrapped.iter().all(Option::is_none) {
        return Ok(None);
    }
    let items = projection.expr().iter().zip(wrapped).map(|(item, wrapped)| {
        ProjectionExpr::new(wrapped.unwrap_or_else(|| Arc::clone(&item.expr)), item.alias.clone())
    });
    Ok(Some(Arc::new(ProjectionExec::try_new(items, Arc::clone(projection.input()))?)))
}

/// `None` for a column or a constant, and for the result of an aggregation, which rarely has enough rows to gain.
fn wrapped(expr: &Arc<dyn PhysicalExpr>, input: &Plan) -> Option<Arc<dyn PhysicalExpr>> {
    let is_aggregated = SpillExec::inner(input).is::<AggregateExec>() || StrategyKind::of(input).is_some();
    (!is_aggregated && !expr.children().is_empty()).then(|| Compiled::wrap(Arc::clone(expr)))
}

/// The operators above may rely on an order, a constant or a partitioning that DataFusion derived from an expression.
fn has_same_properties(compiled: &Plan, original: &Plan) -> bool {
    let text =
        |plan: &Plan| format!("{} {}", plan.properties().eq_properties, plan.properties().partitioning);
    compiled.schema() == original.schema() && text(compiled) == text(original)
}

#[cfg(test)]
mod tests {
    use arrow_schema::{DataType, Field, Schema};
    use datafusion::logical_expr::Operator;
    use datafusion::physical_expr::expressions::{BinaryExpr, Column, lit};
    use datafusion::physical_plan::empty::EmptyExec;

    use super::*;

    #[test]
    fn filters_are_compiled_unless_that_hides_a_constant_column() {
        let schema = Arc::new(Schema::new(vec![Field::new("a", DataType::Int64, true)]));
        for (op, is_compiled) in [(Operator::Gt, true), (Operator::Eq, false)] {
            let predicate = Arc::new(BinaryExpr::new(Arc::new(Column::new("a", 0)), op, lit(1_i64)));
            let filter =
                FilterExec::try_new(predicate, Arc::new(EmptyExec::new(Arc::clone(&schema)))).unwrap();
            let plan = CompileExpressions.optimize(Arc::new(filter), &ConfigOptions::default()).unwrap();
            let predicate = plan.downcast_ref::<FilterExec>().unwrap().predicate();
            assert_eq!(Compiled::source(predicate).is_some(), is_compiled, "{op}");
        }
    }
}
