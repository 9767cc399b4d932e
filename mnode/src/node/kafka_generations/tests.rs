use model::{Code, TopicId, VgroupId};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::node::failover_tests::until;
use crate::node::tests::{Node, QUERY};
use crate::node::{KafkaLease, KafkaMembers};
use crate::spec::{DropGroupSpec, DropTopicSpec};
use crate::state::{KafkaGenerationMember, KafkaProtocol};

const TOPIC: TopicId = TopicId(1);
const VGROUP: VgroupId = VgroupId(2);

/// Topic `t` on one vgroup, at the newest level.
async fn start(dir: &tempfile::TempDir) -> Node {
    let node = Node::start(dir.path()).await;
    node.mnode.raise_level_if_alone().await.unwrap();
    node.database("d", 1).await.unwrap();
    node.topic("t", QUERY).await.unwrap();
    node
}

/// Each member reads `t`, and has a client id of `bytes`.
fn generation(number: u32, members: usize, bytes: usize) -> KafkaGeneration {
    let member = KafkaGenerationMember {
        user: "ann".into(),
        client_id: "c".repeat(bytes),
        peer: ([127, 0, 0, 1], 1).into(),
        instance_id: None,
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 300_000,
        protocols: vec![KafkaProtocol { name: "range".into(), subscription: vec![1] }],
        topics: [TOPIC].into(),
        assignment: vec![2],
    };
    let members = (0..members).map(|id| (id.to_string(), member.clone())).collect();
    KafkaGeneration { number, is_stable: true, members, ..KafkaGeneration::default() }
}

fn term(node: &Node) -> KafkaTerm {
    node.mnode.kafka_term().unwrap()
}

fn unlisted() -> KafkaMembers {
    Arc::new(Vec::new)
}

async fn lease(node: &Node, id: u64) -> KafkaLease {
    let (term, catalog) = (term(node), node.mnode.catalog());
    let lease = term.lease(ConsumerId(id), "g", catalog.topic("t").unwrap(), unlisted()).await.unwrap();
    lease.ready().await.unwrap();
    lease
}

fn inherit(node: &Node, id: u64) -> KafkaLease {
    let term = term(node);
    let earlier = term.stored_groups()[0].leases[0].1;
    term.inherit(earlier, ConsumerId(id), "g", TOPIC, &unlisted())
}

async fn tick(node: &Node) {
    node.mnode.tick().await.unwrap();
    node.mnode.settled().await.unwrap();
}

async fn drop_group(node: &Node, force: bool) -> Result<(), Code> {
    let (group, topic) = ("g".into(), "t".into());
    let spec = DropGroupSpec { group, topic, if_exists: false, force, keeps_other_topics: true };
    node.mnode.drop_group("root", spec).await.map(drop).map_err(|error| error.code())
}

#[tokio::test]
async fn stored_members_hold_their_group_until_the_next_coordinator_removes_them() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    drop(lease(&node, 1).await);
    term(&node).store("g", generation(7, 2, 3)).await.unwrap();
    let node = node.crash_and_restart(dir.path()).await;
    tick(&node).await;
    assert_eq!(node.subscribe(5, &["t"]).await.unwrap_err().code(), Code::GroupInUse);
    assert_eq!(drop_group(&node, false).await, Err(Code::GroupInUse));

    term(&node).store("g", generation(7, 0, 0)).await.unwrap();
    tick(&node).await;
    assert!(node.mnode.owners_of(VGROUP).is_empty() && term(&node).stored_groups().is_empty());
    assert_eq!(term(&node).generation("g").unwrap().number, 7);
    // The grace period of an empty group passes.
    for _ in 0..40 {
        tick(&node).await;
    }
    until(|| term(&node).generation("g").is_none()).await;
    assert!(node.mnode.show_subscriptions("root").is_empty());
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn a_forced_drop_ends_an_inherited_lease_and_then_the_generation() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    let earlier = lease(&node, 1).await;
    term(&node).store("g", generation(1, 1, 0)).await.unwrap();
    let inherited = inherit(&node, 2);
    drop(earlier);
    assert!(node.mnode.inner.kafka_members().contains_key(&ConsumerId(1)), "the heir lists the members");

    drop_group(&node, true).await.unwrap();
    assert!(!inherited.is_held() && term(&node).stored_groups()[0].leases.is_empty());
    assert_eq!(inherited.epoch(VGROUP).await.unwrap_err().code(), Code::ConsumerNotExist);
    term(&node).store("g", generation(1, 0, 0)).await.unwrap();
    assert_eq!(term(&node).generation("g"), None);

    drop(lease(&node, 3).await);
    term(&node).store("g", generation(2, 0, 0)).await.unwrap();
    let spec = DropTopicSpec { name: "t".into(), if_exists: false, force: false, keeps_other_topics: true };
    node.mnode.drop_topic("root", spec).await.unwrap();
    assert_eq!(term(&node).generation("g"), None);
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn a_restore_keeps_the_number_and_no_member() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    let _lease = lease(&node, 1).await;
    term(&node).store("g", generation(7, 2, 3)).await.unwrap();
    let mut state = node.mnode.inner.read(|state| state.clone());
    state.restore(&BTreeMap::new(), 0);
    assert_eq!(*state.kafka_generations()["g"], KafkaGeneration { number: 7, ..KafkaGeneration::default() });
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn the_largest_generations_fit_a_record_and_bring_the_checkpoint_forward() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    for number in 1..=8 {
        tick(&node).await;
        assert!(node.mnode.inner.records_since_checkpoint() >= u64::from(number));
        term(&node).store("g", generation(number, 2_000, 4_200)).await.unwrap();
    }
    tick(&node).await;
    assert_eq!(node.mnode.inner.records_since_checkpoint(), 0);
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn random_restarts_keep_the_generation_and_every_heir_fences_its_predecessor() {
    for seed in 0..4 {
        let (mut random, dir) = (StdRng::seed_from_u64(seed), tempfile::tempdir().unwrap());
        let mut node = start(&dir).await;
        let mut held = Some(lease(&node, 1).await);
        let mut stored = generation(1, 1, 1);
        term(&node).store("g", stored.clone()).await.unwrap();
        let mut owner = (ConsumerId(1), held.as_ref().unwrap().epoch(VGROUP).await.unwrap());
        for step in 2..30_u32 {
            match (random.random_range(0..6), held.as_ref()) {
                (0, _) => {
                    held = None;
                    node = node.crash_and_restart(dir.path()).await;
                }
                (1, _) => node.mnode.inner.checkpoint().await.unwrap(),
                (2, _) => tick(&node).await,
                (_, None) => held = Some(inherit(&node, step.into())),
                (3, Some(_)) => {
                    stored = generation(step, random.random_range(1..4_usize), 1);
                    term(&node).store("g", stored.clone()).await.unwrap();
                }
                (_, Some(lease)) => {
                    let next = (lease.id(), lease.epoch(VGROUP).await.unwrap());
                    assert!(next == owner || (next.0 != owner.0 && next.1 > owner.1), "seed {seed}");
                    owner = next;
                }
            }
            let groups = term(&node).stored_groups();
            assert_eq!(*groups[0].generation, stored, "seed {seed}");
            assert_eq!(Vec::from_iter(groups[0].leases.iter().map(|it| it.1)), [owner.0], "seed {seed}");
            assert!(held.as_ref().is_none_or(KafkaLease::is_held), "seed {seed}");
        }
        node.mnode.close().await.unwrap();
    }
}
