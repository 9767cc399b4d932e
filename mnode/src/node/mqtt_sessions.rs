//! Changes and snapshots of the persistent MQTT sessions.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::Result;
use tokio::sync::watch;

use super::Mnode;
use crate::state::{Command, MqttSessionBatch, MqttSessions};

impl Mnode {
    /// Logs a batch. Afterwards, [`MqttSessions::last_batch`] shows whether it was applied, and with which outcomes.
    ///
    /// # Errors
    /// Of the log, or [`model::Code::NotLeader`].
    #[inline(never)]
    pub fn change_mqtt_sessions(&self, batch: MqttSessionBatch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.inner.submit(&Command::MqttSessions(batch)).await.map(drop) })
    }

    /// The latest MQTT sessions. A record that also changes the metadata shows here first.
    #[must_use]
    pub fn watch_mqtt_sessions(&self) -> watch::Receiver<Arc<MqttSessions>> {
        self.inner.machine.read().mqtt_sessions.subscribe()
    }
}
