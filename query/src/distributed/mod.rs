//! Runs the scans of a query on the dnodes that lead their vgroups, with datafusion-distributed.
//!
//! The node that received the query is its coordinator. It plans as a single node does, then cuts the plan above each
//! scan of a remote vgroup (`stage`). The part below a cut runs as one task for each vgroup (`task`). Tasks travel
//! through `channel` to a `worker`, in the format of `fragment`. During a rolling upgrade, some queries use `plain` scans
//! instead.

mod channel;
mod codec;
mod encoding;
mod failure;
mod fragment;
#[cfg(test)]
mod frozen_tests;
mod plain;
mod request;
mod stage;
mod task;
mod withheld;
mod worker;

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use compute::memory::Budget;
use compute::operator::steps::Findings;
use compute::source::VnodeSource;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{
    DistributedConfig, DistributedExec, DistributedExt as _, DistributedMetricsFormat, Worker,
    rewrite_distributed_plan_with_metrics,
};
use model::{DnodeId, Result, VgroupId};
use tokio::runtime::Handle;

pub use datafusion_distributed::grpc::BoxCloneSyncChannel as WorkerConnection;
pub use failure::is_transient;
pub use request::{check_table_list_request, decode_table_list_request, encode_table_list_request};
pub use worker::WorkerService;

/// Bytes that the coordinator reads ahead from one task.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The cluster, as queries see it from one node.
#[async_trait]
pub trait Dnodes: fmt::Debug + Send + Sync {
    /// This node.
    fn id(&self) -> DnodeId;

    /// The functions that other nodes may lack, by their names in a plan.
    fn withheld_functions(&self) -> Vec<&'static str>;

    /// An authenticated connection to the [`WorkerService`] of another node. Does no I/O.
    fn connection(&self, dnode: DnodeId) -> Result<WorkerConnection>;

    /// Returns once `dnode` is unreachable.
    async fn lost(&self, dnode: DnodeId);

    /// This node's replica of `vgroup`, after its read barrier.
    ///
    /// # Errors
    /// [`model::Code::NotLeader`] if this node does not lead the vgroup.
    async fn open(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeSource>>;
}

/// One node's part in distributed queries, as coordinator and as worker.
#[derive(Clone)]
pub(crate) struct Distributor {
    dnodes: Arc<encoding::Encodings>,
    codec: task::TaskCodec,
    worker: Worker,
    plain_scans: plain::PlainScanService,
    /// The random half of query ids, which tells apart nodes and restarts.
    instance: u64,
    queries: Arc<AtomicU64>,
}

/// A plan and the context to execute it in.
pub(crate) struct Executable {
    pub(crate) plan: Arc<dyn ExecutionPlan>,
    pub(crate) context: Arc<TaskContext>,
}

impl Distributor {
    /// Tasks of other nodes run with `config` and `runtime`, and reserve their memory in `budget`.
    pub(crate) fn new(
        dnodes: Arc<dyn Dnodes>,
        config: SessionConfig,
        runtime: Arc<RuntimeEnv>,
        budget: Arc<Budget>,
    ) -> Self {
        let codec = task::TaskCodec { dnodes: Arc::clone(&dnodes), config: Arc::new(config) };
        let worker = worker::new(codec.clone(), Arc::clone(&runtime), Arc::clone(&budget));
        let plain_scans = plain::PlainScanService { codec: codec.clone(), runtime, budget };
        let (dnodes, instance) = (Arc::new(encoding::Encodings::new(dnodes)), RandomState::new().hash_one(0));
        Self { dnodes, codec, worker, plain_scans, instance, queries: Arc::default() }
    }

    /// The gRPC service for other coordinators. Their tasks run on `threads`.
    pub(crate) fn service(&self, threads: Handle) -> WorkerService {
        WorkerService::new(self.worker.clone(), self.plain_scans.clone(), threads)
    }

    /// Moves the scans of remote vgroups into stages. A plan without such scans is returned unchanged.
    pub(crate) fn distribute(&self, local: Executable, collect_metrics: bool) -> DfResult<Executable> {
        if !stage::scans_node(&local.plan, &|_| true)? {
            return Ok(local);
        }
        if withheld::plan_calls(&local.plan, &self.dnodes.withheld_functions())?
            || stage::scans_node(&local.plan, &|dnode| !self.dnodes.reads_our_plans(dnode))?
        {
            let plan = plain::localize(&local.plan, self, &local.context)?;
            return Ok(Executable { plan, context: local.context });
        }
        self.in_stages(local, collect_metrics)
    }

    fn in_stages(&self, local: Executable, collect_metrics: bool) -> DfResult<Executable> {
        let Executable { plan, context } = local;
        let query = self.queries.fetch_add(1, Ordering::Relaxed);
        let query_id = format!("{:016x}{query:016x}", self.instance);
        let mut plan = stage::Splitter::new(&query_id, self.dnodes.id(), &context).split(&plan)?;
        if plan.properties().partitioning.partition_count() > 1 {
            plan = Arc::new(CoalescePartitionsExec::new(plan));
        }

        let mut config = context.session_config().clone();
        let mut options = DistributedConfig::default();
        options.collect_metrics = collect_metrics;
        options.compression = "none".to_owned();
        options.worker_connection_buffer_budget_bytes = READ_AHEAD_BYTES;
        config.set_distributed_option_extension(options);
        config.set_distributed_route_tasks_handler(channel::route_tasks);
        config.set_distributed_user_codec(self.codec.clone());
        let dnodes = Arc::clone(&self.dnodes);
        let channels =
            channel::Channels::new(dnodes, self.worker.clone(), collect_metrics, Findings::of(&context));
        config.set_distributed_channel_resolver(channels);
        Ok(Executable {
            plan: Arc::new(DistributedExec::new(plan).with_metrics_collection(collect_metrics)),
            context: task_context(config, context.runtime_env()),
        })
    }
}

/// An executed plan with the metrics of its tasks, summed for each operator.
pub(crate) async fn with_task_metrics(plan: Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
    rewrite_distributed_plan_with_metrics(plan, DistributedMetricsFormat::Aggregated).await
}

fn task_context(config: SessionConfig, runtime: Arc<RuntimeEnv>) -> Arc<TaskContext> {
    // No function is looked up by name: plans carry their own.
    let (scalar, higher, aggregate, window) = Default::default();
    Arc::new(TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, runtime))
}
