//! Stores published messages as rows.
//!
//! The task of the publishing connection takes its messages in order (`batch`). It picks their tables (`routes`), decodes
//! them (`decode`), and hands their rows to the [`RowWriter`]. With `ingest = "queue"`, what a device sends goes
//! to the log of the queue Main (`ingest_queue`). A `gateway` sends for many devices. Persistent
//! sessions get `copies`.

mod activity;
mod attributes;
mod batch;
mod connected;
mod copies;
mod decode;
mod gateway;
mod ingest_queue;
mod known_attributes;
mod preview;
mod publisher;
mod readings;
mod retained;
mod routes;
mod state;
mod system;
mod table_name;
mod topic_counts;
mod topic_limit;
mod unstored;

use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ingest::messages::Rejections;
use mnode::MqttMapping;
use model::mqtt::Message;
use model::{Code, Error, Result};
use routing::relay::MqttRelay;
use row_writer::{Receipt, RowWriter, Written, is_bad_content};
use system_logs::SystemLogs;
use tokio::sync::Notify;

pub use self::activity::MappingCounts;
use self::batch::{Batch, stopped};
use self::copies::{Copies, Origin};
pub use self::known_attributes::KnownAttributes;
pub use self::preview::{MappingPreview, PreviewColumn, PreviewRow};
pub use self::publisher::Publisher;
use self::routes::Target;
pub use self::state::MqttStore;
use self::state::Store;
use crate::sessions::PersistentSessions;
use crate::settings::MqttStoreSettings;

/// The pauses before a message is checked again, after a column has changed its type under its rows.
const RETYPE_PAUSES_MS: [u64; 5] = [0, 20, 100, 500, 2_000];

/// One result for each submitted message, once all can be delivered or have failed. The content of a message is never the
/// cause of an error.
pub type Outcomes = BoxFuture<'static, Written>;

impl MqttStore {
    pub(crate) fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        writer: Arc<RowWriter>,
        relay: Arc<MqttRelay>,
        sessions: Arc<PersistentSessions>,
        settings: MqttStoreSettings,
    ) -> Self {
        let (routes, retained, topic_limit) = Default::default();
        let logged_causes = model::LogLimit::new(usize::MAX, std::time::Duration::from_secs(10));
        Self(Arc::new(Store {
            gateways: Arc::default(),
            engine,
            logs,
            writer,
            relay,
            sessions,
            settings,
            routes,
            retained,
            topic_limit,
            logged_causes,
        }))
    }

    /// Whether the publisher's messages on this topic reach no subscriber, as those of the device API do not.
    #[must_use]
    pub fn is_private(&self, publisher: &Publisher, topic: &str) -> bool {
        self.0.is_private(publisher, topic)
    }

    /// The mappings in name order.
    pub(crate) fn mappings(&self) -> Vec<(Arc<MqttMapping>, MappingCounts)> {
        let routes = self.0.routes();
        routes.mappings.iter().map(|route| (Arc::clone(&route.definition), route.activity.counts())).collect()
    }

    /// Passes a message that its publisher may not send to the rejected log.
    pub(crate) fn reject_denied(&self, publisher: &Publisher, message: &Message, error: Error) {
        let mut rejected = Rejections::default();
        rejected.payload(&message.payload, error);
        self.0.writer.record(&publisher.source(Target::Private, message), &rejected);
    }

    /// Queues authorized messages in order, also for persistent sessions, and keeps or clears retained messages. Waits
    /// while a queue is full or a schema is extended. If sessions may need copies, it first waits until this node knows
    /// their subscriptions, or fails with [`Code::NotLeader`] and stores nothing.
    ///
    /// A message past `topics_max` or `retained_max` succeeds without its row in `_mqtt`, and is logged. A client that
    /// learnt of the refusal only by a closed connection would send it again for ever, ahead of all others.
    #[inline(never)]
    pub fn submit(
        &self,
        publisher: &Arc<Publisher>,
        messages: Vec<Arc<Message>>,
    ) -> BoxFuture<'static, Outcomes> {
        self.submit_until(publisher, messages, false, Arc::default())
    }

    /// Like [`Self::submit`]. `is_refusable` is for a client that takes reason codes: past those limits, a message with
    /// QoS 1 or 2 fails with [`Code::MqttLimit`], and nothing of it is stored.
    ///
    /// [`Notify::notify_one`] on `stop` ends the waiting. The messages that have no rows in a queue yet fail, and the
    /// others keep their real outcomes.
    #[inline(never)]
    pub fn submit_until(
        &self,
        publisher: &Arc<Publisher>,
        messages: Vec<Arc<Message>>,
        is_refusable: bool,
        stop: Arc<Notify>,
    ) -> BoxFuture<'static, Outcomes> {
        self.submit_as(Origin::Client { is_refusable }, publisher, messages, stop)
    }

    /// Like [`Self::submit`], and waits until it can be delivered. Nobody sends a will again. So if this node does not know the
    /// current subscriptions after `wait_max`, or is stopping, the will goes to those that it has.
    #[inline(never)]
    pub fn store_will<'a>(
        &'a self,
        publisher: &'a Arc<Publisher>,
        will: Arc<Message>,
        wait_max: Duration,
    ) -> BoxFuture<'a, Vec<Result<()>>> {
        Box::pin(async move {
            let messages = vec![will];
            tokio::select! {
                biased;
                _ = self.0.await_subscriptions(publisher, &messages) => {}
                () = self.0.engine.shutting_down() => {}
                () = tokio::time::sleep(wait_max) => {}
            }
            self.submit_as(Origin::Will, publisher, messages, Arc::default()).await.await.results
        })
    }

    #[expect(
        clippy::async_yields_async,
        reason = "the caller queues further messages before it awaits these"
    )]
    fn submit_as(
        &self,
        origin: Origin,
        publisher: &Arc<Publisher>,
        messages: Vec<Arc<Message>>,
        stop: Arc<Notify>,
    ) -> BoxFuture<'static, Outcomes> {
        let is_refusable = matches!(origin, Origin::Client { is_refusable: true });
        publisher.count(&messages);
        let (store, publisher) = (Arc::clone(&self.0), Arc::clone(publisher));
        Box::pin(async move {
            let (receipt, stored) = Receipt::with_sync(messages.len(), messages.iter().any(|it| it.qos > 0));
            let admit = async {
                // Before any row is queued, because the resend of a refused message would double it.
                if matches!(origin, Origin::Client { .. }) {
                    store.await_subscriptions(&publisher, &messages).await?;
                }
                // An old catalog may lack the mapping that a message is meant for.
                store.engine.cache().admit().await.map(drop)
            };
            let admitted = tokio::select! {
                biased;
                admitted = admit => admitted,
                () = stop.notified() => Err(stopped()),
            };
            match admitted {
                Ok(()) => {
                    Batch::new(&store, &publisher, &messages, Arc::clone(&receipt))
                        .queue(is_refusable, &stop)
                        .await
                }
                Err(error) => (0..messages.len()).for_each(|index| receipt.fail(index, error.clone())),
            }
            let copies = store.queue_copies(origin, &publisher, &messages, &receipt).await;
            drop(receipt);
            if !matches!(copies, Copies::Deferred(_)) {
                let outcomes: Outcomes = Box::pin(async move {
                    let mut written = stored.written().await;
                    store.resolve_failures(&publisher, &messages, &mut written.results).await;
                    copies.settle(&mut written).await;
                    written
                });
                return outcomes;
            }
            let count = messages.len();
            let outcomes: Outcomes = Box::pin(async move {
                let copies = if copies.awaits_rows() {
                    copies
                } else {
                    store.queue_deferred(origin, &publisher, &messages, copies).await
                };
                let mut written = stored.written().await;
                store.resolve_failures(&publisher, &messages, &mut written.results).await;
                let copies = store.queue_deferred(origin, &publisher, &messages, copies).await;
                copies.settle(&mut written).await;
                written
            });
            spawned(outcomes, count)
        })
    }
}

/// Drives the outcomes of `count` messages in a task, because later batches and other publishers may wait for their copies.
fn spawned(outcomes: Outcomes, count: usize) -> Outcomes {
    tokio::spawn(outcomes).map(move |joined| joined.unwrap_or_else(|_| Written::abandoned(count))).boxed()
}

impl Store {
    /// Replaces the errors of failed writes by the results of their messages.
    async fn resolve_failures(
        &self,
        publisher: &Publisher,
        messages: &[Arc<Message>],
        results: &mut [Result<()>],
    ) {
        for (result, message) in results.iter_mut().zip(messages) {
            if let Err(error) = result {
                *result = Box::pin(self.retry_or_reject(publisher, message, error.clone())).await;
            }
        }
    }

    /// The result of a message whose write has failed. DDL can make rows invalid after they were checked.
    async fn retry_or_reject(
        &self,
        publisher: &Publisher,
        message: &Arc<Message>,
        mut error: Error,
    ) -> Result<()> {
        for pause_ms in RETYPE_PAUSES_MS {
            if error.code() != Code::TypeChanged {
                break;
            }
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            let (receipt, stored) = Receipt::new(1);
            Batch::new(self, publisher, std::slice::from_ref(message), receipt).queue_rows_again().await?;
            let Err(again) = stored.all().await else { return Ok(()) };
            error = again;
        }
        if !is_bad_content(&error) {
            return Err(error);
        }
        self.reject(publisher, message, error);
        Ok(())
    }
}
