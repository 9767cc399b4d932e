//! Sorts rows of many tables by time.

use std::collections::BTreeMap;

use arrow_array::{RecordBatch, UInt32Array};
use arrow_buffer::ScalarBuffer;
use arrow_schema::{ArrowError, SchemaRef};
use arrow_select::concat::concat_batches;
use arrow_select::interleave::interleave_record_batch;
use arrow_select::take::take_record_batch;
use model::invariant::{self, Invariant as _};
use model::{Error, Result};
use proto::size::rows_bytes;

use super::plan::{BATCH_BYTES, BATCH_ROWS};

/// Sorts batches by time. The sort is stable, so rows with equal timestamps stay in table order. `ticks` holds the
/// timestamps of each batch.
pub(crate) fn sort_by_time(
    schema: &SchemaRef,
    batches: &[RecordBatch],
    ticks: &[ScalarBuffer<i64>],
    batch_rows: usize,
) -> Result<Vec<RecordBatch>> {
    let ticks: Vec<i64> = ticks.iter().flat_map(|ticks| ticks.iter().copied()).collect();
    let all_rows: usize = batches.iter().map(RecordBatch::num_rows).sum();
    invariant::ensure(ticks.len() == all_rows, "each row has a timestamp")?;
    let rows = u32::try_from(ticks.len()).map_err(|_| Error::internal("too many rows to sort at once"))?;
    let mut order: Vec<u32> = (0..rows).collect();
    order.sort_by_key(|row| ticks.get(*row as usize).copied());
    let sorted = || -> Result<Vec<RecordBatch>, ArrowError> {
        let all = concat_batches(schema, batches)?;
        order
            .chunks(batch_rows)
            .map(|rows| take_record_batch(&all, &UInt32Array::from(rows.to_vec())))
            .collect()
    };
    sorted().map_err(|e| Error::internal("cannot sort rows by time").caused_by(e))
}

/// [`sort_by_time`] for rows with a BLOB. It measures each row, and never puts all of them into one array.
pub(crate) fn sort_blobs_by_time(
    batches: &[RecordBatch],
    ticks: &[ScalarBuffer<i64>],
) -> Result<Vec<RecordBatch>> {
    let mut order: Vec<(i64, usize, usize)> = Vec::new();
    for (batch, ticks) in ticks.iter().enumerate() {
        order.extend(ticks.iter().enumerate().map(|(row, tick)| (*tick, batch, row)));
    }
    order.sort_unstable();
    let (mut sorted, mut inputs, mut rows, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
    // The index in `inputs` of each batch that the next output batch reads.
    let mut numbers = BTreeMap::new();
    for (position, &(_, batch, row)) in order.iter().enumerate() {
        let input = batches.get(batch).invariant("timestamps have a batch")?;
        let number = *numbers.entry(batch).or_insert_with(|| {
            inputs.push(input);
            inputs.len() - 1
        });
        rows.push((number, row));
        bytes += input.columns().iter().map(|column| rows_bytes(column, row..row + 1)).sum::<usize>();
        if bytes >= BATCH_BYTES || rows.len() == BATCH_ROWS || position + 1 == order.len() {
            let batch = interleave_record_batch(&inputs, &rows);
            sorted.push(batch.map_err(|e| Error::internal("cannot sort rows by time").caused_by(e))?);
            (inputs, rows, numbers, bytes) = (Vec::new(), Vec::new(), BTreeMap::new(), 0);
        }
    }
    Ok(sorted)
}
