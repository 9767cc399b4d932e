//! The physical node.

use std::fmt;
use std::sync::Arc;

use arrow_schema::{FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{Boundedness, CardinalityEffect, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
    Statistics, StatisticsArgs,
};
use futures::StreamExt as _;

use super::history::{self, History};
use super::run::Run;
use super::{Findings, Steps};
use crate::memory::QueryMemory;
use crate::operator::node::Batches;
use crate::operator::scan::VnodeScan;

/// Appends the columns of [`Steps`] to each partition of its input.
///
/// It declares its output order but does not claim to maintain that of its input, so that no sort moves below it.
#[derive(Debug)]
pub struct StepsExec {
    input: Arc<dyn ExecutionPlan>,
    steps: Steps,
    properties: Arc<PlanProperties>,
}

impl StepsExec {
    /// `steps` over `input`, whose scan delivers table by table. Both may come from another node.
    pub fn over(input: Arc<dyn ExecutionPlan>, steps: Steps) -> Arc<dyn ExecutionPlan> {
        let mut equivalence = EquivalenceProperties::new(with_appended(&input.schema(), &steps));
        if let Some(ordering) = input.properties().output_ordering() {
            equivalence.add_ordering(ordering.iter().cloned());
        }
        let properties = Arc::new(PlanProperties::new(
            equivalence,
            Partitioning::UnknownPartitioning(input.properties().partitioning.partition_count()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Arc::new(Self { input, steps, properties })
    }

    /// Its parameters.
    pub fn steps(&self) -> &Steps {
        &self.steps
    }

    pub(crate) fn input(&self) -> &Arc<dyn ExecutionPlan> {
        &self.input
    }

    /// The node for one execution of `partition`. Its input must be opened before [`Self::apply_to`] is called.
    pub(crate) fn pinned(&self, partition: usize) -> DfResult<Self> {
        let input = history::pinned(&self.input, partition)?;
        Ok(Self { input, steps: self.steps.clone(), properties: Arc::clone(&self.properties) })
    }

    /// The output and its schema for `rows`, which are one partition of the input. They have `schema`, in which some
    /// columns may be dictionaries.
    pub(crate) fn apply_to(
        &self,
        rows: Batches,
        schema: &Schema,
        partition: usize,
        context: &Arc<TaskContext>,
    ) -> DfResult<(Batches, SchemaRef)> {
        let output = with_appended(schema, &self.steps);
        let history = History::of(&self.input, partition, context)?;
        let memory = QueryMemory::of(context).reservation("readings of counters");
        let bounds = history::scan_of(&self.input)?.and_then(VnodeScan::bounds).cloned();
        let (steps, findings) = (self.steps.clone(), Findings::of(context));
        let run = Run::new(steps, rows, history, bounds, Arc::clone(&output), memory, findings);
        Ok((run.batches(), output))
    }
}

fn with_appended(input: &Schema, steps: &Steps) -> SchemaRef {
    let appended = steps.appended().into_iter().map(Arc::new);
    let fields: Vec<FieldRef> = input.fields().iter().cloned().chain(appended).collect();
    Arc::new(Schema::new_with_metadata(fields, input.metadata().clone()))
}

impl DisplayAs for StepsExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StepsExec: counters={}", self.steps.series.len())
    }
}

impl ExecutionPlan for StepsExec {
    fn name(&self) -> &str {
        "StepsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        CardinalityEffect::Equal
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("steps have one input") };
        Ok(Self::over(input, self.steps.clone()))
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    /// The number of rows lets a join build its hash table from the other side.
    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _args: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        if let Some(input) = inputs.first() {
            statistics.num_rows = input.num_rows;
        }
        Ok(Arc::new(statistics))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let pinned = self.pinned(partition)?;
        let rows = pinned.input.execute(partition, Arc::clone(&context))?.boxed();
        let (batches, schema) = pinned.apply_to(rows, &pinned.input.schema(), partition, &context)?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
