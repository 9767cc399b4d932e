//! Aggregates that vnodes answer without their rows, over all rows or by tags and name: COUNT, SUM, AVG, MIN, MAX, FIRST, LAST
//! and LAST_ROW of plain columns from sums of blocks, LAST and LAST_ROW of anything from the latest rows of each table. A
//! vnode gives the rows that it has nothing better for, and the rest in short; all become states of the same partial
//! aggregation, which the final one cannot tell apart.

mod latest;
mod state;

use std::fmt;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::SchemaRef;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::operator::fair::Turn;
use crate::operator::once::Once;
use crate::operator::partial::{in_place_of, is_made_of, reads_all};
use crate::operator::runs::RunAggregate;
use crate::operator::scan::VnodeScan;
use crate::source::{ScanColumn, Summand, Summary, SummedBlocks};

use latest::Latest;
use state::State;

/// Has vnodes sum up what they can.
#[derive(Debug)]
pub(crate) struct SumBlocks;

impl PhysicalOptimizerRule for SumBlocks {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let summed = match node.downcast_ref::<AggregateExec>() {
                Some(aggregate) => summed(aggregate)?,
                None => None,
            };
            Ok(summed.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        "SumBlocks"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The aggregation over summed blocks, where all of it can be had from them.
fn summed(aggregate: &AggregateExec) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    // Blocks come behind all rows, so in no order.
    let scan = aggregate.input().downcast_ref::<VnodeScan>();
    let Some(scan) = scan.filter(|scan| scan.can_sum() && reads_all(aggregate)) else { return Ok(None) };
    let keys: Vec<Arc<dyn PhysicalExpr>> =
        aggregate.group_expr().expr().iter().map(|(expr, _)| Arc::clone(expr)).collect();
    let columns = scan.columns();
    if !keys.iter().all(|key| is_label(key, columns)) {
        return Ok(None);
    }
    let schema = scan.schema();
    let states: Option<Vec<Vec<State>>> =
        aggregate.aggr_expr().iter().map(|call| State::of(call, columns, &schema)).collect();
    let states = states.map(|states| states.into_iter().flatten().collect());
    let latest = Latest::of(aggregate.aggr_expr(), columns);
    if states.is_none() && latest.is_none() {
        return Ok(None);
    }
    let inner = over(aggregate, Arc::clone(aggregate.input()))?;
    in_place_of(aggregate, Arc::new(SummedAggregate { inner: Arc::new(inner), keys, states, latest }))
}

/// The partial aggregation of the same calls over `input`.
pub(super) fn over(aggregate: &AggregateExec, input: Arc<dyn ExecutionPlan>) -> DfResult<AggregateExec> {
    AggregateExec::try_new(
        AggregateMode::Partial,
        aggregate.group_expr().clone(),
        aggregate.aggr_expr().to_vec(),
        aggregate.filter_expr().to_vec(),
        input,
        aggregate.input_schema(),
    )
}

/// The same aggregation over rows of the same kind and order: what follows from these is not worked out anew.
pub(super) fn fed(aggregate: &AggregateExec, input: Arc<dyn ExecutionPlan>) -> DfResult<AggregateExec> {
    let keep = ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep);
    let fed = Arc::new(aggregate.clone()).replace_children(vec![input], keep)?;
    let Some(fed) = fed.downcast_ref::<AggregateExec>() else { return internal_err!("another node") };
    Ok(fed.clone())
}

/// A partial aggregation over another input: fed with it where `options` say that it is of the same kind, else made anew.
pub(super) fn with_input(
    aggregate: &AggregateExec,
    input: Arc<dyn ExecutionPlan>,
    options: ReplaceChildrenOptions,
) -> DfResult<AggregateExec> {
    match options.children_properties {
        ChildrenPropertiesMode::Keep => fed(aggregate, input),
        ChildrenPropertiesMode::Recompute => over(aggregate, input),
    }
}

/// Whether all rows of a table have one value of it.
fn is_label(expr: &Arc<dyn PhysicalExpr>, columns: &[ScanColumn]) -> bool {
    is_made_of(expr, &|part| {
        let column = part.downcast_ref::<Column>()?;
        Some(columns.get(column.index()).is_some_and(|c| !matches!(c, ScanColumn::Column(_))))
    })
}

/// A partial aggregation of which vnodes do a part.
#[derive(Debug)]
struct SummedAggregate {
    /// The same without them, over the scan.
    inner: Arc<AggregateExec>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// Out of sums of blocks, if they can be had of them.
    states: Option<Vec<State>>,
    /// If the latest rows are enough.
    latest: Option<Latest>,
}

/// The scan that an aggregation reads; turns may lie between them.
fn scan_below(input: &Arc<dyn ExecutionPlan>) -> Option<&VnodeScan> {
    Turn::below(input).downcast_ref()
}

impl SummedAggregate {
    fn summary(&self) -> Summary {
        let summands = self.states.as_ref().map(|states| summands(states));
        Summary { summands, latest: self.latest.as_ref().map(Latest::choices) }
    }
}

/// What the vnodes have to know of blocks.
fn summands(states: &[State]) -> Vec<Summand> {
    let mut summands: Vec<Summand> = Vec::new();
    for wanted in states.iter().filter_map(|state| state.wanted.summand()) {
        match summands.iter_mut().find(|summand| summand.column == wanted.column) {
            Some(summand) => summand.in_every_row |= wanted.in_every_row,
            None => summands.push(wanted),
        }
    }
    summands
}

/// Keys and states of blocks as the partial aggregation has them.
fn states_of(
    schema: &SchemaRef,
    blocks: &SummedBlocks,
    keys: &[Arc<dyn PhysicalExpr>],
    states: &[State],
    summands: &[Summand],
) -> DfResult<RecordBatch> {
    let rows = blocks.rows.len();
    let mut columns: Vec<ArrayRef> = Vec::with_capacity(schema.fields().len());
    for key in keys {
        columns.push(key.evaluate(&blocks.labels)?.into_array(rows)?);
    }
    for state in states {
        columns.push(state.array(blocks, summands)?);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

impl DisplayAs for SummedAggregate {
    fn fmt_as(&self, t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = if self.states.is_some() { "SummedBlocks" } else { "LatestRows" };
        write!(f, "{from}: ")?;
        self.inner.fmt_as(t, f)
    }
}

impl ExecutionPlan for SummedAggregate {
    fn name(&self) -> &str {
        "SummedAggregate"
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
        children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.into_iter().next() else {
            return internal_err!("an aggregation without an input");
        };
        let is_scan = scan_below(&input).is_some();
        let inner = Arc::new(with_input(&self.inner, input, options)?);
        // With another input than a scan it is the aggregation that it was.
        if !is_scan {
            return Ok(inner);
        }
        let (keys, states, latest) = (self.keys.clone(), self.states.clone(), self.latest.clone());
        Ok(Arc::new(Self { inner, keys, states, latest }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let Some(scan) = scan_below(self.inner.input()) else {
            return internal_err!("sums of something that is no scan");
        };
        let summary = self.summary();
        let Some(scanned) = scan.execute_summed(partition, &summary, &context)? else {
            return self.inner.execute(partition, context);
        };
        let rows = Turn::over(Once::plan(scanned.rows)?);
        let partial = RunAggregate::where_possible(fed(&self.inner, rows)?).execute(0, context)?;
        let schema = partial.schema();
        let (keys, states, latest) = (self.keys.clone(), self.states.clone(), self.latest.clone());
        let target = Arc::clone(&schema);
        // The partial aggregation has come to its end, and the scan with it: by then all else is there.
        let summed = futures::stream::once(async move {
            let blocks = std::mem::take(&mut *scanned.blocks.lock());
            let (states, summands) = (states.unwrap_or_default(), summary.summands.unwrap_or_default());
            let of_blocks = blocks.iter().map(|some| states_of(&target, some, &keys, &states, &summands));
            let rows = std::mem::take(&mut *scanned.latest.lock());
            let of_rows =
                latest.iter().flat_map(|latest| rows.iter().map(|some| latest.states(&target, some, &keys)));
            let batches: Vec<DfResult<RecordBatch>> = of_blocks.chain(of_rows).collect();
            Ok::<_, datafusion::common::DataFusionError>(futures::stream::iter(batches))
        })
        .try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, partial.chain(summed))))
    }
}
