//! The calls between the relays of two nodes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::mqtt::Message;
use model::{DnodeId, Result};
use serde::{Deserialize, Serialize};

use super::outbox::Batch;
use super::shares::ShareList;

pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A call from one relay to another. The order of the variants is part of the peer protocol.
#[derive(Debug, Serialize, Deserialize)]
pub enum RelayRequest {
    /// Asks for the addresses of the MQTT listeners.
    Listeners,
    /// The next items of the caller's outbox.
    Deliver(Batch),
    /// A message for the connections of one device.
    ToDevice {
        /// The device's name.
        device: String,
        /// An RPC request or response.
        message: Arc<Message>,
    },
    /// A device's response to an RPC request of the callee.
    RpcResponse {
        /// The device's name.
        device: String,
        /// The id of the request.
        id: u32,
        /// The body of the response.
        payload: Vec<u8>,
    },
}

/// The answer to a [`RelayRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub enum RelayReply {
    /// The `HOST:PORT` of each MQTT listener.
    Listeners(Vec<String>),
    /// The callee has accepted the request.
    Delivered,
    /// The callee has no recipient for the request.
    NoListener,
    /// Like `Delivered`, with the callee's shared subscriptions.
    Shares(ShareList),
}

/// Reaches the relays of the other nodes.
#[async_trait]
pub trait RelayTransport: Send + Sync {
    /// All other nodes, online or not.
    fn peers(&self) -> Vec<DnodeId>;
    /// Whether `peer` answers heartbeats. Does no I/O.
    fn is_online(&self, peer: DnodeId) -> bool;
    /// Calls [`MqttRelay::handle`](super::MqttRelay::handle) on the node `to`.
    async fn call(&self, to: DnodeId, request: RelayRequest) -> Result<RelayReply>;
}
