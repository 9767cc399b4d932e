//! CHECK DATABASE on replicas that differ or cannot be asked.

use std::path::Path;
use std::sync::Arc;

use client::Connection;
use wal::{Options, StdDisk, Wal};

use super::live_vgroups;
use crate::support::{Cluster, query};

/// The status of each replica of the only vgroup, in the order of their dnodes.
async fn statuses(connection: &Connection) -> Vec<String> {
    query(connection, "CHECK DATABASE d").await.iter().map(|row| row.by_name("status").unwrap()).collect()
}

/// Changes the first byte of `text` in a WAL. All checksums, versions and terms stay valid.
fn rewrite_wal(dir: &Path, text: &str) {
    let now_ns = chrono::Utc::now().timestamp_nanos_opt().unwrap();
    let (wal, _) = Wal::open(Arc::new(StdDisk), dir, Options::default(), now_ns).unwrap();
    let find = |body: &[u8]| body.windows(text.len()).position(|bytes| bytes == text.as_bytes());
    let mut reader = wal.reader(wal.first_version()).unmapped();
    let mut stored = std::iter::from_fn(|| reader.next().unwrap());
    let (version, at) = stored.find_map(|record| Some((record.version, find(&record.body)?))).unwrap();

    let mut reader = wal.copy_reader(version);
    let mut records = Vec::from_iter(std::iter::from_fn(|| reader.next_record().unwrap()));
    let mut body = records[0].body.to_vec();
    body[at] ^= 1;
    records[0].body = body.into();
    wal.cut_from(version, now_ns).unwrap();
    wal.append(version, &records, now_ns).unwrap();
    wal.sync().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_one_other_value_is_named_and_agrees_once_it_is_replaced() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3 KEEP 36500").await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, town VARCHAR(20))").await;
    query(&connection, "INSERT INTO d.n VALUES (1, 'Hamburg') (2, 'Rotterdam') (3, 'Genoa')").await;
    let vgroup = live_vgroups(&connection, "d").await[0];
    let leader = cluster.leader(vgroup).await;
    let (victim, connection) = (leader % 3 + 1, cluster.connect_to(leader).await);
    let with_victim = |status| [1, 2, 3].map(|id| if id == victim { status } else { "ok" });
    assert_eq!(statuses(&connection).await, ["ok"; 3]);

    cluster.kill(victim);
    assert_eq!(statuses(&connection).await, with_victim("unchecked"));
    let dir = cluster.node(victim).data_dir().join(format!("vnode/{vgroup}"));
    rewrite_wal(&dir.join("wal"), "Rotterdam");
    cluster.restart(victim);
    cluster.await_healthy().await;
    assert_eq!(statuses(&connection).await, with_victim("differs"));

    cluster.kill(victim);
    std::fs::remove_dir_all(dir).unwrap();
    cluster.restart(victim);
    cluster.await_healthy().await;
    assert_eq!(statuses(&connection).await, ["ok"; 3]);
}
