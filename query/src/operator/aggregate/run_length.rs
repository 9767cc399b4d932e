//! Run-length aggregation: one hash lookup per run of equal keys instead of one per row.
//!
//! A scan returns rows by table and time, so tags, table name and window rarely change between adjacent rows.

use std::sync::Arc;

use arrow::array::UInt32Array;
use arrow::compute::{partition, take_record_batch};
use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::metrics::BaselineMetrics;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use futures::{StreamExt as _, TryStreamExt as _};
use model::ColumnId;

use super::exec::{Strategy, StrategyExec, evaluate_all};
use super::fold::Fold;
use super::lineage::{depends_only_on, scan_columns};
use super::rewrite::{AggregateRule, Replacement, is_simple, reads_unordered_rows, replace_partial_stage};
use crate::function::kernel;
use crate::memory::{QueryMemory, Reservation};
use crate::operator::partition::comparable;
use crate::operator::window::NUMBER_PREFIX;
use crate::source::ScanColumn;

/// Mean run length from which each run is folded before it reaches the accumulator.
const RUN_ROWS_MIN: usize = 16;

pub(crate) const RUN_LENGTH: AggregateRule = AggregateRule { name: "RunLengthAggregate", rewrite };

fn rewrite(aggregate: &AggregateExec) -> Replacement {
    let is_in_runs =
        (reads_unordered_rows(aggregate) && has_runs(aggregate)) || reads_numbered_windows(aggregate);
    if is_in_runs && run_keys_of(aggregate).is_some() {
        replace_partial_stage(aggregate, by_runs)
    } else {
        Ok(None)
    }
}

/// Executes a partial aggregation by runs, or unchanged if its calls do not support that.
pub(super) fn by_runs(partial: AggregateExec) -> Arc<dyn ExecutionPlan> {
    match run_keys_of(&partial) {
        Some(run_keys) => StrategyExec::plan(partial, RunLength { run_keys }),
        None => Arc::new(partial),
    }
}

/// Whether `aggregate` groups rows by the number of a SESSION, STATE, EVENT or COUNT window.
fn reads_numbered_windows(aggregate: &AggregateExec) -> bool {
    let is_number = |key: &Arc<dyn PhysicalExpr>| {
        key.downcast_ref::<Column>().is_some_and(|column| column.name().starts_with(NUMBER_PREFIX))
    };
    matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::Single)
        && is_simple(aggregate)
        && aggregate.group_expr().expr().iter().any(|(key, _)| is_number(key))
}

/// Whether all keys are tags, names and windows of a scan's rows.
fn has_runs(aggregate: &AggregateExec) -> bool {
    let Some(columns) = scan_columns(aggregate.input()) else { return false };
    let column = |expr: &Arc<dyn PhysicalExpr>| {
        let column = expr.downcast_ref::<Column>()?;
        Some(columns.get(column.index()).copied().flatten())
    };
    let is_steady = |part: &Arc<dyn PhysicalExpr>| {
        if let Some(column) = column(part) {
            return Some(matches!(column, Some(ScanColumn::Tag(_) | ScanColumn::Tbname)));
        }
        let call = part.downcast_ref::<ScalarFunctionExpr>()?;
        let [time] = call.args() else { return None };
        let is_window =
            is_window(part) && column(time) == Some(Some(ScanColumn::Column(ColumnId::TIMESTAMP)));
        is_window.then_some(true)
    };
    aggregate.group_expr().expr().iter().all(|(key, _)| depends_only_on(key, &is_steady))
}

/// Whether `expr` maps ranges of timestamps to one value each.
fn is_window(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| kernel::is_monotonic(call.fun()))
}

/// The expressions that delimit runs. `None` if there are none, or a call has no groups accumulator.
fn run_keys_of(aggregate: &AggregateExec) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let mut run_keys = Vec::new();
    aggregate.group_expr().expr().iter().for_each(|(key, _)| add_run_keys(key, &mut run_keys));
    let calls = aggregate.aggr_expr();
    let can = calls.iter().all(|call| call.groups_accumulator_supported() && call.order_bys().is_empty());
    (can && !run_keys.is_empty()).then_some(run_keys)
}

/// Collects the columns and windows that `key` depends on.
fn add_run_keys(key: &Arc<dyn PhysicalExpr>, run_keys: &mut Vec<Arc<dyn PhysicalExpr>>) {
    if !key.is::<Column>() && !is_window(key) {
        key.children().into_iter().for_each(|part| add_run_keys(part, run_keys));
    } else if !run_keys.contains(key) {
        run_keys.push(Arc::clone(key));
    }
}

#[derive(Clone, Debug)]
pub(super) struct RunLength {
    /// A run ends where one of these changes.
    run_keys: Vec<Arc<dyn PhysicalExpr>>,
}

impl Strategy for RunLength {
    fn name(&self) -> &'static str {
        "ByRuns"
    }

    fn execute(
        node: &StrategyExec<Self>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let groups = Groups::new(&node.aggregate, node.strategy.run_keys.clone(), &context)?;
        let batch_rows = context.session_config().batch_size().max(1);
        let input = node.aggregate.input().execute(partition, context)?;
        let baseline = BaselineMetrics::new(&node.metrics, partition);
        // Numbered windows end in order, so the final stage can release each as soon as the next one begins.
        let emits_each_batch = reads_numbered_windows(&node.aggregate);
        let states = futures::stream::try_unfold(Some((input, groups)), move |state| async move {
            let Some((mut input, mut groups)) = state else { return Ok::<_, DataFusionError>(None) };
            while let Some(batch) = input.next().await {
                groups.add(&batch?)?;
                // Emit early under memory pressure: the final stage merges repeated groups and can spill.
                if emits_each_batch || !groups.try_reserve() {
                    return Ok(Some((groups.states()?, Some((input, groups)))));
                }
            }
            Ok(Some((groups.states()?, None)))
        });
        let batches = states.map_ok(move |states| {
            baseline.record_output(states.num_rows());
            let starts = (0..states.num_rows()).step_by(batch_rows);
            let parts: Vec<_> = starts
                .map(|start| Ok(states.slice(start, batch_rows.min(states.num_rows() - start))))
                .collect();
            futures::stream::iter(parts)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.schema(), batches.try_flatten())))
    }
}

/// The hash table and accumulators of one partition.
struct Groups {
    schema: SchemaRef,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    run_keys: Vec<Arc<dyn PhysicalExpr>>,
    calls: Vec<Call>,
    values: Box<dyn GroupValues>,
    /// The group of each run of a batch, and of each of its rows.
    run_groups: Vec<usize>,
    row_groups: Vec<usize>,
    reservation: Reservation,
}

struct Call {
    args: Vec<Arc<dyn PhysicalExpr>>,
    accumulator: Box<dyn GroupsAccumulator>,
    fold: Option<Fold>,
}

impl Groups {
    fn new(
        aggregate: &AggregateExec,
        run_keys: Vec<Arc<dyn PhysicalExpr>>,
        context: &TaskContext,
    ) -> DfResult<Self> {
        let keys = aggregate.group_expr();
        let calls = aggregate.aggr_expr().iter().map(|call| {
            let (args, accumulator) = (call.expressions(), call.create_groups_accumulator()?);
            Ok(Call { args, accumulator, fold: Fold::of(call) })
        });
        let key_schema = keys.group_schema(&aggregate.input().schema())?;
        Ok(Self {
            schema: aggregate.schema(),
            keys: keys.input_exprs(),
            run_keys,
            calls: calls.collect::<DfResult<_>>()?,
            values: new_group_values(key_schema, &GroupOrdering::None)?,
            run_groups: Vec::new(),
            row_groups: Vec::new(),
            // The pool recognizes aggregations by this name.
            reservation: QueryMemory::of(context).reservation("AggregateByRuns"),
        })
    }

    fn add(&mut self, batch: &RecordBatch) -> DfResult<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let run_keys = evaluate_all(&self.run_keys, batch)?;
        let runs = partition(&run_keys.iter().map(comparable).collect::<Vec<_>>())?.ranges();
        let firsts: UInt32Array = runs.iter().map(|run| u32::try_from(run.start).ok()).collect();
        let keys = evaluate_all(&self.keys, &take_record_batch(batch, &firsts)?)?;
        self.values.intern(&keys, &mut self.run_groups)?;
        self.row_groups.clear();
        for (run, group) in runs.iter().zip(&self.run_groups) {
            self.row_groups.resize(run.end, *group);
        }
        let are_long = batch.num_rows() >= RUN_ROWS_MIN * runs.len();
        for call in &mut self.calls {
            let args = evaluate_all(&call.args, batch)?;
            let states = call.fold.filter(|_| are_long).and_then(|fold| fold.states(&args, &runs));
            match states {
                Some(states) => {
                    call.accumulator.merge_batch(&states, &self.run_groups, self.values.len())?;
                }
                None => call.accumulator.update_batch(&args, &self.row_groups, None, self.values.len())?,
            }
        }
        Ok(())
    }

    /// Reserves the memory in use. Returns false if the pool refuses.
    fn try_reserve(&self) -> bool {
        let calls: usize = self.calls.iter().map(|call| call.accumulator.size()).sum();
        self.reservation.resize(self.values.size() + calls).is_ok()
    }

    /// Emits and clears the state of every group.
    fn states(&mut self) -> DfResult<RecordBatch> {
        if self.values.is_empty() {
            return Ok(RecordBatch::new_empty(Arc::clone(&self.schema)));
        }
        let mut columns = self.values.emit(EmitTo::All)?;
        // Emitting leaves the hash table of several keys filled.
        self.values.clear_shrink(0);
        for call in &mut self.calls {
            columns.extend(call.accumulator.state(EmitTo::All)?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
