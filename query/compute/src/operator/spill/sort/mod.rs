//! An external merge sort. It is stable.
//!
//! Rows collect in a [`Buffer`]. When memory runs out, the buffer is sorted and written to a file as a run. At the end
//! the runs are merged, in several passes if memory does not hold a batch of each.

mod buffer;
mod layout;
mod merge;

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow_schema::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};

use super::parts::BatchLimit;
use super::task::{self, Resources, Step, Task};
use crate::memory::{SpillFile, Spillable, SpilledBatches, with_schema};
use buffer::{Buffer, Sorted};
use layout::Layout;
use merge::Merge;

/// The most runs in one merge.
const FAN_IN_MAX: usize = 256;
/// A merge holds about this many times the size of a batch for each run: its rows, its keys and their offsets.
const RUN_FACTOR: usize = 3;

/// The first `fetch` rows of `input` in the order of `keys`.
pub(crate) fn sort(
    keys: &[PhysicalSortExpr],
    fetch: Option<usize>,
    input: SendableRecordBatchStream,
    context: &TaskContext,
    metrics: &ExecutionPlanMetricsSet,
    partition: usize,
) -> DfResult<SendableRecordBatchStream> {
    let schema = input.schema();
    let resources = Resources::new(context, metrics, partition);
    let sorter = Sorter {
        layout: Layout::new(keys, &schema)?,
        schema: Arc::clone(&schema),
        fetch: fetch.unwrap_or(usize::MAX),
        memory: resources.memory.spillable(),
        resources,
        state: State::Reading,
        buffer: Buffer::default(),
        bound: None,
        file: None,
        unmerged: VecDeque::new(),
        written: Vec::new(),
    };
    Ok(task::run(Box::new(sorter), input, schema, BaselineMetrics::new(metrics, partition)))
}

struct Sorter {
    layout: Layout,
    schema: SchemaRef,
    fetch: usize,
    resources: Resources,
    memory: Spillable,
    state: State,
    buffer: Buffer,
    /// The first key of a row that has `fetch` rows before it. Rows that sort after this are dropped.
    bound: Option<ArrayRef>,
    /// The file of the current pass.
    file: Option<Arc<SpillFile>>,
    /// The runs of the previous pass that this one has not read. Their rows arrived after those of `written`.
    unmerged: VecDeque<SpilledBatches>,
    /// The runs of the current pass.
    written: Vec<SpilledBatches>,
}

enum State {
    Reading,
    Writing { rows: Ordered, run: SpilledBatches, has_more_input: bool },
    Output(Ordered),
}

/// Rows in order.
struct Ordered {
    source: Source,
    /// Rows that may still be returned.
    remaining: usize,
}

enum Source {
    Memory(Sorted),
    Runs(Merge),
}

impl Ordered {
    fn next(&mut self, layout: &Layout, limit: BatchLimit) -> DfResult<Option<RecordBatch>> {
        let limit = BatchLimit { rows: limit.rows.min(self.remaining), ..limit };
        let batch = match &mut self.source {
            Source::Memory(sorted) => sorted.next(layout, limit)?,
            Source::Runs(merge) => merge.next(layout, limit)?,
        };
        self.remaining -= batch.as_ref().map_or(0, RecordBatch::num_rows);
        Ok(batch)
    }
}

impl Task for Sorter {
    fn step(&mut self) -> DfResult<Step> {
        match &mut self.state {
            State::Reading => return Ok(Step::NeedsInput),
            State::Output(rows) => {
                let Some(batch) = rows.next(&self.layout, self.resources.output)? else {
                    return Ok(Step::Done);
                };
                return with_schema(batch.columns(), batch.num_rows(), &self.schema).map(Step::Output);
            }
            State::Writing { rows, run, .. } => {
                if let Some(batch) = rows.next(&self.layout, self.resources.spilled)? {
                    self.resources.write(run, &batch)?;
                    return Ok(Step::Worked);
                }
            }
        }
        if let State::Writing { rows, run, has_more_input } = mem::replace(&mut self.state, State::Reading) {
            drop(rows);
            self.memory.resize(0);
            self.written.push(run);
            if !has_more_input {
                self.start_merge()?;
            }
        }
        Ok(Step::Worked)
    }

    fn push(&mut self, batch: Option<RecordBatch>) -> DfResult<()> {
        let Some(batch) = batch else {
            let rows = self.sort_buffer()?;
            if !self.written.is_empty() {
                return self.start_run(rows, false);
            }
            self.state = State::Output(rows);
            return Ok(());
        };
        let mut batch = self.layout.stored(&batch)?;
        if let Some(bound) = &self.bound {
            batch = self.layout.up_to(bound, batch)?;
        }
        self.buffer.push(&self.layout, batch)?;
        if self.buffer.rows() / 2 > self.fetch {
            self.truncate()?;
        }
        if !self.memory.resize(self.buffer.bytes()) || self.buffer.is_full() {
            let rows = self.sort_buffer()?;
            self.start_run(rows, true)?;
        }
        Ok(())
    }
}

impl Sorter {
    fn sort_buffer(&mut self) -> DfResult<Ordered> {
        let sorted = mem::take(&mut self.buffer).sort(&self.layout)?;
        self.memory.resize(sorted.bytes());
        Ok(Ordered { source: Source::Memory(sorted), remaining: self.fetch })
    }

    /// Keeps only the first `fetch` rows of the buffer.
    fn truncate(&mut self) -> DfResult<()> {
        let mut rows = self.sort_buffer()?;
        while let Some(batch) = rows.next(&self.layout, self.resources.output)? {
            self.bound = self.layout.last_bound(&batch);
            self.buffer.push(&self.layout, batch)?;
        }
        Ok(())
    }

    fn start_run(&mut self, rows: Ordered, has_more_input: bool) -> DfResult<()> {
        let file = self.file.take().map_or_else(|| self.resources.create_file(), Ok)?;
        let run = SpilledBatches::new(Arc::clone(self.file.insert(file)));
        self.state = State::Writing { rows, run, has_more_input };
        Ok(())
    }

    /// Starts the last merge if all runs fit in it, or else a merge of adjacent runs into one.
    fn start_merge(&mut self) -> DfResult<()> {
        let count = self.written.len() + self.unmerged.len();
        let fan_in = self.reserve_merge(count);
        if count <= fan_in || self.unmerged.len() < 2 {
            // The next pass gets its own file, so that this one is removed once it is read.
            self.file = None;
            self.unmerged = self.written.drain(..).chain(self.unmerged.drain(..)).collect();
        }
        // A pass merges no more runs than it must.
        let taken =
            if count <= fan_in { count } else { fan_in.min(count - fan_in + 1).min(self.unmerged.len()) };
        let merge = Merge::new(&self.layout, self.unmerged.drain(..taken))?;
        let rows = Ordered { source: Source::Runs(merge), remaining: self.fetch };
        if taken < count {
            return self.start_run(rows, false);
        }
        self.state = State::Output(rows);
        Ok(())
    }

    /// Reserves memory for merging up to `count` runs. Returns how many it suffices for, and at least two.
    fn reserve_merge(&mut self, count: usize) -> usize {
        let runs = self.written.iter().chain(&self.unmerged);
        let run_bytes = runs.map(SpilledBatches::batch_bytes_max).max().unwrap_or_default() * RUN_FACTOR;
        let mut fan_in = count.clamp(2, FAN_IN_MAX);
        while !self.memory.resize(fan_in * run_bytes) && fan_in > 2 {
            fan_in = fan_in * 3 / 4;
        }
        fan_in
    }
}
