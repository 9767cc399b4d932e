//! The open MQTT connections of this node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::store::Publisher;

/// A connected client.
#[derive(Debug)]
pub struct MqttConnection {
    /// Its own id, or the one that the server has assigned.
    pub client_id: Arc<str>,
    /// Its login and its count of messages.
    pub publisher: Arc<Publisher>,
    /// Where it connects from.
    pub address: SocketAddr,
    /// The version of MQTT, such as `3.1.1`.
    pub protocol: &'static str,
    /// Whether its session outlasts the connection.
    pub is_persistent: bool,
    /// Nanoseconds since the epoch.
    pub connected_ns: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Connections {
    next_id: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<MqttConnection>>>,
}

/// Keeps a connection in the list until it is dropped.
#[derive(Debug)]
pub struct ListedConnection {
    connections: Arc<Connections>,
    id: u64,
}

impl Connections {
    pub fn add(self: &Arc<Self>, connection: MqttConnection) -> ListedConnection {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.open.lock().insert(id, Arc::new(connection));
        ListedConnection { connections: Arc::clone(self), id }
    }

    /// Newest first.
    pub fn all(&self) -> Vec<Arc<MqttConnection>> {
        self.open.lock().values().rev().cloned().collect()
    }
}

impl Drop for ListedConnection {
    fn drop(&mut self) {
        self.connections.open.lock().remove(&self.id);
    }
}
