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
