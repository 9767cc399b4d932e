use model::{Code, Version};

use super::*;
use crate::coordinator::OwnerCommit;
use crate::node::tests::{Node, QUERY};
use crate::spec::{DropGroupSpec, DropTopicSpec};

/// Topic `t` on the vgroups 2 and 3.
async fn start(dir: &tempfile::TempDir) -> Node {
    let node = Node::start(dir.path()).await;
    node.database("d", 2).await.unwrap();
    node.topic("t", QUERY).await.unwrap();
    node
}

async fn lease(node: &Node, id: u64, members: Vec<KafkaMember>) -> Result<KafkaLease> {
    let (term, catalog) = (node.mnode.kafka_term()?, node.mnode.catalog());
    let members: KafkaMembers = Arc::new(move || members.clone());
    let lease = term.lease(ConsumerId(id), "g", catalog.topic("t")?, members).await?;
    lease.ready().await?;
    Ok(lease)
}

/// Consumer 77, which reads vgroup 3.
fn member() -> Vec<KafkaMember> {
    let row = ConsumerRow {
        id: ConsumerId(77),
        group: "g".into(),
        client_id: "rdkafka".into(),
        user: "ann".into(),
        host: "h".into(),
        state: ConsumerState::Ready,
        topic: "t".into(),
        end_point: "h:1".into(),
        up_time_ns: 1,
        subscribe_time_ns: 1,
        rebalance_time_ns: None,
        parameters: String::new(),
        poll_time_ns: None,
    };
    vec![KafkaMember { row, vgroups: vec![VgroupId(3)] }]
}

fn drop_group(force: bool) -> DropGroupSpec {
    DropGroupSpec { group: "g".into(), topic: "t".into(), if_exists: false, force, keeps_other_topics: true }
}

#[tokio::test]
async fn kafka_members_are_shown_in_place_of_their_lease_which_needs_no_heartbeat() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    let held = lease(&node, 1, member()).await.unwrap();
    for _ in 0..8 {
        node.mnode.tick().await.unwrap();
    }
    assert!(held.is_held());
    assert_eq!(node.mnode.show_consumers("root"), [member().remove(0).row]);
    assert!(node.mnode.show_consumers("bob").is_empty());
    let owners = node.mnode.show_subscriptions("root").into_iter().map(|row| (row.consumer, row.user));
    assert_eq!(Vec::from_iter(owners), [(None, None), (Some(ConsumerId(77)), Some("ann".to_owned()))]);
    let (consumer, topic, vgroup) = (held.id, held.topic, VgroupId(3));
    let epoch = held.epoch(vgroup).await.unwrap();
    node.mnode.committed(&OwnerCommit { consumer, topic, vgroup, epoch, offset: Version(9) });
    assert_eq!(node.mnode.show_subscriptions("root")[1].position(), Some(Version(9)));

    drop(held);
    node.mnode.tick().await.unwrap();
    node.mnode.settled().await.unwrap();
    assert!(node.mnode.owners_of(VgroupId(2)).is_empty());
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn a_lease_fences_its_predecessor_and_excludes_native_members() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    let old = lease(&node, 1, member()).await.unwrap();
    let old_epoch = old.epoch(VgroupId(2)).await.unwrap();
    assert_eq!(node.subscribe(5, &["t"]).await.unwrap_err().code(), Code::GroupInUse);

    let idle = lease(&node, 2, Vec::new()).await.unwrap();
    assert!(!old.is_held() && idle.epoch(VgroupId(2)).await.unwrap() > old_epoch);

    assert_eq!(node.join(5).await, 2, "a lease without members gives way");
    assert!(!idle.is_held());
    assert_eq!(lease(&node, 3, member()).await.unwrap_err().code(), Code::GroupInUse);
    node.mnode.unsubscribe(ConsumerId(5)).await.unwrap();
    assert!(lease(&node, 4, member()).await.unwrap().is_held());
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn only_a_lease_with_members_blocks_a_drop() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir).await;
    let held = lease(&node, 1, member()).await.unwrap();
    assert_eq!(node.mnode.drop_group("root", drop_group(false)).await.unwrap_err().code(), Code::GroupInUse);
    node.mnode.drop_group("root", drop_group(true)).await.unwrap();
    assert!(!held.is_held());

    let _idle = lease(&node, 2, Vec::new()).await.unwrap();
    node.mnode.drop_group("root", drop_group(false)).await.unwrap();
    let _idle = lease(&node, 3, Vec::new()).await.unwrap();
    let spec = DropTopicSpec { name: "t".into(), if_exists: false, force: false, keeps_other_topics: true };
    node.mnode.drop_topic("root", spec).await.unwrap();
    node.mnode.close().await.unwrap();
}
