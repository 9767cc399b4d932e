//! Decides which retained copies in a session's queue are still sent.
//!
//! A topic's next retained message can enter the queue between the read of the old one and the queueing of its copy. The store
//! has each retained message before any queue does. So a copy follows no newer message if the store still has it at some time
//! after it was queued. Any other copy is skipped.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use model::mqtt::Message;
use model::{Error, Result};
use services::{MqttStore, QueuedMessage};
use tokio::task::JoinSet;

use crate::mailbox::message_bytes;

/// Tells the retained messages of all topics apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Fingerprint(u64);

impl Fingerprint {
    pub fn of(Message { topic, payload, received_ns, .. }: &Message) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one((topic, payload, received_ns)))
    }
}

#[derive(Debug, Default)]
pub(super) struct RetainedFilter {
    /// Of the copies that this connection has queued and not reached yet.
    pub waiting_bytes: usize,
    /// The copies among these sequences belong to subscriptions that were refused.
    pub refused: Vec<Range<u64>>,
    /// The store still had each of these messages after the copies below that sequence were queued.
    pub confirmed: BTreeMap<Fingerprint, u64>,
    /// Finds the replaced copies of the last read. A task, so that a client that takes nothing leaves no query half done.
    checking: Option<JoinSet<Result<BTreeSet<u64>>>>,
    replaced: BTreeSet<u64>,
}

impl RetainedFilter {
    /// Starts to compare the copies among the messages of a read with the store, unless their SUBSCRIBE has done that.
    pub fn check(&mut self, store: &MqttStore, messages: &[QueuedMessage]) {
        let copies = self.unconfirmed(messages);
        if copies.is_empty() {
            return;
        }
        let store = store.clone();
        self.checking.insert(JoinSet::new()).spawn(async move {
            let mut replaced = BTreeSet::new();
            for (sequence, message) in copies {
                if store.is_replaced(&message).await? {
                    replaced.insert(sequence);
                }
            }
            Ok(replaced)
        });
    }

    /// Ready once [`Self::passes`] can decide on the messages of the last read.
    pub fn poll_checked(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        if let Some(checking) = &mut self.checking
            && let Some(checked) = ready!(checking.poll_join_next(cx))
        {
            self.replaced = checked.map_err(Error::internal)??;
            self.checking = None;
        }
        Poll::Ready(Ok(()))
    }

    /// Whether the next message of the queue is to be sent. A delivery that may have begun is completed.
    pub fn passes(&mut self, next: &QueuedMessage, is_dup: bool) -> bool {
        if !next.is_retained_copy() {
            return true;
        }
        self.waiting_bytes = self.waiting_bytes.saturating_sub(message_bytes(&next.message));
        self.refused.retain(|refused| refused.end > next.sequence);
        let is_refused = self.refused.iter().any(|refused| refused.contains(&next.sequence));
        let is_replaced = self.replaced.remove(&next.sequence);
        is_dup || !(is_refused || is_replaced)
    }

    fn unconfirmed(&mut self, messages: &[QueuedMessage]) -> Vec<(u64, Arc<Message>)> {
        let mut copies = Vec::new();
        for copy in messages.iter().filter(|queued| queued.is_retained_copy()) {
            if self.confirmed.remove(&Fingerprint::of(&copy.message)).is_none_or(|end| copy.sequence >= end) {
                copies.push((copy.sequence, Arc::clone(&copy.message)));
            }
        }
        copies
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(sequence: u64, payload: u8) -> QueuedMessage {
        let message = Arc::new(Message { topic: "a".into(), payload: vec![payload], ..Message::default() });
        QueuedMessage { sequence, message, qos: 1, retain: true, subscription_ids: Vec::new() }
    }

    #[test]
    fn a_confirmation_covers_only_an_equal_copy_that_was_queued_before_it() {
        let confirmed = [1, 2].map(|payload| (Fingerprint::of(&copy(0, payload).message), 5)).into();
        let mut filter = RetainedFilter { confirmed, ..RetainedFilter::default() };
        let live = QueuedMessage { retain: false, ..copy(2, 0) };
        let copies = filter.unconfirmed(&[live, copy(3, 0), copy(4, 1), copy(5, 2)]);
        assert_eq!(Vec::from_iter(copies.iter().map(|(sequence, _)| *sequence)), [3, 5]);
        assert!(filter.confirmed.is_empty());
    }

    #[test]
    fn a_replaced_copy_is_skipped_unless_it_is_resent() {
        let mut filter = RetainedFilter { replaced: [1, 2].into(), ..RetainedFilter::default() };
        let passed = [(1, true), (2, false), (3, false)]
            .map(|(sequence, is_dup)| filter.passes(&copy(sequence, 0), is_dup));
        assert_eq!(passed, [true, false, true]);
    }

    #[test]
    fn the_copies_of_a_refused_subscription_are_skipped() {
        let mut filter = RetainedFilter { refused: vec![2..4, 5..6], ..RetainedFilter::default() };
        let passed = [1, 2, 3, 4, 5, 6].map(|sequence| filter.passes(&copy(sequence, 0), false));
        assert_eq!(passed, [true, false, false, true, false, true]);
    }
}
