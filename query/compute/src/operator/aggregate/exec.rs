//! The plan node that executes an `AggregateExec` with a custom strategy.

use std::fmt;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};

use super::rewrite::{rebuild, swap_input};

/// A way to compute the output of an `AggregateExec`.
pub(super) trait Strategy: Clone + fmt::Debug + Send + Sync + 'static {
    /// The name that EXPLAIN shows in front of the aggregation.
    fn name(&self) -> &'static str;

    fn properties(aggregate: &AggregateExec) -> Arc<PlanProperties> {
        Arc::clone(aggregate.properties())
    }

    /// Whether the strategy still applies after a later rule has replaced the input.
    fn accepts(_input: &Arc<dyn ExecutionPlan>) -> bool {
        true
    }

    fn execute(
        node: &StrategyExec<Self>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream>;
}

#[derive(Debug)]
pub(super) struct StrategyExec<S> {
    pub(super) aggregate: AggregateExec,
    pub(super) strategy: S,
    pub(super) metrics: ExecutionPlanMetricsSet,
    properties: Arc<PlanProperties>,
}

impl<S: Strategy> StrategyExec<S> {
    pub(super) fn plan(aggregate: AggregateExec, strategy: S) -> Arc<dyn ExecutionPlan> {
        let properties = S::properties(&aggregate);
        Arc::new(Self { aggregate, strategy, metrics: ExecutionPlanMetricsSet::new(), properties })
    }
}

impl<S: Strategy> DisplayAs for StrategyExec<S> {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.strategy.name())?;
        self.aggregate.fmt_as(t, f)
    }
}

impl<S: Strategy> ExecutionPlan for StrategyExec<S> {
    fn name(&self) -> &str {
        self.strategy.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![self.aggregate.input()]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        self.aggregate.apply_expressions(f)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("an aggregation needs one input") };
        let (aggregate, properties) = match options.children_properties {
            ChildrenPropertiesMode::Keep => {
                (swap_input(&self.aggregate, input)?, Arc::clone(&self.properties))
            }
            ChildrenPropertiesMode::Recompute => {
                let aggregate = rebuild(&self.aggregate, *self.aggregate.mode(), input)?;
                let properties = S::properties(&aggregate);
                (aggregate, properties)
            }
        };
        if !S::accepts(aggregate.input()) {
            return Ok(Arc::new(aggregate));
        }
        let (strategy, metrics) = (self.strategy.clone(), ExecutionPlanMetricsSet::new());
        Ok(Arc::new(Self { aggregate, strategy, metrics, properties }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        S::execute(self, partition, context)
    }
}

pub(super) fn evaluate_all(exprs: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> DfResult<Vec<ArrayRef>> {
    exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(batch.num_rows())).collect()
}
