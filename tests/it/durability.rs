//! What waits for the disk and what does not, and which databases are durable. `power_loss` checks what survives.

use std::time::Duration;

use client::Connection;
use tokio::time::timeout;

use crate::integrations::Session;
use crate::integrations::receiver::Receiver;
use crate::mqtt::{Client, Login, Publish, Reply, Version, persistent};
use crate::support::{
    Cluster, Server, SlowSync, connect, connect_postgres, consumer, next_message, number, query, run,
    wait_for,
};

const LISTENERS: [&str; 4] = ["--mqtt", "127.0.0.1:0", "--postgres", "127.0.0.1:0"];
/// How long a test looks for an answer that must not come.
const SILENCE: Duration = Duration::from_millis(200);

/// Has the topic `readings` of [`Session::prepare`].
async fn start(syncs: &SlowSync) -> (Server, Session) {
    let server = Server::try_start_with_variables(&LISTENERS, None, syncs.variables()).unwrap();
    let session = Session(connect(&server).await);
    session.prepare("VGROUPS 1").await;
    (server, session)
}

/// `WAL_LEVEL` and `WAL_FSYNC_PERIOD`.
async fn options(connection: &Connection, database: &str) -> [i64; 2] {
    let select =
        |column| format!("SELECT `{column}` FROM information_schema.ins_databases WHERE name = '{database}'");
    [number(connection, &select("wal_level")).await, number(connection, &select("wal_fsync_period")).await]
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_and_sinks_get_rows_whose_acknowledgements_wait_for_the_disk() {
    let (syncs, receiver) = (SlowSync::compile(), Receiver::start());
    let (server, session) = start(&syncs).await;
    session.create("hook", &receiver, "").await;
    let reader =
        consumer(&session.0, "g", &[("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")]);
    reader.subscribe(["readings"]).await.unwrap();
    session.write(0..1).await;
    next_message(&reader).await;
    receiver.await_values(0..1).await;

    let (hung, mut writes) = (syncs.hang(&server), Vec::new());
    for value in 1..6 {
        let writer = Session(session.0.clone());
        writes.push(tokio::spawn(async move { writer.write(value..value + 1).await }));
        assert_eq!(next_message(&reader).await.rows_len(), 1);
        // The commit of the previous pack still waits.
        receiver.await_values(value..=value).await;
    }
    assert!(writes.iter().all(|write| !write.is_finished()));
    drop(hung);
    futures::future::try_join_all(writes).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn mqtt_subscribers_get_messages_whose_acknowledgements_wait_for_the_disk() {
    let syncs = SlowSync::compile();
    let (server, _) = start(&syncs).await;
    let logins = [Login::root(), persistent(Login::root(), "valve")];
    let mut subscribers = logins.map(|login| Client::connect(&server, Version::V5, &login));
    subscribers.iter_mut().for_each(|subscriber| assert_eq!(subscriber.subscribe("t", 1), 1));
    let mut publisher = Client::connect(&server, Version::V5, &Login::root());
    assert_eq!(publisher.publish("t", "first"), Some(0));
    subscribers.iter_mut().for_each(|subscriber| assert_eq!(subscriber.receive().text(), "first"));

    // It gets its own messages, which shows that no PUBACK has come before them.
    assert_eq!(publisher.subscribe("t", 0), 0);
    let (hung, mut ids) = (syncs.hang(&server), Vec::new());
    for payload in ["a", "b", "c", "d"] {
        ids.push(publisher.send_publish(&Publish::new("t", payload)));
        subscribers.iter_mut().for_each(|subscriber| assert_eq!(subscriber.receive().text(), payload));
        assert!(matches!(publisher.next(), Reply::Publish(message) if message.text() == payload));
    }
    drop(hung);
    for sent in ids {
        assert!(matches!(publisher.next(), Reply::Puback { id, code: 0 } if id == sent));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_block_only_commit_waits_for_the_disk() {
    let syncs = SlowSync::compile();
    let (server, session) = start(&syncs).await;
    session.write(0..1).await;
    let client = connect_postgres(&server).await;
    let hung = syncs.hang(&server);
    client.batch_execute("BEGIN").await.unwrap();
    for second in 0..10 {
        let insert = format!("INSERT INTO t1 (ts, v) VALUES ('2024-01-01 00:00:0{second}', 1)");
        client.batch_execute(&insert).await.unwrap();
        client.execute("INSERT INTO t2 (ts, v) VALUES ('2024-01-01', $1)", &[&second]).await.unwrap();
    }
    assert_eq!(number(&session.0, "SELECT COUNT(*) FROM d.m").await, 12);
    let mut commit = Box::pin(client.batch_execute("COMMIT"));
    assert!(timeout(SILENCE, &mut commit).await.is_err());
    drop(hung);
    commit.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_server_rolls_its_open_blocks_back_before_it_serves() {
    let mut server = Server::start_with(&LISTENERS);
    let session = Session(connect(&server).await);
    session.prepare("").await;
    session.write(0..20).await;
    run(&session.0, &["CREATE TABLE d.n (ts TIMESTAMP, v INT)", "INSERT INTO d.n VALUES (now, 7)"]).await;
    let clients = [connect_postgres(&server).await, connect_postgres(&server).await];
    clients[0].batch_execute("BEGIN; DELETE FROM m").await.unwrap();
    clients[1].batch_execute("BEGIN; DROP TABLE n; CREATE TABLE n (ts timestamptz, w text)").await.unwrap();
    server.kill();
    server.start_again();
    let connection = connect(&server).await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.m").await, 20);
    assert_eq!(number(&connection, "SELECT v FROM d.n").await, 7);
    assert_eq!(query(&connection, "SHOW d.TABLES").await.iter().count(), 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn level_2_alone_means_period_0() {
    let server = Server::start();
    let connection = connect(&server).await;
    for (sql, expected) in [
        ("CREATE DATABASE d", [2, 0]),
        ("ALTER DATABASE d WAL_LEVEL 2 WAL_FSYNC_PERIOD 0", [2, 0]),
        ("ALTER DATABASE d WAL_FSYNC_PERIOD 3000", [2, 3_000]),
        ("ALTER DATABASE d WAL_LEVEL 1", [1, 3_000]),
        ("ALTER DATABASE d WAL_LEVEL 2", [2, 0]),
    ] {
        query(&connection, sql).await;
        assert_eq!(options(&connection, "d").await, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn finalizing_makes_old_databases_durable_once() {
    let cluster = Cluster::start_at_previous_level().await;
    let connection = cluster.connect().await;
    run(&connection, &["CREATE DATABASE d WAL_LEVEL 1 WAL_FSYNC_PERIOD 3000", "FINALIZE UPGRADE"]).await;
    assert_eq!(options(&connection, "d").await, [2, 0]);
    let way_back = "ALTER DATABASE `d` WAL_LEVEL 1";
    wait_for("the log line", || async { (1..=3).any(|id| cluster.node(id).log().contains(way_back)) }).await;
    run(&connection, &[way_back, "FINALIZE UPGRADE"]).await;
    assert_eq!(options(&connection, "d").await, [1, 0]);
}
