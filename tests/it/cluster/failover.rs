//! Requests while nodes are stopped or cut off.

use super::workload::Workload;
use super::{column, live_vgroups, post, rest};
use crate::support::{Cluster, ClusterOptions, number, query, wait_for};

/// A cluster with the table `d.n` in one replicated vgroup, and that vgroup.
async fn one_table() -> (Cluster, u32) {
    let cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3 KEEP 36500").await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    let vgroup = live_vgroups(&connection, "d").await[0];
    (cluster, vgroup)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_answers_http() {
    let (cluster, _) = one_table().await;
    for id in 1..=3 {
        let (node, next) = (cluster.node(id), cluster.node(id % 3 + 1));
        rest(node, &format!("INSERT INTO d.n VALUES ({id}, {id})")).unwrap();
        let counted = rest(next, "SELECT COUNT(*) FROM d.n").unwrap();
        assert!(counted.contains(&format!("[[{id}]]")), "{counted}");
        let written = post(node, "/influxdb/v1/write?db=d", &format!("m{id},host=a v={id}i"));
        assert!(written.starts_with("HTTP/1.1 204"), "{written}");
        let read = rest(next, &format!("SELECT v FROM d.m{id}")).unwrap();
        assert!(read.contains(&format!("[[{id}]]")), "{read}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_acknowledges_nothing_and_reads_nothing_stale() {
    let (mut cluster, vgroup) = one_table().await;
    let old = cluster.leader(vgroup).await;
    rest(cluster.node(old), "INSERT INTO d.n VALUES (1, 1)").unwrap();
    cluster.isolate(old);
    let (minority, majority) = (cluster.node(old), cluster.node(old % 3 + 1));
    std::thread::scope(|scope| {
        for sql in ["INSERT INTO d.n VALUES (2, 2)", "CREATE USER u PASS 'Secret_123'"] {
            scope.spawn(move || rest(minority, sql).expect_err(sql));
        }
        assert!(
            (0..5).any(|_| rest(majority, "INSERT INTO d.n VALUES (1, 10)").is_ok()),
            "the majority takes writes"
        );
        rest(minority, "SELECT v FROM d.n").expect_err("a stale read");
    });

    // It still tells what it knows.
    let connection = cluster.connect_to(old).await;
    let ready = "SELECT id FROM information_schema.ins_dnodes WHERE status = 'ready'";
    wait_for("the others are offline", || async { column::<u32>(&connection, ready).await == [old] }).await;
    wait_for("the cluster is down", || async { number(&connection, "SHOW CLUSTER ALIVE").await == 0 }).await;
    for (sql, rows) in
        [("SHOW MNODES", 3), ("SHOW VNODES", 3), ("SHOW d.VGROUPS", 1), ("SHOW USER DATABASES", 1)]
    {
        assert_eq!(query(&connection, sql).await.len(), rows, "{sql}");
    }

    cluster.heal();
    cluster.await_healthy().await;
    assert_eq!(number(&connection, "SELECT v FROM d.n WHERE ts = 1").await, 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_nodes_writes_alone_and_its_database_is_not_dropped_meanwhile() {
    let mut cluster = Cluster::start_with(ClusterOptions { nodes: 2, ..ClusterOptions::default() }).await;
    let connection = cluster.connect_to(1).await;
    query(&connection, "CREATE DATABASE d VGROUPS 1").await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    if super::hosts(&connection, 2).await != [2] {
        query(&connection, "REDISTRIBUTE VGROUP 2 DNODE 2").await;
    }
    rest(cluster.node(2), "INSERT INTO d.n VALUES (1700000000000, 1)").unwrap();

    cluster.isolate(2);
    // No event shows that a write lease would have ended.
    let lease_end = tokio::time::sleep(std::time::Duration::from_secs(4));
    let refusal = rest(cluster.node(1), "DROP DATABASE d").unwrap_err();
    assert!(refusal.contains("was not dropped"), "{refusal}");
    lease_end.await;
    rest(cluster.node(2), "INSERT INTO d.n VALUES (1700000000001, 2)").unwrap();

    cluster.heal();
    cluster.await_healthy().await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.n").await, 2);
    wait_for("it is dropped", || async { rest(cluster.node(1), "DROP DATABASE d").is_ok() }).await;
}

// Subscription scenarios: 70
#[tokio::test(flavor = "multi_thread")]
async fn clients_leave_a_leader_that_hangs() {
    let mut cluster = Cluster::start().await;
    let workload = Workload::start(&cluster, "VGROUPS 3 REPLICA 3").await;
    let leader = cluster.leader(1).await;
    cluster.pause(leader);
    workload.await_delivery().await;
    cluster.resume(leader);
    cluster.await_healthy().await;
    workload.verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_fails_no_request() {
    // A proxy would accept connections that a stopping node already refuses.
    let mut cluster =
        Cluster::start_with(ClusterOptions { proxies: false, ..ClusterOptions::default() }).await;
    let workload = Workload::start(&cluster, "VGROUPS 3 REPLICA 3").await;
    for id in 1..=3 {
        cluster.terminate(id);
        workload.await_delivery().await;
        cluster.restart(id);
        cluster.await_healthy().await;
    }
    workload.await_delivery().await;
    assert_eq!(workload.failures(), [""; 0]);
    workload.verify(&cluster).await;
}
