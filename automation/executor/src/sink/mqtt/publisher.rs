//! Publishes single messages with QoS 1. It connects when a message needs a connection.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{Error, Result};
use mqtt_protocol_core::mqtt::packet::Qos;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;

use super::STALL_TIMEOUT_MIN;
use super::driver::{Driver, Running};
use super::session::{Request, Session};
use crate::Settings;
use crate::sink::mqtt_client::encode::Publish;
use crate::sink::mqtt_client::{Broker, Connector};

/// The messages that can wait for the connection's task. Further ones wait in `publish`.
const QUEUED_MAX: usize = 1_024;
/// After a failed connect, messages fail at once for this long. Otherwise each would wait for a timeout of its own.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Publisher {
    connector: Connector,
    client_id: String,
    next_key: AtomicU64,
    /// The lock is fair, so messages are sent in the order of the calls.
    state: Mutex<State>,
}

/// A driver does not reconnect, so a message is never sent after it has been reported as failed.
enum State {
    Idle,
    Connected { driver: Running, disconnected: watch::Receiver<Option<Error>> },
    Failed { error: Error, until: Instant },
}

impl Publisher {
    /// Uses no network. May block to read the system's CA certificates.
    pub(crate) fn open(broker: &Broker, client_id: &str, settings: &Settings) -> Result<Self> {
        Ok(Self {
            connector: Connector::new(broker, settings)?,
            client_id: client_id.to_owned(),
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
        let request = Request { message, expires_at: None, key, index: 0, reports: sender };
        let mut disconnected = self.submit(request).await?;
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
            State::Connected { disconnected, .. } => disconnected.borrow().is_none(),
            State::Failed { until, .. } => Instant::now() < *until,
        };
        if !is_current {
            *state = State::Idle;
            *state = self.connect().await;
        }
        match &*state {
            State::Connected { driver, disconnected } => {
                // If the task has ended, the caller learns it from the receiver.
                drop(driver.requests.send(vec![request]).await);
                Ok(disconnected.clone())
            }
            State::Failed { error, .. } => Err(error.clone()),
            State::Idle => Err(self.connector.failed("the client has stopped")),
        }
    }

    async fn connect(&self) -> State {
        let (sender, disconnected) = watch::channel(None);
        let driver = Driver {
            connector: self.connector.clone(),
            client_id: self.client_id.clone(),
            reconnect_period: None,
            session: Session::new(self.connector.broker.version, STALL_TIMEOUT_MIN, Instant::now()),
            disconnected: sender,
        };
        match driver.start(QUEUED_MAX).await {
            Ok(driver) => State::Connected { driver, disconnected },
            Err(error) => State::Failed { error, until: Instant::now() + RECONNECT_PAUSE },
        }
    }
}
