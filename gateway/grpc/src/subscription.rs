//! The `Subscription` service.

use std::future::ready;
use std::sync::Arc;

use engine::{Engine, Subscriptions};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use proto::status::to_status;
use proto::subscription::SubscriptionService as _;
use proto::v1;
use tonic::{Request, Response, Status, Streaming};

use crate::call::{Reply, reply, session, with_statuses};
use crate::memory::Caller;

#[derive(Debug)]
pub(super) struct SubscriptionService(pub Arc<Engine>);

impl SubscriptionService {
    fn of<T>(&self, request: &Request<T>) -> Result<Subscriptions, Status> {
        Ok(self.0.subscriptions(session(&self.0, request)?, request.remote_addr()))
    }
}

#[tonic::async_trait]
impl v1::subscription_server::Subscription for SubscriptionService {
    type WatchAssignmentStream = BoxStream<'static, Result<v1::Assignment, Status>>;
    type ConsumeStream = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;
    type CommitsStream = BoxStream<'static, Result<v1::CommitResponse, Status>>;

    async fn subscribe(&self, request: Request<v1::SubscribeRequest>) -> Reply<v1::SubscribeResponse> {
        reply(self.of(&request)?.subscribe(request.into_inner()).await.map(|()| v1::SubscribeResponse {}))
    }

    async fn heartbeat(&self, request: Request<v1::HeartbeatRequest>) -> Reply<v1::HeartbeatResponse> {
        reply(self.of(&request)?.heartbeat(request.into_inner()).await)
    }

    async fn watch_assignment(
        &self,
        request: Request<v1::WatchAssignmentRequest>,
    ) -> Reply<Self::WatchAssignmentStream> {
        reply(self.of(&request)?.watch_assignment(request.into_inner()).await.map(with_statuses))
    }

    async fn consume(&self, request: Request<Streaming<v1::ConsumeRequest>>) -> Reply<Self::ConsumeStream> {
        let mut service = self.of(&request)?;
        if let Some(caller) = request.extensions().get::<Arc<Caller>>() {
            service = service.with_account(caller.account.clone());
        }
        let mut requests = request.into_inner();
        // A first message that does not decode fails the call. A later one ends the stream.
        let first = futures::stream::iter(requests.message().await?);
        let rest = requests.scan((), |(), request| ready(request.ok()));
        reply(service.consume(first.chain(rest).boxed()).await.map(with_statuses))
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Reply<v1::CommitResponse> {
        reply(self.of(&request)?.commit(request.into_inner()).await)
    }

    async fn commits(&self, request: Request<Streaming<v1::CommitRequest>>) -> Reply<Self::CommitsStream> {
        let (metadata, extensions, requests) = request.into_parts();
        let (this, head) = (Self(Arc::clone(&self.0)), Request::from_parts(metadata, extensions, ()));
        let engine = Arc::clone(&self.0);
        let requests = requests.take_until(async move { engine.shutting_down().await });
        let responses = requests.and_then(move |request| {
            // Each request is authenticated, and counts as a use of the session.
            let service = this.of(&head);
            async move { service?.commit(request).await.map_err(|error| to_status(&error)) }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> Reply<v1::ReleaseResponse> {
        reply(self.of(&request)?.release(request.into_inner()).await.map(|()| v1::ReleaseResponse {}))
    }

    async fn offsets(&self, request: Request<v1::OffsetsRequest>) -> Reply<v1::OffsetsResponse> {
        reply(self.of(&request)?.offsets(request.into_inner()).await)
    }
}
