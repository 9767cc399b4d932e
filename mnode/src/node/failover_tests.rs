//! Three replicas over an in-memory network. They share one set of fake vnodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, ConsumerId, DnodeId, Error, ManualClock, Result, Version, VgroupId};
use parking_lot::Mutex;
use raft::{Network, Replication, Transport};
use tokio::time::{sleep, timeout};
use wal::{Disk, StdDisk};

use super::tests::{Node, QUERY, TestVnodes, open_with, options};
use super::{DEFAULT_PASSWORD, DdlOutcome, KafkaMembers, Mnode, stored_state};
use crate::coordinator::Heartbeat;
use crate::registry::tests::{check, report};
use crate::spec::Grant;
use crate::state::integration_tests::{create, id, integration};
use crate::state::{ChangeId, KafkaGeneration};

const DNODES: [DnodeId; 3] = [DnodeId(1), DnodeId(2), DnodeId(3)];
const HANG_DEADLINE: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(super) struct Wires {
    pub(super) networks: Mutex<BTreeMap<DnodeId, Arc<Network>>>,
    pub(super) isolated: Mutex<BTreeSet<DnodeId>>,
}

#[derive(Debug)]
pub(super) struct Wire(pub(super) DnodeId, pub(super) Arc<Wires>);

#[async_trait]
impl Transport for Wire {
    async fn call(&self, to: DnodeId, message: Vec<Bytes>) -> Result<Bytes> {
        let Self(from, wires) = self;
        let is_cut = [from, &to].iter().any(|dnode| wires.isolated.lock().contains(dnode));
        let network = wires.networks.lock().get(&to).filter(|_| !is_cut).cloned();
        network.ok_or_else(|| Error::of(Code::Unreachable))?.handle(*from, message).await
    }
}

/// Has the database `d` with four vgroups, and the topic `t`.
struct Cluster {
    nodes: BTreeMap<DnodeId, Node>,
    vnodes: Arc<TestVnodes>,
    wires: Arc<Wires>,
    dir: tempfile::TempDir,
}

impl Cluster {
    async fn start() -> Self {
        Self::checkpointing_every(4).await
    }

    async fn checkpointing_every(records: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Self { nodes: BTreeMap::new(), vnodes: Arc::default(), wires: Arc::default(), dir };
        for dnode in DNODES {
            let network =
                Network::start(dnode, Arc::new(Wire(dnode, Arc::clone(&cluster.wires))), dnode.0.into());
            network.set_peers(DNODES.into_iter().filter(|peer| *peer != dnode).collect());
            cluster.wires.networks.lock().insert(dnode, Arc::clone(&network));
            let mut options = options(&cluster.dir.path().join(dnode.to_string()));
            options.checkpoint_records = records;
            options.replication = Replication { network: Some(network), initial_voters: DNODES.to_vec() };
            let mnode = open_with(options, &cluster.vnodes).await;
            mnode.start().await;
            cluster.nodes.insert(dnode, Node { mnode, vnodes: Arc::clone(&cluster.vnodes) });
        }
        let (_, leader) = cluster.leader().await;
        until(|| leader.mnode.watch_metadata().borrow().user("root").is_some()).await;
        leader.database("d", 4).await.unwrap();
        leader.topic("t", QUERY).await.unwrap();
        cluster
    }

    /// The leader among the connected nodes.
    async fn leader(&self) -> (DnodeId, &Node) {
        let find = || {
            let mut connected =
                self.nodes.iter().filter(|(dnode, _)| !self.wires.isolated.lock().contains(dnode));
            connected.find(|(_, node)| node.mnode.inner.lead().is_ok()).map(|(dnode, node)| (*dnode, node))
        };
        until(|| find().is_some()).await;
        find().unwrap()
    }

    fn isolate(&self, dnode: DnodeId) {
        self.wires.isolated.lock().insert(dnode);
    }

    fn heal(&self) {
        self.wires.isolated.lock().clear();
    }

    fn follower_of(&self, leader: DnodeId) -> (DnodeId, &Node) {
        self.nodes.iter().find(|(dnode, _)| **dnode != leader).map(|(dnode, node)| (*dnode, node)).unwrap()
    }
}

pub(super) async fn until(condition: impl Fn() -> bool) {
    let poll = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(HANG_DEADLINE, poll).await.expect("the condition never held");
}

fn heartbeat(consumer: u64) -> Heartbeat {
    Heartbeat { consumer: ConsumerId(consumer), polled: true, places: Vec::new() }
}

#[tokio::test]
async fn a_follower_applies_checkpoints_and_redirects() {
    let cluster = Cluster::start().await;
    let (leader_id, leader) = cluster.leader().await;
    assert_eq!(leader.join(1).await, 4);
    let (id, follower) = cluster.follower_of(leader_id);
    until(|| follower.mnode.applied().get() >= leader.mnode.applied().get()).await;

    let topic = follower.mnode.catalog().topic("t").unwrap().id;
    follower.mnode.authenticate("root", DEFAULT_PASSWORD).await.unwrap();
    follower.mnode.check_consume("root", ConsumerId(1), topic).unwrap();
    for refused in [
        follower.database("d", 1).await.map(drop),
        follower.subscribe(2, &["t"]).await,
        follower.mnode.unsubscribe(ConsumerId(9)).await,
        follower.mnode.heartbeat(&heartbeat(1)).map(drop),
        follower.mnode.assignment(ConsumerId(1)).map(drop),
    ] {
        let error = refused.unwrap_err();
        assert_eq!((error.code(), error.leader()), (Code::NotLeader, Some(leader_id)));
    }
    until(|| cluster.dir.path().join(id.to_string()).join("mnode.snapshot").exists()).await;
}

#[tokio::test]
async fn a_new_leader_keeps_the_assignment_and_restarts_the_session_timeout() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    old.join(1).await;
    let assignment = old.mnode.assignment(ConsumerId(1)).unwrap();
    // The seventh tick without a heartbeat removes a consumer.
    for _ in 0..6 {
        old.mnode.tick().await.unwrap();
    }
    let listening = old.mnode.listen(ConsumerId(1)).unwrap();
    let (new_id, new) = cluster.follower_of(old_id);
    let (watched, moved) =
        tokio::join!(listening.wait_assignment(&assignment), old.mnode.transfer_leader(Some(new_id)));
    moved.unwrap();
    assert_eq!(watched.unwrap_err().code(), Code::NotLeader);
    until(|| new.mnode.inner.lead().is_ok()).await;
    assert_eq!(new.mnode.assignment(ConsumerId(1)).unwrap(), assignment);

    // The first leader does not remember its count either.
    new.mnode.transfer_leader(Some(old_id)).await.unwrap();
    until(|| old.mnode.inner.lead().is_ok()).await;
    for _ in 0..6 {
        old.mnode.tick().await.unwrap();
    }
    assert_eq!(old.mnode.assignment(ConsumerId(1)).unwrap(), assignment);
    old.mnode.tick().await.unwrap();
    assert_eq!(old.mnode.assignment(ConsumerId(1)).unwrap_err().code(), Code::ConsumerNotExist);
}

#[tokio::test]
async fn a_new_leader_finishes_statements_and_hand_overs() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    old.join(1).await;
    let _listening = old.mnode.listen(ConsumerId(1)).unwrap();
    old.subscribe(2, &["t"]).await.unwrap();
    until(|| old.mnode.assignment(ConsumerId(1)).unwrap().topics[0].hand_over.is_some()).await;

    cluster.vnodes.set_hanging(VgroupId(2), true);
    let depose = async {
        until(|| !old.mnode.pending_ddl("root").is_empty()).await;
        cluster.isolate(old_id);
    };
    let (created, ()) = tokio::join!(old.topic("u", QUERY), depose);
    assert_eq!(created.unwrap_err().code(), Code::OutcomeUnknown);
    cluster.vnodes.set_hanging(VgroupId(2), false);

    let (_, new) = cluster.leader().await;
    until(|| new.mnode.catalog().topic("u").is_ok()).await;
    let waiting = new.mnode.assignment(ConsumerId(1)).unwrap();
    assert!(waiting.topics[0].hand_over.is_some(), "the owner has a tick to reconnect and commit");
    new.mnode.tick().await.unwrap();
    assert_eq!(new.mnode.wait_ready(ConsumerId(2)).await.unwrap().topics[0].vgroups.len(), 2);
}

#[tokio::test]
async fn an_isolated_leader_gives_no_answer_from_its_state() {
    let cluster = Cluster::start().await;
    let (id, old) = cluster.leader().await;
    cluster.isolate(id);
    let (exists, unknown) = tokio::join!(old.database("d", 1), old.mnode.unsubscribe(ConsumerId(9)));
    assert_eq!((exists.unwrap_err().code(), unknown.unwrap_err().code()), (Code::NotLeader, Code::NotLeader));
}

#[tokio::test]
async fn a_briefly_absent_replica_catches_up_from_the_log() {
    let cluster = Cluster::start().await;
    let (leader_id, leader) = cluster.leader().await;
    let (id, follower) = cluster.follower_of(leader_id);
    until(|| follower.mnode.applied().get() >= leader.mnode.applied().get()).await;
    cluster.isolate(id);
    leader.stable("m").await.unwrap();
    leader.mnode.inner.checkpoint().await.unwrap();
    cluster.heal();
    until(|| follower.mnode.catalog().stable("d", "m").is_ok()).await;
    assert!(!follower.mnode.status().borrow().needs_snapshot);
}

#[tokio::test]
async fn a_damaged_last_record_loses_no_statement() {
    let cluster = Cluster::checkpointing_every(4_096).await;
    let (leader_id, leader) = cluster.leader().await;
    let (id, damaged) = cluster.follower_of(leader_id);
    let behind = DNODES.into_iter().find(|dnode| ![leader_id, id].contains(dnode)).unwrap();
    let options = damaged.mnode.inner.options.clone();
    let (commit_file, is_level) = (options.dir.join("commit"), || {
        damaged.mnode.positions().applied == leader.mnode.positions().appended
    });
    until(is_level).await;
    let earlier_commit = std::fs::read(&commit_file).unwrap();
    cluster.isolate(behind);
    leader.stable("m").await.unwrap();
    leader.mnode.settled().await.unwrap();
    until(is_level).await;
    *cluster.wires.isolated.lock() = BTreeSet::from([leader_id]);
    damaged.crash().await;

    let disk: Arc<dyn Disk> = Arc::new(StdDisk);
    let last = wal::verify(&disk, &options.dir.join("wal")).unwrap().pop().unwrap();
    let mut bytes = std::fs::read(&last.file).unwrap();
    bytes[usize::try_from(last.bytes).unwrap() - 64] ^= 1;
    std::fs::write(&last.file, bytes).unwrap();

    // A replica that has applied the record must be replaced.
    let vnodes = Arc::clone(&cluster.vnodes);
    let opened = Mnode::open(options.clone(), disk, Arc::new(ManualClock::at(0)), vnodes).await;
    assert_eq!(opened.unwrap_err().code(), Code::Damaged);

    // One that has only acknowledged it waits for the other copy.
    std::fs::write(&commit_file, earlier_commit).unwrap();
    let reopened = open_with(options, &cluster.vnodes).await;
    reopened.start().await;
    tokio::time::pause();
    sleep(Duration::from_secs(15)).await;
    tokio::time::resume();
    for mnode in [&reopened, &cluster.nodes[&behind].mnode] {
        assert_ne!(mnode.status().borrow().role, raft::Role::Leader);
    }
    cluster.heal();
    for mnode in [&reopened, &cluster.nodes[&behind].mnode] {
        until(|| mnode.catalog().stable("d", "m").is_ok()).await;
    }
}

#[tokio::test]
async fn an_export_holds_the_whole_state() {
    let cluster = Cluster::start().await;
    let (id, leader) = cluster.leader().await;
    let into = cluster.dir.path().join("export");
    let refused = cluster.follower_of(id).1.mnode.export(&into, false).await;
    assert_eq!(refused.unwrap_err().code(), Code::NotLeader);
    leader.mnode.export(&into, true).await.unwrap();
    let exported = stored_state(&leader.mnode.inner.disk, &into).unwrap().unwrap();
    assert_eq!(exported, leader.mnode.inner.read(Clone::clone));
}

#[tokio::test]
async fn a_hanging_vgroup_delays_no_other_group() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    assert_eq!(old.join(1).await, 4);
    let assignment = old.mnode.assignment(ConsumerId(1)).unwrap();

    // The new leader's first probe of this vgroup gets no answer.
    cluster.vnodes.set_hanging(VgroupId(2), true);
    let (new_id, new) = cluster.follower_of(old_id);
    old.mnode.transfer_leader(Some(new_id)).await.unwrap();
    until(|| new.mnode.inner.lead().is_ok()).await;
    new.mnode.tick().await.unwrap();
    new.database("e", 2).await.unwrap();
    new.topic_on("e", "u", QUERY).await.unwrap();
    new.subscribe(2, &["u"]).await.unwrap();
    assert_eq!(new.mnode.wait_ready(ConsumerId(2)).await.unwrap().topics[0].vgroups.len(), 2);

    cluster.vnodes.set_hanging(VgroupId(2), false);
    new.mnode.settled().await.unwrap();
    assert_eq!(
        new.mnode.assignment(ConsumerId(1)).unwrap(),
        assignment,
        "a short outage causes no rebalance"
    );
}

#[tokio::test]
async fn a_deposed_leader_redirects_checks_and_the_new_one_learns_the_executors() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    old.mnode.change_integration("root", create(integration(1))).await.unwrap();
    old.mnode.executor_sync(report("a", &[id(1)])).await.unwrap();
    let (new_id, new) = cluster.follower_of(old_id);

    let waiting = timeout(HANG_DEADLINE, old.mnode.check_integration(id(1), check(u32::MAX)));
    let (checked, transferred) = tokio::join!(waiting, old.mnode.transfer_leader(Some(new_id)));
    transferred.unwrap();
    assert_eq!(checked.unwrap().unwrap_err().code(), Code::NotLeader);
    until(|| new.mnode.inner.lead().is_ok()).await;
    assert!(new.mnode.executors().await.unwrap().executors.is_empty());
    let orders = new.mnode.executor_sync(report("a", &[id(1)])).await.unwrap();
    assert_eq!((orders.assigned, orders.definitions), (vec![id(1)], Vec::new()));
}

impl Node {
    /// This node as it serves one attempt of the change `random`.
    fn attempt(&self, random: u64, attempt: u32) -> Self {
        let mnode = self.mnode.identified(ChangeId { random, after: Version::ZERO, attempt });
        Self { mnode, vnodes: Arc::clone(&self.vnodes) }
    }
}

#[tokio::test]
async fn a_new_leader_answers_resends_with_their_first_outcome() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    let grant = || Grant::Subscribe("t".into());
    let run = async |node: &Node, attempt| {
        node.attempt(1, attempt).mnode.create_user("root", "ann", "Secret-123", true, false).await.unwrap();
        node.attempt(2, attempt).mnode.grant("root", "ann", grant()).await.unwrap();
        assert_eq!(node.attempt(3, attempt).stable("m").await.unwrap(), DdlOutcome::Done);
        let dropped = node.attempt(4, attempt).mnode.drop_database("root", "e", true).await.unwrap();
        assert_eq!(dropped, DdlOutcome::Unchanged);
    };
    run(old, 0).await;
    old.mnode.revoke("root", "ann", grant()).await.unwrap();
    old.database("e", 1).await.unwrap();

    cluster.isolate(old_id);
    let (_, new) = cluster.leader().await;
    run(new, 1).await;
    assert!(new.mnode.catalog().database("e").is_ok());
    assert!(new.mnode.inner.read(|state| state.user("ann").unwrap().topics.is_empty()));
}

#[tokio::test]
async fn a_resend_waits_for_the_statement_that_the_old_leader_began() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    cluster.vnodes.set_hanging(VgroupId(2), true);
    let depose = async {
        until(|| !old.mnode.pending_ddl("root").is_empty()).await;
        cluster.isolate(old_id);
    };
    let first = old.attempt(1, 0);
    let (created, ()) = tokio::join!(first.topic("u", QUERY), depose);
    assert_eq!(created.unwrap_err().code(), Code::OutcomeUnknown);

    let (_, new) = cluster.leader().await;
    let second = new.attempt(1, 1);
    let mut resend = std::pin::pin!(second.topic("u", QUERY));
    assert!(futures::poll!(resend.as_mut()).is_pending());
    cluster.vnodes.set_hanging(VgroupId(2), false);
    assert_eq!(resend.await.unwrap(), DdlOutcome::Done);
    assert!(new.mnode.catalog().topic("u").is_ok());
}

#[tokio::test]
async fn a_delayed_attempt_is_void_once_its_resend_was_refused() {
    let cluster = Cluster::start().await;
    let (_, leader) = cluster.leader().await;
    let refused = leader.attempt(1, 1).mnode.drop_database("root", "e", false).await.unwrap_err();
    assert!(!refused.may_retry(), "{refused}");
    leader.database("e", 1).await.unwrap();
    let late = leader.attempt(1, 0).mnode.drop_database("root", "e", false).await.unwrap_err();
    assert_eq!(late.code(), Code::OutcomeUnknown);
    assert!(leader.mnode.catalog().database("e").is_ok());
}

#[tokio::test]
async fn a_deposed_kafka_coordinator_is_not_confirmed_and_stores_nothing() {
    let cluster = Cluster::start().await;
    let (old_id, old) = cluster.leader().await;
    let (term, catalog) = (old.mnode.kafka_term().unwrap(), old.mnode.catalog());
    let members: KafkaMembers = Arc::new(Vec::new);
    let _lease = term.lease(ConsumerId(1), "g", catalog.topic("t").unwrap(), members).await.unwrap();
    let generation = |number| KafkaGeneration { number, ..KafkaGeneration::default() };
    term.store("g", generation(3)).await.unwrap();
    term.confirm().await.unwrap();

    cluster.isolate(old_id);
    let (_, new) = cluster.leader().await;
    let (confirmed, stored) = tokio::join!(term.confirm(), async {
        let stored = term.store("g", generation(4));
        timeout(Duration::from_millis(100), stored).await
    });
    assert!(confirmed.is_err() && !matches!(stored, Ok(Ok(()))));
    cluster.heal();
    until(|| !term.is_current()).await;
    assert!(term.store("g", generation(5)).await.is_err());
    until(|| old.mnode.applied().get() >= new.mnode.applied().get()).await;
    assert_eq!(term.generation("g").unwrap().number, 3);
}
