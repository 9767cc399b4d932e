//! A request, and the client that sent it.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use engine::{Engine, RequestMemory, Session};
use mnode::KafkaAddress;

use crate::api::Api;
use crate::codec::Reader;

/// A request of a client that has logged in, in a version that [`Api::versions`] lists.
pub(crate) struct Request {
    pub api: Api,
    pub version: i16,
    /// Empty if the client sent none.
    pub client_id: String,
    /// What follows the header.
    pub body: Bytes,
    pub client: Arc<Client>,
    /// Covers the body, and is held until the response is sent. A handler grows it for what it decodes or returns.
    pub memory: RequestMemory,
}

impl Request {
    pub fn reader(&self) -> Reader<'_> {
        Reader::with_layout(&self.body, self.api.is_flexible(self.version))
    }
}

/// A connection that has logged in.
pub(crate) struct Client {
    pub engine: Arc<Engine>,
    pub session: Session,
    pub peer: SocketAddr,
    /// Where the client reaches this node.
    pub address: KafkaAddress,
}
