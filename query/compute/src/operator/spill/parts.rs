//! Keeps batches within a number of rows and bytes.

use arrow::array::{Array, ArrayRef, AsArray as _, RecordBatch, UInt64Array};
use arrow::compute::take_arrays;
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;

use crate::memory::{QueryMemory, with_schema};

const BATCH_BYTES_MIN: usize = 16 << 10;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A batch of output takes at most the budget divided by this.
const OUTPUT_PART: usize = 64;
/// The same for a spilled batch. A merge holds one of each run.
const SPILLED_PART: usize = 1024;

/// A batch ends with the row that reaches either limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimit {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl BatchLimit {
    pub(super) fn output(context: &TaskContext) -> Self {
        Self { rows: context.session_config().batch_size().max(1), bytes: Self::bytes(context, OUTPUT_PART) }
    }

    pub(super) fn spilled(context: &TaskContext) -> Self {
        Self { rows: 8_192, bytes: Self::bytes(context, SPILLED_PART) }
    }

    fn bytes(context: &TaskContext, part: usize) -> usize {
        (QueryMemory::of(context).budget_bytes() / part).clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX)
    }
}

/// The bytes of each row of some columns, within a factor of about two.
#[derive(Debug, Default)]
pub(super) struct RowWidths {
    /// The mean of the columns whose values have similar lengths.
    common: usize,
    /// The other columns. Empty if there are none.
    uneven: Vec<u32>,
}

impl RowWidths {
    pub(super) fn of(batch: &RecordBatch) -> Self {
        let mut widths = Self::default();
        for column in batch.columns() {
            match column.data_type() {
                DataType::Utf8 => widths.add(column.as_string::<i32>().value_offsets(), 1),
                DataType::Binary => widths.add(column.as_binary::<i32>().value_offsets(), 1),
                DataType::List(_) => {
                    let list = column.as_list::<i32>();
                    widths.add(list.value_offsets(), mean_width(list.values()));
                }
                _ => widths.common += mean_width(column),
            }
        }
        widths
    }

    fn add(&mut self, offsets: &[i32], item_bytes: usize) {
        let bytes = |items: i32| usize::try_from(items).unwrap_or_default().saturating_mul(item_bytes);
        // An array has one more offset than rows.
        let (first, last, ends) = (offsets[0], offsets[offsets.len() - 1], &offsets[1..]);
        let lengths = || offsets.iter().zip(ends).map(|(start, end)| end - start);
        let mean = bytes(last - first) / ends.len().max(1);
        self.common += size_of::<i32>();
        if bytes(lengths().max().unwrap_or_default()) <= 2 * mean + 32 {
            self.common += mean;
            return;
        }
        self.uneven.resize(ends.len(), 0);
        for (width, length) in self.uneven.iter_mut().zip(lengths()) {
            *width = width.saturating_add(u32::try_from(bytes(length)).unwrap_or(u32::MAX));
        }
    }

    pub(super) fn get(&self, row: usize) -> usize {
        self.common + self.uneven.get(row).map_or(0, |width| *width as usize)
    }

    /// The memory of this list.
    pub(super) fn size(&self) -> usize {
        size_of_val(self.uneven.as_slice())
    }
}

fn mean_width(array: &ArrayRef) -> usize {
    array.data_type().primitive_width().unwrap_or_else(|| array.get_buffer_memory_size() / array.len().max(1))
}

/// Cuts a large batch into batches of bounded size.
pub(crate) struct Parts {
    batch: RecordBatch,
    widths: RowWidths,
    limit: BatchLimit,
    next_row: usize,
}

impl Parts {
    /// Parts for the next operator.
    pub(crate) fn new(batch: RecordBatch, context: &TaskContext) -> Self {
        Self::with_limit(batch, BatchLimit::output(context))
    }

    pub(super) fn with_limit(batch: RecordBatch, limit: BatchLimit) -> Self {
        Self { widths: RowWidths::of(&batch), batch, limit, next_row: 0 }
    }

    /// The next part, which keeps the whole batch alive.
    pub(super) fn next_slice(&mut self) -> Option<RecordBatch> {
        let start = self.next_row;
        let rows_max = (self.batch.num_rows() - start).min(self.limit.rows);
        let rows = if self.widths.uneven.is_empty() {
            self.limit.bytes.div_ceil(self.widths.common.max(1)).min(rows_max)
        } else {
            let mut bytes = 0;
            let has_room = |row: &usize| {
                let before = bytes;
                bytes += self.widths.get(*row);
                before < self.limit.bytes
            };
            (start..start + rows_max).take_while(has_room).count()
        };
        self.next_row += rows;
        (rows > 0).then(|| self.batch.slice(start, rows))
    }
}

impl Iterator for Parts {
    type Item = DfResult<RecordBatch>;

    /// Copies each part, because DataFusion's operators charge a slice for all of its buffers.
    fn next(&mut self) -> Option<Self::Item> {
        let part = self.next_slice()?;
        Some(if part.num_rows() == self.batch.num_rows() { Ok(part) } else { copy(&part) })
    }
}

/// The rows of `batch` in buffers of their own.
pub(super) fn copy(batch: &RecordBatch) -> DfResult<RecordBatch> {
    let rows = UInt64Array::from_iter_values(0..batch.num_rows() as u64);
    with_schema(&take_arrays(batch.columns(), &rows, None)?, batch.num_rows(), batch.schema_ref())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::StringArray;

    use super::*;

    #[test]
    fn long_values_that_lie_together_make_short_parts() {
        let texts = (0..100).map(|row| "x".repeat(if row < 4 { 1_000 } else { 1 }));
        let column: ArrayRef = Arc::new(StringArray::from_iter_values(texts));
        let batch = RecordBatch::try_from_iter([("text", column)]).unwrap();
        let parts = Parts::with_limit(batch, BatchLimit { rows: 60, bytes: 2_000 });
        assert_eq!(parts.map(|part| part.unwrap().num_rows()).collect::<Vec<_>>(), [2, 2, 60, 36]);
    }
}
