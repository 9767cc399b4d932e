//! Who is logged in, for SHOW CONNECTIONS.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;

/// The lengths of TDengine's columns. The Go connector looks for its name at this length.
const APP_BYTES_MAX: usize = 23;
const IP_BYTES_MAX: usize = 45;
const CONNECTOR_BYTES_MAX: usize = 255;

/// What a client says about itself. It is only shown, and never trusted.
#[derive(Clone, Debug, Default)]
pub struct ClientInfo {
    /// The application's name.
    pub app: Option<String>,
    /// The address of the application, or of its user.
    pub ip: Option<String>,
    /// The name and version of the client library.
    pub connector: Option<String>,
}

impl ClientInfo {
    pub(crate) fn clipped(self) -> Self {
        let clip = |text: Option<String>, bytes_max| {
            text.and_then(|text| text.get(..text.floor_char_boundary(bytes_max)).map(str::to_owned))
        };
        Self {
            app: clip(self.app, APP_BYTES_MAX),
            ip: clip(self.ip, IP_BYTES_MAX),
            connector: clip(self.connector, CONNECTOR_BYTES_MAX),
        }
    }
}

/// One session: a login token, a WebSocket, or an HTTP request in progress.
pub(crate) struct Connection {
    pub id: u64,
    pub user: Arc<str>,
    pub peer: Option<SocketAddr>,
    pub login_ns: i64,
    pub last_used_ns: AtomicI64,
    pub client: Mutex<ClientInfo>,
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
            client: Mutex::default(),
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
