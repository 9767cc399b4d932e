//! TDengine's WebSocket protocol.
//!
//! Each layer imports only those below it:
//!
//! 1. `dispatch`: the actions of `/ws`. `tmq`: those of `/rest/tmq`.
//! 2. `session`, `query` and the other handlers of `/ws`.
//! 3. `connection`, `results`: the state of one `/ws` socket.
//! 4. `transport`: the handshake, frames, limits and the order of requests.
//! 5. `request`, `reply`, `block`, `login`: message formats and the socket's session.

mod block;
mod connection;
mod dispatch;
mod login;
mod query;
mod reply;
mod request;
mod results;
mod schemaless;
mod session;
mod stmt;
mod tmq;
mod transport;

use axum::Router;
use axum::routing::get;
use gateway_http::Gateway;

use self::dispatch::SqlSocket;
use self::tmq::TmqSocket;
use self::transport::upgrade;

pub(crate) fn routes() -> Router<Gateway> {
    Router::new()
        .route("/ws", get(upgrade::<SqlSocket>))
        // The routes of older connectors use a subset of the same actions.
        .route("/rest/ws", get(upgrade::<SqlSocket>))
        .route("/rest/stmt", get(upgrade::<SqlSocket>))
        .route("/rest/schemaless", get(upgrade::<SqlSocket>))
        .route("/rest/tmq", get(upgrade::<TmqSocket>))
}
