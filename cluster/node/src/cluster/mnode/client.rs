//! The [`MnodeClient`] of a cluster node.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use mnode::{
    AlertOffsets, ChangeId, ClusterChange, ConsumerAssignment, ConsumerRow, ConsumerSpec, Executors,
    Heartbeat, HeartbeatReply, MqttSessionBatch, OwnerCommit, PendingDdl, SubscriptionRow,
};
use model::executor::{Check, Orders, Report};
use model::integration::IntegrationId;
use model::stream::{Stream, StreamId, StreamProgress};
use model::{Code, ConsumerId, DnodeId, Epoch, Error, Origin, Result, TopicId, Version, VgroupId};
use rand::RngExt as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use routing::{AssignmentStream, CatalogCache, MNODE_GROUP, MetadataChange, MnodeClient, WatchMode};
use serde::de::DeserializeOwned;
use stored_types::Protobuf;
use tokio::time::{sleep, timeout};

use super::MnodeService;
use super::protocol::{Abandon, Reply, Request, Watch};
use crate::cluster::mnode_slot::MnodeSlot;
use crate::cluster::peers::Peers;
use crate::cluster::wire::{Service, decode, encode};
use crate::local::mnode_client::LocalMnode;

/// How long a best-effort report may delay its caller.
const REPORT_WAIT: Duration = Duration::from_millis(500);
/// The pause before an assignment watch is opened again.
const REWATCH_PAUSE: Duration = Duration::from_millis(50);
/// A member's watch fails after this many checks in a row have found this node cut off. That is well within a
/// session timeout, so the client can reach another node before the group removes it.
const ISOLATION_CHECKS: u32 = 4;
const ISOLATION_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Sends requests to the mnode leader, which may be this node. What the local replica can grant needs no leader: logins,
/// a known consumer's right to read and commit, and the list of pending DDL.
#[derive(Clone, Debug)]
pub(crate) struct ClusterMnode {
    peers: Arc<Peers>,
    mnode: MnodeSlot,
    service: MnodeService,
}

impl ClusterMnode {
    pub(crate) fn new(peers: Arc<Peers>, mnode: MnodeSlot) -> Self {
        Self { service: MnodeService::new(Arc::clone(&peers), mnode.clone()), peers, mnode }
    }

    /// Waits until this node's catalog cache has every change that was acknowledged before the call.
    pub(crate) async fn read_barrier(&self) -> Result<()> {
        self.call(Request::ReadBarrier).await
    }

    /// Sends a read, a report, or a change that carries an epoch.
    async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        self.accept(decode(&self.send(None, request).await?)?).await
    }

    /// Sends a change that the mnode applies once.
    async fn change(&self, request: Request) -> Result<()> {
        let id =
            ChangeId { random: UnwrapErr(SysRng).random(), after: self.peers.metadata_version(), attempt: 0 };
        self.accept(decode(&self.send(Some(id), request).await?)?).await
    }

    fn send(&self, mut id: Option<ChangeId>, request: Request) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let is_unknown = &AtomicBool::new(false);
            let attempt = |leader| {
                let body = request.encode(id);
                id = id.map(|id| ChangeId { attempt: id.attempt + 1, ..id });
                async move {
                    let body = body?;
                    // Set beforehand, because the attempt may be interrupted.
                    let was_unknown = is_unknown.swap(true, Ordering::Relaxed);
                    let reply = if leader == self.peers.id() {
                        self.service.answer(&body).await
                    } else {
                        self.peers.call(leader, Service::Mnode, body).await
                    };
                    if !reply.as_ref().is_err_and(|error| error.code() == Code::OutcomeUnknown) {
                        is_unknown.store(was_unknown, Ordering::Relaxed);
                    }
                    reply
                }
            };
            match self.peers.on_leader(MNODE_GROUP, attempt).await {
                // The mnode's own answers are inside the reply, so this error says nothing about the earlier attempt.
                Err(error) if is_unknown.load(Ordering::Relaxed) && error.code() != Code::OutcomeUnknown => {
                    Err(Error::with(Code::OutcomeUnknown, error.message()))
                }
                reply => reply,
            }
        })
    }

    async fn accept<T>(&self, Reply { metadata, result }: Reply<T>) -> Result<T> {
        let caught_up = self.peers.await_metadata(metadata).await;
        // Not the wait's own error, which could read as "not applied".
        let behind = |error: Error| Error::with(Code::OutcomeUnknown, error.message());
        result.and_then(|value| caught_up.map(|()| value).map_err(behind))
    }

    async fn report(&self, request: Request) {
        if !matches!(timeout(REPORT_WAIT, self.call(request)).await, Ok(Ok(()))) {
            tracing::debug!("a consumer report did not reach the mnode leader");
        }
    }
}

impl MnodeClient for ClusterMnode {
    fn catalog_cache(&self) -> CatalogCache {
        self.peers.catalog_cache()
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.read_barrier().await })
    }

    fn authenticate<'a>(&'a self, user: &'a str, password: &'a str) -> BoxFuture<'a, Result<Version>> {
        Box::pin(async move { LocalMnode(self.mnode.get()?).authenticate(user, password).await })
    }

    fn execute<'a>(
        &'a self,
        user: &'a str,
        origin: Origin,
        change: MetadataChange,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if matches!(change, MetadataChange::Cluster(ClusterChange::FinalizeUpgrade)) {
                self.mnode.get()?.check_upgrade(user).await?;
            }
            let change = change.for_peer();
            self.change(Request::Execute { user: user.to_owned(), origin, change }).await
        })
    }

    fn change_mqtt_sessions(&self, batch: MqttSessionBatch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let version = self.call(Request::ChangeMqttSessions(batch)).await?;
            let caught_up = self.catalog_cache().await_mqtt_sessions(version);
            caught_up.await.map_err(|error| Error::with(Code::OutcomeUnknown, error.message()))
        })
    }

    fn subscribe(&self, consumer: ConsumerSpec, topics: Vec<String>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.change(Request::Subscribe { consumer, topics }).await })
    }

    fn unsubscribe(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.change(Request::Unsubscribe(consumer)).await })
    }

    fn abandon(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.change(Request::Abandon(Protobuf(Abandon { consumer }))).await })
    }

    fn consumer_owner<'a>(
        &'a self,
        asking_user: &'a str,
        consumer: ConsumerId,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            match self.mnode.get().and_then(|replica| replica.consumer_user(consumer)) {
                Ok(owner) if owner == asking_user => Ok(owner),
                _ => {
                    let request = Request::ConsumerOwner { asking_user: asking_user.to_owned(), consumer };
                    self.call(request).await
                }
            }
        })
    }

    /// A stale grant is harmless: the vnode fences a removed consumer, and REVOKE waits for every reachable node.
    fn check_consume<'a>(
        &'a self,
        user: &'a str,
        consumer: ConsumerId,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            if let Ok(replica) = self.mnode.get()
                && topics.iter().all(|&topic| replica.check_consume(user, consumer, topic).is_ok())
            {
                return Ok(vec![Ok(()); topics.len()]);
            }
            let request = Request::CheckConsume { user: user.to_owned(), consumer, topics: topics.to_vec() };
            self.call(request).await
        })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply>> {
        Box::pin(async move { self.call(Request::Heartbeat(heartbeat)).await })
    }

    fn report_commits<'a>(&'a self, commits: &'a [OwnerCommit]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if !commits.is_empty() {
                self.report(Request::ReportCommits(commits.to_vec())).await;
            }
        })
    }

    fn report_fenced(
        &self,
        consumer: ConsumerId,
        topic: TopicId,
        vgroup: VgroupId,
        epoch: Epoch,
    ) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.report(Request::ReportFenced { consumer, topic, vgroup, epoch }).await;
        })
    }

    fn release(&self, consumer: ConsumerId, topic: TopicId, epoch: Epoch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.call(Request::Release { consumer, topic, epoch }).await })
    }

    fn assignment(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<ConsumerAssignment>> {
        Box::pin(async move { self.call(Request::Assignment(consumer)).await })
    }

    fn watch_assignment(&self, consumer: ConsumerId, mode: WatchMode) -> AssignmentStream {
        let watcher =
            Watcher { client: self.clone(), watch: Watch { consumer, mode }, open: None, last: None };
        futures::stream::try_unfold(watcher, |mut watcher| async move {
            watcher.next().await.map(|assignment| Some((assignment, watcher)))
        })
        .boxed()
    }

    fn kafka_term(&self) -> Result<mnode::KafkaTerm> {
        self.mnode.get()?.kafka_term()
    }

    fn consumers<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<ConsumerRow>>> {
        Box::pin(async move { self.call(Request::Consumers { user: user.to_owned() }).await })
    }

    fn subscriptions<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<SubscriptionRow>>> {
        Box::pin(async move { self.call(Request::Subscriptions { user: user.to_owned() }).await })
    }

    fn pending_ddl<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<PendingDdl>>> {
        Box::pin(async move { Ok(self.mnode.get()?.pending_ddl(user)) })
    }

    fn executor_sync(&self, report: Report) -> BoxFuture<'_, Result<Orders>> {
        Box::pin(async move { self.call(Request::ExecutorSync(report)).await })
    }

    fn check_integration(&self, id: IntegrationId, check: Check) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move { self.call(Request::CheckIntegration { id, check }).await })
    }

    fn executors(&self) -> BoxFuture<'_, Result<Executors>> {
        Box::pin(async move {
            self.accept(Reply::<Executors>::decode(&self.send(None, Request::Executors).await?)?).await
        })
    }

    fn streams(&self) -> BoxFuture<'_, Result<Vec<Stream>>> {
        Box::pin(async move {
            let streams: Vec<Protobuf<Stream>> = self.call(Request::StoredStreams).await?;
            Ok(streams.into_iter().map(|stream| stream.0).collect())
        })
    }

    /// Not forwarded: only the leader runs streams, so a deposed one must not take a stream from its successor.
    fn claim_stream(&self, id: StreamId) -> BoxFuture<'_, Result<Stream>> {
        Box::pin(async move { self.mnode.get()?.claim_stream(id).await })
    }

    fn checkpoint_stream(
        &self,
        id: StreamId,
        epoch: u64,
        progress: StreamProgress,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.mnode.get()?.checkpoint_stream(id, epoch, progress).await })
    }

    fn confirm_leadership(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.mnode.get()?.read_barrier().await })
    }

    fn continuous_statuses(&self) -> Result<mnode::ContinuousStatuses> {
        Ok(self.mnode.get()?.continuous_statuses())
    }

    fn store_continuous_statuses(&self, statuses: mnode::ContinuousStatuses) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.mnode.get()?.store_continuous_statuses(statuses).await })
    }

    fn checkpoint_alerts(&self, offsets: BTreeMap<TopicId, AlertOffsets>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.call(Request::CheckpointAlerts(offsets)).await })
    }
}

type Replies = BoxStream<'static, Result<Bytes>>;

/// Follows one consumer's assignment from leader to leader, unless this node is cut off from the mnodes.
struct Watcher {
    client: ClusterMnode,
    watch: Watch,
    open: Option<(DnodeId, Replies)>,
    last: Option<ConsumerAssignment>,
}

impl Watcher {
    async fn next(&mut self) -> Result<ConsumerAssignment> {
        let mut isolation = pin!(isolated(Arc::clone(&self.client.peers)));
        loop {
            let may_give_up = self.open.is_none() && self.watch.mode == WatchMode::Member;
            let reply = tokio::select! {
                reply = self.receive() => reply,
                error = &mut isolation, if may_give_up => return Err(error),
            };
            let received = match reply.and_then(|reply| decode(&reply)) {
                Ok(reply) => self.client.accept(reply).await,
                Err(error) => Err(error),
            };
            match received {
                Ok(assignment) if self.last.as_ref() == Some(&assignment) => {}
                Ok(assignment) => return Ok(self.last.insert(assignment).clone()),
                Err(error) if error.may_retry() => {
                    tracing::debug!(consumer = %self.watch.consumer, %error, "assignment watch lost its leader");
                    self.open = None;
                    sleep(REWATCH_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn receive(&mut self) -> Result<Bytes> {
        if let Some((leader, replies)) = &mut self.open {
            return tokio::select! {
                reply = next_reply(replies) => reply,
                error = replaced(&self.client.mnode, *leader) => Err(error),
            };
        }
        let (client, watch) = (&self.client, self.watch);
        let attempt = |leader| async move {
            let mut replies = if leader == client.peers.id() {
                client.service.watch(watch)?
            } else {
                let request = futures::stream::iter([encode(&watch)?]).boxed();
                client.peers.stream(leader, Service::Mnode, request).await?
            };
            Ok((next_reply(&mut replies).await?, leader, replies))
        };
        let (first, leader, replies) = client.peers.on_leader(MNODE_GROUP, attempt).await?;
        self.open = Some((leader, replies));
        Ok(first)
    }
}

async fn next_reply(replies: &mut Replies) -> Result<Bytes> {
    replies.next().await.unwrap_or_else(|| Err(Error::not_leader(MNODE_GROUP, None)))
}

/// Returns when this node has been unable to reach a majority of the mnodes for a while.
async fn isolated(peers: Arc<Peers>) -> Error {
    let mut failed = 0;
    while failed < ISOLATION_CHECKS {
        sleep(ISOLATION_CHECK_INTERVAL).await;
        let metadata = peers.metadata();
        let mnodes = || metadata.dnodes().filter(|dnode| dnode.is_mnode);
        let reachable = mnodes().filter(|dnode| peers.network().is_reachable(dnode.id)).count();
        failed = if reachable * 2 > mnodes().count() { 0 } else { failed + 1 };
    }
    let error =
        Error::text(Code::Unreachable, format!("dnode {} cannot reach a majority of the mnodes", peers.id()))
            .hint("connect to another node; SHOW DNODES shows which are offline");
    peers.explain(MNODE_GROUP, error)
}

/// Returns when the local replica hears of another leader. The old one may be cut off and not know that it is deposed.
async fn replaced(mnode: &MnodeSlot, leader: DnodeId) -> Error {
    if let Ok(mut status) = mnode.get().map(|replica| replica.status()) {
        while status.changed().await.is_ok() {
            let current = status.borrow_and_update().leader;
            if current.is_some_and(|current| current != leader) {
                return Error::not_leader(MNODE_GROUP, current);
            }
        }
    }
    // The replica is being replaced by a snapshot. The stream itself still fails if its leader is lost.
    std::future::pending().await
}
