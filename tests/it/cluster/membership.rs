//! Adding and dropping dnodes and mnodes.

use client::Code;

use super::workload::Workload;
use super::{await_settled, column, hosts, live_vgroups, rest};
use crate::support::{Cluster, ReservedPort, number, query, sql_refusal, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn mnodes_are_created_and_dropped() {
    let mut cluster = Cluster::start().await;
    let fourth = cluster.add_node();
    let connection = cluster.connect_to(fourth).await;
    for (sql, code) in [
        ("CREATE MNODE ON DNODE 2", Code::MnodeExists),
        ("CREATE MNODE ON DNODE 9", Code::DnodeNotExist),
        ("DROP MNODE ON DNODE 4", Code::MnodeNotExist),
        ("DROP DNODE 9", Code::DnodeNotExist),
    ] {
        assert_eq!(sql_refusal(&connection, sql).await, Some(code), "{sql}");
    }
    let leader = cluster.leader(1).await;
    let dropped = rest(cluster.node(fourth), &format!("DROP MNODE ON DNODE {leader}")).unwrap();
    assert!(dropped.contains("2 of 3 mnodes"), "{dropped}");
    let has_warned = |id| cluster.node(id).log().contains("fewer than three mnodes");
    wait_for("the next leader warns", || async { (1..=3).any(has_warned) }).await;
    query(&connection, "CREATE MNODE ON DNODE 4").await;
    let mnodes = Vec::from_iter((1..=4).filter(|&id| id != leader));
    assert_eq!(column::<u32>(&connection, "SHOW MNODES").await, mnodes);

    // The new mnode is needed for the majority.
    cluster.kill(leader);
    cluster.kill(mnodes[0]);
    cluster.leader(1).await;
    query(&connection, "CREATE USER u PASS 'Secret_123'").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_created_dnode_is_offline_until_it_joins() {
    let cluster = Cluster::start().await;
    let connection = cluster.connect_to(2).await;
    let port = ReservedPort::new();
    query(&connection, &format!("CREATE DNODE '{}'", port.address)).await;
    let statuses = "SELECT status FROM information_schema.ins_dnodes";
    assert_eq!(column::<String>(&connection, statuses).await, ["ready", "ready", "ready", "offline"]);
    query(&connection, "CREATE DATABASE d VGROUPS 4").await;
    assert!(query(&connection, "SHOW VNODES ON DNODE 4").await.is_empty());
    assert_eq!(sql_refusal(&connection, "SHOW VNODES ON DNODE 99").await, Some(Code::DnodeNotExist));
    query(&connection, &format!("DROP DNODE '{}' FORCE", port.address)).await;
    assert_eq!(column::<u32>(&connection, "SHOW DNODES").await, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_dnode_drains_the_node_first() {
    let mut cluster = Cluster::start().await;
    let workload = Workload::start(&cluster, "VGROUPS 2 REPLICA 3").await;
    let connection = cluster.connect_to(2).await;
    query(&connection, "CREATE DATABASE lone VGROUPS 3").await;
    query(&connection, "CREATE STABLE lone.s (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    let rows =
        String::from_iter((0..30).map(|n| format!(" lone.c{n} USING lone.s TAGS (0) VALUES (now, 1)")));
    query(&connection, &format!("INSERT INTO{rows}")).await;
    assert_eq!(sql_refusal(&connection, "DROP DNODE 1").await, Some(Code::NotEnoughDnodes));

    cluster.add_node();
    cluster.await_healthy().await;
    query(&connection, "DROP DNODE 1").await;
    assert_eq!(column::<u32>(&connection, "SHOW DNODES").await, [2, 3, 4]);
    cluster.kill(1);
    await_settled(&mut cluster).await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM lone.s").await, 30);
    workload.verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_dnode_force_replaces_a_dead_node() {
    let mut cluster = Cluster::start().await;
    let workload = Workload::start(&cluster, "VGROUPS 2 REPLICA 3").await;
    cluster.kill(1);
    let connection = cluster.connect_to(2).await;
    let offline = "SELECT id FROM information_schema.ins_dnodes WHERE status = 'offline'";
    wait_for("dnode 1 is offline", || async { column::<u32>(&connection, offline).await == [1] }).await;
    wait_for("the cluster is partly up", || async { number(&connection, "SHOW CLUSTER ALIVE").await == 2 })
        .await;
    cluster.add_node();
    let ready = "SELECT COUNT(*) FROM information_schema.ins_dnodes WHERE status = 'ready'";
    wait_for("dnode 4 is online", || async { number(&connection, ready).await == 3 }).await;
    assert_eq!(sql_refusal(&connection, "DROP DNODE 1").await, Some(Code::DnodeOffline));
    query(&connection, "DROP DNODE 1 FORCE").await;
    await_settled(&mut cluster).await;
    assert_eq!(column::<u32>(&connection, "SHOW MNODES").await, [2, 3, 4]);
    for vgroup in live_vgroups(&connection, "d").await {
        assert_eq!(hosts(&connection, vgroup).await, [2, 3, 4]);
    }

    // The replacement counts towards the majority.
    cluster.kill(2);
    workload.verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_unsafe_gives_up_the_last_replica() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    query(&connection, "CREATE DATABASE d VGROUPS 3").await;
    query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    let rows =
        String::from_iter((0..30).map(|n| format!(" d.c{n} USING d.s TAGS (0) VALUES (1700000000000, 1)")));
    query(&connection, &format!("INSERT INTO{rows}")).await;
    let lost =
        number(&connection, "SELECT `tables` FROM information_schema.ins_vgroups WHERE v1_dnode = 3").await;
    cluster.kill(3);
    wait_for("the database is partly down", || async { number(&connection, "SHOW d.ALIVE").await == 2 })
        .await;
    cluster.leader(1).await;

    assert!(sql_refusal(&connection, "DROP DNODE 3 FORCE").await.is_some());
    query(&connection, "DROP DNODE 3 UNSAFE").await;
    await_settled(&mut cluster).await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.s").await, 30 - lost);
    query(&connection, &format!("INSERT INTO{rows}")).await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.s").await, 30);
}
