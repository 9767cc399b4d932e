//! Clusters of real processes: the operator's procedures, and faults under load.

mod absent;
mod addresses;
mod blocks;
mod certificates;
mod chaos;
mod check;
mod checker;
mod clocks;
mod commands;
mod consumers;
mod damage;
mod deletes;
mod demo;
mod discard;
mod disk_faults;
mod failover;
mod finalize;
mod forwarding;
mod full_disk;
mod guessed_key;
mod history;
pub(crate) mod http;
mod joining;
mod kafka;
mod links;
mod membership;
mod metrics;
mod placement;
mod policy_expiry;
mod protocols;
mod queries;
mod quiet;
mod recover;
mod repair;
mod replica_changes;
mod sdk;
mod sessions;
mod table_grants;
mod workload;

use client::{Connection, FromValue};

use self::http::{get, post, rest};
use crate::support::{Cluster, Server, query, sql_refusal, wait_for};

/// The first column of a result.
async fn column<T: FromValue>(connection: &Connection, sql: &str) -> Vec<T> {
    query(connection, sql).await.iter().map(|row| row.get(0).unwrap()).collect()
}

/// Repeats a statement until it succeeds. A node can refuse writes for a while after its disk was full.
async fn repeat(connection: &Connection, sql: &str) {
    wait_for(sql, || async { sql_refusal(connection, sql).await.is_none() }).await;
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

/// Creates the database `d` with three vgroups and the super table `d.m`. Each of three nodes then leads one vgroup.
async fn balanced_database(cluster: &mut Cluster, options: &str) {
    let connection = cluster.connect_to(1).await;
    query(&connection, &format!("CREATE DATABASE d VGROUPS 3 REPLICA 3 {options}")).await;
    query(&connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    balance_leaders(cluster).await;
}

async fn balance_leaders(cluster: &mut Cluster) {
    cluster.await_healthy().await;
    query(&cluster.connect_to(1).await, "BALANCE VGROUP LEADER DATABASE d").await;
    cluster.await_healthy().await;
}

/// The child tables of `d.m`. With so many, every vgroup has some.
const CHILDREN: i64 = 24;

/// A statement that writes one row into each child table of `d.m`.
fn insert_into_all(time: &str) -> String {
    let clause = |g| format!(" d.c{g} USING d.m TAGS ({g}) (ts, v) VALUES ({time}, {g})");
    format!("INSERT INTO{}", String::from_iter((0..CHILDREN).map(clause)))
}

/// Asserts that CHECK DATABASE reaches all three replicas of each vgroup, and that they agree.
async fn assert_replicas_agree(connection: &Connection, database: &str) {
    let report = query(connection, &format!("CHECK DATABASE {database}")).await;
    let statuses = Vec::from_iter(report.iter().map(|row| row.by_name::<String>("status").unwrap()));
    assert_eq!(statuses, vec!["ok"; 3 * live_vgroups(connection, database).await.len()], "{report:?}");
}

/// The value of one series of a node's `/metrics`.
fn metric(node: &Server, series: &str) -> Option<f64> {
    let response = get(node, "/metrics");
    response.lines().find_map(|line| line.strip_prefix(&format!("tidemark_{series} "))?.parse().ok())
}
