//! Sorts rows by keys and time when they arrive in long runs of equal keys, as the tables of a scan do.
//!
//! It orders the runs instead of the rows, and merges only the runs of one key that overlap in time. Like any sort, it
//! holds its whole input. If query memory has no room for that, the external sort takes over.

mod buffer;

use std::fmt;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::memory::QueryMemory;
use crate::operator::spill::{partitions_max, sort};
use buffer::RunBuffer;

/// Sorts all partitions of its input into one. Equal rows keep the order of their partitions and of their arrival.
#[derive(Clone, Debug)]
pub(super) struct RunSortExec {
    input: Arc<dyn ExecutionPlan>,
    sort: LexOrdering,
    /// Whether the last key is the time.
    has_time: bool,
    properties: Arc<PlanProperties>,
}

impl RunSortExec {
    /// `sort` has at least one key, and ends with an ascending timestamp that is never NULL.
    pub(super) fn over(input: Arc<dyn ExecutionPlan>, sort: LexOrdering) -> Arc<dyn ExecutionPlan> {
        Self::plan(input, sort, true)
    }

    /// For a `sort` without the timestamp.
    pub(super) fn by_keys(input: Arc<dyn ExecutionPlan>, sort: LexOrdering) -> Arc<dyn ExecutionPlan> {
        Self::plan(input, sort, false)
    }

    fn plan(input: Arc<dyn ExecutionPlan>, sort: LexOrdering, has_time: bool) -> Arc<dyn ExecutionPlan> {
        let mut equivalence = EquivalenceProperties::new(input.schema());
        equivalence.add_ordering(sort.iter().cloned());
        let partitioning = Partitioning::UnknownPartitioning(1);
        let properties =
            PlanProperties::new(equivalence, partitioning, EmissionType::Final, Boundedness::Bounded);
        Arc::new(Self { input, sort, has_time, properties: Arc::new(properties) })
    }

    /// Reads the input and returns the sorted rows.
    async fn sorted(self, context: Arc<TaskContext>) -> DfResult<BoxStream<'static, DfResult<RecordBatch>>> {
        let mut partitions = Vec::new();
        for partition in 0..self.input.properties().partitioning.partition_count() {
            let batches = self.input.execute(partition, Arc::clone(&context))?;
            partitions.push(batches.map_ok(move |batch| (partition, batch)).boxed());
        }
        let (memory, rows_max) = (QueryMemory::of(&context), context.session_config().batch_size().max(1));
        let mut input =
            stream::iter(partitions).flatten_unordered(partitions_max(memory.budget_bytes(), rows_max));
        let mut memory = memory.spillable();
        let equal_time = (!self.has_time).then(|| PhysicalSortExpr::new_default(lit(0_i64)));
        let keys: Vec<_> = self.sort.iter().cloned().chain(equal_time).collect();
        let mut buffer = RunBuffer::new(&keys, &self.schema())?;
        while let Some((partition, batch)) = input.try_next().await? {
            buffer.push(partition, batch)?;
            if !memory.resize(buffer.bytes()) {
                let held = stream::iter(buffer.into_batches().map(Ok));
                let rest = input.map(|next| next.map(|(_, batch)| batch));
                let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), held.chain(rest)));
                return Ok(
                    sort(&self.sort, None, rows, &context, &ExecutionPlanMetricsSet::new(), 0)?.boxed()
                );
            }
        }
        let batches = std::iter::from_fn(move || {
            let batch = buffer.pop(rows_max).transpose();
            memory.resize(buffer.bytes());
            batch
        });
        Ok(stream::iter(batches).boxed())
    }
}

impl DisplayAs for RunSortExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SortByRuns: expr=[{}]", self.sort)
    }
}

impl ExecutionPlan for RunSortExec {
    fn name(&self) -> &str {
        "RunSortExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        for sort in self.sort.iter() {
            if f(&sort.expr)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("a sort has one input") };
        Ok(Self::plan(input, self.sort.clone(), self.has_time))
    }

    fn execute(&self, _partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let batches = stream::once(self.clone().sorted(context)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
