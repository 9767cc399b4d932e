//! A damaged replica is rebuilt from its peers.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::{column, force_leader, live_vgroups};
use crate::support::{Cluster, number, query, tidemark, wait_for};

const VICTIM: u32 = 2;
const ROWS: i64 = 15;
/// Each database is named after the file that is damaged in it.
const DATABASES: [&str; 4] = ["in_wal", "in_checkpoint", "in_data", "in_vote"];

/// The files under `dir` with this extension, in order.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut found =
        Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|found| found == extension)));
    found.sort();
    found
}

fn flip_a_bit(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 0x10;
    std::fs::write(path, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_files_are_replaced_from_the_peers() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(VICTIM).await;
    let mut dirs = Vec::new();
    for database in DATABASES {
        // With its whole WAL, a replica could remake the checkpoint by itself.
        let retention = if database == "in_checkpoint" { 0 } else { -1 };
        let options =
            format!("VGROUPS 1 REPLICA 3 KEEP 36500 WAL_SEGMENT_SIZE 4 WAL_RETENTION_PERIOD {retention}");
        query(&connection, &format!("CREATE DATABASE {database} {options}")).await;
        query(&connection, &format!("CREATE TABLE {database}.n (ts TIMESTAMP, v INT, s VARCHAR(1000))"))
            .await;
        let vgroup = live_vgroups(&connection, database).await[0];
        dirs.push(cluster.node(VICTIM).data_dir().join(format!("vnode/{vgroup}")));
    }
    force_leader(&mut cluster, VICTIM, &DATABASES).await;
    for database in DATABASES {
        for n in 1..=ROWS {
            let text = format!("{n:03}").repeat(250);
            query(&connection, &format!("INSERT INTO {database}.n VALUES ({n}, {n}, '{text}')")).await;
        }
    }
    for sql in ["FLUSH DATABASE in_checkpoint", "TRIM DATABASE in_checkpoint WAL", "FLUSH DATABASE in_data"] {
        query(&connection, sql).await;
    }
    cluster.kill(VICTIM);
    flip_a_bit(&files(&dirs[0].join("wal"), "log")[1], 1_000);
    std::fs::write(dirs[1].join("checkpoint.redb"), [7; 100]).unwrap();
    flip_a_bit(&files(&dirs[2].join("data"), "parquet")[0], 10);
    std::fs::write(dirs[3].join("vote"), b"").unwrap();
    cluster.restart(VICTIM);
    cluster.await_healthy().await;

    // Damage in a data file is found when a query reads it. That query may fail, but it never answers wrongly.
    force_leader(&mut cluster, VICTIM, &DATABASES).await;
    wait_for("the data file is read", || async {
        let rows = async { connection.sql("SELECT * FROM in_data.n").await?.rows().await }.await;
        rows.inspect(|rows| assert_eq!(rows.len() as i64, ROWS)).is_ok()
    })
    .await;
    cluster.await_healthy().await;

    force_leader(&mut cluster, VICTIM, &DATABASES).await;
    for database in DATABASES {
        let sql = format!("SELECT SUM(v) FROM {database}.n WHERE LENGTH(s) = 750 AND ts > 0");
        assert_eq!(number(&connection, &sql).await, ROWS * (ROWS + 1) / 2, "{database}");
    }
    cluster.terminate(VICTIM);
    let verified = tidemark().arg("verify").arg(cluster.node(VICTIM).data_dir()).output().unwrap();
    assert!(verified.status.success(), "{}", String::from_utf8_lossy(&verified.stdout));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_mnode_leader_is_rebuilt_instead_of_passing_its_wal_to_a_new_node() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    for n in 0..5 {
        query(&connection, &format!("CREATE USER u{n} PASS 'Secret_123'")).await;
    }
    cluster.await_healthy().await;
    let leader = "SELECT id FROM information_schema.ins_mnodes WHERE `role` = 'leader'";
    let leader = column::<u32>(&connection, leader).await[0];
    let wal = cluster.node(leader).data_dir().join("mnode/wal");
    let segment = files(&wal, "log").remove(0);
    let hash = std::fs::read(&segment).unwrap().windows(4).position(|bytes| bytes == b"$arg").unwrap();
    // In place, because the node is running.
    let file = std::fs::OpenOptions::new().write(true).open(&segment).unwrap();
    file.write_all_at(b"X", hash as u64).unwrap();

    let added = cluster.add_node();
    cluster.await_healthy().await;
    assert_eq!(query(&cluster.connect_to(added).await, "SHOW USERS").await.len(), 6);
    wait_for("the damaged replica is replaced", || async {
        tidemark().args(["wal", "verify"]).arg(&wal).output().unwrap().status.success()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_mnode_that_reads_a_damaged_record_is_rebuilt_while_it_runs() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader(1).await;
    let behind = leader % 3 + 1;
    let victim = behind % 3 + 1;
    cluster.terminate(behind);
    // Damage in the last record would only be discarded.
    for user in ["missed_user", "later_user"] {
        query(&cluster.connect_to(leader).await, &format!("CREATE USER {user} PASS 'Secret_123'")).await;
    }
    let wal = cluster.node(victim).data_dir().join("mnode/wal");
    let is_intact = || tidemark().args(["wal", "verify"]).arg(&wal).output().unwrap().status.success();
    let segment = files(&wal, "log").pop().unwrap();
    let name =
        std::fs::read(&segment).unwrap().windows(11).position(|bytes| bytes == b"missed_user").unwrap();
    std::fs::OpenOptions::new().write(true).open(&segment).unwrap().write_all_at(b"X", name as u64).unwrap();
    assert!(!is_intact());

    // Only the victim can win the election. It then reads the record from its WAL for the node that has missed it.
    cluster.kill(leader);
    // A node that no peer answers starts without waiting for a leader.
    cluster.pause(victim);
    cluster.restart(behind);
    cluster.resume(victim);
    wait_for("the damage is found", || async { cluster.node(victim).log().contains("damaged") }).await;
    cluster.restart(leader);
    wait_for("the damaged replica is replaced", || async { is_intact() }).await;
    cluster.await_healthy().await;
    cluster.node(victim).await_log("the metadata replica is damaged");

    // The rebuilt replica is needed for the majority.
    cluster.terminate(leader);
    query(&cluster.connect_to(victim).await, "DROP USER missed_user").await;
}
