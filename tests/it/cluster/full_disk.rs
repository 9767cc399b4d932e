//! Writes, splits and moves that run out of disk space, and go on once there is space again.

use client::Connection;

use super::{hosts, live_vgroups};
use crate::support::{Cluster, ClusterOptions, Server, SmallDisk, connect, number, query, wait_for};

const ROWS: i64 = 200;
/// Leaves room for the records of the statement, but not for a data file or a checkpoint.
const FILE_BYTES_MAX: u64 = 16 << 10;

/// Writes rows that do not compress to vgroup 2, in WAL segments that stay below the limit.
async fn fill(connection: &Connection) {
    query(connection, "CREATE DATABASE d VGROUPS 1 KEEP 36500 WAL_SEGMENT_SIZE 4").await;
    query(connection, "CREATE STABLE d.s (ts TIMESTAMP, v VARCHAR(1000)) TAGS (g INT)").await;
    let mut state = 1_u64;
    let mut word = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        format!("{:08x}", state >> 32)
    };
    let rows = (0..ROWS).map(|n| {
        let text = String::from_iter((0..100).map(|_| word()));
        format!("d.c{} USING d.s TAGS (0) VALUES ({n}, '{text}') ", n % 8)
    });
    query(connection, &format!("INSERT INTO {}", String::from_iter(rows))).await;
    // Starts a new segment.
    query(connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
}

/// Waits until SHOW TRANSACTIONS has a cause that contains `pattern`.
async fn await_cause(connection: &Connection, pattern: &str) {
    let sql = format!(
        "SELECT COUNT(*) FROM performance_schema.perf_trans WHERE last_action_info LIKE '%{pattern}%'"
    );
    wait_for("the cause is shown", || async { number(connection, &sql).await > 0 }).await;
}

async fn assert_serves(connection: &Connection) {
    query(connection, &format!("INSERT INTO d.c0 VALUES ({ROWS}, 'new')")).await;
    assert_eq!(number(connection, "SELECT SUM(LENGTH(v)) FROM d.s").await, ROWS * 800 + 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_finishes_once_there_is_space() {
    let server = Server::start();
    let connection = connect(&server).await;
    fill(&connection).await;
    server.limit_file_bytes_now(Some(FILE_BYTES_MAX));
    let free_space = async {
        wait_for("the split fails", || async { server.log().contains("vnode failed to apply") }).await;
        await_cause(&connection, "vgroup 3 on dnode 1: %failed").await;
        server.limit_file_bytes_now(None);
    };
    // The statement may report the full disk. The split continues either way.
    let _ = tokio::join!(connection.sql("SPLIT VGROUP 2"), free_space);
    wait_for("the split finishes", || async { live_vgroups(&connection, "d").await == [3, 4] }).await;
    assert_serves(&connection).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_exported_once_there_is_space() {
    let cluster = Cluster::start_with(ClusterOptions { nodes: 2, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    fill(&connection).await;
    let from = hosts(&connection, 2).await[0];
    let to = 3 - from;
    cluster.node(from).limit_file_bytes_now(Some(FILE_BYTES_MAX));
    let free_space = async {
        wait_for("the export fails", || async { cluster.node(to).log().contains("File too large") }).await;
        await_cause(&connection, "File too large").await;
        cluster.set_disk_full(from, false);
    };
    let redistribute = format!("REDISTRIBUTE VGROUP 2 DNODE {to}");
    tokio::join!(query(&connection, &redistribute), free_space);
    assert_eq!(hosts(&connection, 2).await, [to]);
    assert_serves(&connection).await;
    let scratch = cluster.node(from).data_dir().join("tmp");
    wait_for("the exports are removed", || async { std::fs::read_dir(&scratch).unwrap().count() == 0 }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_replicas_elect_a_leader_answer_queries_and_make_room() {
    let mut cluster = Cluster::start().await;
    let mut disks = Vec::new();
    for id in 1..=3 {
        cluster.terminate(id);
        disks.push(SmallDisk::mount(cluster.node(id)));
        cluster.restart(id);
    }
    cluster.await_healthy().await;
    let rows = SmallDisk::fill(&cluster.connect().await, 3).await;

    let leader = cluster.leader(2).await;
    cluster.kill(leader);
    assert_eq!(number(&cluster.connect().await, "SELECT COUNT(*) FROM d.n").await, rows);
    cluster.restart(leader);
    cluster.await_healthy().await;

    let connection = cluster.connect().await;
    query(&connection, "ALTER DATABASE d WAL_RETENTION_PERIOD 1").await;
    let insert = "INSERT INTO d.n VALUES (20000, 0, '')";
    wait_for("writes resume", || async { connection.sql(insert).await.is_ok() }).await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.n").await, rows + 1);
}
