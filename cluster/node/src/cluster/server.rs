//! The gRPC service that peers call.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, stream};
use model::{DnodeId, Error, Result, Version};
use proto::MESSAGE_BYTES_MAX;
use proto::peer::peer_server::{Peer, PeerServer};
use proto::peer::{Request, Response};
use proto::status::{from_status, to_status};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::NamedService;
use tonic::service::interceptor::InterceptedService;
use tonic::{Status, Streaming};

use super::announcement;
use super::connection::RELAY_PATH;
use super::credentials::{Claim, PeerGuard};
use super::links::Links;
use super::peers::Peers;
use super::raft_body::{self, Incoming};
use super::relay;
use super::wire::{PeerHandler, Service, encode, malformed};

/// The gRPC service that peers call, behind its [`PeerGuard`]. The type is opaque, so that only this crate compiles
/// the generated server.
#[derive(Clone, Debug)]
pub struct PeerService {
    own: InterceptedService<PeerServer<Dispatcher>, PeerGuard>,
    /// For the calls that this node relays.
    links: Arc<Links>,
}

impl PeerService {
    pub(super) fn new(dispatcher: Dispatcher, guard: PeerGuard) -> Self {
        let links = Arc::clone(&dispatcher.peers.links);
        let server = PeerServer::new(dispatcher).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Self { own: InterceptedService::new(server, guard), links }
    }
}

impl NamedService for PeerService {
    const NAME: &'static str = <PeerServer<Dispatcher> as NamedService>::NAME;
}

impl tower::Service<http::Request<Body>> for PeerService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        tower::Service::<http::Request<Body>>::poll_ready(&mut self.own, cx)
    }

    #[inline(never)]
    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if request.uri().path().starts_with(RELAY_PATH) {
            return Box::pin(relay::forward(Arc::clone(&self.links), request).map(Ok));
        }
        raft_body::detach(&mut request);
        Box::pin(self.own.call(request).map_ok(|response| response.map(Body::new)))
    }
}

/// Hands each call to the handler of its service.
#[derive(Clone)]
pub(super) struct Dispatcher {
    pub(super) peers: Arc<Peers>,
    pub(super) handlers: Arc<[(Service, Arc<dyn PeerHandler>)]>,
}

impl Dispatcher {
    /// The caller and its handler, once this node has the caller's metadata.
    async fn admit(&self, claim: Option<Claim>, request: &Request) -> Result<(DnodeId, &dyn PeerHandler)> {
        let found = self.handlers.iter().find(|(service, _)| *service as u32 == request.service);
        let (service, handler) =
            found.ok_or_else(|| malformed(format_args!("service={}", request.service)))?;
        let from = match claim {
            Some(Claim { cluster: Some(_), from: Some(from), to: Some(_) }) => from,
            Some(_) if *service == Service::Join => DnodeId::default(),
            _ => return Err(malformed("the caller has not joined")),
        };
        self.peers.await_metadata(Version(request.metadata_version)).await?;
        Ok((from, &**handler))
    }

    async fn answer_raft(&self, claim: Option<Claim>, message: Incoming) -> Result<Bytes> {
        let Some(Claim { cluster: Some(_), from: Some(from), to: Some(_) }) = claim else {
            return Err(malformed("the caller has not joined"));
        };
        let answer = self.peers.network.handle(from, message.read().await?).await?;
        Ok(self.peers.links.with_lease(from, &answer))
    }
}

#[async_trait]
impl Peer for Dispatcher {
    type StreamStream = BoxStream<'static, Result<Response, Status>>;

    async fn call(&self, request: tonic::Request<Request>) -> Result<tonic::Response<Response>, Status> {
        let claim = request.extensions().get().copied();
        let raft_message = request.extensions().get::<Incoming>().cloned();
        let request = request.into_inner();
        let reply = async {
            if let Some(message) = raft_message {
                return self.answer_raft(claim, message).await;
            }
            let (from, handler) = self.admit(claim, &request).await?;
            handler.call(from, request.body).await
        };
        let reply = announcement::add_to_response(response(reply.await)?);
        // Read after a lease is granted, so that a change either is reported or waits for that lease.
        Ok(tonic::Response::new(Response {
            metadata_version: self.peers.metadata.borrow().version().0,
            mqtt_sessions_version: self.peers.mqtt_sessions.borrow().version().0,
            ..reply
        }))
    }

    async fn stream(
        &self,
        request: tonic::Request<Streaming<Request>>,
    ) -> Result<tonic::Response<Self::StreamStream>, Status> {
        let claim = request.extensions().get().copied();
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        let bodies = requests.map(|request| request.map(|request| request.body).map_err(|e| from_status(&e)));
        let opened = match self.admit(claim, &first).await {
            Ok((from, handler)) => handler.stream(from, bodies.boxed()).await,
            Err(error) => Err(error),
        };
        let replies = opened.unwrap_or_else(|error| stream::iter([Err(error)]).boxed());
        Ok(tonic::Response::new(replies.map(response).boxed()))
    }
}

fn response(reply: Result<Bytes>) -> Result<Response, Status> {
    let failed = |error: Error| Ok(Response { error: encode(&error)?, ..Response::default() });
    reply
        .map(|body| Response { body, ..Response::default() })
        .or_else(failed)
        .map_err(|error| to_status(&error))
}

impl fmt::Debug for Dispatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dispatcher").finish_non_exhaustive()
    }
}
