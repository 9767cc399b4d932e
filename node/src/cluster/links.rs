//! The addresses of the other nodes, and the connections to them.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{Code, DnodeId, Error, Result, Version};
use parking_lot::RwLock;
use proto::MESSAGE_BYTES_MAX;
use proto::peer::peer_client::PeerClient;
use proto::peer::{Request, Response};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{ConnectError, Status};

use super::credentials::{Claim, ClusterSecret, HEADER};
use super::wire::{Service, decode};
use crate::local::identity::Identity;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Replaces connections that a partition has left hanging. Raft's heartbeats detect failures much sooner.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(8);
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The most that HTTP/2 allows, so that stalled streams do not block the others.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// Turns `HOST:PORT` into an endpoint, with TLS if the cluster uses it.
pub type Dialer = Arc<dyn Fn(&str) -> Result<Endpoint> + Send + Sync>;

/// Makes the channel to an endpoint. It connects at first use, and again after a failure.
pub type ChannelFactory = Arc<dyn Fn(&Endpoint) -> Channel + Send + Sync>;

/// A channel whose calls carry this node's credentials.
pub(crate) type PeerChannel = InterceptedService<Channel, Signer>;

#[derive(Clone, Debug)]
pub(crate) struct Signer(AsciiMetadataValue);

impl Interceptor for Signer {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        request.metadata_mut().insert(HEADER, self.0.clone());
        Ok(request)
    }
}

/// Opens connections to peers.
#[derive(Clone)]
pub(super) struct Connector {
    pub secret: ClusterSecret,
    pub dialer: Dialer,
    pub channels: ChannelFactory,
    /// This node's advertised address.
    pub origin: String,
}

impl Connector {
    /// Connects at first use, and again after a failure.
    pub fn connect(&self, endpoint: &str, claim: Claim) -> Result<Connection> {
        let target = (self.dialer)(endpoint)?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let signer = Signer(self.secret.sign(claim, &self.origin)?);
        let channel = InterceptedService::new((self.channels)(&target), signer);
        Ok(Connection { endpoint: endpoint.into(), channel })
    }
}

/// One HTTP/2 connection to a peer.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    endpoint: Arc<str>,
    pub channel: PeerChannel,
}

impl Connection {
    pub async fn call(&self, service: Service, metadata: Version, body: Bytes) -> Result<Bytes> {
        let request = Request { service: service as u32, metadata_version: metadata.0, body };
        let mut client = self.client();
        let calling: BoxFuture<'_, _> = Box::pin(client.call(request));
        body_of(calling.await.map_err(|status| self.error_of(&status))?.into_inner())
    }

    pub async fn stream(
        &self,
        service: Service,
        metadata: Version,
        requests: BoxStream<'static, Bytes>,
    ) -> Result<BoxStream<'static, Result<Bytes>>> {
        let first = Request { service: service as u32, metadata_version: metadata.0, body: Bytes::new() };
        let requests =
            stream::iter([first]).chain(requests.map(|body| Request { body, ..Request::default() }));
        let mut client = self.client();
        // Boxed, because the compiler cannot otherwise prove that the callers' futures are `Send`.
        let opening: BoxFuture<'_, _> = Box::pin(client.stream(requests));
        let responses = opening.await.map_err(|status| self.error_of(&status))?;
        let connection = self.clone();
        let unwrap = move |response: Result<Response, Status>| {
            response.map_err(|status| connection.error_of(&status)).and_then(body_of)
        };
        Ok(responses.into_inner().map(unwrap).boxed())
    }

    fn client(&self) -> PeerClient<PeerChannel> {
        PeerClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// [`Code::Unreachable`] only if the request was not sent.
    fn error_of(&self, status: &Status) -> Error {
        let causes = || std::iter::successors(status.source(), |&cause| cause.source());
        let cause = causes().last().map_or_else(|| status.message().to_owned(), ToString::to_string);
        let peer = &self.endpoint;
        if !status.details().is_empty() {
            proto::status::from_status(status).about(format_args!("peer={peer}"))
        } else if status.code() == tonic::Code::Unimplemented {
            Error::with(Code::ClusterMismatch, format_args!("peer={peer} runs without a cluster secret"))
                .hint("restart it with TIDEMARK_CLUSTER_SECRET or cluster_secret_file")
        } else if causes().any(|cause| cause.is::<ConnectError>()) {
            Error::with(Code::Unreachable, format_args!("peer={peer} cause={cause}"))
                .hint("check that the node runs, its advertised address, and that all nodes agree on TLS")
        } else {
            Error::text(Code::OutcomeUnknown, format!("lost the connection: peer={peer} cause={cause}"))
        }
    }
}

fn body_of(response: Response) -> Result<Bytes> {
    if response.error.is_empty() { Ok(response.body) } else { Err(decode(&response.error)?) }
}

/// Each peer has a connection for each lane, so that bulk transfers do not delay Raft.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lane {
    Raft,
    Requests,
    Bulk,
}

/// This node's address book.
pub(super) struct Links {
    pub cluster: u64,
    pub id: DnodeId,
    pub connector: Connector,
    links: RwLock<BTreeMap<DnodeId, [Connection; 3]>>,
}

impl Links {
    pub fn new(identity: &Identity, connector: Connector) -> Self {
        let links =
            Self { cluster: identity.cluster, id: identity.dnode, connector, links: RwLock::default() };
        for (peer, endpoint) in &identity.peers {
            links.set(*peer, endpoint);
        }
        links
    }

    /// Adds a peer or changes its address.
    pub fn set(&self, peer: DnodeId, endpoint: &str) {
        if peer == self.id || self.endpoint(peer).is_some_and(|known| &*known == endpoint) {
            return;
        }
        let connect = || self.connector.connect(endpoint, self.claim(Some(peer)));
        match (|| Ok::<_, Error>([connect()?, connect()?, connect()?]))() {
            Ok(lanes) => drop(self.links.write().insert(peer, lanes)),
            Err(error) => tracing::warn!(dnode = %peer, endpoint, %error, "cannot use the address of a peer"),
        }
    }

    pub fn remove(&self, peer: DnodeId) {
        self.links.write().remove(&peer);
    }

    pub fn endpoint(&self, peer: DnodeId) -> Option<Arc<str>> {
        self.links.read().get(&peer).map(|[connection, ..]| Arc::clone(&connection.endpoint))
    }

    pub fn peers(&self) -> Vec<DnodeId> {
        self.links.read().keys().copied().collect()
    }

    /// This node's identity with the addresses as they are now.
    pub fn identity(&self) -> Identity {
        let links = self.links.read();
        let peers = links.iter().map(|(peer, [connection, ..])| (*peer, connection.endpoint.to_string()));
        Identity { cluster: self.cluster, dnode: self.id, peers: peers.collect() }
    }

    pub const fn claim(&self, to: Option<DnodeId>) -> Claim {
        Claim { cluster: Some(self.cluster), from: Some(self.id), to }
    }

    pub fn connection(&self, to: DnodeId, lane: Lane) -> Result<Connection> {
        let found = self.links.read().get(&to).and_then(|lanes| lanes.get(lane as usize).cloned());
        found.ok_or_else(|| {
            Error::with(Code::Unreachable, format_args!("the address of dnode {to} is unknown"))
        })
    }
}

#[async_trait]
impl raft::Transport for Links {
    async fn call(&self, to: DnodeId, message: Bytes) -> Result<Bytes> {
        self.connection(to, Lane::Raft)?.call(Service::Raft, Version::ZERO, message).await
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Links").field("id", &self.id).finish_non_exhaustive()
    }
}
