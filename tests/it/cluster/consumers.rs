//! Consumers that never commit, so a rebalance or a lost position would show as a repeated row.

use client::{Connection, Consumer};

use crate::support::{Cluster, PATIENCE, Server, consumer, pytest, query};

const MNODE: u32 = 1;

/// Has the topic `t` on one replicated vgroup.
async fn start() -> Cluster {
    let cluster = Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "CREATE DATABASE d VGROUPS 1 REPLICA 3 KEEP 36500").await;
    query(&connection, "CREATE TABLE d.n (ts TIMESTAMP, v INT)").await;
    query(&connection, "CREATE TOPIC t AS SELECT v FROM d.n").await;
    cluster
}

async fn subscribe(connection: &Connection) -> Consumer {
    let settings =
        [("auto.offset.reset", "earliest"), ("enable.auto.commit", "false"), ("session.timeout.ms", "60000")];
    let consumer = consumer(connection, "g", &settings);
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// Writes `value`, and asserts that it is the consumer's next message.
async fn deliver(connection: &Connection, consumer: &Consumer, value: i64) {
    let insert = format!("INSERT INTO d.n VALUES ({value}, {value})");
    query(connection, &insert).await;
    let message = consumer.poll(PATIENCE).await.unwrap().expect("the row is delivered");
    assert_eq!(Vec::from_iter(message.rows().map(|row| row.get::<i64>(0).unwrap())), [value]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_and_its_assignment_survive_an_mnode_failover() {
    let mut cluster = start().await;
    let leader = cluster.leader(MNODE).await;
    let connection = cluster.connect_to(leader % 3 + 1).await;
    let consumer = subscribe(&connection).await;
    deliver(&connection, &consumer, 1).await;

    cluster.kill(leader);
    // Waits for new leaders of both groups.
    query(&connection, "CREATE TOPIC IF NOT EXISTS other AS DATABASE d").await;
    deliver(&connection, &consumer, 2).await;

    // This returns only when the watch has delivered the new leader's assignment.
    consumer.subscribe(["t", "other"]).await.unwrap();
    assert_eq!(consumer.membership().connections, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_leaves_a_node_that_is_cut_off() {
    let mut cluster = start().await;
    // A connection with several addresses uses the first.
    let consumer = subscribe(&cluster.connect().await).await;
    let connection = cluster.connect_to(2).await;
    deliver(&connection, &consumer, 1).await;

    cluster.isolate(1);
    query(&connection, "CREATE TOPIC IF NOT EXISTS other AS DATABASE d").await;
    deliver(&connection, &consumer, 2).await;
    assert!(consumer.membership().connections > 1);
}

/// A split needs no cluster.
#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn a_websocket_consumer_follows_a_split() {
    pytest(&Server::start(), "test_ws_split.py");
}
