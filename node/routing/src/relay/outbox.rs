//! The items that one peer has not confirmed yet.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Relayed;

/// Beyond this, the oldest items are dropped.
pub(super) const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Older items are of no use to live subscribers, and are dropped.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);
/// A batch ends with the item that reaches this size.
const BATCH_BYTES: usize = 1 << 20;
/// The memory of an item apart from its text and payload.
const ITEM_BYTES: usize = 320;

/// Consecutive items of one sender. Times are ages, so that the clocks of the nodes need not agree.
#[derive(Debug, Serialize, Deserialize)]
pub struct Batch {
    pub(super) process: u64,
    /// The sequence number of the first item.
    pub(super) first: u64,
    /// The age of the newest item that was dropped without a confirmation.
    pub(super) dropped_age: Option<Duration>,
    /// Each with its age.
    pub(super) items: Vec<(Duration, Relayed)>,
}

impl Batch {
    /// The sequence number after its last item.
    pub(super) fn next(&self) -> u64 {
        self.first.saturating_add(self.items.len() as u64)
    }
}

struct Queued {
    item: Relayed,
    at: Instant,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Outbox {
    /// Whether a task is sending its batches.
    pub has_task: bool,
    queue: VecDeque<Queued>,
    bytes: usize,
    /// The sequence number of the first queued item.
    first: u64,
    /// The peer has received the items before this one, or knows that it missed them.
    confirmed: u64,
    /// When the newest dropped item was queued.
    dropped_at: Option<Instant>,
    /// The peer's last answer was that it has no listener.
    lacks_listener: bool,
}

impl Outbox {
    pub fn push(&mut self, item: Relayed, now: Instant) {
        let bytes = size(&item);
        self.queue.push_back(Queued { item, at: now, bytes });
        self.bytes += bytes;
        while self.bytes > QUEUE_BYTES_MAX {
            self.drop_oldest();
        }
    }

    /// What to send next, or `None` if the peer is up to date. A batch without items reports a loss, or asks whether the
    /// peer listens.
    pub fn batch(&mut self, process: u64, is_online: bool, now: Instant) -> Option<Batch> {
        while self.queue.front().is_some_and(|oldest| now.duration_since(oldest.at) > AGE_MAX) {
            self.drop_oldest();
        }
        if self.queue.is_empty() && self.confirmed >= self.first {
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
            self.pop();
        }
        self.lacks_listener = true;
        if self.dropped_at.is_none_or(|at| at <= asked) {
            self.confirmed = self.first;
        }
    }

    fn drop_oldest(&mut self) {
        self.dropped_at = self.pop().or(self.dropped_at);
        if !self.lacks_listener {
            metrics::counter!("tidemark_mqtt_relay_dropped_total").increment(1);
        }
    }

    /// Removes the oldest item, and returns when it was queued.
    fn pop(&mut self) -> Option<Instant> {
        let oldest = self.queue.pop_front()?;
        self.bytes -= oldest.bytes;
        self.first += 1;
        Some(oldest.at)
    }
}

fn size(item: &Relayed) -> usize {
    let variable = match item {
        Relayed::Connected { client_id, owner, .. } => client_id.len() + owner.len(),
        Relayed::GroupDropped(group) => group.len(),
        Relayed::Publish(message) => {
            let properties = &message.properties;
            let pair = |(name, value): &(String, String)| size_of::<[String; 2]>() + name.len() + value.len();
            let texts = [&properties.content_type, &properties.response_topic, &properties.client_cert_cn];
            message.topic.len()
                + message.payload.len()
                + message.client_id.len()
                + properties.user.iter().map(pair).sum::<usize>()
                + texts.into_iter().flatten().map(String::len).sum::<usize>()
                + properties.correlation_data.as_ref().map_or(0, Vec::len)
        }
    };
    ITEM_BYTES + variable
}
