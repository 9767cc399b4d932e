//! Wires a data directory, an engine and the listeners into a server.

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

/// How long shutdown waits for calls in progress.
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
    /// Opens the data directory and starts listening.
    ///
    /// # Errors
    /// If either fails, or [`Code::InsecureListen`] for a non-loopback address while root has the default password
    /// and `insecure` is not set.
    pub async fn start(
        data_dir: &Path,
        grpc: SocketAddr,
        insecure: bool,
        wal_read_mode: ReadMode,
        limits: &Limits,
        clock: Arc<SystemClock>,
    ) -> Result<Self> {
        // Bound first, so that a busy port leaves no data directory behind.
        let listener = TcpListener::bind(grpc).await.map_err(|e| {
            Error::text(Code::Io, format!("cannot listen: grpc={grpc} cause={e}"))
                .hint("stop the process that uses this address, or choose another with --grpc")
                .caused_by(e)
        })?;
        let is_open = !insecure && !grpc.ip().is_loopback();
        if is_open && DataDir::is_new(data_dir) {
            // A new directory would have the default password, so it is not even created.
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

    /// The engine behind the listeners.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The data stored on this node.
    #[must_use]
    pub fn node(&self) -> &LocalNode {
        &self.node
    }

    /// The address of the gRPC listener.
    #[must_use]
    pub fn grpc(&self) -> SocketAddr {
        self.grpc
    }

    /// Stops accepting calls, waits up to [`DRAIN`] for those in progress, then flushes and closes the data.
    ///
    /// # Errors
    /// The first failure. Everything else is still closed.
    pub async fn stop(mut self) -> Result<()> {
        self.engine.begin_shutdown();
        if tokio::time::timeout(DRAIN, &mut self.serving).await.is_err() {
            // Streams that clients hold open do not end by themselves.
            self.serving.abort();
        }
        self.node.close().await
    }

    /// Returns if the listener fails.
    ///
    /// # Errors
    /// The listener's error.
    pub async fn failed(&mut self) -> Result<()> {
        (&mut self.serving).await.map_err(Error::internal)?
    }
}
