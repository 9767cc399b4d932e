//! Queues a copy of each message for the persistent sessions that subscribe to it.
//!
//! A retained message is matched only after its row is written. So a SUBSCRIBE that reads the store after storing its
//! subscription misses none, and the store is never older than a message in a queue.

use std::sync::Arc;

use mnode::{MqttOwner, MqttSessionKey};
use model::mqtt::{Message, UNLISTED_SESSIONS};
use model::{Error, Result};
use row_writer::{Receipt, Written};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::publisher::Publisher;
use super::state::Store;
use crate::sessions::{FanOut, QueuedCopies};

#[derive(Clone, Copy)]
pub(super) enum Origin {
    Client { is_refusable: bool },
    Will,
}

/// The copies of one batch.
pub(super) enum Copies {
    Queued(QueuedCopies),
    /// The batch has a retained message, or must not overtake a batch that has one.
    Deferred(Deferred),
    /// The copies of the messages with these indexes could not be queued.
    Failed(Vec<usize>, Box<Error>),
}

pub(super) struct Deferred {
    indexes: Vec<usize>,
    has_retained: bool,
    /// Closes once the publisher's earlier copies are on their way.
    earlier: Option<oneshot::Receiver<()>>,
    /// Dropping it closes `earlier` of the next batch.
    turn: oneshot::Sender<()>,
}

impl Copies {
    /// Whether they must not be queued before the rows of the batch are written.
    pub(super) const fn awaits_rows(&self) -> bool {
        matches!(self, Self::Deferred(Deferred { has_retained: true, .. }))
    }

    /// Call it after [`Store::queue_deferred`]. Waits until the copies are written, and fails the messages that lack one.
    pub(super) async fn settle(self, written: &mut Written) {
        let (indexes, error) = match self {
            Self::Queued(queued) => return queued.settle(written).await,
            Self::Deferred(deferred) => (deferred.indexes, Error::internal("copies are still deferred")),
            Self::Failed(indexes, error) => (indexes, *error),
        };
        for index in indexes {
            written.results.get_mut(index).into_iter().for_each(|result| *result = Err(error.clone()));
        }
    }
}

impl Store {
    /// Queues or defers the copies of the messages that have not been refused.
    pub(super) async fn queue_copies(
        &self,
        origin: Origin,
        publisher: &Publisher,
        messages: &[Arc<Message>],
        receipt: &Receipt,
    ) -> Copies {
        let has_retained = messages.iter().any(|message| message.retain && message.qos > 0);
        if !has_retained && !self.may_have_sessions() {
            return Copies::Queued(QueuedCopies::default());
        }
        let public = messages.iter().enumerate().filter(|(index, message)| {
            message.qos > 0 && !self.is_private(publisher, &message.topic) && !receipt.is_refused(*index)
        });
        let indexes = Vec::from_iter(public.map(|(index, _)| index));
        if indexes.is_empty() {
            return Copies::Queued(QueuedCopies::default());
        }
        let mut earlier = publisher.deferred.lock().take();
        let is_behind = earlier.as_mut().is_some_and(|it| it.try_recv() == Err(TryRecvError::Empty));
        if has_retained || is_behind {
            let (turn, next) = oneshot::channel();
            *publisher.deferred.lock() = Some(next);
            return Copies::Deferred(Deferred {
                indexes,
                has_retained,
                earlier: earlier.filter(|_| is_behind),
                turn,
            });
        }
        let queued = Box::pin(self.match_and_queue(origin, publisher, messages, &indexes)).await;
        Copies::Queued(queued.unwrap_or_else(|error| {
            indexes.iter().for_each(|index| receipt.fail(*index, error.clone()));
            QueuedCopies::default()
        }))
    }

    /// Queues the copies if they are deferred. If they [await their rows](Copies::awaits_rows), call it once those are written.
    pub(super) async fn queue_deferred(
        &self,
        origin: Origin,
        publisher: &Publisher,
        messages: &[Arc<Message>],
        copies: Copies,
    ) -> Copies {
        let Copies::Deferred(Deferred { indexes, earlier, turn, .. }) = copies else { return copies };
        let queued = Box::pin(async {
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            // While the rows were written, this node may have lost its lease and missed a SUBSCRIBE on another node.
            if matches!(origin, Origin::Client { .. }) {
                self.await_subscriptions(publisher, messages).await?;
            }
            if !self.may_have_sessions() {
                return Ok(QueuedCopies::default());
            }
            self.match_and_queue(origin, publisher, messages, &indexes).await
        })
        .await;
        drop(turn);
        match queued {
            Ok(queued) => Copies::Queued(queued),
            Err(error) => Copies::Failed(indexes, Box::new(error)),
        }
    }

    fn may_have_sessions(&self) -> bool {
        let catalog = self.sessions.catalog();
        catalog.is_behind() || !catalog.current().is_empty()
    }

    async fn match_and_queue(
        &self,
        origin: Origin,
        publisher: &Publisher,
        messages: &[Arc<Message>],
        indexes: &[usize],
    ) -> Result<QueuedCopies> {
        let (catalog, progressed) = (self.sessions.catalog(), || publisher.note_progress());
        catalog.catch_up().await?;
        let (mut fan_out, mut ids) = (None::<FanOut<'_>>, Arc::<[u64]>::default());
        // A will is published even if this node does not know all subscriptions.
        let unlisted = matches!(origin, Origin::Will).then_some(UNLISTED_SESSIONS);
        for &index in indexes {
            let Some(message) = messages.get(index) else { continue };
            let is_publisher =
                |key: &MqttSessionKey| key.client_id == message.client_id && publisher.is(&key.owner);
            let sessions = catalog.matches(message, &is_publisher);
            if sessions.is_empty() {
                continue;
            }
            // A whole fleet may get each of these messages, so they share the list.
            if !sessions.iter().map(|session| session.id.0).eq(ids.iter().copied()) {
                ids = sessions.iter().map(|session| session.id.0).chain(unlisted).collect();
            }
            // The connections of these sessions then skip it in live delivery.
            let _ = message.queued_for.set(Arc::clone(&ids));
            let fan_out = match &mut fan_out {
                Some(fan_out) => fan_out,
                None => fan_out.insert(self.sessions.fan_out(&progressed).await?),
            };
            fan_out.push(index, message, sessions).await?;
        }
        match fan_out {
            Some(fan_out) => fan_out.finish().await,
            None => Ok(QueuedCopies::default()),
        }
    }
}

impl Publisher {
    fn is(&self, owner: &MqttOwner) -> bool {
        match (owner, self.device_name(), &self.user) {
            (MqttOwner::Device(name), Some(device), _) => **name == *device,
            (MqttOwner::User(name), None, Some(user)) => name == user,
            (MqttOwner::Anonymous, None, None) => true,
            _ => false,
        }
    }
}
