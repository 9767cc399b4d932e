//! Drives a synchronous operator from a stream, and gives it memory and disk space.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::Result as DfResult;
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, SpillMetrics};
use futures::{Stream, StreamExt as _};

use super::parts::BatchLimit;
use crate::error::to_datafusion;
use crate::memory::{QueryMemory, SpillFile, SpilledBatches};

/// An operator that works in short steps, between which its query can yield or be cancelled.
pub(super) trait Task: Send {
    fn step(&mut self) -> DfResult<Step>;

    /// Answers [`Step::NeedsInput`] with a batch that has rows, or with `None` at the end of the input.
    fn push(&mut self, batch: Option<RecordBatch>) -> DfResult<()>;
}

pub(super) enum Step {
    NeedsInput,
    /// It has written or read a part of a file.
    Worked,
    Output(RecordBatch),
    Done,
}

/// What a task works with.
#[derive(Clone)]
pub(super) struct Resources {
    pub(super) memory: QueryMemory,
    /// The size of the batches that it returns.
    pub(super) output: BatchLimit,
    /// The size of the batches that it spills.
    pub(super) spilled: BatchLimit,
    metrics: SpillMetrics,
}

impl Resources {
    pub(super) fn new(context: &TaskContext, metrics: &ExecutionPlanMetricsSet, partition: usize) -> Self {
        Self {
            memory: QueryMemory::of(context),
            output: BatchLimit::output(context),
            spilled: BatchLimit::spilled(context),
            metrics: SpillMetrics::new(metrics, partition),
        }
    }

    pub(super) fn create_file(&self) -> DfResult<Arc<SpillFile>> {
        self.metrics.spill_file_count.add(1);
        self.memory.spill_file().map_err(to_datafusion)
    }

    pub(super) fn write(&self, batches: &mut SpilledBatches, batch: &RecordBatch) -> DfResult<()> {
        self.metrics.spilled_bytes.add(batches.push(batch)?);
        self.metrics.spilled_rows.add(batch.num_rows());
        Ok(())
    }
}

pub(super) fn run(
    task: Box<dyn Task>,
    input: SendableRecordBatchStream,
    schema: SchemaRef,
    metrics: BaselineMetrics,
) -> SendableRecordBatchStream {
    Box::pin(TaskStream { task: Some(task), input: Some(input), schema, metrics })
}

/// Drops its input and its task as soon as each has ended, which frees their memory and files.
struct TaskStream {
    task: Option<Box<dyn Task>>,
    input: Option<SendableRecordBatchStream>,
    schema: SchemaRef,
    metrics: BaselineMetrics,
}

impl TaskStream {
    fn poll_task(&mut self, cx: &mut Context<'_>) -> Poll<DfResult<Option<RecordBatch>>> {
        let Some(task) = &mut self.task else { return Poll::Ready(Ok(None)) };
        loop {
            let timer = self.metrics.elapsed_compute().timer();
            match task.step()? {
                Step::NeedsInput => timer.done(),
                Step::Worked => {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Step::Output(batch) => return Poll::Ready(Ok(Some(batch))),
                Step::Done => return Poll::Ready(Ok(None)),
            }
            let batch = match &mut self.input {
                Some(input) => ready!(input.poll_next_unpin(cx)).transpose()?,
                None => None,
            };
            if batch.is_none() {
                self.input = None;
            }
            if batch.as_ref().is_none_or(|batch| batch.num_rows() > 0) {
                let _timer = self.metrics.elapsed_compute().timer();
                task.push(batch)?;
            }
        }
    }
}

impl Stream for TaskStream {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.poll_task(cx)).transpose();
        if !matches!(next, Some(Ok(_))) {
            (self.task, self.input) = (None, None);
        }
        self.metrics.record_poll(Poll::Ready(next))
    }
}

impl RecordBatchStream for TaskStream {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}
