//! Aggregations whose keys change seldom. Rows of a scan come table by table and there in order of time, so tags, name and
//! window of a row are mostly those of the row before it: a group is looked up once a run of equal keys, not once a row.

mod fold;

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, UInt32Array, make_array};
use arrow::compute::{partition, take_record_batch};
use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::{StreamExt as _, TryStreamExt as _};
use model::ColumnId;

use crate::function::native;
use crate::memory::{QueryMemory, Reservation};
use crate::operator::partial::{in_place_of, is_made_of, reads_all};
use crate::operator::scan::VnodeScan;
use crate::operator::sums::{over, with_input};
use crate::source::ScanColumn;

use fold::Fold;

/// Runs of so many rows, in the mean, are added up one by one; of shorter ones the rows are.
const RUN_ROWS_MIN: usize = 16;

/// Looks groups up by runs where their keys come in runs.
#[derive(Debug)]
pub(crate) struct GroupRuns;

impl PhysicalOptimizerRule for GroupRuns {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let runs = match node.downcast_ref::<AggregateExec>() {
                Some(aggregate)
                    if reads_all(aggregate) && has_runs(aggregate) && steps_of(aggregate).is_some() =>
                {
                    let partial = over(aggregate, Arc::clone(aggregate.input()))?;
                    in_place_of(aggregate, RunAggregate::where_possible(partial))?
                }
                _ => None,
            };
            Ok(runs.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        "GroupRuns"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether all keys are tags, names and windows of a scan's rows.
fn has_runs(aggregate: &AggregateExec) -> bool {
    let Some(columns) = scanned(aggregate.input()) else { return false };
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
    aggregate.group_expr().expr().iter().all(|(key, _)| is_made_of(key, &is_steady))
}

/// Whether an expression gives the same for many times that follow each other.
fn is_window(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| native::is_monotonic(call.fun()))
}

/// What ends a run. `None` where nothing does, or a call cannot take rows of many groups at once.
fn steps_of(aggregate: &AggregateExec) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let mut steps = Vec::new();
    aggregate.group_expr().expr().iter().for_each(|(key, _)| add_steps(key, &mut steps));
    let calls = aggregate.aggr_expr();
    let can = calls.iter().all(|call| call.groups_accumulator_supported() && call.order_bys().is_empty());
    (can && !steps.is_empty()).then_some(steps)
}

/// The parts of a key with which alone it changes.
fn add_steps(key: &Arc<dyn PhysicalExpr>, steps: &mut Vec<Arc<dyn PhysicalExpr>>) {
    if !key.is::<Column>() && !is_window(key) {
        key.children().into_iter().for_each(|part| add_steps(part, steps));
    } else if !steps.contains(key) {
        steps.push(Arc::clone(key));
    }
}

/// Which column of a scan each column of a plan is; `None` where its rows are not those of one scan in their order.
pub(super) fn scanned(plan: &Arc<dyn ExecutionPlan>) -> Option<Vec<Option<ScanColumn>>> {
    if let Some(scan) = plan.downcast_ref::<VnodeScan>() {
        return scan.gives_rows().then(|| scan.columns().iter().copied().map(Some).collect());
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let columns = scanned(filter.input())?;
        return Some(match filter.projection() {
            Some(kept) => kept.iter().map(|at| columns.get(*at).copied().flatten()).collect(),
            None => columns,
        });
    }
    let projection = plan.downcast_ref::<ProjectionExec>()?;
    let columns = scanned(projection.input())?;
    let column = |expr: &Arc<dyn PhysicalExpr>| *columns.get(expr.downcast_ref::<Column>()?.index())?;
    Some(projection.expr().iter().map(|projected| column(&projected.expr)).collect())
}

/// A partial aggregation that looks groups up by runs.
#[derive(Debug)]
pub(super) struct RunAggregate {
    inner: AggregateExec,
    /// A run ends where one of these changes.
    steps: Vec<Arc<dyn PhysicalExpr>>,
    metrics: ExecutionPlanMetricsSet,
}

impl RunAggregate {
    /// `inner`, a partial aggregation, by runs if it can be.
    pub(super) fn where_possible(inner: AggregateExec) -> Arc<dyn ExecutionPlan> {
        match steps_of(&inner) {
            Some(steps) => Arc::new(Self { inner, steps, metrics: ExecutionPlanMetricsSet::new() }),
            None => Arc::new(inner),
        }
    }
}

impl DisplayAs for RunAggregate {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ByRuns: ")?;
        self.inner.fmt_as(t, f)
    }
}

impl ExecutionPlan for RunAggregate {
    fn name(&self) -> &str {
        "RunAggregate"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.inner.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![self.inner.input()]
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
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("an aggregation has one input") };
        let (inner, steps) = (with_input(&self.inner, input, options)?, self.steps.clone());
        Ok(Arc::new(Self { inner, steps, metrics: ExecutionPlanMetricsSet::new() }))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let groups = Groups::new(&self.inner, self.steps.clone(), &context)?;
        let batch_rows = context.session_config().batch_size().max(1);
        let input = self.inner.input().execute(partition, context)?;
        let baseline = BaselineMetrics::new(&self.metrics, partition);
        let states = futures::stream::try_unfold(Some((input, groups)), |state| async move {
            let Some((mut input, mut groups)) = state else { return Ok::<_, DataFusionError>(None) };
            while let Some(batch) = input.next().await {
                groups.add(&batch?)?;
                // States of one group may come more than once, so what does not fit goes on to where it can be spilled.
                if !groups.fit() {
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
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.try_flatten())))
    }
}

/// Groups in the making.
struct Groups {
    schema: SchemaRef,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    steps: Vec<Arc<dyn PhysicalExpr>>,
    calls: Vec<Call>,
    values: Box<dyn GroupValues>,
    /// The group of each run of a batch, and of each of its rows.
    of_runs: Vec<usize>,
    of_rows: Vec<usize>,
    held: Reservation,
}

struct Call {
    args: Vec<Arc<dyn PhysicalExpr>>,
    accumulator: Box<dyn GroupsAccumulator>,
    fold: Option<Fold>,
}

impl Groups {
    fn new(
        aggregate: &AggregateExec,
        steps: Vec<Arc<dyn PhysicalExpr>>,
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
            steps,
            calls: calls.collect::<DfResult<_>>()?,
            values: new_group_values(key_schema, &GroupOrdering::None)?,
            of_runs: Vec::new(),
            of_rows: Vec::new(),
            // Counted as DataFusion's own, which hold as much.
            held: QueryMemory::of(context).reservation("AggregateByRuns"),
        })
    }

    fn add(&mut self, batch: &RecordBatch) -> DfResult<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let steps = evaluated(&self.steps, batch)?;
        let runs = partition(&steps.iter().map(compared).collect::<Vec<_>>())?.ranges();
        let firsts: UInt32Array = runs.iter().map(|run| u32::try_from(run.start).ok()).collect();
        let keys = evaluated(&self.keys, &take_record_batch(batch, &firsts)?)?;
        self.values.intern(&keys, &mut self.of_runs)?;
        self.of_rows.clear();
        for (run, group) in runs.iter().zip(&self.of_runs) {
            self.of_rows.resize(run.end, *group);
        }
        let are_long = batch.num_rows() >= RUN_ROWS_MIN * runs.len();
        for call in &mut self.calls {
            let args = evaluated(&call.args, batch)?;
            let states = call.fold.filter(|_| are_long).and_then(|fold| fold.states(&args, &runs));
            match states {
                Some(states) => {
                    call.accumulator.merge_batch(&states, &self.of_runs, self.values.len())?;
                }
                None => call.accumulator.update_batch(&args, &self.of_rows, None, self.values.len())?,
            }
        }
        Ok(())
    }

    /// Whether there is room for what they hold.
    fn fit(&self) -> bool {
        let calls: usize = self.calls.iter().map(|call| call.accumulator.size()).sum();
        self.held.resize(self.values.size() + calls).is_ok()
    }

    /// The state of every group; none is left.
    fn states(&mut self) -> DfResult<RecordBatch> {
        if self.values.is_empty() {
            return Ok(RecordBatch::new_empty(Arc::clone(&self.schema)));
        }
        let mut columns = self.values.emit(EmitTo::All)?;
        for call in &mut self.calls {
            columns.extend(call.accumulator.state(EmitTo::All)?);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}

fn evaluated(exprs: &[Arc<dyn PhysicalExpr>], batch: &RecordBatch) -> DfResult<Vec<ArrayRef>> {
    exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(batch.num_rows())).collect()
}

/// What tells runs apart: of a dictionary the place in it, which is quicker to compare than text. Where two places
/// hold one text, a run is two.
fn compared(key: &ArrayRef) -> ArrayRef {
    key.as_any_dictionary_opt().map_or_else(|| Arc::clone(key), |names| make_array(names.keys().to_data()))
}
