//! Opens the input of an aggregation, with text columns and tags as dictionaries if it is a scan or a lookup join.
//!
//! This happens at execution, so the plan, its cache entry and its fragments keep the plain types.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::compute::filter_record_batch;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{Schema, SchemaRef};
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_boolean_array;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::codes::ROWS_MAX;
use super::dictionary_expr::InputColumns;
use super::lookup_join::LookupJoinExec;
use crate::function::conversion::{self, Target};
use crate::function::{Compiled, Evaluator};
use crate::operator::cooperative::YieldExec;
use crate::operator::node::Batches;
use crate::operator::scan::VnodeScan;
use crate::operator::steps::StepsExec;

/// The most bytes that the dictionaries of a batch may take once they are decoded.
const DECODED_BYTES_MAX: usize = 4 << 20;

pub(super) type Input = (Batches, InputColumns);

/// The batches of `plan`, each with at most [`ROWS_MAX`] rows.
pub(super) fn open(
    plan: &Arc<dyn ExecutionPlan>,
    partition: usize,
    context: &Arc<TaskContext>,
) -> DfResult<Input> {
    if let Some(input) = with_dictionaries(plan, partition, context)? {
        return Ok(input);
    }
    let batches = sliced(plan.execute(partition, Arc::clone(context))?.boxed(), |_| ROWS_MAX);
    Ok((batches, InputColumns { planned: plan.schema(), actual: plan.schema() }))
}

/// As [`open`] for a `plan` of one partition, which may be a merge of several in no order.
pub(super) fn open_encoded(plan: &Arc<dyn ExecutionPlan>, context: &Arc<TaskContext>) -> DfResult<Batches> {
    open_each(plan, context, &|(batches, _)| Ok(batches))
}

/// As [`open_encoded`], and applies `transform` to each partition before they are merged.
pub(super) fn open_each(
    plan: &Arc<dyn ExecutionPlan>,
    context: &Arc<TaskContext>,
    transform: &dyn Fn(Input) -> DfResult<Batches>,
) -> DfResult<Batches> {
    let merge = YieldExec::below(plan).downcast_ref::<CoalescePartitionsExec>();
    let Some(input) = merge.filter(|merge| merge.fetch().is_none()).map(CoalescePartitionsExec::input) else {
        return transform(open(plan, 0, context)?);
    };
    let partitions = input.properties().partitioning.partition_count();
    let mut merged = RecordBatchReceiverStreamBuilder::new(plan.schema(), partitions.max(1));
    for partition in 0..partitions {
        let (mut batches, sender) = (transform(open(input, partition, context)?)?, merged.tx());
        merged.spawn(async move {
            while let Some(batch) = batches.try_next().await? {
                if sender.send(Ok(batch)).await.is_err() {
                    break;
                }
            }
            Ok(())
        });
    }
    Ok(merged.build().boxed())
}

/// The batches of a scan that has dictionaries in place of some `planned` columns.
pub(super) fn of_scan(planned: SchemaRef, batches: SendableRecordBatchStream) -> Input {
    let columns = InputColumns { planned, actual: batches.schema() };
    let mut widths = Widths(vec![None; columns.actual.fields().len()]);
    (sliced(batches.boxed(), move |batch| widths.rows_max(batch)), columns)
}

/// `None` unless `plan` only filters and projects a scan that has text or tags, or a lookup join, and appends steps to it.
fn with_dictionaries(
    plan: &Arc<dyn ExecutionPlan>,
    partition: usize,
    context: &Arc<TaskContext>,
) -> DfResult<Option<Input>> {
    let plan = YieldExec::below(plan);
    if let Some(scan) = plan.downcast_ref::<VnodeScan>().and_then(VnodeScan::with_dictionaries) {
        let batches = YieldExec::over(Arc::new(scan)).execute(partition, Arc::clone(context))?;
        return Ok(Some(of_scan(plan.schema(), batches)));
    }
    if let Some(join) = plan.downcast_ref::<LookupJoinExec>() {
        return join.open(partition, context).map(Some);
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>().filter(|_| plan.fetch().is_none()) {
        let input = with_dictionaries(filter.input(), partition, context)?;
        return input.map(|input| filtered(filter, input)).transpose();
    }
    if let Some(steps) = plan.downcast_ref::<StepsExec>() {
        let steps = steps.pinned(partition)?;
        let Some((batches, columns)) = with_dictionaries(steps.input(), partition, context)? else {
            return Ok(None);
        };
        let (batches, actual) = steps.apply_to(batches, &columns.actual, partition, context)?;
        return Ok(Some((batches, InputColumns { planned: plan.schema(), actual })));
    }
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else { return Ok(None) };
    let input = with_dictionaries(projection.input(), partition, context)?;
    input.map(|input| projected(projection, input)).transpose()
}

fn filtered(filter: &FilterExec, (batches, columns): Input) -> DfResult<Input> {
    let predicate = Evaluator::new([columns.adapt(filter.predicate())?]);
    let all = || (0..columns.actual.fields().len()).collect();
    let kept: Vec<usize> = filter.projection().as_ref().map_or_else(all, |kept| kept.to_vec());
    let actual = Arc::new(columns.actual.project(&kept)?);
    let batches = batches.map(move |batch| {
        let batch = batch?;
        let passing = predicate.evaluate_one(&batch)?;
        Ok(filter_record_batch(&batch.project(&kept)?, as_boolean_array(&passing)?)?)
    });
    Ok((batches.boxed(), InputColumns { planned: filter.schema(), actual }))
}

fn projected(projection: &ProjectionExec, (batches, columns): Input) -> DfResult<Input> {
    let (planned, mut exprs, mut fields) = (projection.schema(), Vec::new(), Vec::new());
    for (projected, field) in projection.expr().iter().zip(planned.fields()) {
        let expr = hidden_column(&projected.expr).unwrap_or(&projected.expr);
        let is_column = expr.is::<Column>();
        let data_type = if is_column { expr.data_type(&columns.actual)? } else { field.data_type().clone() };
        exprs.push(if is_column { Arc::clone(expr) } else { columns.adapt(expr)? });
        fields.push(field.as_ref().clone().with_data_type(data_type));
    }
    let (evaluator, actual) = (Evaluator::new(exprs), Arc::new(Schema::new(fields)));
    let schema = Arc::clone(&actual);
    let batches = batches.try_filter(|batch| std::future::ready(batch.num_rows() > 0)).map(move |batch| {
        let batch = batch?;
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&schema), evaluator.evaluate(&batch)?, &options)?)
    });
    Ok((batches.boxed(), InputColumns { planned, actual }))
}

/// The column that `expr` only hides from the optimizer, as the projection above an outer join does.
fn hidden_column(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    let call = Compiled::source(expr).unwrap_or(expr).downcast_ref::<ScalarFunctionExpr>()?;
    let (value, others) = call.args().split_first()?;
    let is_opaque = conversion::of_udf(call.fun())?.target == Target::Opaque;
    (is_opaque && value.is::<Column>() && others.iter().all(|other| other.children().is_empty()))
        .then_some(value)
}

fn sliced(batches: Batches, mut rows_max: impl FnMut(&RecordBatch) -> usize + Send + 'static) -> Batches {
    let parts = batches.map_ok(move |batch| {
        let (rows, step) = (batch.num_rows(), rows_max(&batch));
        let part = move |start| {
            if rows <= step { batch.clone() } else { batch.slice(start, step.min(rows - start)) }
        };
        stream::iter((0..rows).step_by(step).map(part).map(Ok))
    });
    parts.try_flatten().boxed()
}

/// The latest dictionary of each column, and the length of its longest entry.
struct Widths(Vec<Option<(ArrayRef, usize)>>);

impl Widths {
    fn rows_max(&mut self, batch: &RecordBatch) -> usize {
        let mut row_bytes = 1;
        for (column, known) in batch.columns().iter().zip(&mut self.0) {
            let Some(values) = column.as_any_dictionary_opt().map(|column| column.values()) else { continue };
            known.take_if(|(earlier, _)| !Arc::ptr_eq(earlier, values));
            row_bytes += known.get_or_insert_with(|| (Arc::clone(values), longest(values))).1;
        }
        (DECODED_BYTES_MAX / row_bytes).clamp(1, ROWS_MAX)
    }
}

fn longest(values: &dyn Array) -> usize {
    let texts = values.as_string_opt::<i32>().map(|texts| texts.offsets());
    let offsets = texts.or_else(|| values.as_binary_opt::<i32>().map(|bytes| bytes.offsets()));
    offsets.and_then(|offsets| offsets.lengths().max()).unwrap_or(0)
}
