//! Reads an input of a merge join and evaluates its keys and times.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, UInt64Array};
use arrow::buffer::{NullBuffer, ScalarBuffer};
use arrow::compute::{cast, take_arrays};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow::row::{Row, RowConverter, Rows, SortField};
use arrow_schema::{DataType as Arrow, Schema};
use datafusion::common::Result as DfResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::PhysicalExpr;
use futures::TryStreamExt as _;

use crate::operator::partition::equal_ranges;

/// Encodes keys so that they compare in the sort order of the inputs. `None` without keys.
pub(super) fn key_converter(
    keys: &[Arc<dyn PhysicalExpr>],
    schema: &Schema,
) -> DfResult<Option<RowConverter>> {
    if keys.is_empty() {
        return Ok(None);
    }
    let fields = keys.iter().map(|key| key.data_type(schema).map(SortField::new)).collect::<DfResult<_>>()?;
    Ok(Some(RowConverter::new(fields)?))
}

/// A sorted input.
pub(super) struct Input {
    pub(super) stream: SendableRecordBatchStream,
    pub(super) keys: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) time: Arc<dyn PhysicalExpr>,
}

impl Input {
    pub(super) async fn next(&mut self, converter: Option<&RowConverter>) -> DfResult<Option<Cursor>> {
        let Some(batch) = self.stream.try_next().await? else { return Ok(None) };
        let evaluate = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(&batch)?.into_array(batch.num_rows());
        let keys = self.keys.iter().map(evaluate).collect::<DfResult<Vec<_>>>()?;
        let times = cast(&evaluate(&self.time)?, &Arrow::Int64)?;
        let nulls = keys.iter().fold(times.logical_nulls(), |all, key| {
            NullBuffer::union(all.as_ref(), key.logical_nulls().as_ref())
        });
        let keys = converter.map(|converter| KeyRuns::of(&keys, converter)).transpose()?;
        let times = times.as_primitive::<Int64Type>().values().clone();
        Ok(Some(Cursor { batch, keys, times, nulls, row: 0 }))
    }
}

/// The runs of equal keys in a batch.
struct KeyRuns {
    /// One for each run.
    keys: Rows,
    /// The row after each run.
    ends: Vec<usize>,
    /// The run that was looked up last.
    current: usize,
}

impl KeyRuns {
    fn of(keys: &[ArrayRef], converter: &RowConverter) -> DfResult<Self> {
        let ranges = equal_ranges(keys)?;
        let firsts = UInt64Array::from_iter_values(ranges.iter().map(|range| range.start as u64));
        let keys = converter.convert_columns(&take_arrays(keys, &firsts, None)?)?;
        Ok(Self { keys, ends: ranges.iter().map(|range| range.end).collect(), current: 0 })
    }
}

/// A position in a batch. It only moves forward.
pub(super) struct Cursor {
    pub(super) batch: RecordBatch,
    keys: Option<KeyRuns>,
    times: ScalarBuffer<i64>,
    nulls: Option<NullBuffer>,
    pub(super) row: usize,
}

impl Cursor {
    /// The time of the current row. `None` at the end of the batch.
    pub(super) fn time(&self) -> Option<i64> {
        self.times.get(self.row).copied()
    }

    /// The keys of the current row, if the join has keys, and the next row of the batch with other keys. `None` at the
    /// end of the batch.
    pub(super) fn run(&mut self) -> Option<(Option<Row<'_>>, usize)> {
        let Some(runs) = &mut self.keys else {
            return (self.row < self.times.len()).then_some((None, self.times.len()));
        };
        while *runs.ends.get(runs.current)? <= self.row {
            runs.current += 1;
        }
        Some((Some(runs.keys.row(runs.current)), *runs.ends.get(runs.current)?))
    }

    /// The times from the current row up to `end`. Empty if that row is not before `end`, or the batch has a NULL
    /// time or key.
    pub(super) fn times_before(&self, end: usize) -> &[i64] {
        let has_nulls = self.nulls.as_ref().is_some_and(|nulls| nulls.null_count() > 0);
        if has_nulls || end <= self.row {
            return &[];
        }
        &self.times[self.row..end]
    }

    /// Whether the time or a key of the current row is NULL.
    pub(super) fn has_null(&self) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(self.row))
    }
}
