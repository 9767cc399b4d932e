//! Builds the output batches of a merge join from pairs of rows.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, Int64Array, UInt64Array, new_null_array};
use arrow::compute::{filter_record_batch, interleave, take_arrays};
use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_boolean_array;
use datafusion::physical_plan::PhysicalExpr;

use super::window::Window;
use crate::error::Invariant as _;

/// The position of the row of NULLs, which precedes the batches of the window.
const NO_MATCH: (usize, usize) = (0, 0);

/// Collects pairs of rows.
pub(super) struct Output {
    schema: SchemaRef,
    residual: Option<Arc<dyn PhysicalExpr>>,
    rows_max: usize,
    driving: Vec<u64>,
    other: Vec<(usize, usize)>,
    rows_written: u64,
    /// The number of the last driving row that passed `residual`.
    last_passed: Option<i64>,
}

impl Output {
    pub(super) fn new(schema: SchemaRef, residual: Option<Arc<dyn PhysicalExpr>>, rows_max: usize) -> Self {
        let rows_max = rows_max.max(1);
        Self {
            schema,
            residual,
            rows_max,
            driving: Vec::new(),
            other: Vec::new(),
            rows_written: 0,
            last_passed: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.driving.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.driving.len() >= self.rows_max
    }

    /// The number of pairs until it is full.
    pub(super) fn room(&self) -> usize {
        self.rows_max.saturating_sub(self.driving.len())
    }

    /// Pairs a row of the driving batch with a position in the window, or with NULLs.
    #[inline]
    pub(super) fn push(&mut self, driving: usize, other: Option<(usize, usize)>) {
        self.driving.push(driving as u64);
        self.other.push(other.map_or(NO_MATCH, |(batch, row)| (batch + 1, row)));
    }

    /// Turns the collected pairs into a batch. `rows_before` driving rows precede `driving`.
    pub(super) fn flush(
        &mut self,
        driving: &RecordBatch,
        rows_before: usize,
        window: &Window,
    ) -> DfResult<RecordBatch> {
        let rows =
            UInt64Array::from(std::mem::replace(&mut self.driving, Vec::with_capacity(self.other.len())));
        let mut columns = select(driving, &rows)?;
        let fields = self.schema.fields().iter().take(self.schema.fields().len().saturating_sub(2));
        // A row of NULLs makes the copy check every value for NULL.
        let null_rows = usize::from(self.other.contains(&NO_MATCH));
        for (index, field) in fields.skip(driving.num_columns()).enumerate() {
            let null = new_null_array(field.data_type(), null_rows);
            let held: Option<Vec<&ArrayRef>> =
                window.batches().map(|batch| batch.columns().get(index)).collect();
            let held = held.invariant("a batch of the other input has all columns")?;
            let sources: Vec<&dyn Array> = [&null].into_iter().chain(held).map(AsRef::as_ref).collect();
            columns.push(interleave(&sources, &self.other)?);
        }
        self.other.clear();
        let driving_rows: Int64Array = rows.unary(|row| (rows_before as u64 + row).cast_signed());
        let written = self.rows_written..self.rows_written + rows.len() as u64;
        self.rows_written = written.end;
        let output_rows = Int64Array::from_iter_values(written.map(u64::cast_signed));
        columns.extend([Arc::new(driving_rows.clone()) as ArrayRef, Arc::new(output_rows)]);
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), columns)?;
        self.first_passing(batch, &driving_rows)
    }

    /// Keeps for each driving row the first pair that satisfies the residual condition, if the join has one.
    fn first_passing(&mut self, batch: RecordBatch, driving_rows: &Int64Array) -> DfResult<RecordBatch> {
        let Some(residual) = &self.residual else { return Ok(batch) };
        let passes = residual.evaluate(&batch)?.into_array(batch.num_rows())?;
        let pairs = as_boolean_array(&passes)?.iter().zip(driving_rows.values());
        let is_first =
            pairs.map(|(passes, &row)| passes == Some(true) && self.last_passed.replace(row) != Some(row));
        Ok(filter_record_batch(&batch, &BooleanArray::from(is_first.collect::<Vec<_>>()))?)
    }
}

/// The `rows` of `batch`. If each row has one match, they are consecutive and need no copy.
fn select(batch: &RecordBatch, rows: &UInt64Array) -> DfResult<Vec<ArrayRef>> {
    let first = rows.values().first().and_then(|first| usize::try_from(*first).ok());
    let is_consecutive = rows.values().is_sorted_by(|row, next| row + 1 == *next);
    match first.filter(|_| is_consecutive) {
        Some(first) => Ok(batch.columns().iter().map(|column| column.slice(first, rows.len())).collect()),
        None => Ok(take_arrays(batch.columns(), rows, None)?),
    }
}
