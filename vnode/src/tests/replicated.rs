//! Three replicas: followers, changes of leader, snapshots and splits.

use std::assert_matches;

use model::{Code, Version};

use super::cluster::{Cluster, NODES, eventually};
use super::*;

fn commit(offset: Version, sequence: u64) -> CommitRequest {
    CommitRequest {
        topic: T,
        group: "g".into(),
        consumer: ME,
        epoch: Epoch(1),
        offset,
        sequence,
        keep: false,
        snapshot: None,
        ack: crate::Ack::Durable,
    }
}

fn drop_table(name: &str, if_exists: bool) -> Vec<DropTable> {
    vec![DropTable { name: name.into(), if_exists }]
}

#[tokio::test]
async fn followers_refuse_changes_and_maintain_their_own_storage() {
    let mut database = database(1);
    (database.options.buffer_mib, database.options.wal.retention_period_s) = (0, 0);
    let mut cluster = Cluster::start(database).await;
    let (leader_node, leader) = cluster.leader().await;
    let (node, follower) = cluster.other_than(leader_node);
    let written = leader.write(rows(&[("a", 1, 1), ("b", 1, 2)], Some(1))).await.unwrap().version;
    cluster.converge().await;

    let refusals = [
        follower.write(rows(&[("a", 2, 1)], None)).await.unwrap_err(),
        follower.drop_tables(drop_table("missing", true)).await.unwrap_err(),
        follower.commit(commit(written, 1)).await.unwrap_err(),
        follower.subscribe(request(OffsetReset::Earliest)).await.unwrap_err(),
        follower.seal().await.unwrap_err(),
    ];
    for error in refusals {
        assert_eq!((error.code(), error.leader()), (Code::NotLeader, Some(leader_node)));
    }

    // The memtable exceeds BUFFER, so the follower flushes and then deletes its WAL.
    eventually("retention", || (follower.positions().retained > written).then_some(())).await;
    leader.write(rows(&[("a", 1, 3)], None)).await.unwrap();
    cluster.converge().await;
    follower.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
    assert_eq!((follower.counts().files, follower.counts().file_rows), (1, 2));

    cluster.close(node).await;
    leader.write(rows(&[("c", 1, 4)], Some(1))).await.unwrap();
    cluster.open(node).await;
    cluster.assert_rows(&[row("a", 1, 3), row("b", 1, 2), row("c", 1, 4)]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_deposed_leader_answers_nothing_and_forgets_its_proposals() {
    let cluster = Cluster::start(database(1)).await;
    let (old_node, old) = cluster.leader().await;
    let term = old.serving_term().unwrap();
    old.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    let mut reader = subscribe(&old, OffsetReset::Earliest).await;
    assert_eq!(drain(&mut reader).len(), 1);
    let parked = park(reader).await;

    // Some of these reach the WAL, the others wait to be batched. None can commit.
    cluster.isolate(Some(old_node));
    let mut lost = Vec::new();
    for (sequence, name) in (1..).zip(["x", "y", "z", "w"]) {
        lost.push(
            old.begin_write_in(term, write_id(sequence), rows(&[(name, 1, 9)], Some(1))).await.unwrap(),
        );
    }
    let stale = Arc::clone(&old);
    let stale = tokio::spawn(async move { stale.write(rows(&[("b", 2, 9)], None)).await });
    let (_, new) = cluster.leader().await;
    new.write(rows(&[("b", 1, 2)], Some(1))).await.unwrap();
    let end = new.positions().end();
    new.commit(commit(end, 1)).await.unwrap();
    cluster.isolate(None);

    assert_eq!(stale.await.unwrap().unwrap_err().code(), Code::NotLeader, "table b exists by now");
    for write in lost {
        let code = write.finish().await.unwrap_err().code();
        assert_matches!(code, Code::NotLeader | Code::OutcomeUnknown);
    }
    assert_eq!(parked.await.unwrap(), Code::NotLeader);

    // In its next term it creates x again, and its count of records in flight is right.
    cluster.converge().await;
    new.transfer_leader(Some(old_node)).await.unwrap();
    eventually("the old leader to serve", || old.serving_term().ok()).await;
    let late = old.begin_write_in(term, write_id(5), rows(&[("a", 2, 9)], None)).await;
    assert_eq!(late.unwrap_err().code(), Code::NotLeader);
    assert_eq!(old.write(rows(&[("x", 1, 9)], None)).await.unwrap_err().code(), Code::TableNotExist);
    old.write(rows(&[("x", 2, 3)], Some(1))).await.unwrap();
    old.drop_tables(drop_table("a", false)).await.unwrap();
    assert_eq!(old.offsets(T, "g").committed, Some(end));
    let delivered = drain(&mut subscribe(&old, OffsetReset::None).await);
    assert_eq!(delivered.into_iter().flat_map(|(_, rows)| rows).collect::<Vec<_>>(), [row("x", 2, 3)]);
    cluster.assert_rows(&[row("b", 1, 2), row("x", 2, 3)]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_damaged_replica_is_replaced_by_a_snapshot_with_the_backlog() {
    let mut cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (node, _) = cluster.other_than(leader_node);
    leader.write(rows(&[("a", 1, 1)], Some(1))).await.unwrap();
    leader.flush().await.unwrap();
    leader.write(rows(&[("a", 2, 2)], None)).await.unwrap();
    cluster.converge().await;
    cluster.close(node).await;

    let dir = cluster.dir(node, cluster.vgroup);
    let file = std::fs::read_dir(dir.join("data")).unwrap().next().unwrap().unwrap().path();
    std::fs::write(file, "not Parquet").unwrap();
    cluster.open(node).await;
    assert_eq!(cluster.vnodes[&node].damage().map(|error| error.code()), Some(Code::Damaged));
    assert!(leader.damage().is_none());
    cluster.close(node).await;

    leader.export(&dir, true).await.unwrap();
    leader.write(rows(&[("a", 3, 3)], None)).await.unwrap();
    cluster.open(node).await;
    let expected = [row("a", 1, 1), row("a", 2, 2), row("a", 3, 3)];
    cluster.assert_rows(&expected).await;
    leader.transfer_leader(Some(node)).await.unwrap();
    let restored = &cluster.vnodes[&node];
    eventually("the restored replica to serve", || restored.serving_term().ok()).await;
    assert!(restored.damage().is_none());
    let delivered = drain(&mut subscribe(restored, OffsetReset::Earliest).await);
    assert_eq!(delivered.into_iter().flat_map(|(_, rows)| rows).collect::<Vec<_>>(), expected);
    cluster.stop().await;
}

#[tokio::test]
async fn replicas_that_fork_at_different_times_form_one_child() {
    let mut cluster = Cluster::start(database(1)).await;
    let (child, parent) = (VgroupId(3), cluster.vgroup);
    let after = Arc::new(cluster.database.split(parent, [child, VgroupId(4)]).unwrap());
    let (_, leader) = cluster.leader().await;
    let mut expected = Vec::new();
    for name in ["a", "b", "c", "d", "e", "f"] {
        leader.write(rows(&[(name, 1, 1)], Some(1))).await.unwrap();
        expected.extend((after.vgroup_of(name) == Some(child)).then(|| row(name, 1, 1)));
    }
    let origin = leader.seal().await.unwrap().next();
    for node in NODES {
        cluster.converge().await;
        cluster.vnodes[&node]
            .fork(Arc::clone(&after), child, &NODES, &cluster.dir(node, child))
            .await
            .unwrap();
        own(&leader, "late", ME, node.0.into()).await;
        if node == NODES[1] {
            leader.apply_topic(TopicDdl::Drop(T)).await.unwrap();
        }
    }
    for node in NODES {
        cluster.close(node).await;
    }

    (cluster.vgroup, cluster.database) = (child, DatabaseInfo::clone(&after));
    for node in NODES {
        cluster.open(node).await;
    }
    let (_, leader) = cluster.leader().await;
    leader.write(rows(&[(&expected[0].0, 1, 2)], None)).await.unwrap();
    expected[0].2 = Some(2);
    cluster.assert_rows(&expected).await;
    for vnode in cluster.vnodes.values() {
        assert_eq!(vnode.topic_versions(), [(T, 1)]);
        assert_eq!((vnode.offsets(T, "g").start, vnode.offsets(T, "late").start), (Some(origin), None));
    }
    cluster.stop().await;
}
