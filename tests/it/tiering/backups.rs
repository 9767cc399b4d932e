//! Backups of a cluster whose replicas have different remote files.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use client::Connection;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::rows::{DAY_MS, START_MS};
use super::site::{total, vgroup};
use super::store::Store;
use crate::streams::sorted_rows;
use crate::support::{Cluster, ClusterOptions, Server, connect, query, sql_refusal, tidemark, wait_for};

const DAYS: i64 = 4;
const ALL_ROWS: &str = "SELECT ts, pad FROM d.t";

/// Each day has a file.
async fn start(store: &Store) -> Cluster {
    let variables = store.variables(&[]);
    let mut cluster =
        Cluster::start_with(ClusterOptions { variables, proxies: false, ..ClusterOptions::default() }).await;
    let db = cluster.connect_to(1).await;
    query(&db, "CREATE DATABASE d VGROUPS 1 REPLICA 3 DURATION 1d KEEP 36500 SS_KEEPLOCAL 1d").await;
    query(&db, "CREATE TABLE d.t (ts TIMESTAMP, pad VARCHAR(1000))").await;
    let mut random = StdRng::seed_from_u64(1);
    // A replica flushes when it stops, so each one counts other generations.
    for (round, node) in [(0, 2), (1, 3), (2, 2)] {
        for day in 0..DAYS {
            let row = |row: i64| {
                let mut pad = [0_u8; 500];
                random.fill_bytes(&mut pad);
                format!("({},'{}')", START_MS + day * DAY_MS + round * 100 + row, hex::encode(pad))
            };
            insist(&db, &format!("INSERT INTO d.t VALUES {}", String::from_iter((0..60).map(row)))).await;
        }
        cluster.terminate(node);
        cluster.restart(node);
        cluster.await_healthy().await;
    }
    query(&db, "SSMIGRATE DATABASE d").await;
    assert_eq!(total(&db, "remote_files").await, 3 * DAYS);
    cluster
}

pub async fn insist(db: &Connection, sql: &str) {
    wait_for("the statement succeeds", || async { sql_refusal(db, sql).await.is_none() }).await;
}

/// Kills the leader of the vgroup, and starts it again once another node leads.
async fn fail_over(cluster: &mut Cluster) {
    let vgroup = vgroup(&cluster.connect().await).await as u32;
    let leader = cluster.leader(vgroup).await;
    cluster.kill(leader);
    cluster.leader(1).await;
    cluster.leader(vgroup).await;
    cluster.restart(leader);
    cluster.await_healthy().await;
}

/// Returns the files of the vgroups in the new backup.
fn back_up(node: &Server, destination: &Path) -> BTreeSet<String> {
    let output = node.run("backup", &[destination.to_str().unwrap(), "--keep", "1"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let manifest = fs::read_dir(destination.join("manifests")).unwrap().next().unwrap().unwrap().path();
    let manifest = fs::read_to_string(manifest).unwrap();
    manifest.split('"').filter(|text| text.contains(".parquet-")).map(str::to_owned).collect()
}

async fn assert_restores(cluster: Cluster, destination: &Path) {
    let expected = sorted_rows(&cluster.connect().await, ALL_ROWS).await;
    drop(cluster);
    let mut server = Server::start();
    server.kill();
    let data = server.data_dir();
    fs::remove_dir_all(&data).unwrap();
    let restored = tidemark().arg("restore").arg(destination).arg("--data-dir").arg(&data).output().unwrap();
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    server.start_again();
    assert!(sorted_rows(&connect(&server).await, ALL_ROWS).await == expected);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: three nodes"]
async fn extended_a_backup_has_the_same_replica_after_a_failover_and_all_acknowledged_rows() {
    let (store, destination) = (Store::directory(), tempfile::TempDir::new().unwrap());
    let mut cluster = start(&store).await;
    let first = back_up(cluster.node(1), destination.path());
    assert_eq!(first.len() as i64, DAYS);
    for node in [2, 3] {
        fail_over(&mut cluster).await;
        let db = cluster.connect_to(node).await;
        insist(&db, &format!("INSERT INTO d.t VALUES (now, 'through {node}')")).await;
        let downloaded = total(&db, "downloaded_bytes").await;
        assert!(back_up(cluster.node(node), destination.path()).is_superset(&first));
        assert_eq!(total(&db, "downloaded_bytes").await, downloaded);
    }
    assert_restores(cluster, destination.path()).await;
}
