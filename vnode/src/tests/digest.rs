//! Digests of replicas.

use model::{Code, Version};
use store::DeleteScope;
use tokio::time::{Duration, Instant};

use super::cluster::Cluster;
use super::*;

async fn digest(vnode: &Vnode) -> Digest {
    vnode.digest(vnode.begin_check().await.unwrap()).await.unwrap()
}

async fn set_zone(vnode: &Vnode, table: &str, zone: i64) {
    let change = TableChange::SetTags(vec![("zone".into(), Value::Int(zone))]);
    vnode.alter_table(table, change).await.unwrap();
}

async fn drop_table(vnode: &Vnode, table: &str) {
    vnode.drop_tables(vec![DropTable { name: table.into(), if_exists: false }]).await.unwrap();
}

#[tokio::test]
async fn replicas_agree_whatever_their_files_and_options_until_one_loses_a_row() {
    let cluster = Cluster::start(database(1)).await;
    let (leader_node, leader) = cluster.leader().await;
    let (_, follower) = cluster.other_than(leader_node);
    for round in 0..3 {
        let written = [("a", 1, round), ("a", 2 + i64::from(round), 7), ("b", 1, 1), ("c", 1, 1)];
        leader.write(rows(&written, Some(1))).await.unwrap();
        leader.flush().await.unwrap();
    }
    drop_table(&leader, "c").await;
    set_zone(&leader, "b", 2).await;
    cluster.converge().await;
    follower.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
    // This KEEP hides every row.
    let mut hiding = database(1);
    hiding.options.keep_minutes = [1; 3];
    follower.alter(Arc::new(hiding));
    cluster.clock.advance_ns(120_000_000_000);
    assert_eq!(scan(&follower).await, []);

    let version = leader.begin_check().await.unwrap();
    let expected = leader.digest(version).await.unwrap();
    assert_eq!((expected.version, expected.tables, expected.rows), (version, 2, 5));
    assert_eq!(expected.next_row, 12);
    for (_, vnode) in cluster.vnodes.iter().filter(|(node, _)| **node != leader_node) {
        assert_eq!(vnode.digest(version).await.unwrap(), expected);
    }

    let lost = TimeRange { first: START_MS + 2, last_inclusive: START_MS + 2 };
    follower.replica.state.write().store.delete(version, METER, DeleteScope::All, lost);
    let version = leader.begin_check().await.unwrap();
    let (intact, damaged) = (leader.digest(version).await.unwrap(), follower.digest(version).await.unwrap());
    assert_eq!((intact.hash, damaged.rows), (expected.hash, 4));
    assert_ne!(damaged.hash, intact.hash);
    cluster.stop().await;
}

#[tokio::test]
async fn every_kind_of_change_changes_the_hash() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    let mut hashes = vec![digest(&vnode).await.hash];
    with_meter(&vnode).await;
    hashes.push(digest(&vnode).await.hash);
    // The second write swaps values between tables, and the third between rows.
    for [a1, a2, b1] in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        vnode.write(rows(&[("a", 1, a1), ("a", 2, a2), ("b", 1, b1)], Some(1))).await.unwrap();
        hashes.push(digest(&vnode).await.hash);
    }
    set_zone(&vnode, "a", 2).await;
    hashes.push(digest(&vnode).await.hash);
    drop_table(&vnode, "b").await;
    hashes.push(digest(&vnode).await.hash);
    assert_eq!(std::collections::BTreeSet::from_iter(&hashes).len(), hashes.len(), "{hashes:?}");
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn later_changes_and_retention_do_not_reach_the_digest() {
    let dir = tempfile::tempdir().unwrap();
    let mut database = database(1);
    database.options.wal.retention_period_s = 0;
    let vnode = try_open(dir.path(), &clock(), database).await.unwrap();
    with_meter(&vnode).await;
    // More tables than one chunk.
    let names: Vec<String> = (0..5_000).map(|n| format!("t{n:04}")).collect();
    let written: Vec<_> = names.iter().map(|name| (name.as_str(), 1, 1)).collect();
    vnode.write(rows(&written, Some(1))).await.unwrap();
    vnode.flush().await.unwrap();
    vnode.write(rows(&[("t0001", 2, 2)], None)).await.unwrap();
    let before = digest(&vnode).await;
    assert_eq!((before.tables, before.rows), (5_000, 5_001));

    let version = vnode.begin_check().await.unwrap();
    vnode.write(rows(&[("t0001", 1, 9), ("new", 1, 1)], Some(1))).await.unwrap();
    set_zone(&vnode, "t0002", 2).await;
    drop_table(&vnode, "t0003").await;
    vnode.apply_stable(StableDdl::Drop { uid: METER }, Origin::Client).await.unwrap();
    vnode.flush().await.unwrap();
    assert!(vnode.positions().retained > version);
    assert_eq!(vnode.digest(version).await.unwrap(), Digest { version, ..before });
    assert_eq!(std::fs::read_dir(dir.path().join(checkpoint::DATA_DIR)).unwrap().count(), 0);
    vnode.close().await.unwrap();
}

#[tokio::test]
async fn views_are_few_and_go_when_nobody_asks() {
    let dir = tempfile::tempdir().unwrap();
    let vnode = open(dir.path(), &clock()).await;
    let mut versions: Vec<Version> = Vec::new();
    for _ in 0..5 {
        versions.push(vnode.begin_check().await.unwrap());
    }
    assert_eq!(vnode.digest(versions[0]).await.unwrap_err().code(), Code::Conflict);
    vnode.digest(versions[1]).await.unwrap();
    for now in [Instant::now(), Instant::now() + Duration::from_secs(61)] {
        vnode.replica.state.write().checks.sweep(now);
    }
    assert_eq!(vnode.digest(versions[4]).await.unwrap_err().code(), Code::Conflict);

    crash(vnode).await;
    let vnode = open(dir.path(), &clock()).await;
    assert!(!vnode.replica.state.read().checks.is_waiting(), "recovery keeps no view");
    vnode.close().await.unwrap();
}
