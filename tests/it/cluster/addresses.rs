//! Nodes that restart at each other's addresses.

use super::{column, rest};
use crate::support::{Cluster, ClusterOptions, SECRET, Server, query, wait_for};

/// Waits until every node that is up writes, and lists the `expected` endpoints.
async fn await_service(cluster: &Cluster, expected: &str) {
    let endpoints = "SELECT endpoint FROM information_schema.ins_dnodes";
    for id in cluster.up() {
        let insert = "INSERT INTO d.n VALUES (now, 1)";
        wait_for("the node writes", || async { rest(cluster.node(id), insert).is_ok() }).await;
        let connection = cluster.connect_to(id).await;
        wait_for(expected, || async { column::<String>(&connection, endpoints).await.join(",") == expected })
            .await;
    }
}

async fn with_a_table(nodes: u32, options: &str) -> Cluster {
    let cluster = Cluster::start_with(ClusterOptions { nodes, ..ClusterOptions::default() }).await;
    let connection = cluster.connect().await;
    query(&connection, &format!("CREATE DATABASE d {options}")).await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_rotate_and_one_takes_the_address_of_a_dead_one() {
    let mut cluster = with_a_table(3, "VGROUPS 1 REPLICA 3").await;
    cluster.terminate(1);
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    cluster.swap_addresses(1, 2);
    cluster.swap_addresses(2, 3);
    cluster.try_restart_joining(1, "", Some(SECRET)).unwrap();
    let statuses = "SELECT status FROM information_schema.ins_dnodes";
    assert_eq!(
        column::<String>(&cluster.connect_to(1).await, statuses).await,
        ["starting", "offline", "offline"]
    );
    [2, 3].into_iter().for_each(|id| cluster.try_restart_joining(id, "", Some(SECRET)).unwrap());
    await_service(&cluster, &cluster.endpoints()).await;

    // A copy of a running node gets no address, not even a free one.
    cluster.kill(3);
    let mut copy = Server::start();
    copy.kill();
    std::fs::copy(cluster.node(2).data_dir().join("NODE"), copy.data_dir().join("NODE")).unwrap();
    copy.reconfigure(&["--advertise", &cluster.endpoint(3), "--join", &cluster.endpoint(1)], Some(SECRET));
    let error = copy.try_start_again().expect_err("the copy is refused");
    assert!(error.contains("dnode 2 is already running"), "{error}");

    cluster.kill(2);
    cluster.swap_addresses(2, 3);
    cluster.restart(2);
    await_service(&cluster, &format!("{},{},unknown for dnode 3", cluster.endpoint(1), cluster.endpoint(2)))
        .await;
    cluster.restart(3);
    await_service(&cluster, &cluster.endpoints()).await;
    cluster.await_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_swap_without_a_third_to_ask() {
    let mut cluster = with_a_table(2, "VGROUPS 2").await;
    [1, 2].into_iter().for_each(|id| cluster.terminate(id));
    cluster.swap_addresses(1, 2);
    [1, 2].into_iter().for_each(|id| cluster.try_restart_joining(id, "", Some(SECRET)).unwrap());
    await_service(&cluster, &cluster.endpoints()).await;
    cluster.await_healthy().await;
}
