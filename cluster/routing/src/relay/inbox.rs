//! Hands the batches of other nodes to the MQTT server, without duplicates.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::DnodeId;
use tokio::time::Instant;

use super::item::Relayed;
use super::outbox::Batch;
use super::shares::Parcel;

/// A node's MQTT server, as the relay sees it. Neither method may block.
pub trait RelayReceiver: Send + Sync {
    /// Items of one node, in the order in which it sent them.
    fn receive(&self, items: Vec<Relayed>);
    /// Messages were lost: close the QoS 1 subscribers.
    fn gap(&self);
}

pub(super) struct Inbox {
    receiver: Arc<dyn RelayReceiver>,
    /// Items from before this had no subscribers here. They are neither delivered nor missed.
    attached: Instant,
    senders: BTreeMap<DnodeId, Position>,
}

struct Position {
    process: u64,
    /// The sequence number of the next new item.
    next: u64,
}

impl Inbox {
    pub fn new(receiver: Arc<dyn RelayReceiver>, now: Instant) -> Self {
        Self { receiver, attached: now, senders: BTreeMap::new() }
    }

    /// Returns the messages for shared subscriptions. They are due however old they are, since no other node has them.
    pub fn accept(&mut self, from: DnodeId, batch: Batch, now: Instant) -> Vec<Parcel> {
        let known = self.senders.get(&from).filter(|known| known.process == batch.process);
        let expected = known.map_or(0, |known| known.next);
        self.senders.insert(from, Position { process: batch.process, next: expected.max(batch.next()) });
        let uptime = now.duration_since(self.attached);
        if batch.first > expected && batch.dropped_age.is_some_and(|age| age <= uptime) {
            tracing::warn!(%from, "MQTT messages of another node were lost, closing the QoS 1 subscribers");
            self.receiver.gap();
        }
        let repeated = usize::try_from(expected.saturating_sub(batch.first)).unwrap_or(usize::MAX);
        let (mut items, mut parcels) = (Vec::new(), Vec::new());
        for (age, mut item) in batch.items.into_iter().skip(repeated) {
            item.take_parcels(|_| true, &mut parcels);
            items.extend(item.into_relayed().filter(|_| age <= uptime));
        }
        if !items.is_empty() {
            self.receiver.receive(items);
        }
        parcels
    }
}
