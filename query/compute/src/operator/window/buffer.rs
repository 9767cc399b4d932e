//! Buffered input rows, and the ranges of them that wait to be output.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, Int64Builder, UInt64Array};
use arrow::compute::take_arrays;
use arrow::record_batch::RecordBatch;
use datafusion::common::{Result as DfResult, internal_err};

use super::{batch_bytes, unnamed_batch};

/// An output batch has at most as many rows as its input batch, or this many.
const OUTPUT_ROWS_MIN: usize = 64;

/// Consecutive rows of one window.
struct Span {
    rows: Range<usize>,
    window: i64,
    mark: Option<i64>,
}

/// The pending output, in order.
#[derive(Default)]
pub(super) struct Spans {
    queue: VecDeque<Span>,
    window: i64,
}

impl Spans {
    /// Adds rows to the current window.
    pub(super) fn add(&mut self, rows: Range<usize>, mark: Option<i64>) {
        if !rows.is_empty() {
            self.queue.push_back(Span { rows, window: self.window, mark });
        }
    }

    pub(super) fn next_window(&mut self) {
        self.window += 1;
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.queue.len() * size_of::<Span>()
    }
}

/// Output rows.
pub(super) struct Output {
    pub(super) columns: Vec<ArrayRef>,
    numbers: Int64Array,
    pub(super) marks: Int64Array,
}

impl Output {
    pub(super) fn into_batch(mut self) -> DfResult<RecordBatch> {
        self.columns.extend([Arc::new(self.numbers) as ArrayRef, Arc::new(self.marks)]);
        unnamed_batch(self.columns)
    }
}

struct Chunk {
    rows: Range<usize>,
    batch: RecordBatch,
    bytes: usize,
}

/// The most recent batches of the input.
#[derive(Default)]
pub(super) struct RowBuffer {
    chunks: VecDeque<Chunk>,
    next: usize,
    bytes: usize,
}

impl RowBuffer {
    /// The position of the next input row.
    pub(super) fn next(&self) -> usize {
        self.next
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, batch: RecordBatch) -> DfResult<()> {
        let (rows, bytes) = (self.next..self.next + batch.num_rows(), batch_bytes(&batch)?);
        self.next = rows.end;
        self.bytes += bytes;
        self.chunks.push_back(Chunk { rows, batch, bytes });
        Ok(())
    }

    pub(super) fn release_before(&mut self, row: usize) {
        while let Some(chunk) = self.chunks.front().filter(|chunk| chunk.rows.end <= row) {
            self.bytes -= chunk.bytes;
            self.chunks.pop_front();
        }
    }

    /// Removes the leading rows of `spans` that lie in one input batch, and returns them.
    pub(super) fn take(&self, spans: &mut Spans) -> DfResult<Option<Output>> {
        let Some(first) = spans.queue.front().map(|span| span.rows.start) else { return Ok(None) };
        let chunk = self.chunks.get(self.chunks.partition_point(|chunk| chunk.rows.end <= first));
        let Some(chunk) = chunk.filter(|chunk| chunk.rows.contains(&first)) else {
            return internal_err!("a row of a window was released early: row={first}");
        };
        let rows_max = chunk.rows.len().max(OUTPUT_ROWS_MIN);
        let (mut numbers, mut marks) = (Vec::with_capacity(rows_max), Int64Builder::with_capacity(rows_max));
        let mut ranges: Vec<Range<usize>> = Vec::new();
        while numbers.len() < rows_max
            && let Some(span) = spans.queue.front_mut().filter(|span| chunk.rows.contains(&span.rows.start))
        {
            let count = span.rows.len().min(chunk.rows.end - span.rows.start).min(rows_max - numbers.len());
            numbers.resize(numbers.len() + count, span.window);
            match span.mark {
                Some(mark) => marks.append_value_n(mark, count),
                None => marks.append_nulls(count),
            }
            let start = span.rows.start - chunk.rows.start;
            match ranges.last_mut() {
                Some(last) if last.end == start => last.end += count,
                _ => ranges.push(start..start + count),
            }
            span.rows.start += count;
            if span.rows.is_empty() {
                spans.queue.pop_front();
            }
        }
        let columns = select(chunk.batch.columns(), &ranges)?;
        Ok(Some(Output { columns, numbers: numbers.into(), marks: marks.finish() }))
    }
}

fn select(columns: &[ArrayRef], ranges: &[Range<usize>]) -> DfResult<Vec<ArrayRef>> {
    if let [range] = ranges {
        return Ok(columns.iter().map(|column| column.slice(range.start, range.len())).collect());
    }
    let rows = UInt64Array::from_iter_values(ranges.iter().cloned().flatten().map(|row| row as u64));
    Ok(take_arrays(columns, &rows, None)?)
}
