//! The root of a stage, and of each task: a fragment over one vgroup.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock, Weak};

use arrow::record_batch::RecordBatch;
use compute::error::from_datafusion;
use compute::memory::QueryMemory;
use compute::operator::steps::Findings;
use compute::source::{
    RemoteVnode, ScanRequest, Summary, SummedScan, TableChunks, TableListRequest, UnboundVnode, VnodeSource,
};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use datafusion::prelude::SessionConfig;
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use futures::{FutureExt as _, StreamExt as _};
use model::{DnodeId, Error, Result, VgroupId};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::Sender;
use tokio::sync::mpsc::error::TrySendError;

use super::codec::malformed;
use super::failure::End;
use super::fragment::Fragment;
use super::{Dnodes, failure, task_context};

/// What the coordinator knows of a stage. Task `i` reads `vnodes[i]`.
#[derive(Debug)]
pub(super) struct StageTasks {
    fragment: Fragment,
    /// For the tasks that are not restricted.
    encoded: Vec<u8>,
    vnodes: Vec<Arc<dyn VnodeSource>>,
    coordinator: DnodeId,
    context: Arc<TaskContext>,
}

impl StageTasks {
    pub(super) fn new(
        fragment: Fragment,
        vnodes: Vec<Arc<dyn VnodeSource>>,
        coordinator: DnodeId,
        context: Arc<TaskContext>,
    ) -> DfResult<Self> {
        Ok(Self { encoded: fragment.encode(None)?, fragment, vnodes, coordinator, context })
    }

    /// The node of each task.
    pub(super) fn dnodes(&self) -> impl Iterator<Item = DnodeId> {
        self.vnodes.iter().map(|vnode| vnode.remote().map_or(self.coordinator, |remote| remote.dnode))
    }
}

#[derive(Clone, Debug)]
pub(super) struct TaskExec {
    input: Arc<dyn ExecutionPlan>,
    role: Role,
}

#[derive(Clone, Debug)]
enum Role {
    /// Stands for all tasks in the coordinator's plan.
    Stage(Arc<StageTasks>),
    /// A task on its way to another node.
    Outgoing(Arc<StageTasks>, RemoteVnode),
    /// A task on the coordinator, which shares the query's context.
    Local(Arc<TaskContext>),
    /// A task of another node's query.
    Incoming(Arc<IncomingTask>),
}

impl TaskExec {
    pub(super) fn stage(tasks: StageTasks) -> DfResult<Arc<dyn ExecutionPlan>> {
        let input = tasks.fragment.plan(Arc::new(UnboundVnode))?;
        Ok(Arc::new(Self { input, role: Role::Stage(Arc::new(tasks)) }))
    }

    /// The tasks of the stage whose root is `plan`.
    pub(super) fn tasks_of(plan: &Arc<dyn ExecutionPlan>) -> DfResult<&Arc<StageTasks>> {
        match plan.downcast_ref::<Self>() {
            Some(Self { role: Role::Stage(tasks), .. }) => Ok(tasks),
            _ => internal_err!("{} is not the root of a stage", plan.name()),
        }
    }

    /// The task at `index` of the stage whose root is `plan`.
    pub(super) fn task(plan: &Arc<dyn ExecutionPlan>, index: usize) -> DfResult<Arc<dyn ExecutionPlan>> {
        let tasks = Self::tasks_of(plan)?;
        let Some(vnode) = tasks.vnodes.get(index) else {
            return internal_err!("a stage has no task {index}");
        };
        Ok(Arc::new(match vnode.remote() {
            Some(remote) => Self { input: Arc::clone(plan), role: Role::Outgoing(Arc::clone(tasks), remote) },
            None => {
                let vnode = Arc::new(TaskVnode(Arc::downgrade(vnode).into()));
                Self { input: tasks.fragment.plan(vnode)?, role: Role::Local(Arc::clone(&tasks.context)) }
            }
        }))
    }
}

impl DisplayAs for TaskExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        if let Role::Stage(tasks) = &self.role {
            write!(f, ": dnodes={:?}", tasks.dnodes().map(|dnode| dnode.0).collect::<Vec<_>>())?;
        }
        Ok(())
    }
}

impl ExecutionPlan for TaskExec {
    fn name(&self) -> &str {
        "TaskPerVgroup"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        match self.role {
            // The encoded fragment holds the operators. datafusion-distributed's codec would lose their functions.
            Role::Outgoing(..) => Vec::new(),
            Role::Stage(_) | Role::Local(_) | Role::Incoming(_) => vec![&self.input],
        }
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
        let Some(input) = children.pop() else { return Ok(self) };
        Ok(Arc::new(Self { input, role: self.role.clone() }))
    }

    fn execute(&self, partition: usize, _context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        match &self.role {
            Role::Local(context) => self.input.execute(partition, Arc::clone(context)),
            Role::Incoming(task) => Ok(Arc::clone(task).start(Arc::clone(&self.input))),
            Role::Stage(_) | Role::Outgoing(..) => internal_err!("a stage was executed without a worker"),
        }
    }
}

#[derive(Debug)]
struct IncomingTask {
    dnodes: Arc<dyn Dnodes>,
    coordinator: DnodeId,
    vgroup: VgroupId,
    vnode: Arc<TaskVnode>,
    context: Arc<TaskContext>,
}

impl IncomingTask {
    /// The task's batches, followed by its [outcome](failure). Dropping the stream cancels the task.
    fn start(self: Arc<Self>, plan: Arc<dyn ExecutionPlan>) -> SendableRecordBatchStream {
        let mut stream = RecordBatchReceiverStreamBuilder::new(plan.schema(), 1);
        let batches = stream.tx();
        // Spawned, so that it can release its memory while nobody polls the stream.
        stream.spawn(async move {
            let outcome = tokio::select! {
                outcome = AssertUnwindSafe(self.run(&plan, &batches)).catch_unwind() => {
                    outcome.unwrap_or_else(|_| Err(Error::internal("a query task panicked")))
                }
                () = self.dnodes.lost(self.coordinator) => {
                    Err(failure::lost(self.coordinator, "the coordinator is unreachable"))
                }
            };
            let _ = batches.send(Err(failure::encode(outcome))).await;
            Ok(())
        });
        stream.build()
    }

    async fn run(
        &self,
        plan: &Arc<dyn ExecutionPlan>,
        batches: &Sender<DfResult<RecordBatch>>,
    ) -> Result<End> {
        let vnode = self.dnodes.open(self.vgroup).await?;
        self.vnode.0.set(Arc::downgrade(&vnode)).map_err(|_| Error::internal("a query task ran twice"))?;
        let memory = QueryMemory::of(&self.context);
        let mut stream = plan.execute(0, Arc::clone(&self.context)).map_err(from_datafusion)?;
        while let Some(batch) = stream.next().await {
            let batch = batch.map_err(from_datafusion)?;
            if let Err(TrySendError::Full(batch)) = batches.try_send(Ok(batch)) {
                // A coordinator that does not read is treated like a client that does not.
                let waiting = memory.wait();
                tokio::select! {
                    _ = batches.send(batch) => {}
                    error = waiting.evicted() => return Err(error),
                }
            }
        }
        // While functions are withheld, the coordinator may have the previous release.
        let is_understood = self.dnodes.withheld_functions().is_empty();
        Ok(if is_understood { End::of(&Findings::of(&self.context)) } else { End::default() })
    }
}

/// The vnode of a task. The reference is weak because the worker keeps finished plans for a while.
#[derive(Debug, Default)]
struct TaskVnode(OnceLock<Weak<dyn VnodeSource>>);

impl TaskVnode {
    fn get(&self) -> Result<Arc<dyn VnodeSource>> {
        let vnode = self.0.get().and_then(Weak::upgrade);
        vnode.ok_or_else(|| Error::internal("a query task outlived its query"))
    }
}

impl VnodeSource for TaskVnode {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        self.get()?.scan(request)
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        self.get()?.scan_summed(request, summary)
    }

    fn pinned(&self) -> Option<Arc<dyn VnodeSource>> {
        self.get().ok()?.pinned()
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        self.get()?.tables(request)
    }
}

/// Precedes the encoded fragment.
#[derive(Serialize, Deserialize)]
pub(super) struct WireTask {
    pub(super) coordinator: DnodeId,
    pub(super) vgroup: VgroupId,
    pub(super) batch_rows: usize,
}

/// Makes the plan of an incoming task, over its vnode and in its context.
type BuildPlan<'a> = dyn Fn(Arc<dyn VnodeSource>, &TaskContext) -> DfResult<Arc<dyn ExecutionPlan>> + 'a;

/// Encodes tasks on the coordinator and decodes them on a worker.
#[derive(Clone, Debug)]
pub(super) struct TaskCodec {
    pub(super) dnodes: Arc<dyn Dnodes>,
    pub(super) config: Arc<SessionConfig>,
}

impl TaskCodec {
    fn decode(&self, bytes: &[u8], session: &TaskContext) -> DfResult<TaskExec> {
        let (task, fragment): (WireTask, _) = postcard::take_from_bytes(bytes).map_err(malformed)?;
        self.incoming(&task, session.runtime_env(), &|vnode, context| {
            Fragment::decode_plan(fragment, vnode, context)
        })
    }

    /// A task of another node's query, which reserves its memory in `runtime`.
    pub(super) fn incoming(
        &self,
        task: &WireTask,
        runtime: Arc<RuntimeEnv>,
        plan: &BuildPlan<'_>,
    ) -> DfResult<TaskExec> {
        let config = self.config.as_ref().clone().with_batch_size(task.batch_rows.max(1));
        let context = task_context(config.with_extension(Arc::new(Findings::default())), runtime);
        let vnode = Arc::new(TaskVnode::default());
        let input = plan(Arc::clone(&vnode) as Arc<dyn VnodeSource>, context.as_ref())?;
        let task = IncomingTask {
            dnodes: Arc::clone(&self.dnodes),
            coordinator: task.coordinator,
            vgroup: task.vgroup,
            vnode,
            context,
        };
        Ok(TaskExec { input, role: Role::Incoming(Arc::new(task)) })
    }
}

impl PhysicalExtensionCodec for TaskCodec {
    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        bytes: &mut Vec<u8>,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<()> {
        let Some(TaskExec { role: Role::Outgoing(tasks, remote), .. }) = node.downcast_ref() else {
            return internal_err!("{} is not a task for another node", node.name());
        };
        let task = WireTask {
            coordinator: tasks.coordinator,
            vgroup: remote.vgroup,
            batch_rows: tasks.context.session_config().batch_size(),
        };
        bytes.extend(postcard::to_vec(&task).map_err(malformed)?);
        match &remote.within {
            Some(tables) => bytes.extend(tasks.fragment.encode(Some(tables))?),
            None => bytes.extend_from_slice(&tasks.encoded),
        }
        Ok(())
    }

    fn try_decode(
        &self,
        bytes: &[u8],
        _inputs: &[Arc<dyn ExecutionPlan>],
        session: &TaskContext,
        _converter: &dyn PhysicalProtoConverterExtension,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let task =
            self.decode(bytes, session).map_err(|error| failure::encode(Err(from_datafusion(error))))?;
        Ok(Arc::new(task))
    }
}
