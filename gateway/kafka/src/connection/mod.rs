//! One connection, from its first byte to its last response.
//!
//! Each layer imports only those below it:
//!
//! 1. `dispatch`, `login`: the requests after and before the login.
//! 2. `pipeline`: the Produce requests in progress.
//! 3. `socket`, `header`, `shared`, `end`: frames, the state of the port, and why a connection ends.
//! 4. `send_times`: the age of requests.

mod dispatch;
mod end;
mod header;
mod login;
mod pipeline;
mod send_times;
mod shared;
mod socket;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mnode::KafkaAddress;
use model::LogLimit;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use self::end::{End, Handled};
pub(crate) use self::shared::Shared;
use self::socket::Socket;
#[cfg(test)]
pub(crate) use self::{header::Header, login::decode as decode_login};
use crate::request::Client;

/// For the TLS handshake and the login together.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

static INVALID_REQUESTS: LogLimit = LogLimit::new(1, Duration::from_secs(10));
static OVERDUE_REQUESTS: LogLimit = LogLimit::new(1, Duration::from_secs(10));

/// Serves a connection until it ends.
pub(crate) async fn run(shared: Arc<Shared>, stream: TcpStream) {
    let (Ok(peer), Ok(local)) = (stream.peer_addr(), stream.local_addr()) else { return };
    let deadline = Instant::now() + LOGIN_TIMEOUT;
    let tls = shared.tls.as_ref().map(|current| current.borrow().clone());
    let opened = Box::pin(Socket::open(stream, tls));
    let mut socket = match before(deadline, &shared, opened).await {
        Ok(socket) => socket,
        Err(end) => return tracing::debug!(%peer, ?end, "no TLS handshake on the Kafka port"),
    };
    let end = match before(deadline, &shared, Box::pin(login::log_in(&shared, &mut socket, peer))).await {
        Ok(session) => {
            let address = shared.address.clone().unwrap_or_else(|| address_of(local));
            let client = Arc::new(Client { engine: Arc::clone(&shared.engine), session, peer, address });
            dispatch::serve(&shared, &client, &mut socket).await
        }
        Err(end) => end,
    };
    match &end {
        End::Closed | End::Stopped => {}
        End::Invalid(reason) => {
            shared.metrics.invalid.increment(1);
            if INVALID_REQUESTS.allows(Instant::now().into_std()) {
                tracing::warn!(
                    %peer,
                    reason,
                    "closing a Kafka connection after an invalid request: check the client's security protocol, \
                     version and request size"
                );
            }
        }
        End::Overdue => {
            if OVERDUE_REQUESTS.allows(Instant::now().into_std()) {
                tracing::warn!(
                    %peer,
                    "closing a Kafka connection whose writes cannot begin within their timeout: check the disk and the \
                     vgroups, and give fast tables timestamps or PRECISION 'us'"
                );
            }
        }
        End::Failed(error) => tracing::debug!(%peer, %error, "closing a Kafka connection"),
    }
    socket.close(&end).await;
}

/// Awaits a step of the login, unless its time runs out or the server stops.
async fn before<T>(deadline: Instant, shared: &Shared, step: impl Future<Output = Handled<T>>) -> Handled<T> {
    tokio::select! {
        biased;
        () = shared.engine.shutting_down() => Err(End::Stopped),
        done = timeout_at(deadline, step) => done?,
    }
}

fn address_of(local: SocketAddr) -> KafkaAddress {
    KafkaAddress { host: local.ip().to_canonical().to_string(), port: local.port() }
}
