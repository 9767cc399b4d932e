//! What the MQTT connections of one node share.

use std::fmt;
use std::sync::Arc;

use engine::Engine;
use routing::Leaders;
use routing::relay::MqttRelay;
use row_writer::RowWriter;
use system_logs::SystemLogs;

use crate::connections::{Connections, ListedConnection, MqttConnection};
use crate::groups::MqttGroups;
use crate::sessions::PersistentSessions;
use crate::settings::MqttStoreSettings;
use crate::store::MqttStore;

/// The MQTT service of one node.
pub struct MqttState {
    pub(crate) engine: Arc<Engine>,
    pub(crate) groups: Arc<MqttGroups>,
    pub(crate) relay: Arc<MqttRelay>,
    pub(crate) connections: Arc<Connections>,
    sessions: Arc<PersistentSessions>,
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
        leaders: Arc<dyn Leaders>,
        settings: MqttStoreSettings,
    ) -> Self {
        let sessions = PersistentSessions::new(Arc::clone(&engine), Arc::clone(&logs), leaders, &settings);
        let store = MqttStore::new(
            Arc::clone(&engine),
            logs,
            writer,
            Arc::clone(&relay),
            Arc::clone(&sessions),
            settings,
        );
        Self { engine, groups: Arc::default(), relay, connections: Arc::default(), sessions, store }
    }

    /// Stores published messages.
    #[must_use]
    pub const fn store(&self) -> &MqttStore {
        &self.store
    }

    /// Adds an open connection to those that [`Self::connections`] returns.
    #[must_use]
    pub fn list_connection(&self, connection: MqttConnection) -> ListedConnection {
        self.connections.add(connection)
    }

    /// Opens persistent sessions.
    #[must_use]
    pub const fn sessions(&self) -> &Arc<PersistentSessions> {
        &self.sessions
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
