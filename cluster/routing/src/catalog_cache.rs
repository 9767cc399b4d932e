//! This node's copy of the catalog, the privileges, the settings and the MQTT sessions.

use std::sync::Arc;

use mnode::{Catalog, Metadata, MqttSessions};
use model::{Code, Error, Result, Version};
use tokio::sync::watch;
use tokio::time::Instant;

/// The latest metadata that the mnode has pushed to this node. Reading it never waits for the mnode.
#[derive(Clone, Debug)]
pub struct CatalogCache {
    updates: watch::Receiver<Arc<Metadata>>,
    mqtt_sessions: watch::Receiver<Arc<MqttSessions>>,
    /// `None` without a cluster, where the cache is always current.
    freshness: Option<watch::Receiver<Freshness>>,
}

/// What a node of a cluster knows about the age of its metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Freshness {
    /// The newest version that a peer has reported.
    pub newest: Version,
    /// The same for the MQTT sessions.
    pub newest_mqtt_sessions: Version,
    /// Until then, the mnode leader acknowledges no change without waiting for this node.
    pub confirmed_until: Option<Instant>,
}

impl Freshness {
    /// Whether the node is in contact with the mnode leader.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.confirmed_until.is_some_and(|until| Instant::now() < until)
    }
}

impl CatalogCache {
    /// A cache that follows `updates` and `mqtt_sessions`, which come straight from the only mnode.
    #[must_use]
    pub const fn new(
        updates: watch::Receiver<Arc<Metadata>>,
        mqtt_sessions: watch::Receiver<Arc<MqttSessions>>,
    ) -> Self {
        Self { updates, mqtt_sessions, freshness: None }
    }

    /// A cache that can fall behind the other nodes.
    #[must_use]
    pub const fn in_cluster(
        updates: watch::Receiver<Arc<Metadata>>,
        mqtt_sessions: watch::Receiver<Arc<MqttSessions>>,
        freshness: watch::Receiver<Freshness>,
    ) -> Self {
        Self { updates, mqtt_sessions, freshness: Some(freshness) }
    }

    /// Whether other nodes have caches of their own.
    #[must_use]
    pub const fn is_in_cluster(&self) -> bool {
        self.freshness.is_some()
    }

    /// A consistent snapshot of the catalog, users and settings.
    #[must_use]
    pub fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.updates.borrow())
    }

    /// A snapshot of the databases, super tables and topics.
    #[must_use]
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(self.updates.borrow().catalog())
    }

    /// Whether an update has arrived since the last call on this clone.
    pub fn take_change(&mut self) -> bool {
        self.updates.borrow_and_update().has_changed()
    }

    /// Waits for an update and takes it, as [`Self::take_change`] does.
    pub async fn changed(&mut self) -> Result<()> {
        self.updates.changed().await.map_err(shutting_down)
    }

    /// A snapshot of the persistent MQTT sessions. Their changes are not updates of the metadata.
    #[must_use]
    pub fn mqtt_sessions(&self) -> Arc<MqttSessions> {
        Arc::clone(&self.mqtt_sessions.borrow())
    }

    /// Follows the persistent MQTT sessions.
    #[must_use]
    pub fn watch_mqtt_sessions(&self) -> watch::Receiver<Arc<MqttSessions>> {
        self.mqtt_sessions.clone()
    }

    /// The version of the MQTT sessions that another node is known to have, if this one lacks it.
    #[must_use]
    pub fn missing_mqtt_sessions(&self) -> Option<Version> {
        let newest = self.freshness()?.newest_mqtt_sessions;
        (self.mqtt_sessions.borrow().version() < newest).then_some(newest)
    }

    pub(crate) fn version(&self) -> Version {
        self.updates.borrow().version()
    }

    pub(crate) fn freshness(&self) -> Option<Freshness> {
        self.freshness.as_ref().map(|freshness| *freshness.borrow())
    }

    pub(crate) async fn reached(&self, version: Version) -> Result<()> {
        let mut updates = self.updates.clone();
        updates.wait_for(|metadata| metadata.version() >= version).await.map(drop).map_err(shutting_down)
    }

    pub(crate) async fn await_freshness(&self, holds: impl Fn(&Freshness) -> bool) -> Result<()> {
        let Some(mut freshness) = self.freshness.clone() else { return Ok(()) };
        freshness.wait_for(holds).await.map(drop).map_err(shutting_down)
    }
}

fn shutting_down(_: watch::error::RecvError) -> Error {
    Error::of(Code::ShuttingDown)
}
