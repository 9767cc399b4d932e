//! The queue through which other tasks hand messages to a connection, or close it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Waker;
use std::time::Duration;

use engine::{ClientMemory, Holder, HolderWatch, Holding};
use model::Error;
use model::mqtt::Message;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::packet::{Reason, Refusal, SubscriptionIds};
use super::settings::{LISTENER, MqttSettings};

/// How long a queue may be longer than its limit. One write to the store completes thousands of messages at once,
/// and a subscriber that keeps up must not lose them.
const BURST: Duration = Duration::from_secs(1);
/// The messages of a queue count against the node's memory for clients once it is longer. A subscriber that keeps up with small
/// messages therefore touches no counter of the node.
pub(super) const UNCOUNTED_BYTES_MAX: usize = 64 << 10;

/// A message on its way to one subscriber.
#[derive(Clone, Debug)]
pub(super) struct Delivery {
    pub message: Arc<Message>,
    /// 0, 1 or 2.
    pub qos: u8,
    pub retain: bool,
    pub ids: SubscriptionIds,
}

impl Delivery {
    /// Without the retain flag and without subscription identifiers.
    pub fn new(message: Arc<Message>, qos: u8) -> Self {
        Self { message, qos, retain: false, ids: SubscriptionIds::default() }
    }

    /// An estimate of the memory that it holds.
    pub fn bytes(&self) -> usize {
        message_bytes(&self.message) + size_of_val(self.ids.as_slice())
    }
}

/// An estimate of the memory of a message.
pub(super) fn message_bytes(message: &Message) -> usize {
    let Message { topic, payload, properties: p, .. } = message;
    let user = p.user.iter().map(|(name, value)| size_of::<(String, String)>() + name.len() + value.len());
    let texts = [&p.content_type, &p.response_topic].into_iter().flatten().map(String::len);
    let correlation = p.correlation_data.as_ref().map_or(0, Vec::len);
    size_of::<Message>() + topic.len() + payload.len() + correlation + user.chain(texts).sum::<usize>()
}

#[derive(Debug)]
pub(super) struct Mailbox {
    messages_max: usize,
    bytes_max: usize,
    session: OnceLock<u64>,
    relies_on_queue: AtomicBool,
    state: Mutex<State>,
    budget: Option<(ClientMemory, HolderWatch)>,
    /// From [`Self::report`].
    held_bytes: AtomicUsize,
    written_bytes: AtomicUsize,
    is_paused: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    queue: VecDeque<Delivery>,
    bytes: usize,
    /// Since when the queue has been full.
    full_since: Option<Instant>,
    closed: Option<Refusal>,
    waker: Option<Waker>,
}

impl Mailbox {
    pub fn new(settings: &MqttSettings) -> Self {
        let (messages_max, bytes_max) = (settings.outbound_queue, settings.outbound_bytes());
        Self {
            messages_max,
            bytes_max,
            session: OnceLock::new(),
            relies_on_queue: AtomicBool::new(false),
            state: Mutex::default(),
            budget: None,
            held_bytes: AtomicUsize::new(0),
            written_bytes: AtomicUsize::new(0),
            is_paused: AtomicBool::new(false),
        }
    }

    /// A mailbox whose messages count against `memory`, which may close it.
    pub fn within(settings: &MqttSettings, memory: &ClientMemory) -> Arc<Self> {
        Arc::new_cyclic(|mailbox: &Weak<Self>| {
            let watch = memory.watch(LISTENER, Weak::<Self>::clone(mailbox));
            Self { budget: Some((memory.clone(), watch)), ..Self::new(settings) }
        })
    }

    /// The budget that its messages count against.
    pub fn memory(&self) -> Option<&ClientMemory> {
        self.budget.as_ref().map(|(memory, _)| memory)
    }

    /// Counts a message that has joined a queue for this connection, which now has `queue_bytes`.
    pub fn charge(&self, message: &Message, queue_bytes: usize) {
        if queue_bytes > UNCOUNTED_BYTES_MAX
            && !message.charge.is_set()
            && let Some(memory) = self.memory()
        {
            memory.charge_shared(&message.charge, message_bytes(message));
        }
    }

    /// The connection says what else it holds for its client, and how much it has written to it in all.
    pub fn report(&self, held_bytes: usize, written_bytes: usize) {
        self.held_bytes.store(held_bytes, Ordering::Relaxed);
        self.written_bytes.store(written_bytes, Ordering::Relaxed);
    }

    /// Says whether the server has stopped reading the client's acknowledgements. The client is then not stalled.
    pub fn set_paused(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Describes memory that this connection holds. A closed one is about to free it.
    pub fn holding_of(&self, bytes: usize, backlog_bytes: usize) -> Holding {
        if bytes <= ClientMemory::SMALL_BYTES || self.state.lock().closed.is_some() {
            return Holding::default();
        }
        let progress = self.written_bytes.load(Ordering::Relaxed) / ClientMemory::SMALL_BYTES;
        let bytes = if self.is_paused.load(Ordering::Relaxed) { 0 } else { bytes };
        Holding { bytes, backlog_bytes, progress, is_upload: false }
    }

    /// Records the id of the connection's persistent session. Call it before the first subscription.
    pub fn set_session(&self, id: u64) {
        self.session.get_or_init(|| id);
    }

    /// The id of the connection's persistent session.
    pub fn session(&self) -> Option<u64> {
        self.session.get().copied()
    }

    /// From now on, ordinary subscriptions get QoS 1 and 2 only through the session's queue.
    pub fn rely_on_queue(&self) {
        self.relies_on_queue.store(true, Ordering::Relaxed);
    }

    pub fn relies_on_queue(&self) -> bool {
        self.relies_on_queue.load(Ordering::Relaxed)
    }

    /// Never waits. A full queue drops a QoS 0 message, and closes the connection for any other.
    pub fn push(&self, delivery: Delivery, now: Instant) {
        self.push_all(std::iter::once(delivery), now).into_iter().for_each(Waker::wake);
    }

    /// Like [`Self::push`], but the caller wakes the connection. If it does so after its last push, the connection sends
    /// all the messages in one write.
    #[must_use]
    pub fn push_all(&self, deliveries: impl Iterator<Item = Delivery>, now: Instant) -> Option<Waker> {
        let mut state = self.state.lock();
        if state.closed.is_some() {
            return None;
        }
        let (mut dropped, mut is_too_slow) = (0, false);
        for delivery in deliveries {
            let is_late =
                state.queue.len() >= self.messages_max && now >= *state.full_since.get_or_insert(now) + BURST;
            if is_late || state.bytes >= self.bytes_max {
                (dropped, is_too_slow) = (dropped + 1, is_too_slow || delivery.qos > 0);
            } else {
                state.bytes += delivery.bytes();
                self.charge(&delivery.message, state.bytes);
                state.queue.push_back(delivery);
            }
        }
        let waker = if state.queue.is_empty() { None } else { state.waker.take() };
        drop(state);
        if dropped > 0 {
            metrics::counter!("tidemark_mqtt_dropped_total", "reason" => "queue_full").increment(dropped);
        }
        if is_too_slow {
            let text = format!("the subscriber is too slow: outbound_queue={}", self.messages_max);
            self.close(Reason::QuotaExceeded.because(text));
        }
        waker
    }

    /// Like [`Self::push_all`] without a message, for one that waits elsewhere.
    #[must_use]
    pub fn take_waker(&self) -> Option<Waker> {
        self.state.lock().waker.take()
    }

    /// Asks the connection to close, and discards the queue. The first cause stays.
    pub fn close(&self, refusal: Refusal) {
        let mut state = self.state.lock();
        state.closed.get_or_insert(refusal);
        (state.queue, state.bytes) = (VecDeque::new(), 0);
        state.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Why the connection has to close, if it does. Otherwise the next push or close wakes `waker`.
    pub fn watch(&self, waker: &Waker) -> Option<Refusal> {
        let mut state = self.state.lock();
        if !state.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            state.waker = Some(waker.clone());
        }
        state.closed.clone()
    }

    /// The oldest delivery, if `has_room` accepts its QoS.
    pub fn pop(&self, has_room: impl FnOnce(u8) -> bool) -> Option<Delivery> {
        let mut state = self.state.lock();
        let Some(first) = state.queue.front() else {
            state.queue.shrink_to(8);
            return None;
        };
        if !has_room(first.qos) {
            return None;
        }
        let delivery = state.queue.pop_front()?;
        state.bytes -= delivery.bytes();
        if state.queue.len() < self.messages_max {
            state.full_since = None;
        }
        Some(delivery)
    }
}

impl Holder for Mailbox {
    fn holding(&self) -> Holding {
        let queued = self.state.lock().bytes;
        self.holding_of(queued + self.held_bytes.load(Ordering::Relaxed), queued)
    }

    fn evict(&self, reason: &Error) {
        self.close(Reason::QuotaExceeded.of(reason));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(qos: u8, bytes: usize) -> Delivery {
        Delivery::new(Arc::new(Message { payload: vec![0; bytes], ..Message::default() }), qos)
    }

    fn drain(mailbox: &Mailbox) -> usize {
        std::iter::from_fn(|| mailbox.pop(|_| true)).count()
    }

    #[test]
    fn a_burst_passes_and_a_lasting_backlog_does_not() {
        let (mailbox, now) =
            (Mailbox::new(&MqttSettings { outbound_queue: 2, ..Default::default() }), Instant::now());
        (0..10).for_each(|_| mailbox.push(delivery(1, 1), now));
        mailbox.push(delivery(0, 1), now + BURST);
        assert_eq!((mailbox.watch(Waker::noop()), drain(&mailbox)), (None, 10));

        (0..10).for_each(|_| mailbox.push(delivery(1, 1), now + BURST * 2));
        assert_eq!(mailbox.watch(Waker::noop()), None);
        mailbox.push(delivery(1, 1), now + BURST * 3);
        assert_eq!(mailbox.watch(Waker::noop()).unwrap().reason, Reason::QuotaExceeded);
    }

    #[test]
    fn a_message_counts_once_until_its_last_subscriber_has_sent_it_or_is_evicted() {
        let (memory, now) = (ClientMemory::new(32 << 20), Instant::now());
        let mailboxes = [(); 2].map(|()| Mailbox::within(&MqttSettings::default(), &memory));
        let publish = |delivery: Delivery| {
            mailboxes.iter().for_each(|mailbox| mailbox.push(delivery.clone(), now));
            delivery.bytes()
        };
        let (small, large) = (publish(delivery(1, 100)), publish(delivery(1, 1 << 20)));
        assert_eq!((memory.used_bytes(), mailboxes[1].holding().bytes), (large, small + large));
        mailboxes[1].set_paused(true);
        let Holding { bytes, backlog_bytes, .. } = mailboxes[1].holding();
        assert_eq!((bytes, backlog_bytes), (0, small + large));
        assert_eq!((drain(&mailboxes[0]), memory.used_bytes()), (2, large));
        mailboxes[1].evict(&Error::internal("test"));
        assert_eq!(mailboxes[1].watch(Waker::noop()).unwrap().reason, Reason::QuotaExceeded);
        assert_eq!(memory.used_bytes(), 0);
    }

    #[test]
    fn the_largest_messages_are_bounded_in_bytes() {
        let (mailbox, now) = (Mailbox::new(&MqttSettings::default()), Instant::now());
        let largest = delivery(0, 1 << 20);
        (0..1_000).for_each(|_| mailbox.push(largest.clone(), now));
        assert!((60..=64).contains(&drain(&mailbox)));
        (0..100).for_each(|_| mailbox.push(Delivery { qos: 2, ..largest.clone() }, now));
        assert_eq!(mailbox.watch(Waker::noop()).unwrap().reason, Reason::QuotaExceeded);
    }
}
