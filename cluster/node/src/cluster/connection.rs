//! One HTTP/2 connection to a peer, and the calls on it.

use std::error::Error as _;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{ClusterLevel, Code, DnodeId, Error, Release, Result, SharedLevel, Version};
use proto::MESSAGE_BYTES_MAX;
use proto::peer::peer_client::PeerClient;
use proto::peer::{Request, Response};
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderValue, Uri};
use tonic::transport::{Channel, Endpoint};
use tonic::{ConnectError, Status};
use tower::ServiceExt as _;

use super::announcement;
use super::credentials::{Claim, ClusterSecret, HEADER, VERSION_MIN};
use super::raft_body::{self, Outgoing};
use super::refusals::Refusals;
use super::route::Route;
use super::wire::{Service, decode};

/// A relayed call has this path, followed by its lane and its own path.
pub(super) const RELAY_PATH: &str = "/tidemark.peer.v1.Peer/Relay/";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Replaces connections that a partition has left hanging. Raft's heartbeats detect failures much sooner.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(8);
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Each frame costs the sender a system call.
const FRAME_BYTES_MAX: u32 = 256 << 10;
/// The most that HTTP/2 allows, so that stalled streams do not block the others.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// Turns `HOST:PORT` into an endpoint, with TLS if the cluster uses it.
pub type Dialer = Arc<dyn Fn(&str) -> Result<Endpoint> + Send + Sync>;

/// Makes the channel to an endpoint. It connects at first use, and again after a failure.
pub type ChannelFactory = Arc<dyn Fn(&Endpoint) -> Channel + Send + Sync>;

/// A channel whose calls carry this node's credentials.
#[derive(Clone, Debug)]
pub(crate) struct PeerChannel {
    channel: Channel,
    signer: Arc<Signer>,
    /// Set if `channel` leads to a relay, which passes the calls on in this lane.
    relayed: Option<Lane>,
}

/// Signs each call anew, because the secret and the level can change while a connection is open.
#[derive(Debug)]
struct Signer {
    secret: ClusterSecret,
    /// `None` signs as a release that supports only [`VERSION_MIN`].
    level: Option<SharedLevel>,
    claim: Claim,
    origin: String,
}

impl Signer {
    fn credentials(&self) -> Result<HeaderValue> {
        let version = self.level.as_ref().map_or(VERSION_MIN, |level| level.get().number());
        HeaderValue::from_bytes(self.secret.sign(version, self.claim, &self.origin)?.as_bytes())
            .map_err(Error::internal)
    }
}

impl tower::Service<http::Request<Body>> for PeerChannel {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = tonic::transport::channel::ResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        tower::Service::poll_ready(&mut self.channel, cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // Only an invalid origin fails, which `connect` has ruled out. The peer would refuse the call.
        if let Ok(credentials) = self.signer.credentials() {
            request.headers_mut().insert(HEADER, credentials);
        }
        let supported = if self.signer.level.is_some() { ClusterLevel::NEWEST.number() } else { VERSION_MIN };
        announcement::add_to_request(request.headers_mut(), supported);
        raft_body::attach(&mut request);
        if let Some(uri) = self.relayed.and_then(|lane| relay_uri(lane, request.uri())) {
            *request.uri_mut() = uri;
        }
        tower::Service::call(&mut self.channel, request)
    }
}

/// Opens connections to peers.
#[derive(Clone)]
pub(super) struct Connector {
    pub secret: ClusterSecret,
    pub dialer: Dialer,
    pub channels: ChannelFactory,
    pub refusals: Arc<Refusals>,
    /// This node's advertised address.
    pub origin: String,
    pub level: SharedLevel,
}

impl Connector {
    /// Connects at first use, and again after a failure.
    pub fn connect(&self, endpoint: &str, claim: Claim) -> Result<Connection> {
        self.connect_at(Some(self.level.clone()), endpoint, claim)
    }

    /// Makes a connection that only a node below the previous level admits.
    pub fn connect_as_older_release(&self, endpoint: &str, claim: Claim) -> Result<Connection> {
        self.connect_at(None, endpoint, claim)
    }

    fn connect_at(&self, level: Option<SharedLevel>, endpoint: &str, claim: Claim) -> Result<Connection> {
        let target = (self.dialer)(endpoint)?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .max_frame_size(FRAME_BYTES_MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let signer =
            Arc::new(Signer { secret: self.secret.clone(), level, claim, origin: self.origin.clone() });
        signer.credentials()?;
        let channel = PeerChannel { channel: (self.channels)(&target), signer, relayed: None };
        Ok(Connection {
            endpoint: endpoint.into(),
            channel,
            route: Route::Direct,
            refusals: Arc::clone(&self.refusals),
        })
    }
}

/// One HTTP/2 connection to a peer.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub endpoint: Arc<str>,
    pub channel: PeerChannel,
    pub route: Route,
    refusals: Arc<Refusals>,
}

impl Connection {
    /// Reaches the same peer over `hop`, this node's connection to `relay` in `lane`.
    pub fn through(&self, relay: DnodeId, hop: &Self, lane: Lane) -> Self {
        let (channel, signer) = (hop.channel.channel.clone(), Arc::clone(&self.channel.signer));
        let channel = PeerChannel { channel, signer, relayed: Some(lane) };
        Self {
            endpoint: Arc::clone(&self.endpoint),
            channel,
            route: Route::Through(relay),
            refusals: Arc::clone(&self.refusals),
        }
    }

    /// Sends another node's request, with that node's credentials.
    pub async fn forward(&self, request: http::Request<Body>) -> Result<http::Response<Body>> {
        let sending: BoxFuture<'static, _> = Box::pin(self.channel.channel.clone().oneshot(request));
        sending.await.map_err(|error| self.error_of(&Status::from_error(Box::new(error))))
    }

    pub async fn call(&self, service: Service, metadata: Version, body: Bytes) -> Result<Bytes> {
        let request = Request { service: service as u32, metadata_version: metadata.0, body };
        body_of(self.exchange(tonic::Request::new(request)).await?)
    }

    /// Asks the peer for its release, with the empty request that every release answers.
    pub async fn release(&self) -> Result<Release> {
        let request = Request { service: Service::Host as u32, ..Request::default() };
        self.exchange(tonic::Request::new(request)).await.map(announcement::of_response)
    }

    /// Fails only if the peer did not answer.
    pub async fn call_raft(&self, message: Vec<Bytes>) -> Result<Response> {
        let mut request = tonic::Request::new(Request::default());
        request.extensions_mut().insert(Outgoing(message));
        self.exchange(request).await
    }

    async fn exchange(&self, request: tonic::Request<Request>) -> Result<Response> {
        let mut client = self.client();
        let calling: BoxFuture<'_, _> = Box::pin(client.call(request));
        Ok(calling.await.map_err(|status| self.error_of(&status))?.into_inner())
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
        // On a relayed call, the certificate would be the relay's.
        if self.route == Route::Direct
            && let Some(refusal) = self.refusals.note(&self.endpoint, status)
        {
            return refusal;
        }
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

pub(super) fn body_of(response: Response) -> Result<Bytes> {
    if response.error.is_empty() { Ok(response.body) } else { Err(decode(&response.error)?) }
}

/// Each peer has a connection for each lane, so that bulk transfers do not delay Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Raft,
    Requests,
    Bulk,
}

impl Lane {
    pub const ALL: [Self; 3] = [Self::Raft, Self::Requests, Self::Bulk];
}

/// The lane and the original path of a relayed call.
pub(super) fn relayed_call(uri: &Uri) -> Option<(Lane, Uri)> {
    let (lane, path) = uri.path().strip_prefix(RELAY_PATH)?.split_at_checked(1)?;
    let path = Some(path).filter(|path| path.starts_with('/'))?;
    Some((*Lane::ALL.get(lane.parse::<usize>().ok()?)?, path.parse().ok()?))
}

fn relay_uri(lane: Lane, uri: &Uri) -> Option<Uri> {
    format!("{RELAY_PATH}{}{}", lane as usize, uri.path()).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_recovers_the_lane_and_the_path_of_a_call() {
        let path = Uri::from_static("/worker.Service/Execute");
        for lane in Lane::ALL {
            assert_eq!(relayed_call(&relay_uri(lane, &path).unwrap()), Some((lane, path.clone())));
        }
        for rest in ["", "1", "3/a/b", "x/a/b", "1localhost"] {
            assert_eq!(relayed_call(&format!("{RELAY_PATH}{rest}").parse().unwrap()), None, "{rest}");
        }
    }
}
