//! PostgreSQL transaction blocks whose node, or whose vgroup's node, fails.

use client::Connection;
use tokio_postgres::error::SqlState;

use super::column;
use crate::support::{Cluster, ClusterOptions, connect_postgres, number, run, wait_for};

const TABLES: i64 = 12;

/// Has one row in each child of `d.s`.
async fn start(replicas: u8) -> (Cluster, Connection) {
    let args = vec!["--postgres".to_owned(), "127.0.0.1:0".to_owned()];
    let cluster = Cluster::start_with(ClusterOptions { args, ..ClusterOptions::default() }).await;
    let connection = cluster.connect_to(1).await;
    let rows = String::from_iter(
        (0..TABLES).map(|n| format!(" d.c{n} USING d.s TAGS ({n}) VALUES ('2024-01-01', 1)")),
    );
    let database = format!("CREATE DATABASE d VGROUPS 3 KEEP 36500 REPLICA {replicas}");
    run(
        &connection,
        &[&database, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (k INT)", &format!("INSERT INTO{rows}")],
    )
    .await;
    (cluster, connection)
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_fails_if_a_vgroup_has_crashed_since_the_block_wrote_to_it() {
    let (mut cluster, connection) = start(1).await;
    let client = connect_postgres(cluster.node(1)).await;
    let inserts =
        String::from_iter((0..TABLES).map(|n| format!("; INSERT INTO c{n} VALUES ('2024-01-02', 2)")));
    let load = format!("BEGIN; DELETE FROM s{inserts}");
    client.batch_execute(&load).await.unwrap();
    cluster.kill(2);
    cluster.restart(2);
    cluster.await_healthy().await;
    let error = client.batch_execute("COMMIT").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN), "{error:?}");
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.s WHERE v = 1").await, TABLES);

    client.batch_execute(&format!("{load}; COMMIT")).await.unwrap();
    assert_eq!(column::<i32>(&connection, "SELECT v FROM d.s").await, [2; 12]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_rolls_back_the_block_of_one_that_hangs() {
    let (mut cluster, connection) = start(3).await;
    let client = connect_postgres(cluster.node(2)).await;
    client.batch_execute("BEGIN; DELETE FROM s").await.unwrap();
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.s").await, 0);
    cluster.pause(2);
    wait_for("the rollback", || async {
        (1..=3).any(|id| cluster.node(id).log().contains("were restored from a copy"))
    })
    .await;
    cluster.resume(2);
    cluster.await_healthy().await;
    let error = client.batch_execute("COMMIT").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE), "{error:?}");
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.s").await, TABLES);
    assert_eq!(column::<String>(&connection, "SHOW d.TABLES LIKE '%saved%'").await, [""; 0]);
}
