//! ROLLUP, CUBE and GROUPING SETS: rows are aggregated once by all keys, and the states are repeated for each set.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::aggregates::{
    AggregateExec, AggregateMode, PhysicalGroupBy, evaluate_group_by,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, TryStreamExt as _, stream};

/// `partial` with one set of all its keys.
pub(super) fn by_all_keys(partial: &AggregateExec) -> DfResult<AggregateExec> {
    AggregateExec::try_new(
        AggregateMode::Partial,
        PhysicalGroupBy::new_single(partial.group_expr().expr().to_vec()),
        partial.aggr_expr().to_vec(),
        partial.filter_expr().to_vec(),
        Arc::clone(partial.input()),
        partial.input_schema(),
    )
}

/// Turns the `states` of [`by_all_keys`] into those of `partial`.
pub(super) fn repeated(
    partial: &AggregateExec,
    states: SendableRecordBatchStream,
) -> SendableRecordBatchStream {
    let (sets, schema) = (partial.group_expr(), partial.schema());
    let keys = PhysicalGroupBy::new_single(sets.expr().to_vec()).as_final().expr().to_vec();
    let count = keys.len();
    let sets = PhysicalGroupBy::new(keys, sets.null_expr().to_vec(), sets.groups().to_vec(), true);
    let batches = states.map(move |states| {
        let (states, schema) = (states?, Arc::clone(&schema));
        let keys = evaluate_group_by(&sets, &states)?;
        let batch = move |mut columns: Vec<ArrayRef>| -> DfResult<RecordBatch> {
            columns.extend(states.columns().iter().skip(count).cloned());
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        };
        DfResult::<_>::Ok(stream::iter(keys).map(batch))
    });
    Box::pin(RecordBatchStreamAdapter::new(partial.schema(), batches.try_flatten()))
}
