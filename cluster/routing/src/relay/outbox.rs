//! The items that one peer has not confirmed yet.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::item::Item;
use super::shares::{Parcel, ShareList};

/// Beyond this, the oldest items are dropped. It is twice what the store can complete at once.
pub(super) const QUEUE_BYTES_MAX: usize = 64 << 20;
/// The queue has room for at least this many of its largest item.
const LARGEST_ITEMS_MIN: usize = 8;
/// Parcels have their own limit. A leaving member hands on many at once, which must not displace other messages.
const PARCEL_BYTES_MAX: usize = 128 << 20;
/// Older items are of no use to live subscribers, and are dropped.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);
/// A batch ends with the item that reaches this size.
const BATCH_BYTES: usize = 1 << 20;

/// Consecutive items of one sender. Times are ages, so that the clocks of the nodes need not agree.
#[derive(Debug, Serialize, Deserialize)]
pub struct Batch {
    pub(super) process: u64,
    /// The sequence number of the first item.
    pub(super) first: u64,
    /// The age of the newest item that was dropped without a confirmation.
    pub(super) dropped_age: Option<Duration>,
    /// Each with its age.
    pub(super) items: Vec<(Duration, Item)>,
    /// The sender's shared subscriptions, if the peer may not know them as they are.
    pub(super) shares: Option<ShareList>,
    /// Whether the reply should have those of the peer.
    pub(super) wants_shares: bool,
}

impl Batch {
    /// The sequence number after its last item.
    pub(super) fn next(&self) -> u64 {
        self.first.saturating_add(self.items.len() as u64)
    }
}

struct Queued {
    item: Item,
    at: Instant,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Outbox {
    /// Whether a task is sending its batches.
    pub has_task: bool,
    /// The version of this node's shared subscriptions that the peer should get.
    pub shares_due: u64,
    /// The version that it has, or did not need.
    pub shares_sent: u64,
    /// The peer's last answer was that it has no listener.
    pub lacks_listener: bool,
    /// Messages for shared subscriptions that left the queue unconfirmed. The caller takes them.
    pub returned: Vec<Parcel>,
    queue: VecDeque<Queued>,
    bytes: usize,
    parcel_bytes: usize,
    /// The size of the largest item since the queue was empty.
    largest_bytes: usize,
    /// The sequence number of the first queued item.
    first: u64,
    /// The peer has received the items before this one, or knows that it missed them.
    confirmed: u64,
    /// When the newest dropped item was queued.
    dropped_at: Option<Instant>,
}

impl Outbox {
    pub fn push(&mut self, item: Item, now: Instant) {
        let bytes = item.bytes();
        *self.budget_of(&item) += bytes;
        self.largest_bytes = if self.queue.is_empty() { bytes } else { self.largest_bytes.max(bytes) };
        self.queue.push_back(Queued { item, at: now, bytes });
        let bytes_max = QUEUE_BYTES_MAX.max(self.largest_bytes.saturating_mul(LARGEST_ITEMS_MIN));
        while self.bytes > bytes_max || self.parcel_bytes > PARCEL_BYTES_MAX {
            self.drop_oldest();
        }
    }

    /// What to send next, or `None` if the peer is up to date. A batch without items reports a loss, asks whether the
    /// peer listens, or is there for the shares, which the caller adds.
    pub fn batch(&mut self, process: u64, is_online: bool, now: Instant) -> Option<Batch> {
        while self.queue.front().is_some_and(|oldest| now.duration_since(oldest.at) > AGE_MAX) {
            self.drop_oldest();
        }
        if self.queue.is_empty() && self.confirmed >= self.first && self.shares_sent >= self.shares_due {
            return None;
        }
        let mut room = if is_online && !self.lacks_listener { BATCH_BYTES } else { 0 };
        let fits = |queued: &&Queued| {
            let had_room = room > 0;
            room = room.saturating_sub(queued.bytes);
            had_room
        };
        let items = self.queue.iter().take_while(fits);
        Some(Batch {
            process,
            first: self.first,
            dropped_age: self.dropped_at.map(|at| now.duration_since(at)),
            items: items.map(|queued| (now.duration_since(queued.at), queued.item.clone())).collect(),
            shares: None,
            wants_shares: self.shares_sent == 0 && self.shares_due > 0,
        })
    }

    /// The peer has received a batch that ends before `next`.
    pub fn confirm(&mut self, next: u64) {
        (self.confirmed, self.lacks_listener) = (next, false);
        while self.first < next && self.pop().is_some() {}
    }

    /// The peer had no listener at `asked`, so it needs nothing that was queued until then.
    pub fn discard_until(&mut self, asked: Instant) {
        while self.queue.front().is_some_and(|oldest| oldest.at <= asked) {
            self.give_up_oldest();
        }
        self.lacks_listener = true;
        if self.dropped_at.is_none_or(|at| at <= asked) {
            self.confirmed = self.first;
        }
    }

    /// Moves the messages for these shared subscriptions to [`Self::returned`], or with `None` those for all.
    pub fn recall(&mut self, shares: Option<&BTreeSet<Arc<str>>>) {
        for Queued { item, .. } in &mut self.queue {
            item.take_parcels(|share| shares.is_none_or(|shares| shares.contains(share)), &mut self.returned);
        }
    }

    fn drop_oldest(&mut self) {
        self.dropped_at = self.give_up_oldest().or(self.dropped_at);
        if !self.lacks_listener {
            metrics::counter!("tidemark_mqtt_relay_dropped_total").increment(1);
        }
    }

    /// Removes the oldest item unconfirmed, and returns when it was queued.
    fn give_up_oldest(&mut self) -> Option<Instant> {
        let Queued { mut item, at, .. } = self.pop()?;
        item.take_parcels(|_| true, &mut self.returned);
        Some(at)
    }

    fn pop(&mut self) -> Option<Queued> {
        let oldest = self.queue.pop_front()?;
        *self.budget_of(&oldest.item) -= oldest.bytes;
        self.first += 1;
        Some(oldest)
    }

    const fn budget_of(&mut self, item: &Item) -> &mut usize {
        if matches!(item, Item::Parcel(_)) { &mut self.parcel_bytes } else { &mut self.bytes }
    }
}
