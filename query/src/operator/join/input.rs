//! Reads an input of a merge join and evaluates its keys and times.

use std::sync::Arc;

use arrow::array::{Array as _, AsArray as _};
use arrow::buffer::{NullBuffer, ScalarBuffer};
use arrow::compute::cast;
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow::row::{Row, RowConverter, Rows, SortField};
use arrow_schema::{DataType as Arrow, Schema};
use datafusion::common::Result as DfResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::PhysicalExpr;
use futures::TryStreamExt as _;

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
        let keys = converter.map(|converter| converter.convert_columns(&keys)).transpose()?;
        let times = times.as_primitive::<Int64Type>().values().clone();
        Ok(Some(Cursor { batch, keys, times, nulls, row: 0 }))
    }
}

/// A position in a batch.
pub(super) struct Cursor {
    pub(super) batch: RecordBatch,
    keys: Option<Rows>,
    times: ScalarBuffer<i64>,
    nulls: Option<NullBuffer>,
    pub(super) row: usize,
}

impl Cursor {
    /// The time of the current row. `None` at the end of the batch.
    pub(super) fn time(&self) -> Option<i64> {
        self.times.get(self.row).copied()
    }

    /// The keys of the current row, which must exist. `None` for a join without keys.
    pub(super) fn key(&self) -> Option<Row<'_>> {
        self.keys.as_ref().map(|keys| keys.row(self.row))
    }

    /// Whether the time or a key of the current row is NULL.
    pub(super) fn has_null(&self) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(self.row))
    }
}
