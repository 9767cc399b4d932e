//! The server: configuration, data directory, engine, sockets; started by `tidemark serve` and, embedded, by the demo,
//! the benchmarks and tests.

pub mod config;
pub(crate) mod descriptors;
pub mod held_clock;
mod machine;
pub mod rpc;
pub mod serve;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::local::LocalNode;
use engine::local::data_dir::DataDir;
use engine::{Engine, Limits, SystemClock};
use model::{Code, Error, Result};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use wal::ReadMode;
use wal::disk::DescriptorCache;

/// How long calls that are under way at shutdown may take to end.
pub const DRAIN: Duration = Duration::from_secs(2);

/// A running server.
#[derive(Debug)]
pub struct Server {
    node: LocalNode,
    engine: Arc<Engine>,
    grpc: SocketAddr,
    serving: JoinHandle<Result<()>>,
}

impl Server {
    /// Opens the data directory and listens. Answers once statements are served.
    ///
    /// # Errors
    /// Of the data directory, the metadata group or the listener; [`Code::InsecureListen`] for an address beyond
    /// loopback while root has the default password, unless `insecure`.
    pub async fn start(
        data_dir: &Path,
        grpc: SocketAddr,
        insecure: bool,
        wal_read_mode: ReadMode,
        limits: &Limits,
        clock: Arc<SystemClock>,
    ) -> Result<Self> {
        // An address that is taken is noticed before anything is made.
        let listener = TcpListener::bind(grpc).await.map_err(|e| {
            Error::text(Code::Io, format!("cannot listen: grpc={grpc} cause={e}"))
                .hint("stop what listens there, or choose another --grpc")
                .caused_by(e)
        })?;
        let is_open = !insecure && !grpc.ip().is_loopback();
        if is_open && DataDir::is_new(data_dir) {
            // Its root would have the default password: nothing is made to find that out.
            return Err(Error::with(Code::InsecureListen, grpc));
        }
        let data_dir = DataDir::open(data_dir)?;
        let disk = Arc::new(DescriptorCache::new(wal_read_mode.disk(), descriptors::cache_capacity()));
        let node = LocalNode::open(data_dir, disk, clock, limits).await?;
        if is_open && node.mnode().root_has_default_password().await? {
            node.close().await?;
            return Err(Error::with(Code::InsecureListen, grpc));
        }
        let grpc = listener.local_addr().map_err(Error::internal)?;
        let engine = Engine::new(node.components(), limits)?;
        let serving = tokio::spawn(rpc::serve(Arc::clone(&engine), listener));
        Ok(Self { node, engine, grpc, serving })
    }

    /// What is behind the sockets.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The data stored on this node.
    #[must_use]
    pub fn node(&self) -> &LocalNode {
        &self.node
    }

    /// Where it listens.
    #[must_use]
    pub fn grpc(&self) -> SocketAddr {
        self.grpc
    }

    /// Stops: no new calls, a moment for those under way, then flush, sync and close.
    ///
    /// # Errors
    /// What could not be closed cleanly; everything else is closed all the same.
    pub async fn stop(mut self) -> Result<()> {
        self.engine.begin_shutdown();
        if tokio::time::timeout(DRAIN, &mut self.serving).await.is_err() {
            // Streams that clients hold open do not end by themselves.
            self.serving.abort();
        }
        self.node.close().await
    }

    /// Ends when the listener fails by itself.
    ///
    /// # Errors
    /// Why it failed.
    pub async fn failed(&mut self) -> Result<()> {
        (&mut self.serving).await.map_err(Error::internal)?
    }
}
