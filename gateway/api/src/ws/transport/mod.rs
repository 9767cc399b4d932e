//! Carries requests and replies over a WebSocket, for any set of actions.

mod assembly;
mod handshake;
mod link;
mod scheduler;
mod socket;

use std::sync::Arc;

use gateway_http::Gateway;
use model::{Error, Result};

pub(super) use self::handshake::upgrade;
use super::login::Login;
use super::reply::Reply;
use super::request::Request;

/// Requests in one lane run one at a time, in arrival order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Session,
    Result(u64),
    Statement(u64),
}

/// The actions of a route, and their state for one socket.
pub(super) trait Protocol: Send + Sync + 'static {
    /// The largest useful message. The server's own limit also applies.
    const MESSAGE_BYTES_MAX: usize = usize::MAX;

    fn new(gateway: Gateway, login: Arc<Login>) -> Self;

    /// A request without a lane runs concurrently with all others.
    fn lane(request: &Request) -> Option<Lane>;

    /// Runs in a task of its own, which is cancelled if the socket closes.
    fn handle(&self, request: &Request) -> impl Future<Output = Result<Reply>> + Send;

    /// Returns when the socket holds too much memory. It is awaited only while no request runs.
    fn evicted(&self) -> impl Future<Output = Error> + Send {
        std::future::pending()
    }

    /// Runs when the socket has closed and its requests have ended. The close is orderly if the client asked for it.
    fn close(&self, _is_orderly: bool) -> impl Future<Output = ()> + Send {
        async {}
    }
}
