//! The subscription service of a remote server.

use std::sync::Arc;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::status::to_status;
use proto::subscription::SubscriptionService;
use proto::v1;
use proto::v1::subscription_client::SubscriptionClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::commit_stream::CommitStreams;
use super::consume_call;
use crate::connection::Connection;
use crate::failure::{Repeat, error_of};
use crate::node::{Node, Session};
use crate::retry::is_transient;

#[derive(Debug)]
pub(super) struct GrpcService {
    connection: Connection,
    commits: CommitStreams,
}

impl GrpcService {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, commits: CommitStreams::default() }
    }

    /// Sends `message` to the first node that takes it. All calls of this service are idempotent.
    async fn call_at<M: Clone, T, F>(
        &self,
        message: M,
        send: impl Fn(SubscriptionClient<Channel>, Request<M>) -> F,
    ) -> Result<(Arc<Node>, T)>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = |session: Session| {
            let response = send(session.subscription(), session.request(message.clone()));
            async move {
                let response = response.await?;
                Ok((session.node(), response.into_inner()))
            }
        };
        self.connection.once(Repeat::Always, &call).await.map_err(|failure| failure.error)
    }

    async fn call<M: Clone, T, F>(
        &self,
        message: M,
        send: impl Fn(SubscriptionClient<Channel>, Request<M>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call_at(message, send).await.map(|(_, response)| response)
    }

    /// The messages of a stream, which also fails if its node has to be abandoned.
    fn guarded<T: Send + 'static, S>(&self, node: Arc<Node>, stream: S) -> BoxStream<'static, Result<T>>
    where
        S: Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
    {
        let next = |(connection, node, mut stream): (Connection, Arc<Node>, S)| async move {
            let message = connection.nodes().guard(&node, Repeat::Always, stream.try_next()).await;
            let message = message.map_err(|status| error_of(&status));
            if message.as_ref().is_err_and(is_transient) {
                connection.nodes().leave(&node);
            }
            Some((message.transpose()?, (connection, node, stream)))
        };
        futures::stream::unfold((self.connection.clone(), node, stream), next).boxed()
    }
}

#[tonic::async_trait]
impl SubscriptionService for GrpcService {
    async fn subscribe(&self, request: v1::SubscribeRequest) -> Result<()> {
        if request.topics.is_empty() {
            self.commits.close();
        }
        self.call(request, |mut client, request| async move { client.subscribe(request).await })
            .await
            .map(drop)
    }

    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse> {
        self.call(request, |mut client, request| async move { client.heartbeat(request).await }).await
    }

    async fn watch_assignment(
        &self,
        request: v1::WatchAssignmentRequest,
    ) -> Result<BoxStream<'static, Result<v1::Assignment>>> {
        let stream = self
            .call_at(request, |mut client, request| async move { client.watch_assignment(request).await });
        stream.await.map(|(node, stream)| self.guarded(node, stream))
    }

    async fn consume(
        &self,
        requests: BoxStream<'static, v1::ConsumeRequest>,
    ) -> Result<BoxStream<'static, Result<v1::ConsumeResponse>>> {
        let requests = Mutex::new(Some(requests));
        let call = |session: Session| {
            let opening = requests.lock().take().map(|requests| consume_call::open(&session, requests));
            async move {
                let responses = opening.ok_or_else(requests_used_up)?.await?;
                Ok(self.guarded(session.node(), responses))
            }
        };
        self.connection.once(Repeat::Always, &call).await.map_err(|failure| failure.error)
    }

    async fn commit(&self, request: v1::CommitRequest) -> Result<v1::CommitResponse> {
        let call = |session: Session| self.commits.commit(session, &request);
        self.connection.once(Repeat::Always, &call).await.map_err(|failure| failure.error)
    }

    async fn release(&self, request: v1::ReleaseRequest) -> Result<()> {
        self.call(request, |mut client, request| async move { client.release(request).await }).await.map(drop)
    }

    async fn offsets(&self, request: v1::OffsetsRequest) -> Result<v1::OffsetsResponse> {
        self.call(request, |mut client, request| async move { client.offsets(request).await }).await
    }
}

/// A request stream can be sent only once. If the first attempt used it up, the consumer reconnects with a new one.
fn requests_used_up() -> Status {
    to_status(&Error::text(Code::Terminated, "the session ended while the stream was opening"))
}
