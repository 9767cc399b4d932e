//! Passes publishes and connects to the MQTT listeners of the other nodes.
//!
//! Each peer has an outbox, and a task that exists only while the outbox has something to send. Items stay in the outbox
//! until the peer confirms them. Their sequence numbers let the peer's inbox drop duplicates and detect losses.

mod inbox;
mod outbox;
pub mod rpc;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{BoxFuture, join_all};
use model::mqtt::Message;
use model::{DnodeId, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use self::inbox::Inbox;
use self::outbox::{Batch, Outbox};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const LISTENERS_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often a node without a listener is asked whether it has one now.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
const FLUSH_PAUSE: Duration = Duration::from_millis(5);

/// What one node tells the others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Relayed {
    /// A message for their subscribers.
    Publish(Arc<Message>),
    /// A client has connected, and takes over older connections with its id.
    Connected {
        /// The client identifier.
        client_id: Arc<str>,
        /// `device:NAME`, `user:NAME`, or empty for an anonymous client.
        owner: String,
        /// When it connected, in nanoseconds since the epoch.
        at_ns: i64,
    },
    /// A consumer group with this name was dropped.
    GroupDropped(String),
}

/// A node's MQTT server, as the relay sees it. Neither method may block.
pub trait RelayReceiver: Send + Sync {
    /// Items of one node, in the order in which it sent them.
    fn receive(&self, items: Vec<Relayed>);
    /// Messages were lost: close the QoS 1 subscribers.
    fn gap(&self);
}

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
}

/// Reaches the relays of the other nodes.
#[async_trait]
pub trait RelayTransport: Send + Sync {
    /// All other nodes, online or not.
    fn peers(&self) -> Vec<DnodeId>;
    /// Whether `peer` answers heartbeats. Does no I/O.
    fn is_online(&self, peer: DnodeId) -> bool;
    /// Calls [`MqttRelay::handle`] on the node `to`.
    async fn call(&self, to: DnodeId, request: RelayRequest) -> Result<RelayReply>;
}

/// Connects this node's MQTT listeners with those of the other nodes. It sends nothing on a single node.
#[derive(Default)]
pub struct MqttRelay {
    sender: Option<Arc<Sender>>,
    /// The host at which others reach this node.
    advertised_host: Option<String>,
    addresses: Mutex<Vec<SocketAddr>>,
    inbox: Mutex<Option<Inbox>>,
    calls: rpc::Calls,
}

struct Sender {
    transport: Arc<dyn RelayTransport>,
    runtime: Handle,
    /// Tells this process from earlier ones of the node, whose sequence numbers also began at zero.
    process: u64,
    outboxes: Mutex<BTreeMap<DnodeId, Outbox>>,
}

impl MqttRelay {
    /// The relay of the cluster node at `endpoint`. `process` is a random number. Call it within a tokio runtime.
    pub fn in_cluster(transport: Arc<dyn RelayTransport>, endpoint: &str, process: u64) -> Self {
        let sender = Sender { transport, runtime: Handle::current(), process, outboxes: Mutex::default() };
        Self {
            sender: Some(Arc::new(sender)),
            advertised_host: endpoint.rsplit_once(':').map(|(host, _)| host.to_owned()),
            ..Self::default()
        }
    }

    /// Hands `receiver` what the other nodes send from now on.
    pub fn attach(&self, receiver: Arc<dyn RelayReceiver>) {
        *self.inbox.lock() = Some(Inbox::new(receiver, Instant::now()));
    }

    /// Records an address at which this node accepts MQTT connections.
    pub fn add_listener(&self, address: SocketAddr) {
        self.addresses.lock().push(address);
    }

    /// Queues `item` for every other node that has a listener, and never waits. A node gets the items in order and
    /// once. If its queue overflows, or it is unreachable for 10 s, it gets [`RelayReceiver::gap`] for those it missed.
    pub fn send(&self, item: Relayed) {
        let Some(sender) = &self.sender else { return };
        let peers = sender.transport.peers();
        let mut outboxes = sender.outboxes.lock();
        let now = Instant::now();
        for peer in peers {
            let outbox = outboxes.entry(peer).or_default();
            outbox.push(item.clone(), now);
            if !std::mem::replace(&mut outbox.has_task, true) {
                sender.runtime.spawn(Arc::clone(sender).drain(peer));
            }
        }
    }

    /// Waits until the online nodes have received everything that was sent. The caller bounds the wait.
    #[inline(never)]
    pub fn flush(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(sender) = &self.sender else { return };
            let is_behind =
                |(peer, outbox): (&DnodeId, &Outbox)| outbox.has_task && sender.transport.is_online(*peer);
            while sender.outboxes.lock().iter().any(is_behind) {
                sleep(FLUSH_PAUSE).await;
            }
        })
    }

    /// The `HOST:PORT` of the MQTT listeners of all reachable nodes. In a cluster, a listener on a wildcard address is
    /// also listed under its node's advertised host.
    #[inline(never)]
    pub fn listeners(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let mut all = self.own_listeners();
            if let Some(Sender { transport, .. }) = self.sender.as_deref() {
                let ask = |peer| timeout(LISTENERS_TIMEOUT, transport.call(peer, RelayRequest::Listeners));
                for reply in join_all(transport.peers().into_iter().map(ask)).await {
                    if let Ok(Ok(RelayReply::Listeners(listeners))) = reply {
                        all.extend(listeners);
                    }
                }
            }
            all.sort();
            all.dedup();
            all
        })
    }

    /// Answers the relay of another node.
    pub fn handle(&self, from: DnodeId, request: RelayRequest) -> RelayReply {
        let taken = |is_taken| if is_taken { RelayReply::Delivered } else { RelayReply::NoListener };
        match request {
            RelayRequest::Listeners => RelayReply::Listeners(self.own_listeners()),
            RelayRequest::Deliver(batch) => match self.inbox.lock().as_mut() {
                Some(inbox) => {
                    inbox.accept(from, batch, Instant::now());
                    RelayReply::Delivered
                }
                None => RelayReply::NoListener,
            },
            RelayRequest::ToDevice { device, message } => taken(self.calls.send(&device, &message)),
            RelayRequest::RpcResponse { device, id, payload } => {
                taken(self.calls.complete(&device, id, &payload))
            }
        }
    }

    fn own_listeners(&self) -> Vec<String> {
        let names = |address: &SocketAddr| {
            let host = self.advertised_host.as_ref().filter(|_| address.ip().is_unspecified());
            [Some(address.to_string()), host.map(|host| format!("{host}:{}", address.port()))]
        };
        self.addresses.lock().iter().flat_map(names).flatten().collect()
    }
}

impl Sender {
    /// Sends until the outbox is empty, or the peer has left the cluster.
    async fn drain(self: Arc<Self>, peer: DnodeId) {
        while let Some(batch) = self.next_batch(peer) {
            let (next, called) = (batch.next(), Instant::now());
            let reply = timeout(CALL_TIMEOUT, self.transport.call(peer, RelayRequest::Deliver(batch))).await;
            let pause = match (reply, self.outboxes.lock().get_mut(&peer)) {
                (Ok(Ok(RelayReply::Delivered)), Some(outbox)) => {
                    outbox.confirm(next);
                    continue;
                }
                (Ok(Ok(RelayReply::NoListener)), Some(outbox)) => {
                    outbox.discard_until(called);
                    PROBE_PAUSE
                }
                _ => RETRY_PAUSE,
            };
            sleep(pause).await;
        }
    }

    fn next_batch(&self, peer: DnodeId) -> Option<Batch> {
        let (is_member, is_online) = (self.transport.peers().contains(&peer), self.transport.is_online(peer));
        let mut outboxes = self.outboxes.lock();
        if !is_member {
            outboxes.remove(&peer);
        }
        let outbox = outboxes.get_mut(&peer)?;
        let batch = outbox.batch(self.process, is_online, Instant::now());
        outbox.has_task = batch.is_some();
        batch
    }
}

impl fmt::Debug for MqttRelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MqttRelay").finish_non_exhaustive()
    }
}
