//! Limits how many partitions a query reads at a time.
//!
//! Each running scan holds several megabytes that it cannot spill, so a query over many vgroups could exceed the budget
//! before it has sorted or grouped anything.

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::{
    CardinalityEffect, ChildrenPropertiesMode, ReplaceChildrenOptions,
};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
};
use datafusion_distributed::NetworkCoalesceExec;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use crate::tree::Tree as _;

/// The part of the budget that allows one more partition of narrow rows.
const PARTITION_BYTES: usize = 16 << 20;
/// Batches have fewer rows than this only if the rows are wide.
const NARROW_BATCH_ROWS: usize = 8_192;
/// Merging narrow rows that are in order is much cheaper than sorting them, so it may read this many times as many.
const MERGE_FACTOR: usize = 4;

/// The partitions that a query may read at a time, if its batches have `batch_rows` rows.
pub fn partitions_max(budget_bytes: usize, batch_rows: usize) -> usize {
    let partition_bytes = if batch_rows < NARROW_BATCH_ROWS { 2 * PARTITION_BYTES } else { PARTITION_BYTES };
    (budget_bytes / partition_bytes).max(2)
}

/// Puts a [`ChainExec`] below each node that would read too many partitions at a time.
#[derive(Debug)]
pub struct LimitConcurrency {
    /// The memory of all queries together.
    pub budget_bytes: usize,
}

impl PhysicalOptimizerRule for LimitConcurrency {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let batch_rows = config.execution.batch_size.get();
        let limit = partitions_max(self.budget_bytes, batch_rows);
        let merge_limit = if batch_rows < NARROW_BATCH_ROWS { limit } else { limit * MERGE_FACTOR };
        plan.rewrite_up(&mut |node| {
            let &[input] = node.children().as_slice() else { return Ok(Transformed::no(node)) };
            // The partitions of a repartitioning advance together, so they cannot be read one after another.
            if partitions(input) <= limit || input.any_node(&mut |node| Ok(node.is::<RepartitionExec>()))? {
                return Ok(Transformed::no(node));
            }
            let ignores_order = node.is::<CoalescePartitionsExec>()
                || node.downcast_ref::<RepartitionExec>().is_some_and(|node| !node.preserve_order());
            let input = match node.downcast_ref::<SortPreservingMergeExec>() {
                Some(merge) => sorted_chains(merge, limit, merge_limit)?,
                None => ignores_order.then(|| ChainExec::over(Arc::clone(input), limit)),
            };
            let Some(input) = input else { return Ok(Transformed::no(node)) };
            let keep = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
            node.replace_children(vec![input], keep).map(Transformed::yes)
        })
        .data()
    }

    fn name(&self) -> &str {
        "LimitConcurrency"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn partitions(plan: &Arc<dyn ExecutionPlan>) -> usize {
    plan.properties().partitioning.partition_count()
}

/// The input of `merge` in `limit` sorted partitions. `None` if it can stay as it is.
fn sorted_chains(
    merge: &SortPreservingMergeExec,
    limit: usize,
    merge_limit: usize,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(chained) = chain_below_sort(merge.input(), limit)? {
        return Ok(Some(chained));
    }
    if partitions(merge.input()) <= merge_limit
        && !merge.input().any_node(&mut |node| Ok(node.is::<SortExec>()))?
    {
        return Ok(None);
    }
    let sort = SortExec::new(merge.expr().clone(), ChainExec::over(Arc::clone(merge.input()), limit));
    Ok(Some(Arc::new(sort.with_preserve_partitioning(true).with_fetch(merge.fetch()))))
}

/// A sort with a fetch stays beside its scan, where it saves more than a second sort costs.
fn chain_below_sort(node: &Arc<dyn ExecutionPlan>, limit: usize) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let input = match (node.downcast_ref::<SortExec>(), node.downcast_ref::<ProjectionExec>()) {
        (Some(sort), _) => sort.fetch().is_none().then(|| ChainExec::over(Arc::clone(sort.input()), limit)),
        (_, Some(projection)) => chain_below_sort(projection.input(), limit)?,
        _ => None,
    };
    let recompute = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute);
    input.map(|input| Arc::clone(node).replace_children(vec![input], recompute)).transpose()
}

/// Each of its partitions reads several of the input's, one after another.
#[derive(Debug)]
struct ChainExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl ChainExec {
    fn over(input: Arc<dyn ExecutionPlan>, partitions: usize) -> Arc<dyn ExecutionPlan> {
        let below = input.properties();
        let mut equivalence = below.eq_properties.clone();
        equivalence.clear_orderings();
        equivalence.clear_per_partition_constants();
        let partitioning = Partitioning::UnknownPartitioning(partitions);
        let properties =
            PlanProperties::new(equivalence, partitioning, below.emission_type, below.boundedness);
        Arc::new(Self { input, properties: Arc::new(properties) })
    }

    fn partitions(&self) -> usize {
        self.properties.partitioning.partition_count()
    }
}

impl DisplayAs for ChainExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChainExec: partitions={}, input_partitions={}", self.partitions(), partitions(&self.input))
    }
}

impl ExecutionPlan for ChainExec {
    fn name(&self) -> &str {
        "ChainExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        CardinalityEffect::Equal
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("ChainExec needs one input") };
        Ok(Self::over(input, self.partitions()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let (input, own) = (Arc::clone(&self.input), partition..partitions(&self.input));
        let inputs = own.step_by(self.partitions()).map(move |own| input.execute(own, Arc::clone(&context)));
        // A local scan takes its snapshot when it is executed, and reads when it is polled. A task of another node starts
        // to read at once, so it is executed only when its turn comes.
        let inputs = if self.input.any_node(&mut |node| Ok(node.is::<NetworkCoalesceExec>()))? {
            stream::iter(inputs).boxed()
        } else {
            stream::iter(inputs.collect::<Vec<_>>()).boxed()
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), inputs.try_flatten())))
    }
}
