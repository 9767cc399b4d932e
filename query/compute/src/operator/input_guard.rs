//! Guards the inputs of DataFusion's operators that would exceed the memory limit, ignore cancellation, or scan again.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::WindowAggExec;
use datafusion::physical_plan::work_table::WorkTableExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::future::{BoxFuture, Shared, try_join_all};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use proto::size::batch_bytes;

use crate::error::{Invariant as _, to_datafusion};
use crate::memory::{QueryMemory, Reservation};
use crate::operator::scan::VnodeScan;
use crate::tree::Tree as _;

/// A nested loop join compares this many rows with its whole other side before it can be cancelled.
const PROBE_ROWS_MAX: usize = 256;

/// Adds the guards. Must run directly before `InsertYields`.
#[derive(Debug)]
pub struct GuardInputs;

impl PhysicalOptimizerRule for GuardInputs {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.rewrite_up(&mut |node| {
            let inputs = match node.children().as_slice() {
                [input] if node.is::<WindowAggExec>() => vec![GuardExec::over(input, Guard::Reserve)],
                [build, probe] if node.is::<NestedLoopJoinExec>() => {
                    vec![Arc::clone(build), GuardExec::over(probe, Guard::Slice)]
                }
                [first, step] if node.is::<RecursiveQueryExec>() => {
                    vec![Arc::clone(first), replay_scans(step)?]
                }
                _ => return Ok(Transformed::no(node)),
            };
            node.replace_children(inputs, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Keep))
                .map(Transformed::yes)
        })
        .data()
    }

    fn name(&self) -> &str {
        "GuardInputs"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Makes each scan in the step of a recursive query run once. Every iteration then sees the same rows, and no task of
/// another node is executed twice, which the transport does not allow.
fn replay_scans(step: &Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
    let replayed = Arc::clone(step).rewrite_down(&mut |node| {
        let mut is_scan = |node: &Arc<dyn ExecutionPlan>| Ok(node.is::<VnodeScan>());
        if node.any_node(&mut |node| Ok(node.is::<WorkTableExec>()))? || !node.any_node(&mut is_scan)? {
            return Ok(Transformed::no(node));
        }
        Ok(Transformed::new(
            GuardExec::over(&node, Guard::Replay(Arc::default())),
            true,
            TreeNodeRecursion::Jump,
        ))
    });
    replayed.data()
}

/// The batches of each partition, and the memory that they hold.
type Recording = Arc<(Vec<Vec<RecordBatch>>, Reservation)>;
type Recorder = Shared<BoxFuture<'static, Result<Recording, Arc<DataFusionError>>>>;

#[derive(Clone)]
enum Guard {
    /// Reserves memory for an operator that keeps all of its input and then copies it.
    Reserve,
    /// Cuts batches to [`PROBE_ROWS_MAX`] rows.
    Slice,
    /// Executes the input once and repeats its rows. Copies of the node share them, also after a reset.
    Replay(Arc<OnceLock<Recorder>>),
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reserve => "reserve",
            Self::Slice => "slice",
            Self::Replay(_) => "replay",
        })
    }
}

#[derive(Debug)]
struct GuardExec {
    input: Arc<dyn ExecutionPlan>,
    guard: Guard,
}

impl GuardExec {
    fn over(input: &Arc<dyn ExecutionPlan>, guard: Guard) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { input: Arc::clone(input), guard })
    }
}

async fn record(input: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> DfResult<Recording> {
    let held = QueryMemory::of(&context).reservation("tables of a recursive query");
    let partitions = (0..input.properties().partitioning.partition_count()).map(|partition| {
        let (rows, held) = (input.execute(partition, Arc::clone(&context)), &held);
        async move { rows?.map(|batch| reserved(batch?, held, 1)).try_collect::<Vec<_>>().await }
    });
    let batches = try_join_all(partitions.collect::<Vec<_>>()).await?;
    Ok(Arc::new((batches, held)))
}

fn reserved(batch: RecordBatch, held: &Reservation, copies: usize) -> DfResult<RecordBatch> {
    held.grow(batch_bytes(&batch).saturating_mul(copies)).map_err(to_datafusion)?;
    Ok(batch)
}

fn slices(batch: RecordBatch) -> impl Iterator<Item = DfResult<RecordBatch>> {
    let rows = batch.num_rows();
    (0..rows)
        .step_by(PROBE_ROWS_MAX)
        .map(move |first| Ok(batch.slice(first, PROBE_ROWS_MAX.min(rows - first))))
}

impl DisplayAs for GuardExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GuardExec: {:?}", self.guard)
    }
}

impl ExecutionPlan for GuardExec {
    fn name(&self) -> &str {
        "GuardExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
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
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let [input] = children.as_slice() else { return internal_err!("GuardExec needs one input") };
        Ok(Self::over(input, self.guard.clone()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let batches = match &self.guard {
            Guard::Reserve => {
                let held = QueryMemory::of(&context).reservation("rows of a window function");
                self.input.execute(partition, context)?.map(move |batch| reserved(batch?, &held, 2)).boxed()
            }
            Guard::Slice => self
                .input
                .execute(partition, context)?
                .map_ok(|batch| stream::iter(slices(batch)))
                .try_flatten()
                .boxed(),
            Guard::Replay(recorder) => {
                let start = || record(Arc::clone(&self.input), context).map(|rows| rows.map_err(Arc::new));
                let replayed =
                    recorder.get_or_init(|| start().boxed().shared()).clone().map(move |recording| {
                        let recording = recording.map_err(DataFusionError::Shared)?;
                        let batches =
                            recording.0.get(partition).cloned().invariant("each partition is recorded")?;
                        Ok::<_, DataFusionError>(stream::iter(
                            batches.into_iter().map(Ok::<_, DataFusionError>),
                        ))
                    });
                stream::once(replayed).try_flatten().boxed()
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
