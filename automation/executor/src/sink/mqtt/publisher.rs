//! Publishes single messages with QoS 1. It connects when a message needs a connection.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{Error, Result};
use mqtt_protocol_core::mqtt::packet::Qos;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::STALL_TIMEOUT_MIN;
use super::config::Broker;
use super::connection::{Connector, Driver};
use super::packet::Publish;
use super::session::{Request, Session};
use crate::Settings;

/// The messages that can wait for the connection's task. Further ones wait in `publish`.
const QUEUED_MAX: usize = 1_024;
/// After a failed connect, messages fail at once for this long. Otherwise each would wait for a timeout of its own.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Publisher {
    connector: Connector,
    /// The encoded CONNECT.
    connect: Vec<u8>,
    keep_alive_sec: u16,
    next_key: AtomicU64,
    /// The lock is fair, so messages are sent in the order of the calls.
    state: Mutex<State>,
}

enum State {
    Idle,
    Connected(Link),
    Failed { error: Error, until: Instant },
}

/// One connection. It is not reconnected, so a message is never sent after it has been reported as failed.
struct Link {
    requests: mpsc::Sender<Vec<Request>>,
    disconnected: watch::Receiver<Option<Error>>,
    /// Dropping it aborts the task.
    _driver: JoinSet<()>,
}

impl Publisher {
    /// Uses no network. May block to read the system's CA certificates.
    pub(crate) fn open(broker: &Broker, client_id: &str, settings: &Settings) -> Result<Self> {
        Ok(Self {
            connector: Connector::new(broker, settings)?,
            connect: broker.connect_packet(client_id)?,
            keep_alive_sec: broker.keep_alive_sec,
            next_key: AtomicU64::new(0),
            state: Mutex::new(State::Idle),
        })
    }

    /// Returns after the broker's PUBACK.
    pub(crate) async fn publish(&self, topic: String, payload: &[u8], retain: bool) -> Result<()> {
        let message =
            Publish { topic, payload: payload.into(), qos: Qos::AtLeastOnce, retain, properties: Vec::new() };
        let (sender, mut reports) = mpsc::channel(1);
        let key = self.next_key.fetch_add(1, Ordering::Relaxed);
        let mut disconnected = self.submit(Request { message, key, index: 0, reports: sender }).await?;
        tokio::select! {
            biased;
            Some((_, result)) = reports.recv() => result.map_err(|cause| self.connector.failed(&cause)),
            error = disconnected.wait_for(Option::is_some) => {
                let error = error.ok().and_then(|error| error.clone());
                Err(error.unwrap_or_else(|| self.connector.failed("the client has stopped")))
            }
        }
    }

    /// Returns what tells the end of the connection that has taken the request.
    async fn submit(&self, request: Request) -> Result<watch::Receiver<Option<Error>>> {
        let mut state = self.state.lock().await;
        let is_current = match &*state {
            State::Idle => false,
            State::Connected(link) => link.disconnected.borrow().is_none(),
            State::Failed { until, .. } => Instant::now() < *until,
        };
        if !is_current {
            *state = State::Idle;
            *state = self.connect().await;
        }
        match &*state {
            State::Connected(link) => {
                // If the task has ended, the caller learns it from the receiver.
                drop(link.requests.send(vec![request]).await);
                Ok(link.disconnected.clone())
            }
            State::Failed { error, .. } => Err(error.clone()),
            State::Idle => Err(self.connector.failed("the client has stopped")),
        }
    }

    async fn connect(&self) -> State {
        let connection = match self.connector.connect(&self.connect).await {
            Ok(connection) => connection,
            Err(cause) => {
                let error = self.connector.unreachable(&cause);
                return State::Failed { error, until: Instant::now() + RECONNECT_PAUSE };
            }
        };
        let ((requests, receiver), (sender, disconnected)) =
            (mpsc::channel(QUEUED_MAX), watch::channel(None));
        let driver = Driver {
            connector: self.connector.clone(),
            connect: self.connect.clone(),
            keep_alive_sec: self.keep_alive_sec,
            reconnect_period: None,
            session: Session::new(self.connector.version, STALL_TIMEOUT_MIN, Instant::now()),
            requests: receiver,
            disconnected: sender,
        };
        State::Connected(Link {
            requests,
            disconnected,
            _driver: JoinSet::from_iter([driver.run(connection)]),
        })
    }
}
