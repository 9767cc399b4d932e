//! One connection, from its first byte to its last message.
//!
//! Each layer imports only those below it:
//!
//! 1. `dispatch`: the order of requests, simple queries, and recovery from errors.
//! 2. `extended`, `batch`, `reply`: the extended protocol, merged INSERTs, and the replies of statements.
//! 3. `client`, `startup`: a connection's state, and the login that creates it.
//! 4. `registry`, `cursor`, `interrupts`, `shared`: statements and portals, cancellation, and the state of the port.
//! 5. `socket`, `frontend`, `backend`, `failure`: bytes and messages.

mod backend;
mod batch;
mod client;
mod cursor;
mod dispatch;
mod extended;
mod failure;
mod frontend;
mod interrupts;
mod registry;
mod reply;
mod shared;
mod socket;
mod startup;

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use self::client::{Client, session_ended};
use self::failure::Failure;
pub(crate) use self::shared::Shared;
use self::socket::Socket;
use crate::errors::PgError;

/// For the first byte, and again for the rest of the login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a statement may go on after its session has ended. A user who changes her password still gets the reply.
const SESSION_GRACE: Duration = Duration::from_secs(1);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// Serves a connection until it ends.
pub(crate) async fn run(shared: Arc<Shared>, stream: TcpStream) {
    let mut first = [0];
    let peeked = tokio::select! {
        peeked = timeout(LOGIN_TIMEOUT, stream.peek(&mut first)) => peeked,
        () = shared.engine.shutting_down() => return,
    };
    let (Ok(Ok(1)), Ok(peer)) = (peeked, stream.peer_addr()) else { return };
    let mut socket = Socket::new(stream, shared.engine.client_memory().account("postgres"));
    let login = Box::pin(startup::log_in(&shared, &mut socket, peer, first == [TLS_HANDSHAKE]));
    let login = tokio::select! {
        login = login => login,
        () = sleep(LOGIN_TIMEOUT) => Err(PgError::from(Error::of(Code::RequestTimeout)).with_state("08006").into()),
        () = shared.engine.shutting_down() => Err(Failure::from(Error::of(Code::ShuttingDown))),
    };
    let failure = match login {
        Ok(login) => {
            let session = login.session.clone();
            let ended = async {
                session.closed().await;
                sleep(SESSION_GRACE).await;
            };
            let mut client = Client::new(&mut socket, login);
            let failure = tokio::select! {
                biased;
                Err(failure) = dispatch::serve(&mut client) => failure,
                () = ended => session_ended(),
            };
            client.state.close().await;
            failure
        }
        Err(failure) => failure,
    };
    socket.close(failure).await;
}
