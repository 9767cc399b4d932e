//! Serves the tasks of other nodes' queries.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use compute::memory::Budget;
use datafusion::common::runtime::SpawnedTask;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion_distributed::{DistributedExt as _, Worker, WorkerQueryContext};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, Response};
use tokio::runtime::Handle;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::{Service, ServiceExt as _};

use super::encoding;
use super::plain::{self, PlainScanService};
use super::task::TaskCodec;

/// A worker whose tasks each reserve memory in `budget`, as a query does.
pub(super) fn new(codec: TaskCodec, runtime: Arc<RuntimeEnv>, budget: Arc<Budget>) -> Worker {
    Worker::from_session_builder(move |mut query: WorkerQueryContext| {
        let mut config = query.builder.config().take().unwrap_or_default();
        config.set_distributed_user_codec(codec.clone());
        let runtime = RuntimeEnv { memory_pool: budget.query(), ..runtime.as_ref().clone() };
        // Tasks arrive planned, so the session needs no functions, rules or catalog.
        let session = SessionStateBuilder::new()
            .with_config(config.with_create_default_catalog_and_schema(false))
            .with_runtime_env(Arc::new(runtime))
            .with_optimizer_rules(Vec::new())
            .with_physical_optimizer_rules(Vec::new());
        std::future::ready(Ok(session.build()))
    })
}

/// The gRPC service that runs tasks on the query threads. It does not authenticate its callers.
#[derive(Clone)]
pub struct WorkerService {
    worker: Worker,
    plain_scans: PlainScanService,
    threads: Handle,
}

impl WorkerService {
    pub(super) fn new(worker: Worker, plain_scans: PlainScanService, threads: Handle) -> Self {
        Self { worker, plain_scans, threads }
    }

    fn route(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        if matches!(request.uri().path(), plain::PATH | plain::BOUNDED_PATH | plain::RESTRICTED_PATH) {
            self.plain_scans.clone().serve(request).map(Ok).boxed()
        } else if encoding::is_foreign(request.headers()) {
            let refusal = Status::failed_precondition("the node encodes plans differently");
            std::future::ready(Ok(refusal.into_http())).boxed()
        } else {
            self.worker.clone().into_worker_server().oneshot(request).boxed()
        }
    }
}

impl fmt::Debug for WorkerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkerService").finish_non_exhaustive()
    }
}

impl NamedService for WorkerService {
    const NAME: &'static str = "worker.WorkerService";
}

impl Service<Request<Body>> for WorkerService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // Whatever the call spawns runs on these threads too.
        let _threads = self.threads.enter();
        let call = SpawnedTask::spawn(self.route(request));
        call.map(|joined| {
            let answered =
                joined.unwrap_or_else(|error| Ok(Status::unavailable(error.to_string()).into_http()));
            answered.map(|mut response| {
                encoding::announce(response.headers_mut());
                response
            })
        })
        .boxed()
    }
}
