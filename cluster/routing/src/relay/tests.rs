use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use async_trait::async_trait;
use model::{Code, Error, Result};

use super::outbox::{AGE_MAX, QUEUE_BYTES_MAX};
use super::*;

const GAP: i64 = -1;
const SECOND: Duration = Duration::from_secs(1);

/// The numbers of the received messages, and [`GAP`] for each gap.
#[derive(Default)]
struct Seen(Mutex<Vec<i64>>);

impl RelayReceiver for Seen {
    fn receive(&self, items: Vec<Relayed>) {
        self.0.lock().extend(items.iter().map(|item| match item {
            Relayed::Publish(message) => message.received_ns,
            Relayed::Connected { at_ns, .. } => *at_ns,
            Relayed::GroupDropped(_) => unreachable!("no test sends it"),
        }));
    }

    fn gap(&self) {
        self.0.lock().push(GAP);
    }
}

/// The node has no shared subscriptions.
impl ShareHost for Seen {
    fn members(&self) -> Vec<ShareMembers> {
        Vec::new()
    }

    fn set_members(&self, _: DnodeId, _: Vec<ShareMembers>) {}

    fn served_without(&self, _: DnodeId) -> BTreeSet<Arc<str>> {
        BTreeSet::new()
    }

    fn take(&self, _: DnodeId, _: Vec<Parcel>) {}

    fn take_back(&self, _: DnodeId, _: Vec<Parcel>) {}
}

fn message(number: i64, bytes: usize) -> Relayed {
    Relayed::Publish(Arc::new(Message { received_ns: number, payload: vec![0; bytes], ..Message::default() }))
}

/// An outbox and the inbox of its peer, with a clock that the test advances.
struct Pair {
    now: Instant,
    process: u64,
    outbox: Outbox,
    inbox: Inbox,
    seen: Arc<Seen>,
}

impl Pair {
    fn new() -> Self {
        let (now, seen) = (Instant::now(), Arc::new(Seen::default()));
        let inbox = Inbox::new(Arc::<Seen>::clone(&seen), now);
        Self { now, process: 1, outbox: Outbox::default(), inbox, seen }
    }

    fn send(&mut self, number: i64, bytes: usize) {
        self.outbox.push(message(number, bytes).into(), self.now);
    }

    fn restart_peer(&mut self) {
        self.inbox = Inbox::new(Arc::<Seen>::clone(&self.seen), self.now);
    }

    /// Delivers one batch, and returns what the reply would confirm.
    fn call(&mut self) -> Option<u64> {
        let batch = self.outbox.batch(self.process, true, self.now)?;
        let next = batch.next();
        self.inbox.accept(DnodeId::FIRST, batch, self.now);
        Some(next)
    }

    fn drain(&mut self) -> Vec<i64> {
        while let Some(next) = self.call() {
            self.outbox.confirm(next);
        }
        std::mem::take(&mut self.seen.0.lock())
    }
}

#[test]
fn lost_replies_neither_repeat_nor_lose_items() {
    let mut pair = Pair::new();
    for number in 0..60 {
        pair.send(number, 400_000);
        let next = pair.call().unwrap();
        if number % 7 > 4 {
            pair.outbox.confirm(next);
        }
    }
    assert_eq!(pair.drain(), Vec::from_iter(0..60));
}

#[test]
fn an_overflow_is_one_gap_before_the_newest_items() {
    let mut pair = Pair::new();
    (0..20).for_each(|number| pair.send(number, QUEUE_BYTES_MAX / 10));
    pair.call();
    assert_eq!(pair.drain(), Vec::from_iter([GAP].into_iter().chain(11..20)));
}

#[test]
fn a_few_of_the_largest_messages_are_no_overflow() {
    let mut pair = Pair::new();
    (0..8).for_each(|number| pair.send(number, 16 << 20));
    assert_eq!(pair.drain(), Vec::from_iter(0..8));
}

#[test]
fn parcels_displace_no_message_and_come_back_unless_confirmed() {
    let mut pair = Pair::new();
    pair.send(0, 1);
    let message = Arc::new(Message { payload: vec![0; 1 << 20], ..Message::default() });
    let parcel = Parcel { share: "$share/g/a".into(), message, hops: 1 };
    (0..100).for_each(|_| pair.outbox.push(Item::Parcel(Some(parcel.clone())), pair.now));
    let next = pair.call().unwrap();
    pair.outbox.confirm(next);
    assert_eq!((next, pair.outbox.returned.len()), (2, 0));
    pair.now += AGE_MAX * 2;
    assert_eq!(pair.drain(), [0, GAP]);
    assert_eq!(pair.outbox.returned.len(), 99);
}

#[test]
fn a_message_arrives_with_the_sessions_that_have_it_queued() {
    let message = Arc::new(Message::default());
    message.queued_for.set(Arc::from([3, 4])).unwrap();
    let json = serde_json::to_string(&Item::publish(&message, Vec::new())).unwrap();
    let arrived = serde_json::from_str::<Item>(&json).unwrap().into_relayed();
    assert_matches!(arrived, Some(Relayed::Publish(arrived)) if arrived == message);
}

#[test]
fn dropping_items_that_the_peer_has_is_no_gap() {
    let mut pair = Pair::new();
    pair.send(0, 1);
    pair.call();
    pair.now += AGE_MAX * 2;
    pair.send(1, 1);
    assert_eq!(pair.drain(), [0, 1]);
}

#[test]
fn a_long_partition_ends_with_a_gap_even_without_new_items() {
    let mut pair = Pair::new();
    pair.send(0, 1);
    pair.now += AGE_MAX * 2;
    assert_eq!(pair.drain(), [GAP]);
}

#[test]
fn a_restarted_peer_gets_neither_old_items_nor_a_gap() {
    let mut pair = Pair::new();
    for number in 0..20 {
        pair.send(number, 1);
        pair.now += SECOND;
    }
    pair.restart_peer();
    pair.send(20, 1);
    assert_eq!(pair.drain(), [20]);
}

#[test]
fn a_restarted_sender_is_not_taken_for_a_repetition() {
    let mut pair = Pair::new();
    pair.send(0, 1);
    assert_eq!(pair.drain(), [0]);
    (pair.process, pair.outbox) = (2, Outbox::default());
    pair.send(1, 1);
    assert_eq!(pair.drain(), [1]);
}

#[test]
fn a_peer_without_a_listener_is_only_probed_until_it_has_one() {
    let mut pair = Pair::new();
    pair.send(0, 1);
    pair.outbox.discard_until(pair.now);
    assert!(pair.outbox.batch(1, true, pair.now).is_none());
    pair.now += SECOND;
    pair.restart_peer();
    pair.send(1, 1);
    assert!(pair.outbox.batch(1, true, pair.now).unwrap().items.is_empty());
    assert_eq!(pair.drain(), [1]);
}

/// Reaches one peer, and loses the first reply.
#[derive(Default)]
struct Link {
    peer: MqttRelay,
    calls: AtomicUsize,
}

#[async_trait]
impl RelayTransport for Link {
    fn peers(&self) -> Vec<DnodeId> {
        vec![DnodeId(2)]
    }

    fn is_online(&self, _: DnodeId) -> bool {
        true
    }

    async fn call(&self, _: DnodeId, request: RelayRequest) -> Result<RelayReply> {
        let reply = self.peer.handle(DnodeId::FIRST, request);
        if self.calls.fetch_add(1, SeqCst) == 0 { Err(Error::of(Code::OutcomeUnknown)) } else { Ok(reply) }
    }
}

#[tokio::test]
async fn a_flush_waits_for_retries() {
    let (link, seen) = (Arc::new(Link::default()), Arc::new(Seen::default()));
    link.peer.attach(Arc::<Seen>::clone(&seen), Arc::<Seen>::clone(&seen));
    let relay = MqttRelay::in_cluster(link, "db1:6030", 1);
    (0..9).for_each(|number| relay.send(message(number, 400_000)));
    relay.flush().await;
    assert_eq!(*seen.0.lock(), Vec::from_iter(0..9));
}

#[tokio::test]
async fn listeners_are_those_of_the_nodes_that_answer() {
    let link = Arc::new(Link::default());
    link.peer.add_listener("127.0.0.1:2".parse().unwrap());
    let relay = MqttRelay::in_cluster(link, "db1:6030", 1);
    relay.add_listener("0.0.0.0:1".parse().unwrap());
    assert_eq!(relay.listeners().await, ["0.0.0.0:1", "db1:1"]);
    assert_eq!(relay.listeners().await, ["0.0.0.0:1", "127.0.0.1:2", "db1:1"]);
}
