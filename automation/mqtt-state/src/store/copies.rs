//! Queues a copy of each message for the persistent sessions that subscribe to it.

use std::sync::Arc;

use mnode::{MqttOwner, MqttSessionKey};
use model::Result;
use model::mqtt::Message;
use row_writer::Receipt;

use super::Store;
use super::publisher::Publisher;
use crate::sessions::{FanOut, QueuedCopies};

impl Store {
    /// Queues the copies of the messages that have not been refused. Without sessions it does no work for each message.
    pub(super) async fn queue_copies(
        &self,
        publisher: &Publisher,
        messages: &[Arc<Message>],
        receipt: &Receipt,
    ) -> QueuedCopies {
        let catalog = self.sessions.catalog();
        if !catalog.is_behind() && catalog.current().is_empty() {
            return QueuedCopies::default();
        }
        let public = messages.iter().enumerate().filter(|(index, message)| {
            message.qos > 0 && !self.is_private(publisher, &message.topic) && !receipt.is_refused(*index)
        });
        let indexes = Vec::from_iter(public.map(|(index, _)| index));
        if indexes.is_empty() {
            return QueuedCopies::default();
        }
        Box::pin(self.match_and_queue(publisher, messages, &indexes)).await.unwrap_or_else(|error| {
            indexes.iter().for_each(|index| receipt.fail(*index, error.clone()));
            QueuedCopies::default()
        })
    }

    async fn match_and_queue(
        &self,
        publisher: &Publisher,
        messages: &[Arc<Message>],
        indexes: &[usize],
    ) -> Result<QueuedCopies> {
        let (catalog, progressed) = (self.sessions.catalog(), || publisher.note_progress());
        catalog.catch_up().await?;
        let (mut fan_out, mut ids) = (None::<FanOut<'_>>, Arc::<[u64]>::default());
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
                ids = sessions.iter().map(|session| session.id.0).collect();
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
