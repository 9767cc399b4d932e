//! A DELETE or table DDL that is sent again with the same id is applied once.

use std::assert_matches;

use model::{Code, Version};

use super::cluster::{Cluster, eventually};
use super::*;

async fn start(dir: &Path) -> Arc<Vnode> {
    let vnode = open(dir, &clock()).await;
    with_meter(&vnode).await;
    vnode
}

async fn insert(vnode: &Arc<Vnode>, tick: i64) {
    vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
}

async fn delete(vnode: &Vnode, attempt: ChangeAttempt) -> Result<DeleteOutcome> {
    let target = DeleteTarget::Table("a".into());
    let request = DeleteRequest {
        target,
        range: TimeRange::ALL,
        origin: Origin::Client,
        fence: None,
        ack: crate::Ack::Durable,
    };
    vnode.delete_once(attempt, request).await
}

async fn drop_table(vnode: &Vnode, attempt: ChangeAttempt, if_exists: bool) -> Result<Option<Version>> {
    let ddl = TableDdl::Drop(vec![DropTable { name: "a".into(), if_exists }]);
    vnode.define_once(attempt, ddl, Origin::Client).await
}

#[tokio::test]
async fn a_delete_that_is_resent_to_the_next_leader_leaves_later_rows() {
    let cluster = Cluster::start(database(1)).await;
    let (old_node, old) = cluster.leader().await;
    insert(&old, 1).await;
    let first = delete(&old, attempt(1, 0)).await.unwrap();
    cluster.isolate(Some(old_node));

    let (_, new) = cluster.leader().await;
    insert(&new, 2).await;
    insert(&new, 3).await;
    assert_eq!((delete(&new, attempt(1, 1)).await.unwrap(), first.affected_rows), (first, 1));
    assert_eq!(scan(&new).await, [row("a", 2, 1), row("a", 3, 1)]);
    cluster.stop().await;
}

#[tokio::test]
async fn concurrent_attempts_share_one_record_that_consumers_can_read() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::With).await;
    insert(&vnode, 1).await;
    let mut reader = subscribe(&vnode, OffsetReset::Latest).await;
    for (sequence, numbers) in [(2, [0, 1, 2]), (1, [2, 1, 0])] {
        let attempts = numbers.map(|number| delete(&vnode, attempt(sequence, number)));
        let outcomes = futures::future::try_join_all(attempts).await.unwrap();
        assert_eq!(outcomes, [outcomes[0]; 3]);
        let events = String::from_iter(drain(&mut reader).into_iter().map(|(json, _)| json));
        assert_eq!(events.matches("\"delete\"").count(), 1, "{events}");
    }
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn answers_survive_a_checkpoint_a_crash_and_the_drop_of_their_table() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    insert(&vnode, 1).await;
    let deleted = delete(&vnode, attempt(1, 0)).await.unwrap();
    vnode.flush().await.unwrap();
    let dropped = drop_table(&vnode, attempt(2, 0), false).await.unwrap();
    crash(vnode).await;

    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(delete(&vnode, attempt(1, 1)).await.unwrap(), deleted);
    assert_eq!(drop_table(&vnode, attempt(2, 1), false).await.unwrap(), dropped);
    insert(&vnode, 2).await;
    assert_eq!(drop_table(&vnode, attempt(2, 2), false).await.unwrap(), dropped);
    assert_eq!(scan(&vnode).await, [row("a", 2, 1)]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_resend_of_set_tag_keeps_the_newer_value() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    insert(&vnode, 1).await;
    for (attempt, zone) in [(attempt(1, 0), 5), (attempt(2, 0), 6), (attempt(1, 1), 5)] {
        let change = TableChange::SetTags(vec![("zone".into(), Value::Int(zone))]);
        vnode
            .define_once(attempt, TableDdl::Alter { name: "a".into(), change }, Origin::Client)
            .await
            .unwrap();
    }
    let table = vnode.table("a").unwrap();
    assert_matches!(&table.kind, model::TableKind::Child { tags, .. } if tags[0] == Value::Int(6));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_first_attempt_that_arrives_after_the_answer_to_its_resend_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    assert_eq!(drop_table(&vnode, attempt(1, 1), true).await.unwrap(), None);
    assert_eq!(delete(&vnode, attempt(2, 1)).await.unwrap_err().code(), Code::TableNotExist);
    insert(&vnode, 1).await;

    assert_eq!(drop_table(&vnode, attempt(1, 0), true).await.unwrap_err().code(), Code::OutcomeUnknown);
    assert_eq!(delete(&vnode, attempt(2, 0)).await.unwrap_err().code(), Code::OutcomeUnknown);
    assert_eq!(scan(&vnode).await, [row("a", 1, 1)]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_resend_that_cannot_be_checked_has_an_unknown_outcome() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    insert(&vnode, 1).await;
    vnode.discard().await;
    assert_eq!(drop_table(&vnode, attempt(1, 0), false).await.unwrap_err().code(), Code::DatabaseDropping);
    assert_eq!(drop_table(&vnode, attempt(2, 1), false).await.unwrap_err().code(), Code::OutcomeUnknown);
}

#[tokio::test]
async fn a_replica_built_from_a_snapshot_knows_the_ids_and_the_generated_timestamps() {
    let mut cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (node, _) = cluster.other_than(leader_node);
    insert(&leader, 9).await;
    let first = delete(&leader, attempt(1, 0)).await.unwrap();
    leader.write(generated("a", 0, &[1])).await.unwrap();
    leader.flush().await.unwrap();
    cluster.close(node).await;
    leader.export(&cluster.dir(node, cluster.vgroup), true).await.unwrap();
    cluster.open(node).await;
    insert(&leader, 5).await;
    cluster.converge().await;

    leader.transfer_leader(Some(node)).await.unwrap();
    let restored = &cluster.vnodes[&node];
    eventually("the restored replica to serve", || restored.serving_term().ok()).await;
    assert_eq!(delete(restored, attempt(1, 1)).await.unwrap(), first);
    restored.write(generated("a", 0, &[2])).await.unwrap();
    assert_eq!(scan(restored).await, [row("a", 0, 1), row("a", 1, 2), row("a", 5, 1)]);
    cluster.stop().await;
}
