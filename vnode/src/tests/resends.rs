//! A write that is sent again with the same id enters the WAL once.

use model::Code;

use super::cluster::{Cluster, eventually};
use super::*;

async fn start(dir: &Path) -> Arc<Vnode> {
    let vnode = open(dir, &clock()).await;
    with_meter(&vnode).await;
    with_topic(&vnode, TopicKind::Database, TopicMeta::Without).await;
    vnode
}

async fn delivered(vnode: &Arc<Vnode>) -> Vec<Row> {
    drain(&mut subscribe(vnode, OffsetReset::Earliest).await).into_iter().flat_map(|(_, rows)| rows).collect()
}

fn at(tick: i64) -> WriteRequest {
    rows(&[("a", tick, 1)], Some(1))
}

#[tokio::test]
async fn the_next_leader_answers_a_resend_with_the_first_outcome() {
    let cluster = Cluster::start(database(1)).await;
    let (old_node, old) = cluster.leader().await;
    let first = send(&old, 1, &at(1)).await.unwrap();
    cluster.isolate(Some(old_node));
    let _lost = old.begin_write_in(old.serving_term().unwrap(), write_id(2), at(2)).await.unwrap();

    let (_, new) = cluster.leader().await;
    assert_eq!(send(&new, 1, &at(1)).await.unwrap(), first);
    send(&new, 2, &at(2)).await.unwrap();
    assert_eq!(delivered(&new).await, [row("a", 1, 1), row("a", 2, 1)]);
    cluster.stop().await;
}

#[tokio::test]
async fn a_resend_waits_for_a_first_attempt_that_is_in_flight_or_batched() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    let term = vnode.serving_term().unwrap();
    let mut pending = Vec::new();
    for tick in (1..=10_i64).chain(1..=10) {
        pending.push(vnode.begin_write_in(term, write_id(tick.cast_unsigned()), at(tick)).await.unwrap());
    }
    let outcomes =
        futures::future::try_join_all(pending.into_iter().map(PendingWrite::finish)).await.unwrap();
    assert_eq!(outcomes[..10], outcomes[10..]);
    assert_eq!(delivered(&vnode).await, Vec::from_iter((1..=10).map(|tick| row("a", tick, 1))));
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_refused_write_is_not_applied_after_a_later_one() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    let (valid_later, invalid) = (rows(&[("a", 1, 9)], None), rows(&[("b", 1, 9)], None));
    send(&vnode, 1, &valid_later).await.unwrap_err();
    send(&vnode, 2, &invalid).await.unwrap_err();
    let _in_flight = vnode.begin_write_in(vnode.serving_term().unwrap(), write_id(3), at(1)).await.unwrap();

    assert_eq!(send(&vnode, 1, &valid_later).await.unwrap_err().code(), Code::Overloaded);
    assert_eq!(send(&vnode, 2, &invalid).await.unwrap_err().code(), Code::TableNotExist);
    assert_eq!(delivered(&vnode).await, [row("a", 1, 1)]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn producers_number_their_writes_independently() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    send(&vnode, 1, &at(1)).await.unwrap();
    let (term, other) = (vnode.serving_term().unwrap(), WriteId { producer: 1, sequence: 1 });
    vnode.begin_write_in(term, other, at(2)).await.unwrap().finish().await.unwrap();
    assert_eq!(delivered(&vnode).await, [row("a", 1, 1), row("a", 2, 1)]);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn ids_survive_a_checkpoint_a_crash_and_the_drop_of_their_table() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = start(dir.path()).await;
    let flushed = send(&vnode, 1, &at(1)).await.unwrap();
    vnode.flush().await.unwrap();
    let logged = send(&vnode, 2, &at(2)).await.unwrap();
    crash(vnode).await;

    let vnode = open(dir.path(), &clock()).await;
    assert_eq!(send(&vnode, 2, &at(2)).await.unwrap(), logged);
    vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client).await.unwrap();
    assert_eq!(send(&vnode, 1, &at(1)).await.unwrap(), flushed);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn a_replica_built_from_a_snapshot_recognizes_a_resend() {
    let mut cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (node, _) = cluster.other_than(leader_node);
    let first = send(&leader, 1, &at(1)).await.unwrap();
    leader.flush().await.unwrap();
    cluster.close(node).await;
    leader.export(&cluster.dir(node, cluster.vgroup), true).await.unwrap();
    cluster.open(node).await;
    leader.write(at(2)).await.unwrap();
    cluster.converge().await;

    leader.transfer_leader(Some(node)).await.unwrap();
    let restored = &cluster.vnodes[&node];
    eventually("the restored replica to serve", || restored.serving_term().ok()).await;
    assert_eq!(send(restored, 1, &at(1)).await.unwrap(), first);
    cluster.stop().await;
}
