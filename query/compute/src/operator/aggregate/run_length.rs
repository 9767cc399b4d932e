//! Run-length aggregation: one hash lookup per run of equal keys instead of one per row.
//!
//! A scan returns rows by table and time, so tags, table name and window rarely change between adjacent rows, and most
//! other keys have few values. Each batch is split into such local groups ([`local_groups`]). Keys are computed and
//! looked up once for each of them ([`group_table`]), and each call reduces them to one state or one row ([`calls`]).
//! A batch with too many distinct keys is aggregated row by row.

mod accumulator;
mod best_rows;
mod calls;
mod codes;
mod dictionary_expr;
mod distinct_counts;
mod distinct_rows;
mod fold;
mod group_table;
mod grouping_sets;
mod input;
mod key_cache;
mod key_memo;
mod leaders;
mod local_groups;
mod lookup_join;
mod moments;
mod operands;
mod over_partitions;
mod pairs;
mod quantiles;
mod rank_limit;
mod runs;
mod selection;
mod stage;
#[cfg(test)]
mod tests;
mod text_groups;

use std::sync::Arc;

use arrow_schema::{DataType, Schema};
use datafusion::common::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column, Literal};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::{ExecutionPlan, InputOrderMode, PhysicalExpr};

use super::exec::{Strategy, StrategyExec};
use super::rewrite::{AggregateRule, Replacement, replace_partial_stage};
use crate::float_order::Unify;
use crate::operator::spill::or_grand_totals;
use crate::operator::window::NUMBER_PREFIX;
pub(crate) use accumulator::groups_accumulator;
pub(crate) use dictionary_expr::decoded;
pub(crate) use distinct_counts::is_large_per_group;
pub use lookup_join::LOOKUP_JOIN;
pub use over_partitions::PartitionAggregates;
use quantiles::Quantile;
pub use rank_limit::RankLimit;
use stage::{Release, Stage};
pub(crate) use text_groups::group_values;

/// Aggregates runs of adjacent rows with equal keys.
pub const RUN_LENGTH: AggregateRule = AggregateRule { name: "RunLengthAggregate", rewrite };

fn rewrite(aggregate: &AggregateExec) -> Replacement {
    if aggregate.limit_options().is_some() || has_guard(aggregate) {
        return Ok(None);
    }
    if aggregate.group_expr().has_grouping_set() {
        let applies = *aggregate.mode() == AggregateMode::Partial
            && *aggregate.input_order_mode() == InputOrderMode::Linear
            && !aggregate.group_expr().expr().is_empty();
        return Ok(applies.then(|| by_runs(aggregate.clone())));
    }
    match (aggregate.mode(), release_of(aggregate)) {
        (AggregateMode::Partial, _)
        | (AggregateMode::Single | AggregateMode::SinglePartitioned, Release::AtEnd | Release::Completed) => {
            Ok(Some(by_runs(aggregate.clone())))
        }
        (AggregateMode::Single, Release::EachBatch) if reads_numbered_windows(aggregate) => {
            replace_partial_stage(aggregate, by_runs)
        }
        _ => Ok(None),
    }
}

/// Whether a FILTER may keep an argument from failing. Without keys, DataFusion filters before it evaluates arguments.
fn has_guard(aggregate: &AggregateExec) -> bool {
    let schema = aggregate.input().schema();
    let mut calls = aggregate.aggr_expr().iter().zip(aggregate.filter_expr());
    aggregate.group_expr().is_true_no_grouping()
        && calls.any(|(call, filter)| {
            filter.is_some() && call.expressions().iter().any(|arg| can_fail(arg, &schema))
        })
}

/// False only for constants, columns, their keys and casts that widen them.
pub(super) fn can_fail(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    if let Some(call) =
        expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.fun().inner().is::<Unify>())
    {
        return call.args().iter().any(|arg| can_fail(arg, schema));
    }
    let Some(cast) = expr.downcast_ref::<CastExpr>() else {
        return !expr.is::<Column>() && !expr.is::<Literal>();
    };
    let widens = cast.expr().data_type(schema).is_ok_and(|from| match cast.cast_type() {
        DataType::Float64 => from.is_numeric(),
        DataType::Decimal128(20.., 0) => from.is_integer(),
        _ => cast.is_bigger_cast(&from),
    });
    !widens || can_fail(cast.expr(), schema)
}

/// Executes an aggregation of rows by runs.
pub(super) fn by_runs(aggregate: AggregateExec) -> Arc<dyn ExecutionPlan> {
    StrategyExec::plan(aggregate, RunLength)
}

/// Executes `partial` over `rows` of its scan, whose text and tags may be dictionaries.
pub(super) fn states_of_rows(
    partial: &AggregateExec,
    rows: SendableRecordBatchStream,
    context: Arc<TaskContext>,
) -> DfResult<SendableRecordBatchStream> {
    let input = input::of_scan(partial.input().schema(), rows);
    let stage = Stage::new(partial, input, release_of(partial), 0, context, &ExecutionPlanMetricsSet::new())?;
    Ok(stage.states(partial.schema()))
}

/// Whether the state of some call is a list of all its values.
pub(super) fn lists_values(aggregate: &AggregateExec) -> bool {
    aggregate.aggr_expr().iter().any(|call| Quantile::of(call).is_some())
}

fn release_of(aggregate: &AggregateExec) -> Release {
    match aggregate.input_order_mode() {
        _ if aggregate.group_expr().is_true_no_grouping() => Release::AtEnd,
        InputOrderMode::Sorted => Release::Completed,
        // The final stage can release each group as soon as the ordered keys have moved on.
        _ if aggregate.properties().output_ordering().is_some() || reads_numbered_windows(aggregate) => {
            Release::EachBatch
        }
        _ => Release::AtEnd,
    }
}

/// Whether `aggregate` groups rows by the number of a SESSION, STATE, EVENT or COUNT window.
fn reads_numbered_windows(aggregate: &AggregateExec) -> bool {
    let is_number = |key: &Arc<dyn PhysicalExpr>| {
        key.downcast_ref::<Column>().is_some_and(|column| column.name().starts_with(NUMBER_PREFIX))
    };
    aggregate.group_expr().expr().iter().any(|(key, _)| is_number(key))
}

#[derive(Clone, Debug)]
pub(super) struct RunLength;

impl Strategy for RunLength {
    fn name(&self) -> &'static str {
        "ByRuns"
    }

    fn execute(
        node: &StrategyExec<Self>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        if node.aggregate.group_expr().has_grouping_set() {
            let plain = grouping_sets::by_all_keys(&node.aggregate)?;
            let states = node.stage(&plain, partition, Arc::clone(&context))?.states(plain.schema());
            let states = grouping_sets::repeated(&node.aggregate, states);
            return Ok(or_grand_totals(states, &node.aggregate, context));
        }
        let stage = node.stage(&node.aggregate, partition, context)?;
        Ok(match node.aggregate.mode() {
            AggregateMode::Partial => stage.states(node.schema()),
            _ => stage.results(node.schema()),
        })
    }
}

impl StrategyExec<RunLength> {
    /// Executes this partial stage and `last`, the final stage directly above it, with one hash table.
    pub(super) fn execute_with_final(
        &self,
        last: &AggregateExec,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Option<DfResult<SendableRecordBatchStream>> {
        let is_fusable =
            *self.aggregate.mode() == AggregateMode::Partial && release_of(&self.aggregate) == Release::AtEnd;
        is_fusable.then(|| Ok(self.stage(&self.aggregate, partition, context)?.results(last.schema())))
    }

    fn stage(
        &self,
        aggregate: &AggregateExec,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<Stage> {
        let input = input::open(aggregate.input(), partition, &context)?;
        Stage::new(aggregate, input, release_of(aggregate), partition, context, &self.metrics)
    }
}
