//! The gRPC service that peers call.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use model::{DnodeId, Error, Result, Version};
use proto::peer::peer_server::Peer;
use proto::peer::{Request, Response};
use proto::status::{from_status, to_status};
use tonic::{Status, Streaming};

use super::credentials::Claim;
use super::peers::Peers;
use super::wire::{PeerHandler, Service, encode, malformed};

/// Hands each call to the handler of its service. Mount it behind a [`PeerGuard`](super::PeerGuard).
#[derive(Clone)]
pub struct PeerService {
    pub(super) peers: Arc<Peers>,
    pub(super) handlers: Arc<[(Service, Arc<dyn PeerHandler>)]>,
}

impl PeerService {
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
}

#[async_trait]
impl Peer for PeerService {
    type StreamStream = BoxStream<'static, Result<Response, Status>>;

    async fn call(&self, request: tonic::Request<Request>) -> Result<tonic::Response<Response>, Status> {
        let claim = request.extensions().get().copied();
        let request = request.into_inner();
        let reply = async {
            let (from, handler) = self.admit(claim, &request).await?;
            handler.call(from, request.body).await
        };
        response(reply.await).map(tonic::Response::new)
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
    let failed = |error: Error| Ok(Response { body: Bytes::new(), error: encode(&error)? });
    reply
        .map(|body| Response { body, error: Bytes::new() })
        .or_else(failed)
        .map_err(|error| to_status(&error))
}

#[async_trait]
impl PeerHandler for raft::Network {
    async fn call(&self, from: DnodeId, body: Bytes) -> Result<Bytes> {
        self.handle(from, body).await
    }
}

impl fmt::Debug for PeerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerService").finish_non_exhaustive()
    }
}
