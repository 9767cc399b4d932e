//! The plan node that runs a sort or an aggregation of DataFusion with our implementation.

use std::fmt;
use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{aggregate, can_aggregate, sort};
use crate::tree::Tree as _;

/// Wraps sorts and aggregations in a [`SpillExec`]. Must run after every rule that looks for them.
#[derive(Debug)]
pub struct UseSpilling;

impl PhysicalOptimizerRule for UseSpilling {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.rewrite_up(&mut |node| {
            let applies = node.is::<SortExec>() || node.downcast_ref().is_some_and(can_aggregate);
            Ok(if applies { Transformed::yes(SpillExec::around(node)) } else { Transformed::no(node) })
        })
        .data()
    }

    fn name(&self) -> &str {
        "UseSpilling"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Has the name, the properties and the children of the node that it stands for.
#[derive(Debug)]
pub struct SpillExec {
    inner: Arc<dyn ExecutionPlan>,
    metrics: ExecutionPlanMetricsSet,
}

impl SpillExec {
    fn around(inner: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { inner, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// The node that `node` stands for, or else `node`.
    pub fn inner(node: &Arc<dyn ExecutionPlan>) -> &Arc<dyn ExecutionPlan> {
        node.downcast_ref::<Self>().map_or(node, |node| &node.inner)
    }
}

/// Whether DataFusion needs little memory for `sort`: it keeps one batch of rows, or its input is in order.
fn is_small(sort: &SortExec, context: &TaskContext) -> DfResult<bool> {
    Ok(sort.fetch().is_some_and(|rows| rows <= context.session_config().batch_size())
        || sort.input().properties().eq_properties.ordering_satisfy(sort.expr().clone())?)
}

/// `groups`, or if there are none, the row that each empty grouping set has even without input.
pub(crate) fn or_grand_totals(
    mut groups: SendableRecordBatchStream,
    node: &AggregateExec,
    context: Arc<TaskContext>,
) -> SendableRecordBatchStream {
    let (schema, node) = (groups.schema(), Arc::new(node.clone()));
    let batches = stream::once(async move {
        if let Some(first) = groups.next().await {
            return Ok(stream::iter([first]).chain(groups).boxed());
        }
        let empty: Arc<dyn ExecutionPlan> = Arc::new(EmptyExec::new(node.input().schema()));
        let keep = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
        node.replace_children(vec![empty], keep)?.execute(0, context).map(|totals| totals.boxed())
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches.try_flatten()))
}

impl DisplayAs for SpillExec {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_as(t, f)
    }
}

impl ExecutionPlan for SpillExec {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.inner.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inner.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        self.inner.apply_expressions(f)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Arc::clone(&self.inner).replace_children(children, options).map(Self::around)
    }

    fn reset_state(self: Arc<Self>) -> DfResult<Arc<dyn ExecutionPlan>> {
        Arc::clone(&self.inner).reset_state().map(Self::around)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let own = self.metrics.clone_inner();
        if own.iter().next().is_some() { Some(own) } else { self.inner.metrics() }
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        if let Some(node) = self.inner.downcast_ref::<SortExec>()
            && !is_small(node, &context)?
        {
            let input = node.input().execute(partition, Arc::clone(&context))?;
            return sort(node.expr(), node.fetch(), input, &context, &self.metrics, partition);
        }
        if let Some(node) = self.inner.downcast_ref::<AggregateExec>().filter(|node| can_aggregate(node)) {
            let input = node.input().execute(partition, Arc::clone(&context))?;
            let groups = aggregate(node, input, &context, &self.metrics, partition)?;
            return Ok(if node.group_expr().has_grouping_set() {
                or_grand_totals(groups, node, context)
            } else {
                groups
            });
        }
        self.inner.execute(partition, context)
    }
}
