//! Prepares query results for encoding.

use arrow::array::ArrayRef;
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use model::{Error, Result};
use query::plan::OutputColumn;

/// The arrays of `batch`, with dictionaries and views cast to the plain Arrow type of each column.
pub fn plain_arrays(columns: &[OutputColumn], batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    let arrays = batch.columns().iter().zip(columns);
    arrays
        .map(|(array, column)| {
            cast(array, &column.data_type.arrow(column.precision)).map_err(Error::internal)
        })
        .collect()
}
