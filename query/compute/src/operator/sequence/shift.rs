//! LAG and LEAD without OVER.

use std::collections::VecDeque;

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use arrow_schema::Field;
use datafusion::common::Result as DfResult;

use super::{Partitions, append, column};
use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// Appends the value that a column has some rows earlier or later in the partition. Holds about that many rows.
#[derive(Clone, Debug)]
pub struct Shift {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The distance to the row that is read.
    pub rows: usize,
    /// Whether that row follows the current one.
    pub is_lead: bool,
    /// The column that is read.
    pub input: usize,
    /// The column that supplies the result where the partition has no such row.
    pub default: usize,
    /// The column that is appended.
    pub output: Field,
}

impl Operator for Shift {
    fn describe(&self) -> String {
        let Self { keys, rows, is_lead, input, default, output } = self;
        let name = if *is_lead { "Lead" } else { "Lag" };
        format!(
            "{name}: keys={keys:?}, rows={rows}, input={input}, default={default}, output={}",
            output.name()
        )
    }

    fn appended(&self) -> Vec<Field> {
        vec![self.output.clone()]
    }

    fn partition_keys(&self) -> usize {
        self.keys.len()
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        Box::new(Run {
            operator: self.clone(),
            partitions: Partitions::new(&self.keys),
            memory,
            batches: VecDeque::new(),
            batch_bytes: 0,
            held: Queue::default(),
            results: Queue::default(),
        })
    }
}

struct Run {
    operator: Shift,
    partitions: Partitions,
    memory: Reservation,
    /// Input that has not been returned yet.
    batches: VecDeque<RecordBatch>,
    batch_bytes: usize,
    /// Of the last `rows` rows of the partition: the values for LAG, the defaults for LEAD.
    held: Queue,
    /// The results for the first rows of `batches`.
    results: Queue,
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let (values, defaults) =
            (column(&batch, self.operator.input)?, column(&batch, self.operator.default)?);
        for segment in self.partitions.split(&batch)? {
            if segment.starts_partition {
                self.end_partition();
            }
            let (first, rows) = (segment.rows.start, segment.rows.len());
            // So many rows are among the first `operator.rows` of the partition.
            let early = (self.operator.rows - self.held.rows).min(rows);
            if self.operator.is_lead {
                self.held.push(defaults.slice(first, rows));
                self.held.pop(rows - early);
                self.results.push(values.slice(first + early, rows - early));
            } else {
                self.held.push(values.slice(first, rows));
                self.results.push(defaults.slice(first, early));
                self.results.extend(self.held.pop(rows - early));
            }
        }
        if batch.num_rows() > 0 {
            self.batch_bytes += batch.get_array_memory_size();
            self.batches.push_back(batch);
        }
        self.memory.resize(self.batch_bytes + self.held.bytes).map_err(to_datafusion)?;
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.end_partition();
        Ok(Vec::new())
    }

    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        if self.batches.front().is_some_and(|batch| batch.num_rows() > self.results.rows) {
            return Ok(None);
        }
        let Some(batch) = self.batches.pop_front() else { return Ok(None) };
        self.batch_bytes = self.batch_bytes.saturating_sub(batch.get_array_memory_size());
        let parts = self.results.pop(batch.num_rows());
        let parts: Vec<&dyn Array> = parts.iter().map(AsRef::as_ref).collect();
        append(&batch, vec![concat(&parts)?]).map(Some)
    }
}

impl Run {
    fn end_partition(&mut self) {
        let held = std::mem::take(&mut self.held);
        if self.operator.is_lead {
            self.results.extend(held.parts);
        }
    }
}

/// A first-in, first-out queue of values, kept as slices of arrays.
#[derive(Default)]
struct Queue {
    parts: VecDeque<ArrayRef>,
    rows: usize,
    /// The size of the buffers that the slices keep alive.
    bytes: usize,
}

impl Queue {
    fn push(&mut self, part: ArrayRef) {
        if !part.is_empty() {
            self.rows += part.len();
            self.bytes += part.get_buffer_memory_size();
            self.parts.push_back(part);
        }
    }

    fn extend(&mut self, parts: impl IntoIterator<Item = ArrayRef>) {
        parts.into_iter().for_each(|part| self.push(part));
    }

    /// Removes the first `rows` values.
    fn pop(&mut self, mut rows: usize) -> Vec<ArrayRef> {
        let mut popped = Vec::new();
        while rows > 0
            && let Some(part) = self.parts.pop_front()
        {
            let taken = rows.min(part.len());
            if taken < part.len() {
                self.parts.push_front(part.slice(taken, part.len() - taken));
            } else {
                self.bytes = self.bytes.saturating_sub(part.get_buffer_memory_size());
            }
            popped.push(part.slice(0, taken));
            self.rows -= taken;
            rows -= taken;
        }
        popped
    }
}
