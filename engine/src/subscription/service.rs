//! The entry point for gRPC and for consumers in this process.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use model::{Code, ConsumerId, Epoch, Error, Result, TopicId};
use proto::subscription::SubscriptionService;
use proto::v1;
use proto::v1::consume_request::Action;
use routing::WatchMode;

use super::pace::Pace;
use super::wire::{self, for_client};
use super::{membership, offsets, stream};
use crate::client_memory::ClientAccount;
use crate::engine::Engine;
use crate::session::Session;

/// The subscription service for one session. Pass it to `client::Consumer::in_process` to consume without a socket.
#[derive(Debug)]
pub struct Subscriptions {
    engine: Arc<Engine>,
    session: Session,
    peer: Option<SocketAddr>,
    account: Option<ClientAccount>,
    awaits_sync: bool,
}

impl Engine {
    /// The subscription service for `session`. SHOW CONSUMERS lists `peer` as the end point of its consumers.
    pub fn subscriptions(self: &Arc<Self>, session: Session, peer: Option<SocketAddr>) -> Subscriptions {
        Subscriptions { engine: Arc::clone(self), session, peer, account: None, awaits_sync: true }
    }
}

impl Subscriptions {
    /// Counts unsent messages against `account`. Close the client's connection when that is evicted.
    #[must_use]
    pub fn with_account(self, account: ClientAccount) -> Self {
        Self { account: Some(account), ..self }
    }

    /// Answers commits before their fsync, for a consumer that commits each message before it delivers it.
    #[must_use]
    pub fn without_sync(self) -> Self {
        Self { awaits_sync: false, ..self }
    }

    /// An in-process consumer keeps this service for its lifetime, so each call checks that the session is still open.
    fn user(&self) -> Result<&str> {
        self.session.check_open().map(|()| &*self.session.user)
    }

    async fn own_consumer(&self, id: u64) -> Result<ConsumerId> {
        membership::require_owner(&self.engine, self.user()?, ConsumerId(id)).await.map_err(for_client)?;
        Ok(ConsumerId(id))
    }
}

#[async_trait]
impl SubscriptionService for Subscriptions {
    async fn subscribe(&self, request: v1::SubscribeRequest) -> Result<()> {
        // A consumer may still leave after its session has ended, so that its vgroups move at once.
        let user = if request.topics.is_empty() { &*self.session.user } else { self.user()? };
        if !request.topics.is_empty() {
            self.engine.require_group_access(&self.session, &request.group)?;
        }
        membership::subscribe(&self.engine, user, self.peer, request).await.map_err(for_client)
    }

    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse> {
        membership::heartbeat(&self.engine, self.user()?, request).await.map_err(for_client)
    }

    async fn watch_assignment(
        &self,
        request: v1::WatchAssignmentRequest,
    ) -> Result<BoxStream<'static, Result<v1::Assignment>>> {
        let consumer = self.own_consumer(request.consumer).await?;
        let cache = self.engine.cache.clone();
        let assignments = self.engine.mnode.watch_assignment(consumer, WatchMode::Member);
        let (engine, session) = (Arc::clone(&self.engine), self.session.clone());
        let terminated = futures::stream::once(async move {
            tokio::select! {
                error = session.terminated() => Err(error),
                () = engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
            }
        });
        // Either stream ends with an error, and nothing follows that.
        let merged = futures::stream::select(assignments, terminated.boxed());
        let assignments = futures::stream::try_unfold(merged, |mut merged| async move {
            merged.try_next().await.map(|next| next.map(|assignment| (assignment, merged)))
        });
        Ok(assignments
            .map_ok(move |assignment| {
                wire::assignment(&cache.catalog(), &assignment, cache.metadata().origin_ns())
            })
            .boxed())
    }

    async fn consume(
        &self,
        mut requests: BoxStream<'static, v1::ConsumeRequest>,
    ) -> Result<BoxStream<'static, Result<v1::ConsumeResponse>>> {
        let Some(Action::Open(open)) = requests.next().await.and_then(|first| first.action) else {
            return Err(Error::with(
                Code::BadRequest,
                "the first request of a consume stream must be `open`",
            ));
        };
        self.engine.require_group_access(&self.session, &open.group)?;
        self.own_consumer(open.consumer).await?;
        let pace = Pace::at_speed(open.replay_speed)?;
        let (engine, account) = (Arc::clone(&self.engine), self.account.clone());
        Ok(stream::spawn(engine, self.session.clone(), account, open, pace, requests).boxed())
    }

    async fn commit(&self, request: v1::CommitRequest) -> Result<v1::CommitResponse> {
        self.engine.require_group_access(&self.session, &request.group)?;
        self.own_consumer(request.consumer).await?;
        offsets::commit(&self.engine, self.user()?, request, self.awaits_sync).await.map_err(for_client)
    }

    async fn release(&self, request: v1::ReleaseRequest) -> Result<()> {
        let consumer = self.own_consumer(request.consumer).await?;
        let (topic, epoch) = (TopicId(request.topic), Epoch(request.hand_over));
        self.engine.mnode.release(consumer, topic, epoch).await.map_err(for_client)
    }

    async fn offsets(&self, request: v1::OffsetsRequest) -> Result<v1::OffsetsResponse> {
        offsets::fetch(&self.engine, self.user()?, request).await.map_err(for_client)
    }
}
