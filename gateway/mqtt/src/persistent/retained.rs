//! Decides which retained copies in a session's queue are still sent.
//!
//! A session that already has a subscription can get a topic's next retained message between the read of the old one and the
//! queueing of its copy. The client would then end up with the old value, so that copy is skipped.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;

use model::mqtt::Message;
use services::QueuedMessage;

use crate::mailbox::message_bytes;

/// While no copy waits, at least this many topics are remembered. A live message can arrive before the store has its row.
const RECENT_TOPICS: usize = 64;
/// How much of a payload tells apart two messages with the same receive time.
const COMPARED_BYTES: usize = 1 << 10;

#[derive(Debug, Default)]
pub(super) struct RetainedFilter {
    /// Of the copies that this connection has queued and not reached yet.
    pub waiting_bytes: usize,
    /// The copies among these sequences belong to subscriptions that were refused.
    pub refused: Vec<Range<u64>>,
    /// The live messages from this sequence on were queued during the last SUBSCRIBE, or after it.
    pub subscribed_at: Option<u64>,
    /// The successor of a live message may then never arrive.
    has_unsubscribed: bool,
    /// By the hash of its topic, the last live message that was published as retained, with its sequence.
    recent: BTreeMap<u64, (u64, Stamp)>,
    /// What `recent` had when it was last full.
    older: BTreeMap<u64, (u64, Stamp)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    received_ns: i64,
    payload_hash: u64,
}

impl RetainedFilter {
    /// Whether the next message of the queue is to be sent. `has_retained` says whether it is, or precedes, a retained copy.
    pub fn passes(&mut self, next: &QueuedMessage, is_dup: bool, has_retained: bool) -> bool {
        let message = &*next.message;
        if !next.is_retained_copy() {
            if message.retain {
                self.remember(next.sequence, message, has_retained);
            }
            return true;
        }
        self.waiting_bytes = self.waiting_bytes.saturating_sub(message_bytes(message));
        self.refused.retain(|refused| refused.end > next.sequence);
        let is_refused = self.refused.iter().any(|refused| refused.contains(&next.sequence));
        // The client may hold the packet id of a QoS 2 message.
        (is_dup && next.qos == 2) || !(is_refused || self.is_superseded(message))
    }

    /// Call it at an UNSUBSCRIBE, after which the connection may miss newer messages.
    pub fn forget_topics(&mut self) {
        self.has_unsubscribed = true;
        self.recent.clear();
        self.older.clear();
    }

    fn remember(&mut self, sequence: u64, message: &Message, has_retained: bool) {
        if !has_retained && self.recent.len() >= RECENT_TOPICS {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(hash(&message.topic), (sequence, Stamp::of(message)));
    }

    /// Receive times come from the clocks of different nodes, so a message that was queued during the SUBSCRIBE always wins.
    /// There, and at the same receive time, the copy may be the newer one. Its live message then follows.
    fn is_superseded(&self, copy: &Message) -> bool {
        let topic = hash(&copy.topic);
        let live = self.recent.get(&topic).or_else(|| self.older.get(&topic));
        live.is_some_and(|&(sequence, live)| {
            let is_concurrent = !self.has_unsubscribed && self.subscribed_at.is_some_and(|at| sequence >= at);
            (is_concurrent || live.received_ns >= copy.received_ns) && live != Stamp::of(copy)
        })
    }
}

impl Stamp {
    fn of(Message { payload, received_ns, .. }: &Message) -> Self {
        let start = payload.get(..COMPARED_BYTES).unwrap_or(payload);
        Self { received_ns: *received_ns, payload_hash: hash((payload.len(), start)) }
    }
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn queued(topic: &str, received_ns: i64, payload: u8, is_copy: bool) -> QueuedMessage {
        let (topic, payload) = (topic.to_owned(), vec![payload]);
        let message =
            Arc::new(Message { topic, payload, received_ns, retain: !is_copy, ..Message::default() });
        QueuedMessage { sequence: 5, message, qos: 1, retain: true, subscription_ids: Vec::new() }
    }

    #[test]
    fn a_copy_is_skipped_only_behind_a_newer_retained_message_of_its_topic() {
        let mut filter = RetainedFilter::default();
        assert!(filter.passes(&queued("a", 20, 2, false), false, true));
        assert!((0..500).all(|n| filter.passes(&queued(&n.to_string(), 0, 0, false), false, true)));
        let copies = [("a", 10, 1), ("a", 20, 1), ("a", 20, 2), ("a", 30, 3), ("b", 10, 1)];
        let passed =
            copies.map(|(topic, ns, payload)| filter.passes(&queued(topic, ns, payload, true), false, true));
        assert_eq!(passed, [false, false, true, true, true]);

        let old = queued("a", 10, 1, true);
        assert!(filter.passes(&QueuedMessage { qos: 2, ..old.clone() }, true, true));
        assert!(filter.passes(&queued("a", 10, 1, false), false, true), "a live message always passes");
        assert!(filter.passes(&queued("a", 20, 2, false), false, true));
        filter.forget_topics();
        assert!(filter.passes(&old, false, true));
    }

    #[test]
    fn a_message_that_was_queued_during_the_subscribe_wins_although_its_clock_is_behind() {
        let passes = |subscribed_at, has_unsubscribed, copy: QueuedMessage| {
            let mut filter =
                RetainedFilter { subscribed_at: Some(subscribed_at), ..RetainedFilter::default() };
            if has_unsubscribed {
                filter.forget_topics();
            }
            assert!(filter.passes(&queued("a", 10, 2, false), false, true));
            filter.passes(&QueuedMessage { sequence: 6, ..copy }, false, true)
        };
        assert!(!passes(5, false, queued("a", 20, 1, true)));
        assert!(passes(5, false, queued("a", 10, 2, true)), "the copy of that message");
        assert!(passes(6, false, queued("a", 20, 1, true)), "it was queued earlier");
        assert!(passes(5, true, queued("a", 20, 1, true)), "the copy's live message may be missing");
    }

    #[test]
    fn few_topics_are_remembered_while_no_copy_waits() {
        let mut filter = RetainedFilter::default();
        assert!((0..500).all(|n| filter.passes(&queued(&n.to_string(), 20, 2, false), false, false)));
        assert!(filter.recent.len() + filter.older.len() <= 2 * RECENT_TOPICS);
        assert!(!filter.passes(&queued("440", 10, 1, true), false, true));
    }

    #[test]
    fn the_copies_of_a_refused_subscription_are_skipped() {
        let mut filter = RetainedFilter { refused: vec![2..4, 5..6], ..RetainedFilter::default() };
        let copy = |sequence| QueuedMessage { sequence, ..queued("a", 0, 0, true) };
        let passed = [1, 2, 3, 4, 5, 6].map(|sequence| filter.passes(&copy(sequence), false, true));
        assert_eq!(passed, [true, false, false, true, false, true]);
    }
}
