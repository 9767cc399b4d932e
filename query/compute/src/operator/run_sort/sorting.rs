//! One sort of all rows of a plan: in memory, or if they do not fit, by the external sort.

use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use super::buffer::RunBuffer;
use crate::memory::{QueryMemory, Spillable};
use crate::operator::node::Batches;
use crate::operator::spill::{partitions_max, sort};

/// What the rows are sorted by.
#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) sort: LexOrdering,
    /// Whether the last expression is the time.
    pub(super) has_time: bool,
}

impl Order {
    /// The expressions before the time.
    pub(super) fn keys(&self) -> Vec<PhysicalSortExpr> {
        self.sort.iter().take(self.sort.len() - usize::from(self.has_time)).cloned().collect()
    }
}

pub(super) struct Sorting {
    order: LexOrdering,
    input: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    /// The batches that have not been read, each with its partition.
    rest: BoxStream<'static, DfResult<(usize, RecordBatch)>>,
    buffer: RunBuffer,
    memory: Spillable,
    /// Set once the pool has refused.
    is_full: bool,
}

impl Sorting {
    /// Executes all partitions of `input`.
    pub(super) fn start(
        order: &Order,
        input: Arc<dyn ExecutionPlan>,
        context: Arc<TaskContext>,
    ) -> DfResult<Self> {
        let mut partitions = Vec::new();
        for partition in 0..input.properties().partitioning.partition_count() {
            let batches = input.execute(partition, Arc::clone(&context))?;
            partitions.push(batches.map_ok(move |batch| (partition, batch)).boxed());
        }
        let memory = QueryMemory::of(&context);
        let concurrency = partitions_max(memory.budget_bytes(), rows_max(&context));
        let equal_time = (!order.has_time).then(|| PhysicalSortExpr::new_default(lit(0_i64)));
        let keys: Vec<_> = order.sort.iter().cloned().chain(equal_time).collect();
        Ok(Self {
            order: order.sort.clone(),
            rest: stream::iter(partitions).flatten_unordered(concurrency).fuse().boxed(),
            buffer: RunBuffer::new(&keys, &input.schema())?,
            memory: memory.spillable(),
            is_full: false,
            input,
            context,
        })
    }

    /// Reads the input. Returns its bytes, or `None` as soon as they exceed `bytes_max` or query memory.
    pub(super) async fn fill(&mut self, bytes_max: usize) -> DfResult<Option<usize>> {
        while !self.is_full && self.buffer.bytes() <= bytes_max {
            let Some((partition, batch)) = self.rest.try_next().await? else {
                return Ok(Some(self.buffer.bytes()));
            };
            self.buffer.push(partition, batch)?;
            self.is_full = !self.memory.resize(self.buffer.bytes());
        }
        Ok(None)
    }

    /// Reads the rest of the input, and returns the sorted rows.
    pub(super) async fn finish(mut self) -> DfResult<Batches> {
        self.fill(usize::MAX).await?;
        let Self { order, input, context, rest, mut buffer, mut memory, is_full } = self;
        if is_full {
            let held = stream::iter(buffer.into_batches().map(Ok));
            let rest = rest.map(|next| next.map(|(_, batch)| batch));
            let rows = Box::pin(RecordBatchStreamAdapter::new(input.schema(), held.chain(rest)));
            return Ok(sort(&order, None, rows, &context, &ExecutionPlanMetricsSet::new(), 0)?.boxed());
        }
        let rows_max = rows_max(&context);
        let batches = std::iter::from_fn(move || {
            let batch = buffer.pop(rows_max).transpose();
            memory.resize(buffer.bytes());
            batch
        });
        Ok(stream::iter(batches).boxed())
    }
}

fn rows_max(context: &TaskContext) -> usize {
    context.session_config().batch_size().max(1)
}
