//! Decides which retained copies in a session's queue are still sent.
//!
//! A topic's next retained message can enter the queue between the read of the old one and the queueing of its copy. The store
//! has each retained message before any queue does. So a copy follows no newer message if the store still has it at some time
//! after it was queued. Any other copy is skipped. The queue may lack its replacement, so that is sent in its place.
//! A copy that may have been sent before has to be resent, so its replacement follows it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use model::Result;
use model::mqtt::Message;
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
    /// The sequences of the other copies in the last read.
    unconfirmed: BTreeSet<u64>,
    /// The messages of the last read, if it has such copies, each with its last sequence.
    in_read: BTreeMap<Fingerprint, u64>,
    /// Finds the replacement of the next copy. A task, so that a client that takes nothing leaves no query half done.
    lookup: Option<JoinSet<Result<Option<Arc<Message>>>>>,
}

/// What to do with the next message of the queue.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Send,
    Skip,
    /// Send this instead, with QoS 0, because it could not be resent.
    Substitute(Arc<Message>),
    /// Send it, and then this with QoS 0.
    Correct(Arc<Message>),
}

impl RetainedFilter {
    /// Takes note of the messages of a read. Those of earlier reads have had their verdicts.
    pub fn note_read(&mut self, messages: &[QueuedMessage]) {
        self.unconfirmed.clear();
        self.in_read.clear();
        for copy in messages.iter().filter(|queued| queued.is_retained_copy()) {
            if self.confirmed.remove(&Fingerprint::of(&copy.message)).is_none_or(|end| copy.sequence >= end) {
                self.unconfirmed.insert(copy.sequence);
            }
        }
        if !self.unconfirmed.is_empty() {
            self.in_read
                .extend(messages.iter().map(|queued| (Fingerprint::of(&queued.message), queued.sequence)));
        }
    }

    /// Decides on the next message of the queue, once. A delivery that may have begun is completed.
    pub fn poll_verdict(
        &mut self,
        cx: &mut Context<'_>,
        store: &MqttStore,
        next: &QueuedMessage,
        is_dup: bool,
    ) -> Poll<Result<Verdict>> {
        let mut replacement = None;
        if self.unconfirmed.contains(&next.sequence) {
            let lookup = self.lookup.get_or_insert_with(|| {
                let (store, message, mut task) = (store.clone(), Arc::clone(&next.message), JoinSet::new());
                task.spawn(async move { store.replacement(&message).await });
                task
            });
            let found = ready!(lookup.poll_join_next(cx));
            self.lookup = None;
            match found {
                Some(Ok(Ok(message))) => replacement = message,
                Some(Ok(Err(error))) if error.may_retry() => return Poll::Ready(Err(error)),
                // A store that stays unreadable must not block the queue.
                _ => {}
            }
        }
        Poll::Ready(Ok(self.verdict(next, is_dup, replacement)))
    }

    fn verdict(&mut self, next: &QueuedMessage, is_dup: bool, replacement: Option<Arc<Message>>) -> Verdict {
        if !next.is_retained_copy() {
            return Verdict::Send;
        }
        self.waiting_bytes = self.waiting_bytes.saturating_sub(message_bytes(&next.message));
        self.refused.retain(|refused| refused.end > next.sequence);
        if !is_dup && self.refused.iter().any(|refused| refused.contains(&next.sequence)) {
            return Verdict::Skip;
        }
        let Some(newer) = replacement else { return Verdict::Send };
        match self.in_read.get(&Fingerprint::of(&newer)) {
            Some(&sequence) if is_dup && sequence > next.sequence => Verdict::Send,
            _ if is_dup => Verdict::Correct(newer),
            None if !newer.payload.is_empty() => Verdict::Substitute(newer),
            _ => Verdict::Skip,
        }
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
        filter.note_read(&[live, copy(3, 0), copy(4, 1), copy(5, 2)]);
        assert_eq!(filter.unconfirmed, BTreeSet::from([3, 5]));
        assert!(filter.confirmed.is_empty());
    }

    #[test]
    fn a_replacement_is_sent_unless_it_clears_the_topic_or_was_read_from_the_queue() {
        let (mut filter, old, missing) = (RetainedFilter::default(), copy(1, 0), copy(0, 2).message);
        filter.note_read(&[copy(1, 0), QueuedMessage { retain: false, ..copy(2, 1) }]);
        let replacements = [None, Some(Arc::default()), Some(copy(2, 1).message), Some(Arc::clone(&missing))];
        let verdicts = replacements.map(|replacement| filter.verdict(&old, false, replacement));
        assert_eq!(verdicts, [Verdict::Send, Verdict::Skip, Verdict::Skip, Verdict::Substitute(missing)]);
    }

    #[test]
    fn a_resent_copy_is_followed_by_its_replacement_unless_that_comes_later_in_the_read() {
        let (mut filter, old) = (RetainedFilter::default(), copy(2, 0));
        filter.note_read(&[copy(0, 1), copy(1, 2), copy(2, 0), copy(3, 1)]);
        for replacement in [None, Some(copy(3, 1).message)] {
            assert_eq!(filter.verdict(&old, true, replacement), Verdict::Send);
        }
        let (earlier, missing, cleared) = (copy(1, 2).message, copy(0, 3).message, Arc::<Message>::default());
        for newer in [earlier, missing, cleared] {
            assert_eq!(filter.verdict(&old, true, Some(Arc::clone(&newer))), Verdict::Correct(newer));
        }
    }

    #[test]
    fn the_copies_of_a_refused_subscription_are_skipped() {
        let mut filter = RetainedFilter { refused: vec![2..4, 5..6], ..RetainedFilter::default() };
        let passed = [1, 2, 3, 4, 5, 6]
            .map(|sequence| filter.verdict(&copy(sequence, 0), false, None) == Verdict::Send);
        assert_eq!(passed, [true, false, false, true, false, true]);
    }
}
