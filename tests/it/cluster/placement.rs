//! Moving, balancing and splitting vgroups.

use std::collections::BTreeSet;

use client::{Code, Value};

use super::workload::Workload;
use super::{await_settled, column, force_leader, hosts, live_vgroups};
use crate::support::{Cluster, connect, number, query, sql_refusal, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_move_keeps_the_backlog_and_its_order() {
    let mut cluster = Cluster::start().await;
    let workload = Workload::start(&cluster, "VGROUPS 1").await;
    let connection = cluster.connect().await;
    let vgroup = live_vgroups(&connection, "d").await[0];
    workload.hold_consumers(true);
    workload.await_writes().await;
    query(&connection, "FLUSH DATABASE d").await;

    let from = hosts(&connection, vgroup).await[0];
    let to = from % 3 + 1;
    for (dnodes, code) in [("DNODE 9", Code::DnodeNotExist), ("DNODE 1 DNODE 2", Code::InvalidPlacement)] {
        let sql = format!("REDISTRIBUTE VGROUP {vgroup} {dnodes}");
        assert_eq!(sql_refusal(&connection, &sql).await, Some(code), "{sql}");
    }
    assert_eq!(sql_refusal(&connection, "REDISTRIBUTE VGROUP 99 DNODE 1").await, Some(Code::VgroupNotExist));
    query(&connection, &format!("REDISTRIBUTE VGROUP {vgroup} DNODE {to}")).await;
    assert_eq!(hosts(&connection, vgroup).await, [to]);
    let old = cluster.node(from).data_dir().join(format!("vnode/{vgroup}"));
    wait_for("the old replica is deleted", || async { !old.exists() }).await;
    workload.await_writes().await;
    assert_eq!(workload.failures(), [""; 0]);
    cluster.kill(from);
    workload.verify(&cluster).await;
}

// Subscription scenarios: 71
#[tokio::test(flavor = "multi_thread")]
async fn a_split_keeps_the_backlog_and_its_order() {
    let mut cluster = Cluster::start().await;
    let workload = Workload::start(&cluster, "VGROUPS 1 REPLICA 3").await;
    let connection = cluster.connect().await;
    let parent = live_vgroups(&connection, "d").await[0];
    workload.hold_consumers(true);
    workload.await_writes().await;
    query(&connection, "FLUSH DATABASE d").await;

    // The backlog spans three generations.
    query(&connection, &format!("SPLIT VGROUP {parent}")).await;
    workload.await_writes().await;
    let child = live_vgroups(&connection, "d").await[0];
    query(&connection, &format!("SPLIT VGROUP {child}")).await;
    workload.await_writes().await;
    assert_eq!(live_vgroups(&connection, "d").await.len(), 3);
    let retired = "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE `state` = 'retired' ORDER BY 1";
    assert_eq!(column::<u32>(&connection, retired).await, [parent, child]);
    assert_eq!(number(&connection, "SELECT SUM(`tables`) FROM information_schema.ins_vgroups").await, 16);
    assert!(sql_refusal(&connection, &format!("SPLIT VGROUP {parent}")).await.is_some());
    assert_eq!(workload.failures(), [""; 0]);

    let leader = cluster.leader(parent).await;
    cluster.kill(leader);
    workload.verify(&cluster).await;
}

/// The requests that create and fork replicas do not carry WAL_UNREAD_PERIOD.
#[tokio::test(flavor = "multi_thread")]
async fn created_and_forked_replicas_keep_unread_records() {
    let cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    for sql in [
        "CREATE DATABASE d VGROUPS 1 REPLICA 3",
        "CREATE TABLE d.t (ts TIMESTAMP, v INT)",
        "CREATE STREAM s TRIGGER AT_ONCE INTO d.r AS SELECT _wstart AS day_start, count(*) AS n FROM d.t INTERVAL(1d)",
        "PAUSE STREAM s",
    ] {
        query(&connection, sql).await;
    }
    // The column has the earliest expiry, which is in an hour if the option is off in one vgroup.
    let kept = "SELECT COUNT(*) FROM information_schema.ins_streams WHERE unread_expires > now + 6d";
    for splits in [false, true] {
        if splits {
            let parent = live_vgroups(&connection, "d").await[0];
            query(&connection, &format!("SPLIT VGROUP {parent}")).await;
        }
        query(&connection, "INSERT INTO d.t VALUES (now, 1)").await;
        query(&connection, "FLUSH DATABASE d").await;
        for node in cluster.up() {
            let asked = cluster.connect_to(node).await;
            wait_for("the expiry is in a week", || async { number(&asked, kept).await == 1 }).await;
        }
    }
}

/// Nor do they carry the KEEP of tables.
#[tokio::test(flavor = "multi_thread")]
async fn forked_replicas_hide_rows_by_the_keep_of_each_table() {
    let cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    for sql in [
        "CREATE DATABASE d VGROUPS 1 REPLICA 3",
        "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (k INT)",
        "CREATE TABLE d.a USING d.s TAGS (1)",
        "CREATE TABLE d.b USING d.s TAGS (2) KEEP 365d",
        "INSERT INTO d.a VALUES (now - 2d, 1) (now, 2) d.b VALUES (now - 2d, 3)",
        "ALTER STABLE d.s KEEP 1d",
    ] {
        query(&connection, sql).await;
    }
    let parent = live_vgroups(&connection, "d").await[0];
    query(&connection, &format!("SPLIT VGROUP {parent}")).await;
    assert_eq!(column::<i64>(&connection, "SELECT v FROM d.s ORDER BY v").await, [2, 3]);
}

/// A split needs no cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_writer_opened_before_a_split_keeps_its_order() {
    let server = crate::support::Server::start();
    let connection = connect(&server).await;
    query(&connection, "CREATE DATABASE d VGROUPS 2 KEEP 36500").await;
    query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    let writer = connection.writer("d", "s").await.unwrap();
    let vgroup = live_vgroups(&connection, "d").await[0];
    // Each round adds a row and overwrites the first, with many rounds in flight.
    let write = async |rounds: std::ops::Range<i64>| {
        for round in rounds {
            let mut batch = writer.batch().unwrap();
            for table in 0..20 {
                let child = batch.child(&format!("c{table}"), &[Value::Int(table)]).unwrap();
                for ms in [0, round] {
                    batch
                        .push(child, &[Value::Timestamp(1_700_000_000_000 + ms), Value::Int(round)])
                        .unwrap();
                }
            }
            writer.write(batch).await.unwrap();
        }
        writer.flush().await.unwrap();
    };
    write(1..10).await;
    let split = format!("SPLIT VGROUP {vgroup}");
    tokio::join!(write(10..200), query(&connection, &split));
    let first_rows = "SELECT v FROM d.s WHERE ts = 1700000000000";
    assert_eq!(column::<i64>(&connection, first_rows).await, [199; 20]);
    write(200..210).await;
    assert_eq!(column::<i64>(&connection, first_rows).await, [209; 20]);
    assert_eq!(column::<i64>(&connection, "SELECT COUNT(*) FROM d.s PARTITION BY tbname").await, [210; 20]);
    assert_eq!(live_vgroups(&connection, "d").await.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_and_replicas_are_balanced() {
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    query(&connection, "CREATE DATABASE d VGROUPS 4 REPLICA 3").await;
    let vgroups = live_vgroups(&connection, "d").await;
    let leading = "SELECT DISTINCT dnode_id FROM information_schema.ins_vnodes WHERE status = 'leader'";
    force_leader(&mut cluster, 1, &["d"]).await;
    for (scope, nodes) in [(format!("ON {}", vgroups[0]), 2), ("DATABASE d".into(), 3), (String::new(), 3)] {
        query(&connection, &format!("BALANCE VGROUP LEADER {scope}")).await;
        wait_for(&format!("{nodes} nodes lead"), || async {
            query(&connection, leading).await.len() == nodes
        })
        .await;
    }

    cluster.add_node();
    // A dnode takes replicas as soon as it is ready.
    query(&connection, "BALANCE VGROUP").await;
    assert_eq!(column::<u32>(&connection, "SELECT vnodes FROM information_schema.ins_dnodes").await, [3; 4]);
    query(&connection, "ALTER DATABASE d REPLICA 1").await;
    await_settled(&mut cluster).await;
    let replicas = Cluster::replicas(&connection).await;
    assert_eq!(Vec::from_iter(replicas.iter().map(|replica| replica.vgroup)), vgroups);
    assert!(BTreeSet::from_iter(replicas.iter().map(|replica| replica.dnode)).len() > 1, "{replicas:?}");
}
