//! Replicas that are all damaged repair each other, and a change of replicas keeps a good copy.

use std::os::unix::fs::FileExt as _;

use super::live_vgroups;
use crate::support::{Cluster, number, query, wait_for};

const DAY_MS: i64 = 86_400_000;
const BUCKETS: i64 = 3;

/// Returns the vgroup of a new database, whose table `n` has one flushed row in each bucket.
pub async fn fill(cluster: &Cluster, database: &str) -> u32 {
    let connection = cluster.connect().await;
    query(&connection, &format!("CREATE DATABASE {database} VGROUPS 1 REPLICA 3 DURATION 1d KEEP 36500"))
        .await;
    query(&connection, &format!("CREATE TABLE {database}.n (ts TIMESTAMP, v INT)")).await;
    let values = Vec::from_iter((1..=BUCKETS).map(|day| format!("({}, {day})", day * DAY_MS)));
    query(&connection, &format!("INSERT INTO {database}.n VALUES {}", values.join(" "))).await;
    // It waits until every replica has the rows.
    query(&connection, &format!("CHECK DATABASE {database}")).await;
    live_vgroups(&connection, database).await[0]
}

/// Stops the node, which flushes, and flips a bit in the file of one bucket.
pub fn damage(cluster: &mut Cluster, dnode: u32, vgroup: u32, bucket: u32) {
    cluster.terminate(dnode);
    let dir = cluster.node(dnode).data_dir().join(format!("vnode/{vgroup}/data"));
    let mut files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    let bucket = bucket.to_string();
    let file =
        files.find(|file| file.file_name().to_str().unwrap().split('_').nth(1) == Some(bucket.as_str()));
    let path = file.unwrap().path();
    let flipped = std::fs::read(&path).unwrap()[10] ^ 1;
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(&[flipped], 10).unwrap();
}

fn has_repaired_file(cluster: &Cluster, dnode: u32, vgroup: u32) -> bool {
    let dir = cluster.node(dnode).data_dir().join(format!("vnode/{vgroup}/data"));
    let mut files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    files.any(|file| file.file_name().to_string_lossy().split('_').count() == 5)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_damaged_replicas_rebuild_a_third_and_the_last_one_left_is_whole() {
    let mut cluster = Cluster::start().await;
    let vgroup = fill(&cluster, "d").await;
    cluster.terminate(3);
    std::fs::remove_dir_all(cluster.node(3).data_dir().join(format!("vnode/{vgroup}"))).unwrap();
    for dnode in [1, 2] {
        damage(&mut cluster, dnode, vgroup, dnode);
    }
    (1..=3).for_each(|dnode| cluster.restart(dnode));
    cluster.await_healthy().await;
    let connection = cluster.connect().await;
    // The check finds the damage that the snapshot has not.
    wait_for("every replica is whole", || async {
        let checked = async { connection.sql("CHECK DATABASE d").await?.rows().await }.await;
        checked.is_ok() && (1..=2).all(|dnode| has_repaired_file(&cluster, dnode, vgroup))
    })
    .await;
    cluster.await_healthy().await;

    // Whichever replica stays has damage that nothing has read yet.
    for dnode in 1..=3 {
        damage(&mut cluster, dnode, vgroup, dnode);
        cluster.restart(dnode);
        cluster.await_healthy().await;
    }
    let connection = cluster.connect().await;
    query(&connection, "ALTER DATABASE d REPLICA 1").await;
    assert_eq!(number(&connection, "SELECT SUM(v) FROM d.n WHERE v * v > 0").await, 6);
}
