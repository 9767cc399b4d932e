//! The rows of a sort by runs, and the order in which they leave.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, AsArray as _, UInt64Array};
use arrow::buffer::ScalarBuffer;
use arrow::compute::{cast, interleave, take_arrays};
use arrow::datatypes::Int64Type;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use arrow_schema::{DataType, SchemaRef};
use datafusion::common::{
    DataFusionError, HashMap, Result as DfResult, internal_datafusion_err, internal_err,
};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_plan::PhysicalExpr;
use proto::size::batch_bytes;

use crate::error::Invariant as _;
use crate::operator::partition::equal_ranges;

/// A range of at least this many rows is output as a slice. Shorter ones are copied into one batch.
const SLICE_ROWS_MIN: usize = 1024;
/// The memory of a key beyond its bytes: an entry of the map, and the smallest allocation of a heap.
const KEY_OVERHEAD_BYTES: usize = 64 + 4 * size_of::<Run>();

/// Rows of one batch with equal keys and ascending times. The order of the fields is the order of the output.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    /// Of the row at `start`.
    time: i64,
    partition: usize,
    batch: usize,
    start: usize,
    end: usize,
}

struct Held {
    batch: RecordBatch,
    times: ScalarBuffer<i64>,
    /// Rows that have not been output.
    remaining: usize,
    bytes: usize,
}

/// Takes all rows, and then returns them in order.
pub(super) struct RunBuffer {
    schema: SchemaRef,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    time: Arc<dyn PhysicalExpr>,
    converter: RowConverter,
    /// In the order of arrival. `None` once all rows have been output.
    batches: Vec<Option<Held>>,
    /// By their keys in Arrow's row format, whose bytes compare in the sort order.
    runs: BTreeMap<Vec<u8>, BinaryHeap<Reverse<Run>>>,
    bytes: usize,
}

impl RunBuffer {
    pub(super) fn new(sort: &[PhysicalSortExpr], schema: &SchemaRef) -> DfResult<Self> {
        let Some((time, keys)) = sort.split_last() else { return internal_err!("a sort has no keys") };
        let mut fields = Vec::with_capacity(keys.len());
        for key in keys {
            fields.push(SortField::new_with_options(key.expr.data_type(schema)?, key.options));
        }
        Ok(Self {
            schema: Arc::clone(schema),
            keys: keys.iter().map(|key| Arc::clone(&key.expr)).collect(),
            time: Arc::clone(&time.expr),
            converter: RowConverter::new(fields)?,
            batches: Vec::new(),
            runs: BTreeMap::new(),
            bytes: 0,
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, partition: usize, batch: RecordBatch) -> DfResult<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let evaluate = |expr: &Arc<dyn PhysicalExpr>| expr.evaluate(&batch)?.into_array(batch.num_rows());
        let keys = self.keys.iter().map(evaluate).collect::<DfResult<Vec<_>>>()?;
        let times = cast(&evaluate(&self.time)?, &DataType::Int64)?;
        let times = times.as_primitive::<Int64Type>().values().clone();
        let ranges = equal_ranges(&keys)?;
        let firsts = UInt64Array::from_iter_values(ranges.iter().map(|range| range.start as u64));
        let keys = self.converter.convert_columns(&take_arrays(&keys, &firsts, None)?)?;
        let mut bytes = batch_bytes(&batch);
        for (range, key) in ranges.into_iter().zip(&keys) {
            let runs = self.runs.entry(key.data().to_vec()).or_insert_with_key(|key| {
                self.bytes += key.len() + KEY_OVERHEAD_BYTES;
                BinaryHeap::new()
            });
            let mut start = range.start;
            let of_key = times.get(range).invariant("the rows of a key lie within their batch")?;
            for ascending in of_key.chunk_by(|earlier, later| earlier <= later) {
                let (time, end) = (ascending[0], start + ascending.len());
                runs.push(Reverse(Run { time, partition, batch: self.batches.len(), start, end }));
                bytes += size_of::<Run>();
                start = end;
            }
        }
        self.bytes += bytes;
        self.batches.push(Some(Held { remaining: batch.num_rows(), batch, times, bytes }));
        Ok(())
    }

    /// The batches as they were pushed.
    pub(super) fn into_batches(self) -> impl Iterator<Item = RecordBatch> + Send + 'static {
        self.batches.into_iter().flatten().map(|held| held.batch)
    }

    /// Removes the next rows, at most `rows_max`. `None` if there are none.
    pub(super) fn pop(&mut self, rows_max: usize) -> DfResult<Option<RecordBatch>> {
        let mut rows = Vec::new();
        while rows.len() < rows_max
            && let Some((batch, range)) = self.pop_range(rows_max - rows.len())?
        {
            if rows.is_empty() && range.len() >= SLICE_ROWS_MIN {
                let slice = self.held(batch)?.batch.slice(range.start, range.len());
                self.release(batch, range.len());
                return Ok(Some(slice));
            }
            let is_long = range.len() >= SLICE_ROWS_MIN;
            rows.extend(range.map(|row| (batch, row)));
            // The next range is probably long too.
            if is_long {
                break;
            }
        }
        if rows.is_empty() { Ok(None) } else { self.gather(rows).map(Some) }
    }

    /// Removes the next rows that are adjacent in one batch, at most `rows_max`.
    fn pop_range(&mut self, rows_max: usize) -> DfResult<Option<(usize, Range<usize>)>> {
        let Some(mut entry) = self.runs.first_entry() else { return Ok(None) };
        let runs = entry.get_mut();
        let Some(Reverse(run)) = runs.pop() else { return internal_err!("a sort key has no rows") };
        let held = self.batches.get(run.batch).and_then(Option::as_ref).ok_or_else(released)?;
        let times = held.times.get(run.start..run.end).invariant("a run lies within its batch")?;
        let precedes =
            |time: &&i64| runs.peek().is_none_or(|Reverse(next)| Run { time: **time, ..run } < *next);
        let count = match times.last() {
            Some(last) if precedes(&last) => times.len().min(rows_max),
            _ => times.iter().take(rows_max).take_while(precedes).count(),
        };
        match times.get(count) {
            Some(&time) => runs.push(Reverse(Run { time, start: run.start + count, ..run })),
            None if runs.is_empty() => self.bytes -= entry.remove_entry().0.len() + KEY_OVERHEAD_BYTES,
            None => {}
        }
        Ok(Some((run.batch, run.start..run.start + count)))
    }

    /// Copies rows, each given by its batch and its position there.
    fn gather(&mut self, mut rows: Vec<(usize, usize)>) -> DfResult<RecordBatch> {
        // Each source batch with its number of rows. `rows` is rewritten to refer to this list.
        let mut sources: Vec<(usize, usize)> = Vec::new();
        let mut indices = HashMap::new();
        for adjacent in rows.chunk_by_mut(|one, next| one.0 == next.0) {
            let batch = adjacent[0].0;
            let index = *indices.entry(batch).or_insert_with(|| {
                sources.push((batch, 0));
                sources.len() - 1
            });
            adjacent.iter_mut().for_each(|row| row.0 = index);
            sources[index].1 += adjacent.len();
        }
        let held = sources.iter().map(|(batch, _)| self.held(*batch)).collect::<DfResult<Vec<_>>>()?;
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for column in 0..self.schema.fields().len() {
            let arrays: Vec<&dyn Array> =
                held.iter().map(|held| held.batch.column(column).as_ref()).collect();
            columns.push(interleave(&arrays, &rows)?);
        }
        for (batch, count) in sources {
            self.release(batch, count);
        }
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }

    fn held(&self, batch: usize) -> DfResult<&Held> {
        self.batches.get(batch).and_then(Option::as_ref).ok_or_else(released)
    }

    /// Counts `rows` of a batch as output, and drops the batch with its last row.
    fn release(&mut self, batch: usize, rows: usize) {
        let is_output = |held: &mut Held| {
            held.remaining -= rows;
            held.remaining == 0
        };
        if let Some(held) = self.batches[batch].take_if(is_output) {
            self.bytes -= held.bytes;
        }
    }
}

fn released() -> DataFusionError {
    internal_datafusion_err!("a batch of a sort was released early")
}
