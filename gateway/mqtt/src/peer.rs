//! Who is at the other end of a connection.

use std::net::SocketAddr;
use std::sync::Arc;

use services::{MqttClient, Publisher};

/// An authenticated client.
pub(super) struct Peer {
    pub client: MqttClient,
    pub publisher: Arc<Publisher>,
    pub address: SocketAddr,
    /// Names it in the log, and as the sender of a resend. It omits an assigned client id, which changes with each connection.
    pub name: String,
}
