//! What the connections of one port share.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::Engine;
use metrics::{Counter, Gauge, counter, gauge};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio_rustls::TlsAcceptor;

use crate::errors::{PgError, PgResult};

/// The state of a port.
pub(crate) struct Shared {
    pub engine: Arc<Engine>,
    pub tls: Option<watch::Receiver<TlsAcceptor>>,
    pub metrics: Metrics,
    /// One permit for each byte of the prepared statements and portals.
    pub statement_bytes: Arc<Semaphore>,
    connections_max: usize,
    backends: Mutex<Backends>,
}

/// The series of a port. docs/monitoring.md describes them.
pub(crate) struct Metrics {
    pub refused: Counter,
    pub statements: Counter,
    pub errors: Counter,
    connections: Gauge,
}

#[derive(Default)]
struct Backends {
    last_pid: i32,
    open: BTreeMap<i32, (i32, Arc<Notify>)>,
}

/// A connection's place within the limit, and the key that cancels its statements.
pub(super) struct Backend {
    pub pid: i32,
    pub secret: i32,
    /// Has a permit while a cancellation is pending.
    pub cancel: Arc<Notify>,
    pub shared: Arc<Shared>,
}

impl Shared {
    pub fn new(
        engine: Arc<Engine>,
        tls: Option<watch::Receiver<TlsAcceptor>>,
        connections_max: usize,
        statement_bytes_max: usize,
    ) -> Self {
        let metrics = Metrics {
            refused: counter!("tidemark_postgres_refused_connections_total"),
            statements: counter!("tidemark_postgres_statements_total"),
            errors: counter!("tidemark_postgres_errors_total"),
            connections: gauge!("tidemark_postgres_connections"),
        };
        let statement_bytes = Arc::new(Semaphore::new(statement_bytes_max.min(Semaphore::MAX_PERMITS)));
        Self { engine, tls, metrics, statement_bytes, connections_max, backends: Mutex::default() }
    }

    /// Fails if the port is full.
    pub(super) fn admit(self: &Arc<Self>) -> PgResult<Backend> {
        let mut backends = self.backends.lock();
        if backends.open.len() >= self.connections_max {
            self.metrics.refused.increment(1);
            let message = format!("too many connections: the limit is {}", self.connections_max);
            return Err(PgError::new("53300", message).hint(
                "close idle connections, or raise postgres_connections_max and the limit on open files",
            ));
        }
        let pid = loop {
            let pid = backends.last_pid.checked_add(1).unwrap_or(1);
            backends.last_pid = pid;
            if !backends.open.contains_key(&pid) {
                break pid;
            }
        };
        let (secret, cancel) = (rand::random_range(i32::MIN..=i32::MAX), Arc::new(Notify::new()));
        backends.open.insert(pid, (secret, Arc::clone(&cancel)));
        self.metrics.connections.increment(1);
        Ok(Backend { pid, secret, cancel, shared: Arc::clone(self) })
    }

    /// A wrong key has no effect.
    pub(super) fn cancel(&self, pid: i32, secret: i32) {
        if let Some((_, cancel)) = self.backends.lock().open.get(&pid).filter(|(key, _)| *key == secret) {
            cancel.notify_one();
        }
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.shared.backends.lock().open.remove(&self.pid);
        self.shared.metrics.connections.decrement(1);
    }
}
