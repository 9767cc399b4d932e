//! Clients that talk to one node, which forwards their requests to the leaders.

use std::ops::Range;
use std::time::Duration;

use client::{Connection, Consumer, Value, Writer};
use model::TimeUnit;

use super::{column, live_vgroups};
use crate::support::{Cluster, PATIENCE, consumer, number, query, wait_for};

const TABLES: i64 = 8;
const FIRST_MS: i64 = 1_700_000_000_000;

/// A cluster with the super table `d.s` in one replicated vgroup, and that vgroup.
async fn one_vgroup() -> (Cluster, u32) {
    let cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3 KEEP 36500").await;
    query(&connection, "CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (g INT)").await;
    let vgroup = live_vgroups(&connection, "d").await[0];
    (cluster, vgroup)
}

/// Each round adds a row to every table and overwrites its first. It does not wait for the acknowledgements.
async fn write(writer: &Writer, rounds: Range<i64>) {
    for round in rounds {
        let mut batch = writer.batch().unwrap();
        for table in 0..TABLES {
            let child = batch.child(&format!("c{table}"), &[Value::Int(table)]).unwrap();
            for ms in [FIRST_MS, FIRST_MS + round] {
                batch.push(child, &[Value::Timestamp(ms), Value::Int(round)]).unwrap();
            }
        }
        writer.write(batch).await.unwrap();
    }
}

async fn assert_written(connection: &Connection, rounds_end: i64) {
    let first_rows = column::<i64>(connection, &format!("SELECT v FROM d.s WHERE ts = {FIRST_MS}")).await;
    assert_eq!(first_rows, [rounds_end - 1; TABLES as usize]);
    assert_eq!(number(connection, "SELECT COUNT(*) FROM d.s").await, rounds_end * TABLES);
}

/// Polls until it has `count` values.
async fn receive(consumer: &Consumer, count: usize) -> Vec<i64> {
    let mut values = Vec::new();
    let polling = async {
        while values.len() < count {
            if let Some(message) = consumer.poll(Duration::from_millis(200)).await.unwrap() {
                values.extend(message.rows().map(|row| row.get::<i64>(0).unwrap()));
            }
        }
    };
    tokio::time::timeout(PATIENCE, polling).await.expect("the rows are delivered");
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_writes_land_once_and_in_order_through_a_failover_and_a_split() {
    let (mut cluster, vgroup) = one_vgroup().await;
    let leader = cluster.leader(vgroup).await;
    let connection = cluster.connect_to(leader % 3 + 1).await;
    query(&connection, &format!("CREATE TOPIC t AS SELECT v FROM d.s WHERE ts > {FIRST_MS}")).await;
    let writer = connection.writer("d", "s").await.unwrap();
    write(&writer, 1..50).await;
    writer.flush().await.unwrap();
    // With a steady flow, the kill is likely to find writes that are replicated and not yet acknowledged.
    for round in 50..100 {
        write(&writer, round..round + 1).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    cluster.kill(leader);
    write(&writer, 100..200).await;
    writer.flush().await.unwrap();
    assert_written(&connection, 200).await;

    cluster.restart(leader);
    cluster.await_healthy().await;
    let connection = cluster.connect_to(cluster.leader(vgroup).await % 3 + 1).await;
    let writer = connection.writer("d", "s").await.unwrap();
    let splitter = connection.clone();
    let split = tokio::spawn(async move { query(&splitter, &format!("SPLIT VGROUP {vgroup}")).await });
    let mut next = 200;
    while !split.is_finished() {
        write(&writer, next..next + 5).await;
        next += 5;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    split.await.unwrap();
    writer.flush().await.unwrap();
    assert_written(&connection, next).await;

    // The writer's own node stayed up, so only that node has resent. A second copy would displace the last round.
    write(&writer, next..next + 1).await;
    writer.flush().await.unwrap();
    let consumer = consumer(&connection, "g", &[("auto.offset.reset", "earliest")]);
    consumer.subscribe(["t"]).await.unwrap();
    let expected = Vec::from_iter((1..=next).flat_map(|round| [round; TABLES as usize]));
    let mut delivered = receive(&consumer, expected.len()).await;
    delivered.sort_unstable();
    assert_eq!(delivered, expected);
    consumer.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_continues_at_its_position_on_the_next_leader() {
    let (mut cluster, vgroup) = one_vgroup().await;
    let leader = cluster.leader(vgroup).await;
    let connection = cluster.connect_to(leader % 3 + 1).await;
    query(&connection, "CREATE TOPIC t AS SELECT v FROM d.s").await;
    let consumer =
        consumer(&connection, "g", &[("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")]);
    consumer.subscribe(["t"]).await.unwrap();
    let deliver = async |v: i64| {
        query(&connection, &format!("INSERT INTO d.c USING d.s TAGS (0) VALUES ({v}, {v})")).await;
        assert_eq!(receive(&consumer, 1).await, [v]);
    };
    deliver(1).await;
    deliver(2).await;
    cluster.kill(leader);
    deliver(3).await;
    deliver(4).await;
    consumer.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_changes_tables_and_maintains_all_replicas() {
    let (cluster, vgroup) = one_vgroup().await;
    let files = |id| {
        let dir = cluster.node(id).data_dir().join(format!("vnode/{vgroup}/data"));
        std::fs::read_dir(dir).map_or(0, Iterator::count)
    };
    let mut connections = Vec::new();
    for id in 1..=3 {
        let connection = cluster.connect_to(id).await;
        for sql in [
            "USE d",
            "CREATE TABLE a# USING s TAGS (0) b# USING s TAGS (0) c# USING s TAGS (0)",
            "INSERT INTO a# VALUES (1, 1) b# VALUES (1, 1) c# VALUES (1, 1)",
            "ALTER TABLE b# SET TAG g = -7",
            "DELETE FROM s WHERE ABS(g) = 7",
            "DROP TABLE c#",
            "FLUSH DATABASE d",
        ] {
            query(&connection, &sql.replace('#', &id.to_string())).await;
        }
        assert_eq!(number(&connection, "SELECT COUNT(*) FROM s").await, i64::from(id));
        assert_eq!(query(&connection, "SHOW TABLES").await.len(), 2 * id as usize);
        assert!((1..=3).all(|id| files(id) > 0));
        connections.push(connection);
    }
    query(&connections[0], "COMPACT DATABASE d").await;
    wait_for("every replica has one file", || async { (1..=3).all(|id| files(id) == 1) }).await;

    // All nodes race to make the same schema changes.
    for round in 0..3 {
        let write = async |(id, connection): (usize, &Connection)| {
            let line = format!("m,host={id} f{round}=1i,text=\"{}\" {round}", "x".repeat(100 * round + id));
            connection.write_lines(&line, TimeUnit::Millisecond).await.unwrap()
        };
        assert_eq!(futures::future::join_all(connections.iter().enumerate().map(write)).await, [1; 3]);
    }
    assert_eq!(number(&connections[0], "SELECT COUNT(*) FROM m").await, 9);
}

#[tokio::test(flavor = "multi_thread")]
async fn points_find_a_table_by_its_tags_through_every_node() {
    let (cluster, _) = one_vgroup().await;
    query(&cluster.connect().await, "CREATE STABLE d.m (ts TIMESTAMP, v BIGINT) TAGS (meter NCHAR(8))").await;
    for node in cluster.up() {
        let connection = cluster.connect_to(node).await;
        query(&connection, "USE d").await;
        query(&connection, &format!("CREATE TABLE d.named{node} USING d.m TAGS ('{node}')")).await;
        let line = format!("m,meter={node} v=1i {FIRST_MS}");
        connection.write_lines(&line, TimeUnit::Millisecond).await.unwrap();
        assert_eq!(number(&connection, &format!("SELECT COUNT(*) FROM d.named{node}")).await, 1);
    }
}
