//! A hash aggregation that partitions its groups on disk.
//!
//! When memory runs out, the states of all groups are divided into [`buckets`] by the hash of their keys. At the end each
//! bucket is aggregated alone, and divided again if it is still too large. A bucket of one group cannot be divided: its
//! distinct values are counted by another aggregation, and the rest of its state must fit in memory.

mod aggregation;
mod buckets;
mod distinct;
mod partitions;
mod segments;
mod table;

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, AggregateMode};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion::physical_plan::{ExecutionPlan as _, InputOrderMode, PhysicalExpr};

use super::task::{self, Resources, Task};
use crate::operator::aggregate::is_large_per_group;
use aggregation::Aggregation;
use partitions::Partitions;
use segments::Segments;
use table::{Definition, is_distinct_count};

/// Whether [`aggregate`] should execute `node`. DataFusion needs little memory for the others, or emits their groups early.
pub(crate) fn can_aggregate(node: &AggregateExec) -> bool {
    let keys = node.group_expr();
    if node.limit_options().is_some() || *node.mode() == AggregateMode::PartialReduce {
        return false;
    }
    if keys.is_true_no_grouping() {
        return node.aggr_expr().iter().any(|call| is_distinct_count(call));
    }
    let is_unordered = match node.input_order_mode() {
        InputOrderMode::Linear => true,
        // A key that is constant counts as sorted.
        InputOrderMode::PartiallySorted(_) => node.properties().output_ordering().is_none(),
        InputOrderMode::Sorted => false,
    };
    let is_plain_partial = *node.mode() == AggregateMode::Partial
        && keys.is_single()
        && *node.input_order_mode() == InputOrderMode::Linear;
    (is_unordered && !is_plain_partial) || segment_keys(node).is_some()
}

/// The keys by which the input is sorted, if `node` must return finished groups in that order, and has other keys too
/// or a call for which even one batch of groups is large in DataFusion.
fn segment_keys(node: &AggregateExec) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let keys = node.group_expr();
    let sorted = match node.input_order_mode() {
        InputOrderMode::PartiallySorted(sorted) => sorted.clone(),
        InputOrderMode::Sorted if node.aggr_expr().iter().any(|call| is_large_per_group(call)) => {
            (0..keys.expr().len()).collect()
        }
        _ => return None,
    };
    if *node.mode() == AggregateMode::Partial
        || !keys.is_single()
        || node.properties().output_ordering().is_none()
    {
        return None;
    }
    sorted.iter().map(|index| keys.expr().get(*index).map(|(key, _)| Arc::clone(key))).collect()
}

/// Executes `node` over `input`. A partial stage emits its groups early instead of spilling them.
pub(crate) fn aggregate(
    node: &AggregateExec,
    input: SendableRecordBatchStream,
    context: &TaskContext,
    metrics: &ExecutionPlanMetricsSet,
    partition: usize,
) -> DfResult<SendableRecordBatchStream> {
    let (definition, resources) = (Definition::of(node)?, Resources::new(context, metrics, partition));
    let task: Box<dyn Task> = match segment_keys(node) {
        Some(keys) => Box::new(Segments::new(keys, Aggregation::new(definition.in_order(), resources)?)),
        None if node.mode().input_mode() == AggregateInputMode::Partial
            && Partitions::suit(&input.schema()) =>
        {
            Box::new(Partitions::new(Aggregation::new(definition, resources)?))
        }
        None => Box::new(Aggregation::new(definition, resources)?),
    };
    Ok(task::run(task, input, node.schema(), BaselineMetrics::new(metrics, partition)))
}
