//! Operators for the functions over a sequence of rows, such as DIFF, LAG and UNIQUE.
//!
//! Each reads rows that are sorted by partition and, within a partition, in the order of evaluation.

mod fold;
mod frame;
mod last_rows;
mod number;
mod shift;
mod steps;
mod unique;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use arrow_schema::{Field, Schema};
use datafusion::common::{Result as DfResult, ScalarValue, internal_datafusion_err};

use crate::operator::partition::{row_key, runs};

pub use fold::{EqualTimes, FoldCall, Folds};
pub use frame::{FrameAggregates, FrameCall};
pub use last_rows::LastRows;
pub use number::RowNumber;
pub use shift::Shift;
pub use unique::Unique;

/// Finds the partition boundaries in a stream of batches.
struct Partitions {
    keys: Vec<usize>,
    /// The keys of the last row seen.
    current: Option<Vec<ScalarValue>>,
}

/// The rows of one partition in one batch.
struct Segment {
    rows: Range<usize>,
    /// False if the partition began in an earlier batch.
    starts_partition: bool,
}

impl Partitions {
    fn new(keys: &[usize]) -> Self {
        Self { keys: keys.to_vec(), current: None }
    }

    fn split(&mut self, batch: &RecordBatch) -> DfResult<Vec<Segment>> {
        let Some(last) = batch.num_rows().checked_sub(1) else { return Ok(Vec::new()) };
        let previous = self.current.replace(row_key(batch, &self.keys, last)?);
        let continues = previous == Some(row_key(batch, &self.keys, 0)?);
        let segment = |(first, rows): (usize, usize)| Segment {
            rows: first..first + rows,
            starts_partition: first > 0 || !continues,
        };
        Ok(runs(batch, &self.keys)?.into_iter().map(segment).collect())
    }

    /// For each row, whether it is the first of its partition.
    fn starts(&mut self, batch: &RecordBatch) -> DfResult<Vec<bool>> {
        let mut starts = Vec::with_capacity(batch.num_rows());
        for segment in self.split(batch)? {
            starts.push(segment.starts_partition);
            starts.resize(segment.rows.end, false);
        }
        Ok(starts)
    }
}

fn column(batch: &RecordBatch, index: usize) -> DfResult<&ArrayRef> {
    batch.columns().get(index).ok_or_else(|| internal_datafusion_err!("missing column index={index}"))
}

/// `batch` with more columns. The operator node names them.
pub(super) fn append(batch: &RecordBatch, columns: Vec<ArrayRef>) -> DfResult<RecordBatch> {
    let columns: Vec<ArrayRef> = batch.columns().iter().cloned().chain(columns).collect();
    let fields: Vec<Field> = columns.iter().map(|c| Field::new("", c.data_type().clone(), true)).collect();
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?)
}
