//! EXTERNAL_WINDOW: a query lists the windows. They may overlap, and each applies to every partition.

use std::collections::VecDeque;

use arrow::array::{Array as _, ArrayRef, Int64Array};
use arrow::compute::{concat_batches, take};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;

use super::{Part, Spans, Splitter, batch_bytes, column, ticks};
use crate::error::Invariant as _;

pub(super) struct External {
    end: usize,
    excludes_end: bool,
    attributes: Vec<usize>,
    /// The first and last tick of each window, ordered by the first.
    bounds: Vec<(i64, i64)>,
    /// The rows that define the windows. They are concatenated when all have arrived.
    definitions: Vec<RecordBatch>,
    definition_bytes: usize,
    /// The index of the current window, which is also its mark.
    window: usize,
    /// Its first row that has not been output.
    pending: usize,
    /// The times of the rows that may still be needed.
    times: VecDeque<i64>,
    /// The position after the last of `times`.
    next: usize,
}

impl External {
    pub(super) fn new(end: usize, excludes_end: bool, attributes: Vec<usize>) -> Self {
        let (bounds, definitions, times) = (Vec::new(), Vec::new(), VecDeque::new());
        Self {
            end,
            excludes_end,
            attributes,
            bounds,
            definitions,
            definition_bytes: 0,
            window: 0,
            pending: 0,
            times,
            next: 0,
        }
    }

    fn first(&self) -> usize {
        self.next - self.times.len()
    }

    /// Forgets the rows before the start of `window`.
    fn skip_to(&mut self, window: usize) {
        let start = self.bounds.get(window).map(|bounds| bounds.0);
        let skipped = self.times.partition_point(|time| start.is_none_or(|start| *time < start));
        self.times.drain(..skipped);
    }

    /// Outputs windows until one may still receive rows.
    fn advance(&mut self, has_more_rows: bool, spans: &mut Spans) {
        loop {
            self.skip_to(self.window);
            let Some(&(_, end)) = self.bounds.get(self.window).filter(|_| !self.times.is_empty()) else {
                return;
            };
            let stop = self.first() + self.times.partition_point(|time| *time <= end);
            spans.add(self.pending.max(self.first())..stop, i64::try_from(self.window).ok());
            if stop == self.next && has_more_rows {
                self.pending = stop;
                return self.skip_to(self.window + 1);
            }
            (self.window, self.pending) = (self.window + 1, 0);
            spans.next_window();
        }
    }
}

impl Splitter for External {
    fn push(&mut self, part: &Part<'_>, spans: &mut Spans) -> DfResult<()> {
        let ends = ticks(&part.column(self.end)?)?;
        self.next = part.rows.end;
        if ends.null_count() > 0 {
            if let [first, _, ..] = self.definitions.as_slice() {
                self.definitions = vec![concat_batches(&first.schema(), &self.definitions)?];
            }
            self.times.extend(part.times);
            self.advance(true, spans);
            return Ok(());
        }
        let last_ticks = ends.values().iter().map(|end| end.saturating_sub(i64::from(self.excludes_end)));
        self.bounds.extend(part.times.iter().copied().zip(last_ticks));
        let rows = part.batch.project(&self.attributes)?.slice(part.in_batch.start, part.in_batch.len());
        self.definition_bytes += batch_bytes(&rows)?;
        self.definitions.push(rows);
        Ok(())
    }

    fn end_partition(&mut self, _next: usize, spans: &mut Spans) -> DfResult<()> {
        self.advance(false, spans);
        (self.window, self.pending) = (0, 0);
        Ok(())
    }

    fn first_needed(&self) -> Option<usize> {
        Some(self.first())
    }

    fn bytes(&self) -> usize {
        self.definition_bytes + size_of_val(self.bounds.as_slice()) + self.times.len() * size_of::<i64>()
    }

    fn complete(&self, columns: &mut [ArrayRef], marks: &Int64Array) -> DfResult<()> {
        let definitions = self.definitions.first().invariant("a window has a definition")?;
        for (index, attribute) in self.attributes.iter().enumerate() {
            let target = columns.get_mut(*attribute).invariant("an attribute is a column of the input")?;
            *target = take(column(definitions, index)?, marks, None)?;
        }
        Ok(())
    }
}
