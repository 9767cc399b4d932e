//! Backs up and restores a history that is four times a node's disk, while one request in fifty fails.

use std::fs;
use std::process::{Command, Stdio};

use client::Connection;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::backups::insist;
use super::proxy::Fault;
use super::rows::{DAY_MS, START_MS};
use super::site::{total, vgroup};
use super::store::Store;
use crate::streams::sorted_rows;
use crate::support::{Cluster, ClusterOptions, Server, SmallDisk, connect, query, tidemark, wait_for};

const DISK_BYTES: u64 = 32 << 20;
const DAYS: i64 = 64;
/// A day has two flushes of these, which make a file of over 2 MiB.
const ROWS: i64 = 270;
const PAD_BYTES: usize = 4_000;
const ALL_ROWS: &str = "SELECT ts, MD5(pad) FROM d.t";

/// Writes and moves one day at a time. The followers restart in turn, so each replica names its files differently.
async fn fill(cluster: &mut Cluster, leader: u32) {
    let db = cluster.connect_to(leader).await;
    query(&db, "CREATE TABLE d.t (ts TIMESTAMP, pad VARCHAR(8000))").await;
    let mut random = StdRng::seed_from_u64(1);
    for half in 0..2 * DAYS {
        for part in 0..3 {
            let row = |row: i64| {
                let mut pad = [0_u8; PAD_BYTES];
                random.fill_bytes(&mut pad);
                format!("({},'{}')", START_MS + half * DAY_MS / 2 + part * ROWS + row, hex::encode(pad))
            };
            insist(&db, &format!("INSERT INTO d.t VALUES {}", String::from_iter((0..ROWS / 3).map(row))))
                .await;
            if part == 0 && [0, 2, 4].contains(&half) {
                let follower = (leader + u32::from(half == 2)) % 3 + 1;
                cluster.terminate(follower);
                cluster.restart(follower);
                cluster.await_healthy().await;
            }
        }
        insist(&db, if half % 2 == 0 { "FLUSH DATABASE d" } else { "SSMIGRATE DATABASE d" }).await;
    }
}

fn succeed(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

async fn history_bytes(db: &Connection, replicas: u64) -> u64 {
    total(db, "remote_bytes").await.cast_unsigned() / replicas
}

pub async fn four_times_the_disk_is_backed_up_and_restored_through_faults(store: Store) {
    let Store::Bucket { proxy, prefix, .. } = &store else { panic!("it needs a bucket") };
    proxy.set(Fault::Flaky);
    let variables = store.variables(&[("TIDEMARK_TIERING_CACHE_BYTES", "0")]);
    let options =
        ClusterOptions { variables: variables.clone(), proxies: false, ..ClusterOptions::default() };
    let mut cluster = Cluster::start_with(options).await;
    let mut disks = Vec::new();
    for node in 1..=3 {
        cluster.terminate(node);
        disks.push(SmallDisk::mount(cluster.node(node)));
        cluster.restart(node);
        cluster.await_healthy().await;
    }
    let db = cluster.connect().await;
    let wal = "WAL_RETENTION_PERIOD 0 WAL_SEGMENT_SIZE 1024";
    query(
        &db,
        &format!("CREATE DATABASE d VGROUPS 1 REPLICA 3 DURATION 1d KEEP 36500 SS_KEEPLOCAL 1d {wal}"),
    )
    .await;
    let vgroup = vgroup(&db).await as u32;
    let leader = cluster.leader(vgroup).await;
    fill(&mut cluster, leader).await;
    let (expected, history) = (sorted_rows(&db, ALL_ROWS).await, history_bytes(&db, 3).await);
    assert_eq!(expected.len() as i64, 2 * DAYS * ROWS);
    assert!(history >= 4 * DISK_BYTES, "{history}");

    // The first backup is killed half way.
    let (destination, other) = (format!("s3://cold/backups/{prefix}"), leader % 3 + 1);
    let command = |name: &str| {
        let mut command = tidemark();
        command.args([name, &destination]).envs(variables.clone());
        command
    };
    let address = cluster.node(other).address().to_owned();
    let backup = || {
        let mut backup = command("backup");
        backup.args(["-h", &address, "--keep", "1"]);
        backup
    };
    proxy.set(Fault::Flaky);
    let mut killed = backup().stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_for("half is downloaded", || async { proxy.counts().downloaded_bytes > history / 2 }).await;
    killed.kill().unwrap();
    assert!(!killed.wait().unwrap().success(), "the backup has ended before the kill");

    // The second runs without the former leader, and the third with it.
    cluster.kill(leader);
    cluster.leader(1).await;
    cluster.leader(vgroup).await;
    succeed(&mut backup());
    cluster.restart(leader);
    cluster.await_healthy().await;
    succeed(&mut backup());
    let counts = proxy.counts();
    eprintln!("downloaded {} of {history} bytes in {} requests", counts.downloaded_bytes, counts.requests);
    assert!(counts.downloaded_bytes * 10 < history * 13, "{counts:?} of {history}");
    drop((cluster, disks));

    let mut copy = Server::start();
    copy.kill();
    fs::remove_dir_all(copy.data_dir()).unwrap();
    fs::create_dir(copy.data_dir()).unwrap();
    let _disk = SmallDisk::mount(&copy);
    succeed(command("restore").arg("--to-cold-store").arg("--data-dir").arg(copy.data_dir()));
    copy.set_variables(variables.clone());
    copy.start_again();
    let db = connect(&copy).await;
    assert!(sorted_rows(&db, ALL_ROWS).await == expected);
    assert_eq!(history_bytes(&db, 1).await, history);
}
