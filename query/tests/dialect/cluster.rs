//! Two query engines in one process. Dnode 1 coordinates, and calls the gRPC service of dnode 2 without a socket.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use async_trait::async_trait;
use http::{HeaderMap, HeaderValue, Request, Response};
use model::{DnodeId, Error, Result, VgroupId};
use query::distributed::{Dnodes, WorkerConnection, WorkerService};
use query::engine::{Engine, EngineSettings};
use query::source::{RemoteVnode, VnodeSource};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tonic::body::Body;
use tower::ServiceExt as _;

pub(crate) const WORKER_THREAD: &str = "worker";

/// Threads for workers, named [`WORKER_THREAD`].
pub(crate) fn worker_threads() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder.enable_time().worker_threads(1).thread_name(WORKER_THREAD).build().unwrap()
}

static THREADS: LazyLock<Runtime> = LazyLock::new(worker_threads);

pub(crate) struct Cluster {
    pub(crate) coordinator: Engine,
    pub(crate) worker: Engine,
    pub(crate) state: Arc<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The vnodes of dnode 2, by vgroup.
    vnodes: Mutex<Vec<Arc<dyn VnodeSource>>>,
    /// What the read barrier fails with.
    pub(crate) refusal: Mutex<Option<Error>>,
    /// The node that the other one considers unreachable.
    pub(crate) lost: watch::Sender<Option<DnodeId>>,
    /// The functions that dnode 2 is to lack.
    pub(crate) withheld: Mutex<Vec<&'static str>>,
    /// Whether each node sees another plan encoding in the headers of the other.
    pub(crate) is_foreign: AtomicBool,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::with_worker(1 << 28, &THREADS)
    }

    pub(crate) fn with_worker(memory_bytes: usize, threads: &Runtime) -> Self {
        Self::build(engine(memory_bytes), threads)
    }

    pub(crate) fn with_worker_engine(worker: Engine) -> Self {
        Self::build(worker, &THREADS)
    }

    fn build(worker: Engine, threads: &Runtime) -> Self {
        let state = Arc::new(State::default());
        let node = |id, service| Arc::new(Node { id: DnodeId(id), state: Arc::clone(&state), service });
        let worker = worker.in_cluster(node(2, None));
        let coordinator =
            engine(1 << 28).in_cluster(node(1, worker.worker_service(threads.handle().clone())));
        Self { coordinator, worker, state }
    }

    /// Moves `vnode` to dnode 2.
    pub(crate) fn host(&self, vnode: Arc<dyn VnodeSource>) -> Arc<dyn VnodeSource> {
        let mut vnodes = self.state.vnodes.lock().unwrap();
        let vgroup = VgroupId(u32::try_from(vnodes.len()).unwrap());
        vnodes.push(vnode);
        Arc::new(RemoteVnode { vgroup, dnode: DnodeId(2), within: None })
    }
}

fn engine(memory_bytes: usize) -> Engine {
    Engine::new(&EngineSettings { parallelism: 2, memory_bytes }).unwrap()
}

fn set_foreign_encoding(headers: &mut HeaderMap) {
    let replaced = headers.insert("x-tidemark-plan-encoding", HeaderValue::from_static("1000"));
    assert!(replaced.is_some(), "a node names its encoding");
}

#[derive(Debug)]
struct Node {
    id: DnodeId,
    state: Arc<State>,
    service: Option<WorkerService>,
}

#[async_trait]
impl Dnodes for Node {
    fn id(&self) -> DnodeId {
        self.id
    }

    fn withheld_functions(&self) -> Vec<&'static str> {
        self.state.withheld.lock().unwrap().clone()
    }

    fn connection(&self, dnode: DnodeId) -> Result<WorkerConnection> {
        assert_eq!(dnode, DnodeId(2));
        let connection = WorkerConnection::new(self.service.clone().unwrap().map_err(|never| match never {}));
        if !self.state.is_foreign.load(Ordering::Relaxed) {
            return Ok(connection);
        }
        let connection = WorkerConnection::new(connection.map_response(|mut response: Response<Body>| {
            set_foreign_encoding(response.headers_mut());
            response
        }));
        Ok(WorkerConnection::new(connection.map_request(|mut request: Request<Body>| {
            set_foreign_encoding(request.headers_mut());
            request
        })))
    }

    async fn lost(&self, dnode: DnodeId) {
        self.state.lost.subscribe().wait_for(|lost| *lost == Some(dnode)).await.unwrap();
    }

    async fn open(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeSource>> {
        match self.state.refusal.lock().unwrap().clone() {
            Some(error) => Err(error),
            None => Ok(Arc::clone(&self.state.vnodes.lock().unwrap()[vgroup.0 as usize])),
        }
    }
}
