//! Sorts rows by keys and time when they arrive in long runs of equal keys, as the tables of a scan do.
//!
//! It orders the runs instead of the rows, and merges only the runs of one key that overlap in time. A large scan of
//! local vnodes is sorted in [`passes`]. Any other input is held whole, and spilled if query memory has no room for it.

mod buffer;
mod passes;
mod sorting;

use std::fmt;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
};
use futures::{TryStreamExt as _, stream};

use crate::operator::node::Batches;
use passes::Passes;
use sorting::{Order, Sorting};

/// With more bytes of rows, a sort starts again in passes if it can.
const ONE_PASS_BYTES_MAX: usize = 64 << 20;

/// Sorts all partitions of its input into one. Equal rows keep the order of their partitions and of their arrival.
#[derive(Clone, Debug)]
pub(super) struct RunSortExec {
    input: Arc<dyn ExecutionPlan>,
    order: Order,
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
        Arc::new(Self { input, order: Order { sort, has_time }, properties: Arc::new(properties) })
    }

    /// Reads the input and returns the sorted rows.
    async fn sorted(self, context: Arc<TaskContext>) -> DfResult<Batches> {
        let mut sorting = Sorting::start(&self.order, Arc::clone(&self.input), Arc::clone(&context))?;
        // No estimate knows how many rows pass the conditions, so the input has to show that it is large.
        let is_large = sorting.fill(ONE_PASS_BYTES_MAX).await?.is_none();
        if is_large && let Some(passes) = Passes::of(&self.order, &self.input, &context)? {
            drop(sorting);
            return Ok(passes.sorted());
        }
        sorting.finish().await
    }
}

impl DisplayAs for RunSortExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SortByRuns: expr=[{}]", self.order.sort)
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
        for sort in self.order.sort.iter() {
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
        Ok(Self::plan(input, self.order.sort.clone(), self.order.has_time))
    }

    fn execute(&self, _partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let batches = stream::once(self.clone().sorted(context)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
