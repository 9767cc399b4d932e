//! Accepts MQTT connections up to the connection limit.

use std::fmt;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::Backoff;
use services::Services;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::greeting::{self, Accepted, MqttTransport};
use super::handshake::handshake;
use super::refusals::Refused;
use super::settings::MqttSettings;
use super::state::State;

/// Connections beyond the limit that are being told so. Further ones are closed without CONNACK.
const REFUSALS_MAX: usize = 32;
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The MQTT server of a node. Its clones share clients, subscriptions and limits.
#[derive(Clone)]
pub struct MqttServer {
    state: Arc<State>,
    slots: Arc<Semaphore>,
}

impl MqttServer {
    /// `settings` must have passed [`MqttSettings::check`].
    #[must_use]
    pub fn new(services: &Services, settings: MqttSettings) -> Self {
        let slots = Arc::new(Semaphore::new(settings.max_connections.min(Semaphore::MAX_PERMITS)));
        Self { state: Arc::new(State::new(services, settings)), slots }
    }

    /// Stops accepting, ends the connections and publishes their wills, without waiting for the engine to shut down.
    pub fn close(&self) {
        self.state.is_closing.send_replace(true);
    }

    /// Serves until [`Self::close`] or the engine's shutdown, then finishes pending acknowledgements. Call it once for each listener.
    #[inline(never)]
    pub fn serve(self, listener: TcpListener, transport: MqttTransport) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // Until then, a publish would miss the shared subscriptions on other nodes.
            self.state.mqtt.relay().shares_announced().await;
            let (transport, refusals) = (Arc::new(transport), Arc::new(Semaphore::new(REFUSALS_MAX)));
            let mut shutting_down = pin!(self.state.stopping());
            let mut tasks = JoinSet::new();
            loop {
                let (stream, address) = tokio::select! {
                    biased;
                    () = &mut shutting_down => break,
                    Some(_) = tasks.join_next() => continue,
                    accepted = accept(&listener) => accepted,
                };
                let slot = Arc::clone(&self.slots).try_acquire_owned();
                let is_over_limit = slot.is_err();
                let Ok(slot) = slot.or_else(|_| Arc::clone(&refusals).try_acquire_owned()) else {
                    greeting::record(&self.state, Refused::at(address), &greeting::over_limit(&self.state));
                    continue;
                };
                let accepted =
                    Accepted { stream, address, transport: Arc::clone(&transport), slot, is_over_limit };
                tasks.spawn(connection(Arc::clone(&self.state), accepted));
            }
            drop(listener);
            self.state.hub.stop();
            while tasks.join_next().await.is_some() {}
        })
    }
}

impl fmt::Debug for MqttServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MqttServer").field("settings", &self.state.settings).finish_non_exhaustive()
    }
}

fn connection(state: Arc<State>, accepted: Accepted) -> impl Future<Output = ()> {
    // Boxed with the arguments, so that their memory is freed once the client is connected.
    let connecting = Box::pin(async move {
        let handshake = async {
            let greeting = greeting::greet(&state, accepted).await?;
            handshake(Arc::clone(&state), greeting).await
        };
        tokio::select! {
            connection = handshake => connection,
            () = state.stopping() => None,
        }
    });
    async {
        let connection = connecting.await;
        if let Some(connection) = connection {
            connection.run().await;
        }
    }
}

/// Pauses after an error such as too many open files, which would otherwise repeat at once.
async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    let mut backoff = Backoff::new(PAUSE_MIN..=PAUSE_MAX, rand::random_range(0..=u64::MAX));
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                // It fails only if the client has already left.
                let _ = stream.set_nodelay(true);
                return (stream, address);
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept an MQTT connection");
                tokio::time::sleep(backoff.next_pause()).await;
            }
        }
    }
}
