//! What the MQTT connections of one node share.

use std::fmt;
use std::sync::Arc;

use engine::Engine;
use routing::relay::MqttRelay;
use row_writer::RowWriter;
use system_logs::SystemLogs;

use crate::groups::MqttGroups;
use crate::settings::MqttStoreSettings;
use crate::store::MqttStore;

/// The MQTT service of one node.
pub struct MqttState {
    pub(crate) engine: Arc<Engine>,
    pub(crate) groups: Arc<MqttGroups>,
    pub(crate) relay: Arc<MqttRelay>,
    store: MqttStore,
}

impl MqttState {
    /// Creates nothing until the first message arrives.
    #[must_use]
    pub fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        writer: Arc<RowWriter>,
        relay: Arc<MqttRelay>,
        settings: MqttStoreSettings,
    ) -> Self {
        let store = MqttStore::new(Arc::clone(&engine), logs, writer, Arc::clone(&relay), settings);
        Self { engine, groups: Arc::default(), relay, store }
    }

    /// Stores published messages.
    #[must_use]
    pub const fn store(&self) -> &MqttStore {
        &self.store
    }

    /// The state that this node's group members share.
    #[must_use]
    pub const fn groups(&self) -> &Arc<MqttGroups> {
        &self.groups
    }

    /// Reaches the MQTT listeners of other nodes.
    #[must_use]
    pub const fn relay(&self) -> &Arc<MqttRelay> {
        &self.relay
    }
}

impl fmt::Debug for MqttState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MqttState").finish_non_exhaustive()
    }
}
