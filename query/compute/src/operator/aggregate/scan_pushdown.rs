//! Aggregate pushdown into vnode scans, for queries grouped by tags, by table name or not at all.
//!
//! Block sums answer COUNT, SUM, AVG, MIN, MAX, FIRST, LAST and LAST_ROW of plain columns. The last cache answers
//! LAST and LAST_ROW. The vnode returns the remaining rows as usual, and all three become partial aggregation states.

use std::sync::Arc;

use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{Schema, SchemaRef};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use futures::{StreamExt as _, TryStreamExt as _};

use super::block_sums::State;
use super::exec::{Strategy, StrategyExec, evaluate_all};
use super::latest_rows::Latest;
use super::lineage::is_constant_per_table;
use super::rewrite::{AggregateRule, Replacement, reads_unordered_rows, replace_partial_stage};
use super::run_length::{decoded, states_of_rows};
use crate::error::ensure;
use crate::operator::cooperative::YieldExec;
use crate::operator::scan::VnodeScan;
use crate::operator::stored_time::with_zones;
use crate::operator::stream_input::StreamInput;
use crate::source::{Summand, Summary, SummedBlocks};

/// Answers aggregates from the summaries that a vnode stores.
pub const PUSH_INTO_SCAN: AggregateRule = AggregateRule { name: "PushAggregateIntoScan", rewrite };

fn rewrite(aggregate: &AggregateExec) -> Replacement {
    // Block states are emitted after all rows, which loses the input order.
    let scan = aggregate.input().downcast_ref::<VnodeScan>();
    let Some(scan) = scan.filter(|scan| scan.can_sum() && reads_unordered_rows(aggregate)) else {
        return Ok(None);
    };
    let keys = aggregate.group_expr().input_exprs();
    let columns = scan.columns();
    if !keys.iter().all(|key| is_constant_per_table(key, columns)) {
        return Ok(None);
    }
    let schema = scan.schema();
    let states: Option<Vec<Vec<State>>> =
        aggregate.aggr_expr().iter().map(|call| State::of(call, columns, &schema)).collect();
    let states = states.map(|states| states.into_iter().flatten().collect());
    let latest = Latest::of(aggregate.aggr_expr(), columns)?;
    if states.is_none() && latest.is_none() {
        return Ok(None);
    }
    replace_partial_stage(aggregate, |partial| {
        StrategyExec::plan(partial, ScanPushdown { keys, states, latest })
    })
}

#[derive(Clone, Debug)]
pub(super) struct ScanPushdown {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// Set if block sums can answer every call.
    states: Option<Vec<State>>,
    /// Set if the latest rows can answer every call.
    latest: Option<Latest>,
}

/// The scan that `input` is, ignoring a yield node.
fn scan_below(input: &Arc<dyn ExecutionPlan>) -> Option<&VnodeScan> {
    YieldExec::below(input).downcast_ref()
}

impl ScanPushdown {
    fn summary(&self) -> Summary {
        let summands = self.states.as_ref().map(|states| summands(states));
        Summary { summands, latest: self.latest.as_ref().map(Latest::choices) }
    }
}

/// The columns whose block sums are needed.
fn summands(states: &[State]) -> Vec<Summand> {
    let mut summands: Vec<Summand> = Vec::new();
    for needed in states.iter().filter_map(State::summand) {
        match summands.iter_mut().find(|summand| summand.column == needed.column) {
            Some(summand) => {
                summand.in_every_row |= needed.in_every_row;
                summand.adds_signed = summand.adds_signed.or(needed.adds_signed);
            }
            None => summands.push(needed),
        }
    }
    summands
}

/// One row of partial aggregation output per block.
fn states_of(
    schema: &SchemaRef,
    blocks: &SummedBlocks,
    keys: &[Arc<dyn PhysicalExpr>],
    states: &[State],
    summands: &[Summand],
) -> DfResult<RecordBatch> {
    let rows = blocks.rows.len();
    let mut columns = evaluate_all(keys, &blocks.labels)?;
    for state in states {
        columns.push(state.array(blocks, summands)?);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

/// Decodes the dictionaries of `batch` that `planned` does not have.
fn with_plain_types(batch: &RecordBatch, planned: &Schema) -> DfResult<RecordBatch> {
    let mut columns = Vec::new();
    for (column, field) in batch.columns().iter().zip(planned.fields()) {
        let plain =
            if column.data_type() == field.data_type() { Arc::clone(column) } else { decoded(column)? };
        columns.push((field.name(), plain, true));
    }
    Ok(RecordBatch::try_from_iter_with_nullable(columns)?)
}

impl Strategy for ScanPushdown {
    fn name(&self) -> &'static str {
        if self.states.is_some() { "SummedBlocks" } else { "LatestRows" }
    }

    fn accepts(input: &Arc<dyn ExecutionPlan>) -> bool {
        scan_below(input).is_some()
    }

    fn execute(
        node: &StrategyExec<Self>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DfResult<SendableRecordBatchStream> {
        let Some(scan) = scan_below(node.aggregate.input()) else {
            return internal_err!("aggregate pushdown needs a vnode scan as input");
        };
        let summary = node.strategy.summary();
        let (planned, encoded) = (scan.schema(), scan.with_dictionaries());
        let Some(scanned) = encoded.as_ref().unwrap_or(scan).execute_summed(partition, &summary, &context)?
        else {
            return node.aggregate.execute(partition, context);
        };
        let rows = YieldExec::over(StreamInput::plan(scanned.rows)?).execute(0, Arc::clone(&context))?;
        let partial = states_of_rows(&node.aggregate, rows, context)?;
        let schema = partial.schema();
        let Self { keys, states, latest } = node.strategy.clone();
        let target = Arc::clone(&schema);
        // Polled after the row stream has ended, when blocks and latest rows are complete.
        let summed = futures::stream::once(async move {
            let mut blocks = std::mem::take(&mut *scanned.blocks.lock());
            let mut rows = std::mem::take(&mut *scanned.latest.lock());
            if encoded.is_some() {
                for some in &mut blocks {
                    some.labels = with_plain_types(&some.labels, &planned)?;
                }
                for some in &mut rows {
                    some.rows = with_plain_types(&some.rows, &planned)?;
                }
            }
            for some in &mut rows {
                some.rows = with_zones(some.rows.clone(), &planned)?;
            }
            ensure(states.is_some() || blocks.is_empty(), "a vnode returns block sums only on request")?;
            ensure(latest.is_some() || rows.is_empty(), "a vnode returns latest rows only on request")?;
            let (states, summands) = (states.unwrap_or_default(), summary.summands.unwrap_or_default());
            let of_blocks = blocks.iter().map(|some| states_of(&target, some, &keys, &states, &summands));
            let of_rows =
                latest.iter().flat_map(|latest| rows.iter().map(|some| latest.states(&target, some, &keys)));
            let batches: Vec<DfResult<RecordBatch>> = of_blocks.chain(of_rows).collect();
            Ok::<_, datafusion::common::DataFusionError>(futures::stream::iter(batches))
        })
        .try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, partial.chain(summed))))
    }
}
