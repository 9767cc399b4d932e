use std::sync::Arc;

use futures::FutureExt as _;
use model::{ConsumerId, VgroupId};

use super::*;
use crate::node::KafkaMember;
use crate::node::tests::{Node, QUERY};
use crate::spec::{ConsumerParameters, DropGroupSpec};

/// Topic `t` on the vgroups from 2 on, at the newest level.
async fn start(dir: &tempfile::TempDir, vgroups: u32) -> Node {
    let node = Node::start(dir.path()).await;
    node.mnode.raise_level_if_alone().await.unwrap();
    node.database("d", vgroups).await.unwrap();
    node.topic("t", QUERY).await.unwrap();
    node
}

/// Consumer `id` joins a group of its own.
async fn join(node: &Node, id: u64) -> Result<()> {
    let spec = ConsumerSpec {
        id: ConsumerId(id),
        group: format!("g{id}"),
        client_id: String::new(),
        user: "root".into(),
        host: String::new(),
        end_point: String::new(),
        parameters: ConsumerParameters::default(),
    };
    node.mnode.subscribe(spec, vec!["t".into()]).await?;
    node.mnode.wait_ready(ConsumerId(id)).await.map(drop)
}

async fn visit(node: &Node, id: u64) -> Result<()> {
    join(node, id).await?;
    node.mnode.unsubscribe(ConsumerId(id)).await
}

#[tokio::test]
async fn short_lived_groups_never_fill_a_topic() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir, 2).await;
    node.vnodes.store_offset(VgroupId(2), "g7");
    for first in (0..2_000).step_by(200) {
        try_join_all((first..first + 200).map(|id| visit(&node, id))).await.unwrap();
    }
    let rows = node.mnode.show_subscriptions("root");
    assert!(rows.len() <= 2 * 1_000 && rows.iter().any(|row| row.group == "g7"));
    assert_eq!(node.vnodes.count_knowing("g7"), 2, "an offset in one vgroup keeps the group in all");
    assert!(rows.iter().all(|row| row.group != "g8"), "the oldest give way");

    assert_eq!(node.mnode.kafka_term().unwrap().topics_of_removed_group("root", "g8"), ["t"]);
    let (group, topic) = ("g8".into(), "t".into());
    let spec = DropGroupSpec { group, topic, if_exists: false, force: false, keeps_other_topics: true };
    node.mnode.drop_group("root", spec).await.unwrap();
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn a_new_group_waits_for_a_slow_removal() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir, 1).await;
    for first in (0..1_000).step_by(200) {
        try_join_all((first..first + 200).map(|id| visit(&node, id))).await.unwrap();
    }
    let database = node.mnode.catalog().topic("t").unwrap().database;
    let is_removing = || node.mnode.inner.notices.coordinator.lock().removal(database).is_some();
    node.vnodes.set_hanging(VgroupId(2), true);
    let mut joining = Box::pin(join(&node, 1_000));
    while !is_removing() {
        let joined = joining.as_mut().now_or_never();
        assert!(joined.is_none(), "the join ended before a removal began: {joined:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(20)).await;
    tokio::time::resume();
    assert!(is_removing(), "the removal waits for the vgroup");
    let joined = joining.as_mut().now_or_never();
    assert!(joined.is_none(), "the join ended during the removal: {joined:?}");
    node.vnodes.set_hanging(VgroupId(2), false);
    joining.await.unwrap();
    node.mnode.close().await.unwrap();
}

#[tokio::test]
async fn a_lease_without_members_gives_way_and_a_group_with_members_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir, 1).await;
    try_join_all((1..1_000).map(|id| join(&node, id))).await.unwrap();
    let (term, catalog) = (node.mnode.kafka_term().unwrap(), node.mnode.catalog());
    let topic = catalog.topic("t").unwrap();
    let idle =
        term.lease(ConsumerId(5_000), "console", topic, Arc::new(Vec::<KafkaMember>::new)).await.unwrap();
    idle.ready().await.unwrap();

    join(&node, 1_000).await.unwrap();
    assert!(!idle.is_held());
    assert_eq!(join(&node, 1_001).await.unwrap_err().code(), Code::GroupLimit);
    node.mnode.close().await.unwrap();
}
