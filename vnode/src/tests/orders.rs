//! A late order of the mnode undoes no newer one.

use model::{Code, Version};

use super::cluster::Cluster;
use super::*;

fn set_owner(epoch: u64) -> Order {
    Order::SetOwner(OwnerChange { topic: T, group: "g".into(), epoch: Epoch(epoch), owner: Some(ME) })
}

fn drop_group() -> Order {
    Order::DropGroup(T, "g".into())
}

/// Whether the order has changed anything.
async fn send_order(vnode: &Vnode, order: Order, issued_at: u64) -> Result<bool, Code> {
    let outcome = vnode.carry_out(order, Some(Version(issued_at))).await;
    outcome.map(|version| version.is_some()).map_err(|error| error.code())
}

#[tokio::test]
async fn a_late_order_gives_a_forgotten_group_no_owner() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(send_order(&vnode, set_owner(2), 5).await, Ok(true));
    let asked = [(T, "g".to_owned(), Epoch(3))];
    assert_eq!(vnode.forget_groups(&asked, Some(Version(9))).await.unwrap().len(), 1);
    assert_eq!(send_order(&vnode, set_owner(2), 5).await, Err(Code::NotLeader));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn another_leader_refuses_the_drop_of_a_group_that_was_created_again() {
    let cluster = Cluster::start(database(1)).await;
    let (old_node, old) = cluster.leader().await;
    assert_eq!(send_order(&old, set_owner(2), 5).await, Ok(true));
    assert_eq!(send_order(&old, drop_group(), 6).await, Ok(true));
    assert_eq!(send_order(&old, set_owner(3), 8).await, Ok(true));
    cluster.isolate(Some(old_node));

    let (_, new) = cluster.leader().await;
    assert_eq!(send_order(&new, drop_group(), 6).await, Err(Code::NotLeader));
    assert_eq!(send_order(&new, set_owner(3), 8).await, Ok(false));
    assert_eq!(send_order(&new, drop_group(), 9).await, Ok(true));
    cluster.stop().await;
}

#[tokio::test]
async fn a_drop_with_nothing_to_do_refuses_the_late_creation_after_a_restart() {
    let create = || Order::Topic(TopicDdl::Create(topic(TopicKind::Database, TopicMeta::Without)));
    for has_checkpoint in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let vnode = open(dir.path(), &clock()).await;
        assert_eq!(send_order(&vnode, Order::Topic(TopicDdl::Drop(T)), 7).await, Ok(false));
        if has_checkpoint {
            vnode.flush().await.unwrap();
        }
        crash(vnode).await;

        let vnode = open(dir.path(), &clock()).await;
        assert_eq!(send_order(&vnode, create(), 6).await, Err(Code::NotLeader));
        assert!(vnode.topic_versions().is_empty());
        vnode.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_late_owner_does_not_restore_a_dropped_group() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    assert_eq!(send_order(&vnode, set_owner(2), 5).await, Ok(true));
    assert_eq!(send_order(&vnode, drop_group(), 6).await, Ok(true));

    // The group's epoch went with it, so only the version of the order shows that it is late.
    assert_eq!(send_order(&vnode, set_owner(2), 5).await, Err(Code::NotLeader));
    let former = SubscribeRequest { epoch: Epoch(2), ..request(OffsetReset::Earliest) };
    assert_eq!(vnode.subscribe(former).await.unwrap_err().code(), Code::ConsumerMismatch);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_late_definition_of_a_topic_does_not_replace_a_newer_one() {
    let definition = |definition_version| TopicDefinition {
        definition_version,
        ..topic(TopicKind::Database, TopicMeta::Without)
    };
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(send_order(&vnode, Order::Topic(TopicDdl::Create(definition(1))), 5).await, Ok(true));
    assert_eq!(send_order(&vnode, Order::Topic(TopicDdl::Reload(definition(3))), 7).await, Ok(true));

    // A resend carries the mnode's current version, so it passes the fence.
    for late in [TopicDdl::Create(definition(1)), TopicDdl::Reload(definition(2))] {
        assert_eq!(send_order(&vnode, Order::Topic(late), 7).await, Ok(false));
    }
    assert_eq!(vnode.topic_versions(), [(T, 3)]);
    vnode.close().await.unwrap();
}
