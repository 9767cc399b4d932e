use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use async_trait::async_trait;
use model::{Code, Error};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use routing::relay::{RelayReply, RelayRequest, RelayTransport};

use super::member::HELD_BYTES_MAX;
use super::table::SHARES_MAX;
use super::*;
use crate::hub::Hub;
use crate::packet::Reason;

const SHARE: &str = "$share/g/a/+";

/// Nodes whose relays call each other directly.
#[derive(Default)]
struct Network {
    relays: Mutex<BTreeMap<DnodeId, Arc<MqttRelay>>>,
    is_cut: [AtomicBool; 3],
}

struct Link {
    network: Arc<Network>,
    node: DnodeId,
}

#[async_trait]
impl RelayTransport for Link {
    fn peers(&self) -> Vec<DnodeId> {
        (0..3).map(DnodeId).filter(|node| *node != self.node).collect()
    }

    fn is_online(&self, peer: DnodeId) -> bool {
        [self.node, peer].iter().all(|node| !self.network.is_cut[node.0 as usize].load(SeqCst))
    }

    async fn call(&self, to: DnodeId, request: RelayRequest) -> Result<RelayReply> {
        let relay = self.network.relays.lock().get(&to).filter(|_| self.is_online(to)).cloned();
        Ok(relay.ok_or_else(|| Error::of(Code::Unreachable))?.handle(self.node, request))
    }
}

struct Node {
    relay: Arc<MqttRelay>,
    hub: Arc<Hub>,
}

impl Node {
    fn new(relay: Arc<MqttRelay>) -> Self {
        Self { hub: Hub::new(Arc::default(), &relay, &MqttSettings::default()), relay }
    }

    fn start(network: &Arc<Network>, node: u32, process: u64) -> Self {
        let link = Link { network: Arc::clone(network), node: DnodeId(node) };
        let relay = Arc::new(MqttRelay::in_cluster(Arc::new(link), "host:1", process));
        network.relays.lock().insert(DnodeId(node), Arc::clone(&relay));
        Self::new(relay)
    }

    /// Publishes messages that `received_ns` numbers.
    fn publish(&self, numbers: std::ops::Range<i64>, qos: u8, bytes: usize) {
        let message = |received_ns| {
            Arc::new(Message {
                topic: "a/b".into(),
                payload: vec![0; bytes],
                qos,
                received_ns,
                ..Message::default()
            })
        };
        self.hub.forward(&self.relay, Vec::from_iter(numbers.map(message)).iter(), None);
    }

    fn member(&self, share: &str, qos: u8, window: u16) -> Client {
        let mailbox = Arc::new(Mailbox::new(&MqttSettings::default()));
        let seat = self.hub.balancer.seat(Arc::clone(&mailbox), window);
        seat.join(&share.parse().unwrap(), Options { qos, ..Options::default() }).unwrap();
        Client { seat, mailbox, unacknowledged: Vec::new(), last_id: 0 }
    }
}

fn cluster() -> (Arc<Network>, [Node; 3]) {
    let network = Arc::new(Network::default());
    let nodes = [0, 1, 2].map(|node| Node::start(&network, node, 1));
    (network, nodes)
}

/// The clock is paused, so this returns once the relays have done all that is due within a second.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

struct Client {
    seat: Seat,
    mailbox: Arc<Mailbox>,
    unacknowledged: Vec<u16>,
    last_id: u16,
}

impl Client {
    fn receive_one(&mut self) -> Option<i64> {
        let (delivery, assigned) = self.seat.next(|_| true)?;
        self.last_id += 1;
        let id = (delivery.qos > 0).then_some(self.last_id);
        self.unacknowledged.extend(id);
        self.seat.sent(assigned, Sent::Yes(id));
        Some(delivery.message.received_ns)
    }

    /// All that arrives without an acknowledgement.
    fn receive(&mut self) -> Vec<i64> {
        std::iter::from_fn(|| self.receive_one()).collect()
    }

    /// All that arrives while it acknowledges.
    fn drain(&mut self) -> Vec<i64> {
        let next = || {
            self.unacknowledged.drain(..).for_each(|id| self.seat.acknowledge(id));
            self.receive_one()
        };
        std::iter::from_fn(next).collect()
    }

    fn closed(&self) -> Option<Reason> {
        self.mailbox.watch(Waker::noop()).map(|refusal| refusal.reason)
    }
}

fn sorted(mut numbers: Vec<i64>) -> Vec<i64> {
    numbers.sort_unstable();
    numbers
}

#[test]
fn members_take_turns_and_each_group_and_filter_gets_every_message() {
    let node = Node::new(Arc::default());
    let mut members =
        [SHARE, SHARE, "$share/h/a/+", "$share/g/a/#", "$share/g/b"].map(|share| node.member(share, 1, 9));
    node.publish(0..4, 1, 0);
    let all = vec![0, 1, 2, 3];
    assert_eq!(members.each_mut().map(Client::drain), [vec![0, 2], vec![1, 3], all.clone(), all, vec![]]);
    drop(members);
    assert!(node.hub.balancer.table.lock().is_empty());
}

#[test]
fn a_delivery_has_the_options_of_its_member() {
    let node = Node::new(Arc::default());
    let mut member = node.member(SHARE, 0, 9);
    let options = Options { qos: 2, retain_as_published: true, id: NonZeroU32::new(7), ..Options::default() };
    member.seat.join(&SHARE.parse().unwrap(), options).unwrap();
    let message = Arc::new(Message { topic: "a/b".into(), qos: 1, retain: true, ..Message::default() });
    node.hub.forward(&node.relay, [message].iter(), None);
    let (delivery, _) = member.seat.next(|_| true).unwrap();
    assert_eq!((delivery.qos, delivery.retain, delivery.ids.as_slice()), (1, true, &[7][..]));
    assert_eq!(node.hub.balancer.members()[0].count, 1);
}

#[test]
fn a_member_without_room_is_passed_over() {
    let node = Node::new(Arc::default());
    let (mut stalled, mut working) = (node.member(SHARE, 1, 2), node.member(SHARE, 1, 1));
    node.publish(0..7, 1, 0);
    assert_eq!((stalled.receive(), working.drain()), (vec![0, 2], vec![1, 3, 4, 5, 6]));
}

#[test]
fn a_leaving_member_hands_on_all_but_what_it_has_acknowledged_or_got_at_qos_0_or_2() {
    for (qos, expected) in [(0, vec![3, 4]), (1, vec![0, 2, 3, 4]), (2, vec![3, 4])] {
        let node = Node::new(Arc::default());
        let mut leaving = node.member(SHARE, qos, 9);
        node.publish(0..5, 2, 0);
        assert_eq!([(); 3].map(|()| leaving.receive_one().unwrap()), [0, 1, 2]);
        leaving.seat.acknowledge(2);
        let mut staying = node.member(SHARE, 2, 9);
        drop(leaving);
        assert_eq!(staying.drain(), expected, "QoS {qos}");
    }
}

#[test]
fn unsubscribing_hands_on_only_what_is_unsent() {
    let node = Node::new(Arc::default());
    let mut leaving = node.member(SHARE, 1, 9);
    node.publish(0..4, 1, 0);
    assert_eq!([(); 2].map(|()| leaving.receive_one().unwrap()), [0, 1]);
    let mut staying = node.member(SHARE, 1, 9);
    leaving.seat.leave(&SHARE.parse().unwrap());
    assert_eq!((leaving.receive(), staying.drain()), (vec![], vec![2, 3]));
    leaving.seat.acknowledge(1);
    drop(leaving);
    assert_eq!(staying.drain(), [1]);
}

#[test]
fn large_messages_are_bounded_in_flight_and_in_the_backlog() {
    let node = Node::new(Arc::default());
    let (mut reliable, mut lossy) = (node.member(SHARE, 1, 1_000), node.member("$share/h/#", 0, 1_000));
    node.publish(0..70, 1, 1 << 20);
    assert_eq!((reliable.receive().len(), reliable.closed()), (HELD_BYTES_MAX >> 20, None));
    node.publish(70..80, 1, 1 << 20);
    assert_eq!((reliable.closed(), lossy.closed()), (Some(Reason::QuotaExceeded), None));
    assert!((70..=72).contains(&lossy.drain().len()));
}

#[test]
fn many_backlogs_are_bounded_together() {
    let node = Node::new(Arc::default());
    let stalled = Vec::from_iter((0..20).map(|group| node.member(&format!("$share/{group}/#"), 1, 1)));
    let mut working = node.member(SHARE, 1, 1);
    for number in 0..40 {
        node.publish(number..number + 1, 1, 1 << 20);
        assert_eq!(working.drain(), [number]);
    }
    assert!(stalled.iter().filter(|member| member.closed().is_none()).count() <= 7);
    assert_eq!(working.closed(), None);
}

#[test]
fn the_number_of_shares_is_limited() {
    let node = Node::new(Arc::default());
    let member = node.member(SHARE, 1, 1);
    let share = |number: usize| format!("$share/g/{number}").parse::<Filter>().unwrap();
    (1..SHARES_MAX).for_each(|number| member.seat.join(&share(number), Options::default()).unwrap());
    assert_eq!(member.seat.join(&share(0), Options::default()).unwrap_err().code(), Code::MqttLimit);
    drop(node.member(SHARE, 1, 1));
    member.seat.leave(&share(1));
    member.seat.join(&share(0), Options::default()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_cluster_delivers_once_and_in_proportion_to_the_members() {
    let (_, nodes) = cluster();
    let mut members = [1, 2, 2].map(|node| nodes[node].member(SHARE, 1, 100));
    nodes[1].relay.shares_announced().await;
    nodes[2].relay.shares_announced().await;
    nodes.iter().zip([0..30, 30..60, 60..90]).for_each(|(node, numbers)| node.publish(numbers, 1, 0));
    settle().await;
    let received = members.each_mut().map(Client::drain);
    assert_eq!(received.each_ref().map(Vec::len), [30; 3]);
    assert_eq!(sorted(received.concat()), Vec::from_iter(0..90));
}

#[tokio::test(start_paused = true)]
async fn a_congested_node_is_passed_over() {
    let (_, nodes) = cluster();
    let (_stalled, mut working) = (nodes[1].member(SHARE, 1, 1), nodes[2].member(SHARE, 1, 1_000));
    settle().await;
    nodes[0].publish(0..600, 1, 0);
    settle().await;
    assert_eq!(working.drain().len(), 300);
    nodes[0].publish(600..700, 1, 0);
    settle().await;
    assert_eq!(working.drain(), Vec::from_iter(600..700));
}

#[tokio::test(start_paused = true)]
async fn messages_for_a_failed_node_go_to_another_or_wait_for_it() {
    let (network, nodes) = cluster();
    let (mut lost, mut other) = (nodes[1].member(SHARE, 1, 99), nodes[2].member(SHARE, 1, 99));
    let mut alone = nodes[1].member("$share/alone/#", 1, 99);
    settle().await;
    nodes[0].publish(0..10, 1, 0);
    network.is_cut[1].store(true, SeqCst);
    nodes[0].publish(10..20, 1, 0);
    settle().await;
    network.is_cut[1].store(false, SeqCst);
    settle().await;
    let all = Vec::from_iter(0..20);
    assert_eq!((lost.drain(), sorted(other.drain()), alone.drain()), (vec![], all.clone(), all));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_returns_its_messages_and_learns_the_members() {
    let (network, nodes) = cluster();
    let (_gone, mut other) = (nodes[1].member(SHARE, 1, 99), nodes[2].member(SHARE, 1, 99));
    settle().await;
    nodes[0].publish(0..10, 1, 0);
    let restarted = Node::start(&network, 1, 2);
    restarted.relay.shares_announced().await;
    restarted.publish(10..20, 1, 0);
    settle().await;
    assert_eq!(sorted(other.drain()), Vec::from_iter(0..20));
}

#[tokio::test(start_paused = true)]
async fn every_message_is_acknowledged_once_while_members_come_and_go() {
    for seed in 0..20 {
        let (mut rng, (_, nodes)) = (StdRng::seed_from_u64(seed), cluster());
        let mut last = nodes[0].member(SHARE, 1, 2);
        settle().await;
        let (mut members, mut acknowledged, mut published) = (Vec::new(), Vec::new(), 0);
        for _ in 0..300 {
            let (node, member) = (&nodes[rng.random_range(0..3_usize)], rng.random_range(0..4));
            match rng.random_range(0..6) {
                0 => members.push(node.member(SHARE, 1, rng.random_range(1..9))),
                1 if member < members.len() => _ = members.swap_remove(member).receive(),
                2 if member < members.len() => acknowledged.extend(members[member].drain()),
                3 => tokio::task::yield_now().await,
                _ => {
                    node.publish(published..published + 3, 1, 0);
                    published += 3;
                }
            }
        }
        drop(members);
        settle().await;
        acknowledged.extend(last.drain());
        assert_eq!(sorted(acknowledged), Vec::from_iter(0..published), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_closes_members_above_qos_0() {
    let (network, nodes) = cluster();
    let members = [0, 1].map(|qos| nodes[1].member(SHARE, qos, 9));
    settle().await;
    network.is_cut[1].store(true, SeqCst);
    nodes[0].publish(0..1, 1, 0);
    tokio::time::sleep(Duration::from_secs(11)).await;
    network.is_cut[1].store(false, SeqCst);
    settle().await;
    assert_eq!(members.each_ref().map(Client::closed), [None, Some(Reason::Failed)]);
}
