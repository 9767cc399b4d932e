//! Passes publishes and connects to the MQTT listeners of the other nodes.
//!
//! Each peer has an outbox, and a task that exists only while the outbox has something to send. Items stay in the outbox
//! until the peer confirms them. Their sequence numbers let the peer's inbox drop duplicates and detect losses.
//!
//! Every peer gets every message. For each shared subscription, the publisher's node names the one node that delivers it.

mod inbox;
mod item;
mod outbox;
mod protocol;
pub mod rpc;
mod sender;
mod shares;
#[cfg(test)]
mod tests;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use model::DnodeId;
use model::mqtt::Message;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::inbox::Inbox;
pub use self::inbox::RelayReceiver;
use self::item::Item;
pub use self::item::Relayed;
use self::outbox::{Batch, Outbox};
pub use self::protocol::{RelayReply, RelayRequest, RelayTransport};
use self::sender::Sender;
use self::shares::Directory;
pub use self::shares::{Claim, Parcel, ShareHost, ShareMembers};

const LISTENERS_TIMEOUT: Duration = Duration::from_secs(2);
/// About the time in which a node that has stopped answering counts as offline.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_PAUSE: Duration = Duration::from_millis(5);

/// Connects this node's MQTT listeners with those of the other nodes. It sends nothing on a single node.
#[derive(Default)]
pub struct MqttRelay {
    sender: Option<Arc<Sender>>,
    /// The host at which others reach this node.
    advertised_host: Option<String>,
    addresses: Mutex<Vec<SocketAddr>>,
    inbox: Mutex<Option<Inbox>>,
    directory: Arc<Directory>,
    calls: rpc::Calls,
}

/// Another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayPeer {
    /// Its id.
    pub node: DnodeId,
    /// Whether it answers heartbeats, and is not known to lack a listener.
    pub is_available: bool,
}

impl MqttRelay {
    /// The relay of the cluster node at `endpoint`. `process` is a random number. Call it within a tokio runtime.
    pub fn in_cluster(transport: Arc<dyn RelayTransport>, endpoint: &str, process: u64) -> Self {
        let directory = Arc::new(Directory::new(process));
        Self {
            sender: Some(Arc::new(Sender::new(transport, Arc::clone(&directory), process))),
            directory,
            advertised_host: endpoint.rsplit_once(':').map(|(host, _)| host.to_owned()),
            ..Self::default()
        }
    }

    /// Hands `receiver` and `shares` what the other nodes send from now on, and asks those for their shares.
    pub fn attach(&self, receiver: Arc<dyn RelayReceiver>, shares: Arc<dyn ShareHost>) {
        self.directory.host.get_or_init(|| shares);
        *self.inbox.lock() = Some(Inbox::new(receiver, Instant::now()));
        self.announce_shares();
    }

    /// Records an address at which this node accepts MQTT connections.
    pub fn add_listener(&self, address: SocketAddr) {
        self.addresses.lock().push(address);
    }

    /// Queues `item` for every other node that has a listener, and never waits. A node gets the items in order and
    /// once. If its queue overflows, or it is unreachable for 10 s, it gets [`RelayReceiver::gap`] for those it missed.
    pub fn send(&self, item: Relayed) {
        let Some(sender) = &self.sender else { return };
        let item = Item::from(item);
        sender.fill(&sender.transport.peers(), &mut |_, outbox, now| outbox.push(item.clone(), now));
    }

    /// Like [`Self::send`] for each message. `claims` is in the order of the messages.
    pub fn publish(&self, messages: &mut dyn Iterator<Item = &Arc<Message>>, claims: &[Claim]) {
        let Some(sender) = &self.sender else { return };
        let messages = Vec::from_iter(messages);
        if messages.is_empty() {
            return;
        }
        sender.fill(&sender.transport.peers(), &mut |peer, outbox, now| {
            let mut claims = claims.iter().filter(|claim| claim.node == peer).peekable();
            for (index, message) in messages.iter().enumerate() {
                let own = std::iter::from_fn(|| claims.next_if(|claim| claim.index == index));
                outbox.push(Item::publish(message, own.map(|claim| Arc::clone(&claim.share)).collect()), now);
            }
        });
    }

    /// Queues a message for a shared subscription on `node`. If it does not arrive, [`ShareHost::take_back`] gets it.
    pub fn hand_on(&self, node: DnodeId, parcel: Parcel) {
        let Some(sender) = &self.sender else { return };
        let mut parcel = Some(parcel);
        sender.fill(&[node], &mut |_, outbox, now| outbox.push(Item::Parcel(parcel.take()), now));
    }

    /// All other nodes. Does no I/O.
    pub fn peers(&self) -> Vec<RelayPeer> {
        let Some(Sender { transport, outboxes, .. }) = self.sender.as_deref() else { return Vec::new() };
        let peer = |node| {
            let lacks_listener = outboxes.lock().get(&node).is_some_and(|outbox| outbox.lacks_listener);
            RelayPeer { node, is_available: !lacks_listener && transport.is_online(node) }
        };
        transport.peers().into_iter().map(peer).collect()
    }

    /// Sends the other nodes [`ShareHost::members`], which has changed. Never waits.
    pub fn announce_shares(&self) {
        self.directory.raise_version();
        if let Some(sender) = &self.sender {
            sender.fill(&sender.transport.peers(), &mut |_, _, _| {});
        }
    }

    /// Waits, for at most 2 s, until the online nodes have what was announced. After [`Self::attach`], this node then
    /// has their shares too.
    #[inline(never)]
    pub fn shares_announced(&self) -> BoxFuture<'_, ()> {
        let version = self.directory.version();
        Box::pin(async move {
            let Some(sender) = &self.sender else { return };
            let is_behind = |(peer, outbox): (&DnodeId, &Outbox)| {
                outbox.shares_sent < version && !outbox.lacks_listener && sender.transport.is_online(*peer)
            };
            let announced = async {
                loop {
                    let called = sender.called.notified();
                    if !sender.outboxes.lock().iter().any(is_behind) {
                        return;
                    }
                    called.await;
                }
            };
            let _ = timeout(ANNOUNCE_TIMEOUT, announced).await;
        })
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
            RelayRequest::Deliver(batch) => self.accept(from, batch),
            RelayRequest::ToDevice { device, message } => taken(self.calls.send(&device, &message)),
            RelayRequest::RpcResponse { device, id, payload } => {
                taken(self.calls.complete(&device, id, &payload))
            }
        }
    }

    fn accept(&self, from: DnodeId, mut batch: Batch) -> RelayReply {
        let mut inbox = self.inbox.lock();
        let (Some(inbox), Some(host)) = (inbox.as_mut(), self.directory.host.get()) else {
            return RelayReply::NoListener;
        };
        if let Some(list) = batch.shares.take() {
            self.directory.learn(from, list);
            // Only a node with a listener sends its shares.
            if let Some(sender) = &self.sender {
                sender.outboxes.lock().entry(from).and_modify(|outbox| outbox.lacks_listener = false);
            }
        }
        let wants_shares = batch.wants_shares;
        let parcels = inbox.accept(from, batch, Instant::now());
        if !parcels.is_empty() {
            host.take(from, parcels);
        }
        if wants_shares { RelayReply::Shares(self.directory.list()) } else { RelayReply::Delivered }
    }

    fn own_listeners(&self) -> Vec<String> {
        let names = |address: &SocketAddr| {
            let host = self.advertised_host.as_ref().filter(|_| address.ip().is_unspecified());
            [Some(address.to_string()), host.map(|host| format!("{host}:{}", address.port()))]
        };
        self.addresses.lock().iter().flat_map(names).flatten().collect()
    }
}

impl fmt::Debug for MqttRelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MqttRelay").finish_non_exhaustive()
    }
}
