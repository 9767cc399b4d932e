//! Connects a coordinator to the workers of one query, and ends their streams with an error when a node is lost.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use compute::error::to_datafusion;
use compute::operator::steps::Findings;
use compute::tree::Tree as _;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_datafusion_err, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion_distributed::grpc::create_worker_client;
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    MaybeEncoded, RouteTasksEvent, RouteTasksEventResponse, SetPlanRequest, TaskMetrics, Worker,
    WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::future::{BoxFuture, Shared};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use http::HeaderMap;
use model::{DnodeId, Error};
use parking_lot::Mutex;
use tokio::sync::watch;
use url::Url;

use super::task::TaskExec;
use super::{Dnodes, failure};

/// Workers are named `dnode:<id>`. Addresses are left to [`Dnodes`].
const SCHEME: &str = "dnode";

type Batches = BoxStream<'static, DfResult<RecordBatch>>;
type Reports = BoxStream<'static, DfResult<WorkerToCoordinatorMsg>>;

/// The `RouteTasksHandler`: sends each task to the leader of its vgroup.
pub(super) fn route_tasks(event: RouteTasksEvent<'_>) -> Option<DfResult<RouteTasksEventResponse>> {
    let url = |dnode: DnodeId| {
        Url::parse(&format!("{SCHEME}:{}", dnode.0)).map_err(|error| internal_datafusion_err!("{error}"))
    };
    let urls = TaskExec::tasks_of(event.plan).and_then(|tasks| tasks.dnodes().map(url).collect());
    Some(urls.map(RouteTasksEventResponse::new))
}

pub(super) struct Channels {
    dnodes: Arc<dyn Dnodes>,
    worker: Worker,
    collect_metrics: bool,
    findings: Arc<Findings>,
    links: Mutex<BTreeMap<DnodeId, Link>>,
}

impl Channels {
    pub(super) fn new(
        dnodes: Arc<dyn Dnodes>,
        worker: Worker,
        collect_metrics: bool,
        findings: Arc<Findings>,
    ) -> Self {
        Self { dnodes, worker, collect_metrics, findings, links: Mutex::default() }
    }
}

#[async_trait]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> DfResult<Box<dyn WorkerChannel>> {
        let dnode = DnodeId(url.path().parse().map_err(|_| internal_datafusion_err!("not a dnode: {url}"))?);
        let target = if dnode == self.dnodes.id() {
            Target::Local(self.worker.clone())
        } else {
            let client = create_worker_client(self.dnodes.connection(dnode).map_err(to_datafusion)?);
            let mut links = self.links.lock();
            let link = links.entry(dnode).or_insert_with(|| Link::new(Arc::clone(&self.dnodes), dnode));
            Target::Remote(client, link.clone())
        };
        Ok(Box::new(Channel {
            target,
            collect_metrics: self.collect_metrics,
            findings: Arc::clone(&self.findings),
        }))
    }
}

/// The state of the connection to one node, shared by the query's tasks there.
#[derive(Clone)]
struct Link {
    dnode: DnodeId,
    failure: watch::Sender<Option<Error>>,
    /// Resolves when the node is unreachable or [`Self::fail`] is called.
    broken: Shared<BoxFuture<'static, Error>>,
}

impl Link {
    fn new(dnodes: Arc<dyn Dnodes>, dnode: DnodeId) -> Self {
        let (failure, mut failed) = watch::channel(None::<Error>);
        let broken = async move {
            let failed =
                failed.wait_for(Option::is_some).map(|error| error.ok().and_then(|error| error.clone()));
            tokio::select! {
                Some(error) = failed => error,
                () = dnodes.lost(dnode) => failure::lost(dnode, "the node is unreachable"),
            }
        };
        Self { dnode, failure, broken: broken.boxed().shared() }
    }

    /// Fails the tasks that are not complete. They would otherwise wait for a plan that never arrives.
    fn fail(&self, error: &datafusion::common::DataFusionError) {
        self.failure.send_replace(failure::decode(self.dnode, error).err());
    }

    /// Passes `batches` on, and ends with an error unless the task reports that it is complete.
    fn checked(self, batches: Batches, findings: Arc<Findings>) -> Batches {
        stream::try_unfold((self, batches, findings), |(mut link, mut batches, findings)| async move {
            let next = tokio::select! {
                biased;
                next = batches.next() => next,
                error = &mut link.broken => return Err(to_datafusion(error)),
            };
            match next {
                Some(Ok(batch)) => Ok(Some((batch, (link, batches, findings)))),
                Some(Err(error)) => {
                    failure::decode(link.dnode, &error).map_err(to_datafusion)?.add_to(&findings);
                    Ok(None)
                }
                None => Err(to_datafusion(failure::lost(link.dnode, "a task ended early"))),
            }
        })
        .fuse()
        .boxed()
    }

    /// A task's reports until the link breaks. Errors go to the batches, so they cannot fail a query that has all its rows.
    fn reports(self, opened: Option<DfResult<Reports>>) -> Reports {
        let reports = match opened {
            Some(Ok(reports)) => reports,
            Some(Err(error)) => stream::iter([Err(error)]).boxed(),
            None => stream::empty().boxed(),
        };
        let broken = self.broken.clone();
        let reports = reports.take_while(move |report| {
            std::future::ready(report.as_ref().inspect_err(|error| self.fail(error)).is_ok())
        });
        reports.take_until(broken).boxed()
    }
}

struct Channel {
    target: Target,
    collect_metrics: bool,
    findings: Arc<Findings>,
}

enum Target {
    Local(Worker),
    Remote(Box<dyn WorkerChannel>, Link),
}

#[async_trait]
impl WorkerChannel for Channel {
    async fn coordinator_channel(
        &mut self,
        headers: HeaderMap,
        mut request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> DfResult<Reports> {
        let MaybeEncoded::Decoded(stage) = request.plan else { return internal_err!("a stage is encoded") };
        request.plan = MaybeEncoded::Decoded(TaskExec::task(&stage, request.task_key.task_number)?);
        let reports = match &mut self.target {
            Target::Local(worker) => {
                worker.coordinator_channel(headers, request, messages.map(Ok).boxed()).await?
            }
            Target::Remote(client, link) => {
                let opened = tokio::select! {
                    opened = client.coordinator_channel(headers, request, messages, metrics, context) => Some(opened),
                    _ = link.broken.clone() => None,
                };
                link.clone().reports(opened)
            }
        };
        if self.collect_metrics { ending_with_metrics(reports, &stage) } else { Ok(reports) }
    }

    async fn execute_task(
        &mut self,
        headers: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> DfResult<Vec<Batches>> {
        Ok(match &mut self.target {
            Target::Local(worker) => {
                worker.execute_task(request).await?.0.into_iter().map(|batches| batches.boxed()).collect()
            }
            Target::Remote(client, link) => {
                // The request is sent when a stream is first polled.
                let streams = client.execute_task(headers, request, metrics, context).await?;
                let checked = |batches: Batches| link.clone().checked(batches, Arc::clone(&self.findings));
                streams.into_iter().map(checked).collect()
            }
        })
    }

    async fn get_worker_info(&mut self, _request: GetWorkerInfoRequest) -> DfResult<GetWorkerInfoResponse> {
        internal_err!("workers are not versioned")
    }
}

/// Adds empty metrics for a task that reports none because it never ran. EXPLAIN ANALYZE would wait for them forever.
fn ending_with_metrics(reports: Reports, stage: &Arc<dyn ExecutionPlan>) -> DfResult<Reports> {
    let mut pre_order_plan_metrics = Vec::new();
    stage.walk(&mut |_| {
        pre_order_plan_metrics.push(MetricsSet::new());
        Ok(TreeNodeRecursion::Continue)
    })?;
    let empty = TaskMetrics { pre_order_plan_metrics, task_metrics: MetricsSet::new() };
    let mut is_reported = false;
    let reports = reports.chain(stream::iter([Ok(WorkerToCoordinatorMsg::TaskMetrics(empty))]));
    let first_metrics_only = reports.filter(move |report| {
        let is_metrics = matches!(report, Ok(WorkerToCoordinatorMsg::TaskMetrics(_)));
        std::future::ready(!(is_metrics && std::mem::replace(&mut is_reported, true)))
    });
    Ok(first_metrics_only.boxed())
}
