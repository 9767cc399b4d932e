//! The subscription service of a remote server.

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use model::Result;
use parking_lot::Mutex;
use proto::status::from_status;
use proto::subscription::SubscriptionService;
use proto::v1;
use proto::v1::subscription_client::SubscriptionClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::connection::{Connection, Session};

#[derive(Debug)]
pub(super) struct GrpcService(pub(super) Connection);

impl GrpcService {
    /// Sends `message`, and once more after a new login if the session has expired.
    async fn call<M: Clone, T, F>(
        &self,
        message: M,
        send: impl Fn(SubscriptionClient<Channel>, Request<M>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = |session: Session| {
            let response = send(session.subscription(), session.request(message.clone()));
            async move {
                let _lease = session;
                response.await
            }
        };
        self.0.once(&call).await.map(Response::into_inner).map_err(|status| from_status(&status))
    }
}

#[tonic::async_trait]
impl SubscriptionService for GrpcService {
    async fn subscribe(&self, request: v1::SubscribeRequest) -> Result<()> {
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
        let stream =
            self.call(request, |mut client, request| async move { client.watch_assignment(request).await });
        stream.await.map(with_errors)
    }

    async fn consume(
        &self,
        requests: BoxStream<'static, v1::ConsumeRequest>,
    ) -> Result<BoxStream<'static, Result<v1::ConsumeResponse>>> {
        let requests = Mutex::new(Some(requests));
        let stream = self.call((), |client, request| open(client, request, requests.lock().take()));
        stream.await.map(with_errors)
    }

    async fn commit(&self, request: v1::CommitRequest) -> Result<v1::CommitResponse> {
        self.call(request, |mut client, request| async move { client.commit(request).await }).await
    }

    async fn release(&self, request: v1::ReleaseRequest) -> Result<()> {
        self.call(request, |mut client, request| async move { client.release(request).await }).await.map(drop)
    }

    async fn offsets(&self, request: v1::OffsetsRequest) -> Result<v1::OffsetsResponse> {
        self.call(request, |mut client, request| async move { client.offsets(request).await }).await
    }
}

/// A request stream can be sent only once. If the first attempt used it up, the consumer reconnects with a new one.
async fn open(
    mut client: SubscriptionClient<Channel>,
    request: Request<()>,
    requests: Option<BoxStream<'static, v1::ConsumeRequest>>,
) -> Result<Response<Streaming<v1::ConsumeResponse>>, Status> {
    let requests = requests.ok_or_else(|| Status::unavailable("the session expired"))?;
    futures::FutureExt::boxed(client.consume(request.map(|()| requests))).await
}

fn with_errors<T: 'static>(stream: Streaming<T>) -> BoxStream<'static, Result<T>> {
    stream.map_err(|status| from_status(&status)).boxed()
}
