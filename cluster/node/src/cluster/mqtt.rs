//! Carries the calls of the MQTT relay between nodes.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use model::{DnodeId, Result};
use routing::relay::{MqttRelay, RelayReply, RelayRequest, RelayTransport};

use super::peers::Peers;
use super::wire::{PeerHandler, Service, decode, encode};

#[async_trait]
impl RelayTransport for Peers {
    fn peers(&self) -> Vec<DnodeId> {
        self.links.peers()
    }

    fn is_online(&self, peer: DnodeId) -> bool {
        self.network.is_reachable(peer)
    }

    async fn call(&self, to: DnodeId, request: RelayRequest) -> Result<RelayReply> {
        decode(&Self::call(self, to, Service::Mqtt, encode(&request)?).await?)
    }
}

impl PeerHandler for MqttRelay {
    fn call(&self, from: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move { encode(&self.handle(from, decode(&body)?)) })
    }
}
