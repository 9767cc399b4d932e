//! The outboxes of a cluster node, and the tasks that empty them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::DnodeId;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::outbox::{Batch, Outbox};
use super::protocol::{CALL_TIMEOUT, RelayReply, RelayRequest, RelayTransport};
use super::shares::Directory;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often a node without a listener is asked whether it has one now.
const PROBE_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Sender {
    pub transport: Arc<dyn RelayTransport>,
    pub outboxes: Mutex<BTreeMap<DnodeId, Outbox>>,
    /// Notified after each call.
    pub called: Notify,
    directory: Arc<Directory>,
    runtime: Handle,
    /// Tells this process from earlier ones of the node, whose sequence numbers also began at zero.
    process: u64,
}

impl Sender {
    pub fn new(transport: Arc<dyn RelayTransport>, directory: Arc<Directory>, process: u64) -> Self {
        let (outboxes, called) = (Mutex::default(), Notify::new());
        Self { transport, outboxes, called, directory, runtime: Handle::current(), process }
    }

    /// Lets `fill` add to the outbox of each peer, and has them sent.
    pub fn fill(self: &Arc<Self>, peers: &[DnodeId], fill: &mut dyn FnMut(DnodeId, &mut Outbox, Instant)) {
        let mut outboxes = self.outboxes.lock();
        let now = Instant::now();
        for &peer in peers {
            let outbox = outboxes.entry(peer).or_default();
            fill(peer, outbox, now);
            self.hand_back(peer, outbox);
            if !std::mem::replace(&mut outbox.has_task, true) {
                self.runtime.spawn(Arc::clone(self).drain(peer));
            }
        }
    }

    /// Sends until the outbox is empty, or the peer has left the cluster.
    async fn drain(self: Arc<Self>, peer: DnodeId) {
        while let Some(batch) = self.next_batch(peer) {
            let pause = self.call(peer, batch).await;
            self.called.notify_waiters();
            if let Some(pause) = pause {
                sleep(pause).await;
            }
        }
    }

    /// Returns how long the next call has to wait.
    async fn call(&self, peer: DnodeId, batch: Batch) -> Option<Duration> {
        let (next, called) = (batch.next(), Instant::now());
        let shares_sent = batch.shares.as_ref().map(|list| list.version);
        let reply = timeout(CALL_TIMEOUT, self.transport.call(peer, RelayRequest::Deliver(batch))).await;
        let has_listener = match reply {
            Ok(Ok(RelayReply::Delivered)) => true,
            Ok(Ok(RelayReply::Shares(list))) => {
                self.directory.learn(peer, list);
                true
            }
            Ok(Ok(RelayReply::NoListener)) => false,
            _ => return Some(RETRY_PAUSE),
        };
        let mut outboxes = self.outboxes.lock();
        let outbox = outboxes.get_mut(&peer)?;
        // A node that starts its listener later asks for the shares.
        outbox.shares_sent = shares_sent.unwrap_or(outbox.shares_sent);
        if has_listener {
            outbox.confirm(next);
            return None;
        }
        outbox.discard_until(called);
        self.hand_back(peer, outbox);
        shares_sent.is_none().then_some(PROBE_PAUSE)
    }

    fn next_batch(&self, peer: DnodeId) -> Option<Batch> {
        let (is_member, is_online) = (self.transport.peers().contains(&peer), self.transport.is_online(peer));
        let movable = self.directory.host.get().filter(|_| !is_online).map(|host| host.served_without(peer));
        let mut outboxes = self.outboxes.lock();
        if !is_member {
            let mut outbox = outboxes.remove(&peer)?;
            outbox.recall(None);
            self.hand_back(peer, &mut outbox);
            return None;
        }
        let outbox = outboxes.get_mut(&peer)?;
        if let Some(shares) = movable.filter(|shares| !shares.is_empty()) {
            outbox.recall(Some(&shares));
        }
        outbox.shares_due = self.directory.version();
        let batch = outbox.batch(self.process, is_online, Instant::now());
        outbox.has_task = batch.is_some();
        self.hand_back(peer, outbox);
        let lacks_shares = outbox.shares_sent < outbox.shares_due;
        drop(outboxes);
        batch.map(|batch| Batch { shares: lacks_shares.then(|| self.directory.list()), ..batch })
    }

    /// In a task of its own, because the host passes the parcels to other outboxes.
    fn hand_back(&self, peer: DnodeId, outbox: &mut Outbox) {
        let parcels = std::mem::take(&mut outbox.returned);
        if let Some(host) = self.directory.host.get().filter(|_| !parcels.is_empty()).cloned() {
            self.runtime.spawn(async move { host.take_back(peer, parcels) });
        }
    }
}
