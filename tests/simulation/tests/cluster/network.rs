//! In-memory connections between the nodes, with the faults of TCP: bytes are late, held back by a broken link until
//! it heals, or lost with their connection.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use hyper_util::rt::TokioIo;
use model::{DnodeId, Error, Result};
use node::cluster::{ChannelFactory, PeerService};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Endpoint, Server, Uri};

const BUFFER_BYTES: usize = 256 << 10;
const BACKLOG: usize = 64;
/// Just below the node's own timeout, so that the error is a failure to connect, as it is over TCP.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_900);
/// Ends the connections of clients that have vanished.
const KEEPALIVE: Duration = Duration::from_secs(20);

/// One run of a node's process. What an earlier run still does reaches nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot {
    pub dnode: DnodeId,
    number: u64,
}

struct Host {
    boot: Boot,
    /// Without one, connections are refused.
    listener: Option<mpsc::Sender<DuplexStream>>,
}

#[derive(Default)]
struct Topology {
    /// The machines that have power.
    hosts: BTreeMap<DnodeId, Host>,
    boots: u64,
    /// Directions in which nothing passes.
    cut: BTreeSet<(DnodeId, DnodeId)>,
    /// Whether some bytes are up to two seconds late, and some connections are reset.
    is_lossy: bool,
}

impl Topology {
    fn is_running(&self, boot: Boot) -> bool {
        self.hosts.get(&boot.dnode).is_some_and(|host| host.boot == boot)
    }

    fn passes(&self, from: DnodeId, to: DnodeId) -> bool {
        self.hosts.contains_key(&from) && self.hosts.contains_key(&to) && !self.cut.contains(&(from, to))
    }
}

pub struct Network {
    topology: watch::Sender<Topology>,
    random: Mutex<ChaCha8Rng>,
}

pub fn address(dnode: DnodeId) -> String {
    format!("dnode{dnode}:6030")
}

/// The address becomes the path of a URI without a host, so nothing can resolve it or open a socket to it.
pub fn dial(address: &str) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("/{address}")).map_err(Error::internal)?;
    Ok(endpoint.origin(Uri::from_static("http://peer.invalid")))
}

fn dnode_of(endpoint: &Endpoint) -> DnodeId {
    let id = endpoint.uri().path().trim_start_matches("/dnode").trim_end_matches(":6030");
    DnodeId(id.parse().unwrap())
}

impl Network {
    pub fn new(seed: u64) -> Arc<Self> {
        let random = Mutex::new(ChaCha8Rng::seed_from_u64(seed));
        Arc::new(Self { topology: watch::Sender::new(Topology::default()), random })
    }

    /// Ends the node's previous run, if any. Its peers then find their connections reset.
    pub fn boot(&self, dnode: DnodeId) -> Boot {
        let boot = Boot { dnode, number: self.topology.borrow().boots };
        self.topology.send_modify(|topology| {
            topology.boots += 1;
            topology.hosts.insert(dnode, Host { boot, listener: None });
        });
        boot
    }

    /// The machine falls silent. Its connections hang until it boots again.
    pub fn power_off(&self, dnode: DnodeId) {
        self.topology.send_modify(|topology| drop(topology.hosts.remove(&dnode)));
    }

    /// Returns once `boot` has ended.
    pub async fn ended(&self, boot: Boot) {
        self.until(|topology| !topology.is_running(boot)).await;
    }

    /// Replaces the set of broken directions.
    pub fn cut(&self, directions: impl IntoIterator<Item = (DnodeId, DnodeId)>) {
        self.topology.send_modify(|topology| topology.cut = directions.into_iter().collect());
    }

    pub fn set_lossy(&self, is_lossy: bool) {
        self.topology.send_modify(|topology| topology.is_lossy = is_lossy);
    }

    /// Accepts connections until `boot` ends.
    pub fn listen(&self, boot: Boot, service: PeerService) {
        let (listener, accepted) = mpsc::channel(BACKLOG);
        self.topology.send_modify(|topology| {
            drop(topology.hosts.insert(boot.dnode, Host { boot, listener: Some(listener) }))
        });
        let server = Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE));
        tokio::spawn(server.serve_with_incoming(service, ReceiverStream::new(accepted).map(io::Result::Ok)));
    }

    /// The outgoing connections of `from`.
    pub fn channels(self: &Arc<Self>, from: Boot) -> ChannelFactory {
        let network = Arc::clone(self);
        Arc::new(move |endpoint: &Endpoint| {
            let (network, to) = (Arc::clone(&network), dnode_of(endpoint));
            endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
                let connecting = timeout(CONNECT_TIMEOUT, Arc::clone(&network).connect(from, to));
                async move {
                    connecting.await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())).map(TokioIo::new)
                }
            }))
        })
    }

    async fn until(&self, condition: impl FnMut(&Topology) -> bool) {
        // The sender lives as long as `self`.
        self.topology.subscribe().wait_for(condition).await.map(drop).unwrap();
    }

    async fn connect(self: Arc<Self>, from: Boot, to: DnodeId) -> io::Result<DuplexStream> {
        sleep(self.delay().ok_or(ErrorKind::ConnectionReset)?).await;
        self.until(|now| now.is_running(from) && now.passes(from.dnode, to) && now.passes(to, from.dnode))
            .await;
        let host =
            self.topology.borrow().hosts.get(&to).and_then(|host| Some((host.boot, host.listener.clone()?)));
        let (to, listener) = host.ok_or(ErrorKind::ConnectionRefused)?;
        let ((client, near), (far, server)) =
            (tokio::io::duplex(BUFFER_BYTES), tokio::io::duplex(BUFFER_BYTES));
        listener.try_send(server).map_err(|_| ErrorKind::ConnectionRefused)?;
        let ((requests, to_client), (replies, to_server)) = (tokio::io::split(near), tokio::io::split(far));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = self.carry(from, to, requests, to_server) => {}
                _ = self.carry(to, from, replies, to_client) => {}
            }
        });
        Ok(client)
    }

    /// Carries one direction of a connection until that ends. The end has to cross the link too.
    async fn carry(
        &self,
        from: Boot,
        to: Boot,
        mut source: ReadHalf<DuplexStream>,
        mut target: WriteHalf<DuplexStream>,
    ) -> Option<()> {
        let mut bytes = Vec::new();
        loop {
            bytes.clear();
            bytes.reserve(16 << 10);
            source.read_buf(&mut bytes).await.ok()?;
            let delay = self.delay();
            sleep(delay.unwrap_or_default()).await;
            self.until(|now| now.passes(from.dnode, to.dnode)).await;
            let is_open = [from, to].into_iter().all(|end| self.topology.borrow().is_running(end));
            if bytes.is_empty() || delay.is_none() || !is_open {
                return None;
            }
            target.write_all(&bytes).await.ok()?;
        }
    }

    /// How long the next bytes take. `None` resets their connection.
    fn delay(&self) -> Option<Duration> {
        let (is_lossy, mut random) = (self.topology.borrow().is_lossy, self.random.lock());
        if is_lossy && random.random_ratio(1, 60) {
            return None;
        }
        let delay_ms_max = if is_lossy && random.random_ratio(1, 30) { 2_000 } else { 4 };
        Some(Duration::from_millis(random.random_range(1..=delay_ms_max)))
    }
}
