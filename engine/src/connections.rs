//! Who is logged in, for SHOW CONNECTIONS.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;

/// One session: a login token, a WebSocket, or an HTTP request in progress.
pub(crate) struct Connection {
    pub id: u64,
    pub user: Arc<str>,
    pub peer: Option<SocketAddr>,
    pub login_ns: i64,
    pub last_used_ns: AtomicI64,
}

#[derive(Default)]
pub(crate) struct Connections {
    last_id: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<Connection>>>,
}

impl Connections {
    pub fn register(self: &Arc<Self>, user: &str, peer: Option<SocketAddr>, now_ns: i64) -> Registration {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let connection = Arc::new(Connection {
            id,
            user: user.into(),
            peer,
            login_ns: now_ns,
            last_used_ns: now_ns.into(),
        });
        self.open.lock().insert(id, Arc::clone(&connection));
        Registration { connection, registry: Arc::clone(self) }
    }

    /// In login order.
    pub fn list(&self) -> Vec<Arc<Connection>> {
        self.open.lock().values().cloned().collect()
    }
}

/// Keeps a connection listed until it is dropped.
pub(crate) struct Registration {
    pub connection: Arc<Connection>,
    registry: Arc<Connections>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.open.lock().remove(&self.connection.id);
    }
}
