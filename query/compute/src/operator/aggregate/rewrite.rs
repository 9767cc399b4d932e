//! Building blocks of the rules that replace an `AggregateExec`.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result as DfResult, internal_datafusion_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode};

use crate::operator::spill;
use crate::operator::stream_input::StreamInput;
use crate::tree::Tree as _;

/// The node that replaces an aggregation, or `None` if the rule does not apply.
pub(super) type Replacement = DfResult<Option<Arc<dyn ExecutionPlan>>>;

/// An optimizer rule that offers each aggregation of a plan to `rewrite`, bottom-up.
#[derive(Debug)]
pub struct AggregateRule {
    pub(super) name: &'static str,
    pub(super) rewrite: fn(&AggregateExec) -> Replacement,
}

impl PhysicalOptimizerRule for AggregateRule {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.rewrite_up(&mut |node| {
            let replacement = node.downcast_ref::<AggregateExec>().map_or(Ok(None), self.rewrite)?;
            Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        self.name
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether `aggregate` has no grouping sets, limit or FILTER clauses.
pub(super) fn is_simple(aggregate: &AggregateExec) -> bool {
    !aggregate.group_expr().has_grouping_set()
        && aggregate.limit_options().is_none()
        && aggregate.filter_expr().iter().all(Option::is_none)
}

/// Whether `aggregate` is simple, reads rows rather than states, and does not rely on their order.
pub(crate) fn reads_unordered_rows(aggregate: &AggregateExec) -> bool {
    matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single)
        && *aggregate.input_order_mode() == InputOrderMode::Linear
        && is_simple(aggregate)
}

/// The keys and calls of `aggregate` in `mode` over `input`.
pub(super) fn rebuild(
    aggregate: &AggregateExec,
    mode: AggregateMode,
    input: Arc<dyn ExecutionPlan>,
) -> DfResult<AggregateExec> {
    let keys = aggregate.group_expr();
    AggregateExec::try_new(
        mode,
        if mode == AggregateMode::Final { keys.as_final() } else { keys.clone() },
        aggregate.aggr_expr().to_vec(),
        aggregate.filter_expr().to_vec(),
        input,
        aggregate.input_schema(),
    )
}

/// `aggregate` over an equivalent input. Cheaper than [`rebuild`], which recomputes the plan properties.
pub(super) fn swap_input(
    aggregate: &AggregateExec,
    input: Arc<dyn ExecutionPlan>,
) -> DfResult<AggregateExec> {
    let keep = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
    let swapped = Arc::new(aggregate.clone()).replace_children(vec![input], keep)?;
    let swapped = swapped.downcast_ref::<AggregateExec>().cloned();
    swapped.ok_or_else(|| internal_datafusion_err!("replacing the input of an aggregation changed its type"))
}

/// Executes `last`, a final stage, over the states of one partition.
pub(super) fn execute_final(
    last: &AggregateExec,
    states: SendableRecordBatchStream,
    context: Arc<TaskContext>,
    metrics: &ExecutionPlanMetricsSet,
    partition: usize,
) -> DfResult<SendableRecordBatchStream> {
    if spill::can_aggregate(last) {
        return spill::aggregate(last, states, &context, metrics, partition);
    }
    swap_input(last, StreamInput::plan(states)?)?.execute(0, context)
}

/// Replaces the partial stage of `aggregate`. A single-stage aggregation is split into two stages for this.
pub(super) fn replace_partial_stage(
    aggregate: &AggregateExec,
    replace: impl FnOnce(AggregateExec) -> Arc<dyn ExecutionPlan>,
) -> Replacement {
    let partial = replace(rebuild(aggregate, AggregateMode::Partial, Arc::clone(aggregate.input()))?);
    if matches!(aggregate.mode(), AggregateMode::Partial) {
        return Ok(Some(partial));
    }
    let both = rebuild(aggregate, AggregateMode::Final, partial)?;
    // The parent node expects an unchanged schema.
    Ok((both.schema() == aggregate.schema()).then(|| Arc::new(both) as Arc<dyn ExecutionPlan>))
}
