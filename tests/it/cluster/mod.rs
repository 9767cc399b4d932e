//! Clusters of real processes: the operator's procedures, and faults under load.

mod chaos;
mod checker;
mod commands;
mod consumers;
mod damage;
mod demo;
mod failover;
mod forwarding;
mod full_disk;
mod history;
mod joining;
mod membership;
mod metrics;
mod placement;
mod queries;
mod sdk;
mod workload;

use std::io::{Read as _, Write as _};

use client::{Connection, FromValue};

use crate::support::{Cluster, PATIENCE, Server, query, wait_for};

/// The first column of a result.
async fn column<T: FromValue>(connection: &Connection, sql: &str) -> Vec<T> {
    query(connection, sql).await.iter().map(|row| row.get(0).unwrap()).collect()
}

/// The vgroups of a database that take writes.
async fn live_vgroups(connection: &Connection, database: &str) -> Vec<u32> {
    let filter = format!("db_name = '{database}' AND `state` <> 'retired'");
    column(
        connection,
        &format!("SELECT vgroup_id FROM information_schema.ins_vgroups WHERE {filter} ORDER BY 1"),
    )
    .await
}

/// The dnodes that hold a vgroup, in order.
async fn hosts(connection: &Connection, vgroup: u32) -> Vec<u32> {
    let sql =
        format!("SELECT dnode_id FROM information_schema.ins_vnodes WHERE vgroup_id = {vgroup} ORDER BY 1");
    column(connection, &sql).await
}

/// Waits until no move or split is in progress and the cluster is healthy.
async fn await_settled(cluster: &mut Cluster) {
    cluster.await_healthy().await;
    let busy =
        "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE `state` IN ('moving', 'splitting')";
    for id in cluster.up() {
        let connection = cluster.connect_to(id).await;
        wait_for("moves and splits end", || async { query(&connection, busy).await.is_empty() }).await;
    }
    cluster.await_healthy().await;
}

/// Makes `chosen` the leader of all live vgroups of `databases` in a cluster of three. One other node misses a record,
/// and then the third stops, so only `chosen` can win an election.
async fn force_leader(cluster: &mut Cluster, chosen: u32, databases: &[&str]) {
    let others = Vec::from_iter(cluster.up().into_iter().filter(|&id| id != chosen));
    let [behind, stopped] = others[..] else { panic!("the other nodes are {others:?}") };
    cluster.terminate(behind);
    let connection = cluster.connect_to(chosen).await;
    let mut vgroups = Vec::new();
    for database in databases {
        query(&connection, &format!("CREATE STABLE {database}.marker (ts TIMESTAMP, v INT) TAGS (g INT)"))
            .await;
        query(&connection, &format!("DROP STABLE {database}.marker")).await;
        vgroups.extend(live_vgroups(&connection, database).await);
    }
    cluster.kill(stopped);
    cluster.restart(behind);
    for vgroup in vgroups {
        assert_eq!(cluster.leader(vgroup).await, chosen, "the leader of vgroup {vgroup}");
    }
    cluster.restart(stopped);
    cluster.await_healthy().await;
}

/// The response to a POST by root. Unlike the SDK, this talks to exactly one node.
fn post(node: &Server, path: &str, body: &str) -> String {
    let mut stream = std::net::TcpStream::connect(node.http_address()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let headers = "Host: 127.0.0.1\r\nAuthorization: Basic cm9vdDp0YW9zZGF0YQ==\r\nConnection: close";
    write!(stream, "POST {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// The response to a statement over HTTP. `Err` if the statement failed.
fn rest(node: &Server, sql: &str) -> Result<String, String> {
    let response = post(node, "/rest/sql", sql);
    if response.contains(r#"{"code":0,"#) { Ok(response) } else { Err(response) }
}

/// The value of one series of a node's `/metrics`.
fn metric(node: &Server, series: &str) -> Option<f64> {
    let mut stream = std::net::TcpStream::connect(node.http_address()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.lines().find_map(|line| line.strip_prefix(&format!("tidemark_{series} "))?.parse().ok())
}
