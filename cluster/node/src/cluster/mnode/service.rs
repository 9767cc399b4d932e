//! Runs forwarded requests on this node's mnode.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use mnode::{ChangeId, MqttSessionBatch};
use model::{Code, DnodeId, Error, Result, Version};
use routing::{MNODE_GROUP, MnodeClient as _};
use serde::Serialize;
use stored_types::Protobuf;

use super::protocol::{Reply, Request, Watch};
use crate::cluster::cut_off::{Dropped, Missed};
use crate::cluster::mnode_slot::MnodeSlot;
use crate::cluster::peers::Peers;
use crate::cluster::wire::PeerHandler;
use crate::cluster::wire::{Service, decode, encode, malformed};
use crate::local::mnode_client::LocalMnode;

/// The leader's side of [`ClusterMnode`](super::ClusterMnode). Other replicas answer [`Code::NotLeader`].
#[derive(Clone, Debug)]
pub(crate) struct MnodeService {
    peers: Arc<Peers>,
    mnode: MnodeSlot,
}

impl MnodeService {
    pub(crate) const fn new(peers: Arc<Peers>, mnode: MnodeSlot) -> Self {
        Self { peers, mnode }
    }

    fn local(&self) -> Result<LocalMnode> {
        self.mnode.get().map(LocalMnode).map_err(|_| Error::not_leader(MNODE_GROUP, None))
    }

    /// Answers an encoded [`Request`] with an encoded [`Reply`].
    pub(super) fn answer<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let (id, request) = Request::decode(request)?;
            let mnode = match id {
                Some(id) => LocalMnode(self.local()?.0.identified(id)),
                None => self.local()?,
            };
            match request {
                Request::Execute { user, origin, change } => {
                    mnode.0.read_barrier().await.map_err(redirect_at_shutdown)?;
                    let before = Arc::clone(&mnode.0.watch_metadata().borrow());
                    let (dropped, dnodes) = (Dropped::by(&change, &user, &before), before.dnodes().count());
                    if let Some(dropped) = &dropped
                        && let Err(error) = dropped.admit(&self.peers, dnodes).await
                    {
                        return self.reply::<()>(Err(error));
                    }
                    let mut result =
                        mnode.execute(&user, origin, change).await.map_err(|error| match error.code() {
                            // The change may be in the log, and then the next leader finishes it.
                            Code::ShuttingDown => Error::with(Code::OutcomeUnknown, "mnode"),
                            _ => error,
                        });
                    if result.is_ok() {
                        let missed = Missed::by_publishing(&self.peers).await;
                        if !missed.is_empty() {
                            self.peers.await_earlier_leases().await;
                        }
                        if let Some(dropped) = dropped {
                            result = dropped.await_leases(&missed, dnodes).await;
                        }
                    }
                    self.reply(result)
                }
                Request::Subscribe { consumer, topics } => {
                    self.reply(mnode.subscribe(consumer, topics).await)
                }
                Request::Abandon(request) => self.reply(mnode.abandon(request.0.consumer).await),
                Request::Unsubscribe(consumer) => self.reply(mnode.unsubscribe(consumer).await),
                Request::ConsumerOwner { asking_user, consumer } => {
                    self.reply(mnode.consumer_owner(&asking_user, consumer).await)
                }
                Request::CheckConsume { user, consumer, topics } => {
                    self.reply(mnode.check_consume(&user, consumer, &topics).await)
                }
                Request::Heartbeat(heartbeat) => self.reply(mnode.heartbeat(heartbeat).await),
                Request::ReportCommits(commits) => {
                    mnode.report_commits(&commits).await;
                    self.reply(Ok(()))
                }
                Request::ReportFenced { consumer, topic, vgroup, epoch } => {
                    mnode.report_fenced(consumer, topic, vgroup, epoch).await;
                    self.reply(Ok(()))
                }
                Request::Release { consumer, topic, epoch } => {
                    self.reply(mnode.release(consumer, topic, epoch).await)
                }
                Request::Assignment(consumer) => self.reply(mnode.assignment(consumer).await),
                Request::Consumers { user } => self.reply(mnode.consumers(&user).await),
                Request::Subscriptions { user } => self.reply(mnode.subscriptions(&user).await),
                Request::ReadBarrier => self.reply(mnode.0.read_barrier().await),
                Request::ExecutorSync(report) => self.reply(mnode.executor_sync(report).await),
                Request::CheckIntegration { id, check } => {
                    self.reply(mnode.check_integration(id, check).await)
                }
                Request::ChangeMqttSessions(batch) => {
                    self.reply(self.change_mqtt_sessions(&mnode, batch).await)
                }
                Request::AwaitMqttSessions(version) => {
                    self.peers.catalog_cache().await_mqtt_sessions(version).await.map(|()| Bytes::new())
                }
                Request::CheckpointAlerts(offsets) => self.reply(mnode.checkpoint_alerts(offsets).await),
                Request::Streams => Err(malformed("the call Streams of level 11")),
                Request::StoredStreams => {
                    self.reply(mnode.streams().await.map(|all| Vec::from_iter(all.into_iter().map(Protobuf))))
                }
                Request::Executors => self.reply_of(mnode.executors().await)?.encode(),
            }
        })
    }

    /// Returns a version of the sessions that includes the batch, once each other node has it or has lost its lease.
    async fn change_mqtt_sessions(&self, mnode: &LocalMnode, batch: MqttSessionBatch) -> Result<Version> {
        mnode.change_mqtt_sessions(batch).await.map_err(|error| match error.code() {
            Code::ShuttingDown => Error::with(Code::OutcomeUnknown, "mnode"),
            _ => error,
        })?;
        let version = mnode.0.watch_mqtt_sessions().borrow().version();
        // First here, because this node's answers report the version of its cache.
        self.peers.catalog_cache().await_mqtt_sessions(version).await?;
        let request = encode(&(None::<ChangeId>, Request::AwaitMqttSessions(version)))?;
        let missed = self.peers.confirm_everywhere(Version::ZERO, Service::Mnode, request).await;
        if !missed.is_empty() {
            self.peers.await_earlier_leases().await;
        }
        Ok(version)
    }

    /// A stream of encoded [`Reply`] messages that ends with an error.
    pub(super) fn watch(&self, watch: Watch) -> Result<BoxStream<'static, Result<Bytes>>> {
        let service = self.clone();
        let assignments = self.local()?.watch_assignment(watch.consumer, watch.mode);
        Ok(assignments.map(move |assignment| service.reply(assignment)).boxed())
    }

    fn reply<T: Serialize>(&self, result: Result<T>) -> Result<Bytes> {
        encode(&self.reply_of(result)?)
    }

    /// Errors that call for another leader stay outside the [`Reply`], where [`Peers::on_leader`] sees them.
    fn reply_of<T>(&self, result: Result<T>) -> Result<Reply<T>> {
        match result.map_err(redirect_at_shutdown) {
            Err(error) if matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown) => Err(error),
            result => Ok(Reply { metadata: self.peers.metadata_version(), result }),
        }
    }
}

fn redirect_at_shutdown(error: Error) -> Error {
    if error.code() == Code::ShuttingDown { Error::not_leader(MNODE_GROUP, None) } else { error }
}

impl PeerHandler for MnodeService {
    fn call(&self, _from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move { self.answer(&body).await })
    }

    fn stream(
        &self,
        _from: DnodeId,
        mut requests: BoxStream<'static, Result<Bytes>>,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Bytes>>>> {
        Box::pin(async move {
            let missing = || Error::with(Code::InvalidMessage, "the assignment stream has no request");
            self.watch(decode(&requests.next().await.ok_or_else(missing)??)?)
        })
    }
}
