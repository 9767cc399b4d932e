//! Finalizes aggregations by table name without repartitioning.
//!
//! A table lives in one vnode, so no group spans two partitions when the table name is a grouping key. Percentiles by
//! other keys are not repartitioned either, but finalized in one partition.

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::{ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties};

use super::exec::{Strategy, StrategyExec};
use super::lineage::scan_columns;
use super::rewrite::{AggregateRule, Replacement, execute_final, rebuild};
use super::run_length::{RunLength, lists_values};
use crate::operator::cooperative::YieldExec;
use crate::source::ScanColumn;

/// Must run before `EnsureRequirements`, which would add the repartitioning.
pub const FINALIZE_PER_VNODE: AggregateRule = AggregateRule { name: "FinalizePerVnode", rewrite };

fn rewrite(aggregate: &AggregateExec) -> Replacement {
    let last = || rebuild(aggregate, AggregateMode::Final, Arc::clone(aggregate.input()));
    if is_by_table(aggregate) {
        return Ok(Some(StrategyExec::plan(last()?, PerVnode)));
    }
    // Repartitioning would copy all values twice, which takes longer than one final stage for all groups.
    let is_merged = *aggregate.mode() == AggregateMode::FinalPartitioned
        && aggregate.limit_options().is_none()
        && !aggregate.group_expr().has_grouping_set()
        && lists_values(aggregate);
    Ok(if is_merged { Some(Arc::new(last()?)) } else { None })
}

/// Whether `last` is the final stage of an aggregation that groups a scan by table name.
fn is_by_table(last: &AggregateExec) -> bool {
    let partial = last.input().downcast_ref::<AggregateExec>();
    let Some(partial) = partial.filter(|partial| matches!(partial.mode(), AggregateMode::Partial)) else {
        return false;
    };
    let keys = partial.group_expr();
    let is_plain = matches!(last.mode(), AggregateMode::FinalPartitioned)
        && !keys.has_grouping_set()
        && last.limit_options().is_none();
    let Some(columns) = scan_columns(partial.input()).filter(|_| is_plain) else { return false };
    let is_name = |key: &Arc<dyn PhysicalExpr>| {
        // As text it still tells tables apart.
        let text = key.downcast_ref::<CastExpr>().filter(|cast| cast.cast_type().is_string());
        let column = text.map_or(key, CastExpr::expr).downcast_ref::<Column>();
        column.and_then(|column| *columns.get(column.index())?) == Some(ScanColumn::Tbname)
    };
    keys.expr().iter().any(|(key, _)| is_name(key))
}

/// Runs the final stage on each partition separately.
#[derive(Clone, Debug)]
pub(super) struct PerVnode;

impl Strategy for PerVnode {
    fn name(&self) -> &'static str {
        "ByTable"
    }

    fn properties(aggregate: &AggregateExec) -> Arc<PlanProperties> {
        Arc::new(PlanProperties::new(
            EquivalenceProperties::new(aggregate.schema()),
            Partitioning::UnknownPartitioning(aggregate.input().properties().partitioning.partition_count()),
            EmissionType::Final,
            Boundedness::Bounded,
        ))
    }

    fn execute(
        node: &StrategyExec<Self>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let input = node.aggregate.input();
        if let Some(partial) = YieldExec::below(input).downcast_ref::<StrategyExec<RunLength>>()
            && let Some(results) =
                partial.execute_with_final(&node.aggregate, partition, Arc::clone(&context))
        {
            return results;
        }
        let states = input.execute(partition, Arc::clone(&context))?;
        execute_final(&node.aggregate, states, context, &node.metrics, partition)
    }
}
