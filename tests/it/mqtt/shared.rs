//! Shared subscriptions as members of consumer groups, and subscriptions to shared attributes.

use std::ops::Range;
use std::sync::Arc;

use client::Connection;
use serde_json::{Value, json};
use tokio::sync::{RwLock, mpsc};

use super::Version::{V5, V311};
use super::{Client, Login, Received, Reply};
use crate::support::{PATIENCE, Server, connect, consumer, number, query, shares, wait_for};

const SHARE: &str = "$share/g/t";
/// An ordinary MQTT topic that ends a member's thread.
const STOP: &str = "stop";
const NOT_AUTHORIZED: u8 = 0x87;

/// A server with the topic `t`, whose column `v` numbers the rows.
async fn start(vgroups: u32) -> (Server, Connection) {
    let server = super::start();
    server.sql(&format!(
        "CREATE DATABASE db VGROUPS {vgroups} KEEP 36500; CREATE STABLE db.st (ts TIMESTAMP, v INT) TAGS (k INT); \
         CREATE TOPIC t AS SELECT v FROM db.st"
    ));
    let connection = connect(&server).await;
    (server, connection)
}

/// Writes the rows in one statement, over eight tables.
async fn insert(connection: &Connection, numbers: Range<i64>) {
    let row = |v| format!(" db.c{} USING db.st TAGS (0) VALUES ({}, {v})", v % 8, 1_700_000_000_000 + v);
    query(connection, &format!("INSERT INTO{}", String::from_iter(numbers.map(row)))).await;
}

fn join(server: &Server, qos: u8) -> Client {
    let mut client = Client::connect(server, V5, &Login::root());
    assert_eq!(client.subscribe(STOP, 0), 0);
    assert_eq!(client.subscribe(SHARE, qos), qos, "{}", server.log());
    client
}

fn json(received: &Received) -> Value {
    serde_json::from_slice(&received.payload).unwrap()
}

fn row_number(received: &Received) -> i64 {
    assert_eq!(received.topic, "t");
    json(received)["v"].as_i64().unwrap()
}

fn sorted(numbers: impl IntoIterator<Item = i64>) -> Vec<i64> {
    let mut numbers = Vec::from_iter(numbers);
    numbers.sort_unstable();
    numbers
}

fn receive(client: &mut Client, rows: usize) -> Vec<i64> {
    sorted((0..rows).map(|_| row_number(&client.receive())))
}

async fn await_lag_zero(connection: &Connection) {
    let sql = "SELECT COUNT(*) FROM information_schema.ins_subscriptions WHERE `lag` IS NULL OR `lag` > 0";
    wait_for("the lag is 0", || async { number(connection, sql).await == 0 }).await;
}

async fn await_no_members(connection: &Connection) {
    wait_for("the group is empty", || async { query(connection, "SHOW CONSUMERS").await.is_empty() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_both_qos_come_and_go_and_no_row_is_repeated() {
    let (server, connection) = start(4).await;
    let (sender, mut rows) = mpsc::channel(10_000);
    let mut members = Vec::new();
    let acknowledgements = Arc::new(RwLock::new(()));
    // Each member joins while the others have rows in flight: they acknowledge nothing until the group lists it.
    for (turn, qos) in (0..).zip([1, 1, 0]) {
        let mut client = Client::connect(&server, V5, &Login::root());
        assert_eq!(client.subscribe(STOP, 0), 0);
        let paused = acknowledgements.write().await;
        for first in (turn * 200..(turn + 1) * 200).step_by(20) {
            insert(&connection, first..first + 20).await;
        }
        let (sender, acknowledgements) = (sender.clone(), Arc::clone(&acknowledgements));
        members.push(std::thread::spawn(move || {
            assert_eq!(client.subscribe(SHARE, qos), qos);
            loop {
                let received = client.receive_unacknowledged();
                if received.topic == STOP {
                    return client.disconnect();
                }
                drop(acknowledgements.blocking_read());
                client.acknowledge(&received);
                sender.blocking_send((turn, row_number(&received))).unwrap();
            }
        }));
        let count = members.len();
        wait_for("it is listed", || async { query(&connection, "SHOW CONSUMERS").await.len() == count })
            .await;
        drop(paused);
        wait_for("each member owns a vgroup", || async {
            shares(&connection, "g").await.keys().flatten().count() == count
        })
        .await;
    }
    insert(&connection, 600..800).await;
    let mut seen = Vec::new();
    while seen.len() < 800 {
        seen.push(tokio::time::timeout(PATIENCE, rows.recv()).await.unwrap().unwrap());
    }
    await_lag_zero(&connection).await;
    assert_eq!(Client::connect(&server, V5, &Login::root()).publish(STOP, ""), Some(0));
    members.into_iter().for_each(|member| member.join().unwrap());
    assert_eq!(sorted(seen.iter().map(|(_, row)| *row)), Vec::from_iter(0..800));
    assert!(rows.is_empty(), "rows were repeated");
    await_no_members(&connection).await;

    for (numbers, qos) in [(800..1_000, 0), (1_000..1_010, 1)] {
        insert(&connection, numbers.clone()).await;
        let mut client = join(&server, qos);
        assert_eq!(receive(&mut client, numbers.clone().count()), Vec::from_iter(numbers));
        await_lag_zero(&connection).await;
        client.ping();
        client.disconnect();
    }
}

#[tokio::test]
async fn a_member_that_is_never_idle_gets_an_offset_in_quiet_vgroups() {
    let (server, connection) = start(4).await;
    // Two records of one table.
    insert(&connection, 0..1).await;
    insert(&connection, 8..9).await;
    let mut client = join(&server, 1);
    let (first, second) = (client.receive_unacknowledged(), client.receive_unacknowledged());
    assert_eq!([row_number(&first), row_number(&second)], [0, 8]);
    client.acknowledge(&first);
    let sql = "SELECT COUNT(*) FROM information_schema.ins_subscriptions WHERE `committed` IS NOT NULL";
    wait_for("each vgroup has an offset", || async { number(&connection, sql).await == 4 }).await;
    client.disconnect();
    await_no_members(&connection).await;
    assert_eq!(receive(&mut join(&server, 1), 1), [8]);
}

#[tokio::test]
async fn only_unacknowledged_rows_go_to_the_next_member() {
    let (mut server, connection) = start(1).await;
    insert(&connection, 0..10).await;
    insert(&connection, 10..30).await;
    let acknowledge_all_but = |server: &Server, held_back: &[i64]| {
        let mut client = join(server, 1);
        let all = Vec::from_iter((0..30).map(|_| client.receive_unacknowledged()));
        all.iter()
            .filter(|row| !held_back.contains(&row_number(row)))
            .for_each(|row| client.acknowledge(row));
        client.ping();
    };

    // The socket is cut in the middle of the first WAL record.
    acknowledge_all_but(&server, &[3, 12, 29]);
    await_no_members(&connection).await;
    let mut second = join(&server, 1);
    assert_eq!(sorted((0..3).map(|_| row_number(&second.receive_unacknowledged()))), [3, 12, 29]);
    second.unsubscribe(SHARE);
    await_no_members(&connection).await;

    // A new group of the same name starts from the beginning.
    server.sql("DROP CONSUMER GROUP g ON t");
    acknowledge_all_but(&server, &[12]);
    await_no_members(&connection).await;

    // After a restart only the offset is left, so the partly acknowledged record comes again.
    server.kill();
    server.start_again();
    let mut third = join(&server, 1);
    assert_eq!(receive(&mut third, 20), Vec::from_iter(10..30));

    // A clean stop commits the last acknowledgements.
    third.ping();
    assert!(server.terminate().success());
    server.start_again();
    insert(&connect(&server).await, 30..31).await;
    assert_eq!(receive(&mut join(&server, 1), 1), [30]);
}

#[tokio::test]
async fn a_new_group_gets_the_rows_that_a_dropped_one_had_acknowledged() {
    let (server, connection) = start(1).await;
    // The first record exceeds the client's window, so the group commits before it polls the second.
    insert(&connection, 0..1_500).await;
    insert(&connection, 1_500..1_510).await;
    let mut first = join(&server, 1);
    receive(&mut first, 1_509);
    first.receive_unacknowledged();
    first.ping();
    first.disconnect();
    await_no_members(&connection).await;

    server.sql("DROP CONSUMER GROUP g ON t");
    insert(&connection, 1_510..1_520).await;
    assert_eq!(receive(&mut join(&server, 1), 1_510), Vec::from_iter(0..1_510));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_group_is_forgotten_also_if_another_client_commits_first() {
    let (server, connection) = start(1).await;
    insert(&connection, 0..10).await;
    let mut first = join(&server, 1);
    let acknowledged = receive(&mut first, 9);
    let last = row_number(&first.receive_unacknowledged());
    first.ping();
    first.disconnect();
    await_no_members(&connection).await;

    server.sql("DROP CONSUMER GROUP g ON t");
    let other =
        consumer(&connection, "g", &[("auto.offset.reset", "earliest"), ("enable.auto.commit", "false")]);
    other.subscribe(["t".to_owned()]).await.unwrap();
    let message = other.poll(PATIENCE).await.unwrap().unwrap();
    other.commit_offset_sync("t", message.vgroup(), message.row_versions().next().unwrap()).await.unwrap();
    other.close().await.unwrap();

    let mut second = join(&server, 1);
    let row = row_number(&second.receive());
    assert!(acknowledged.contains(&row), "the new group began at row {row}; only {last} was unacknowledged");
}

#[tokio::test]
async fn a_member_that_does_not_acknowledge_loses_its_vgroups_to_a_new_one() {
    let (server, connection) = start(2).await;
    insert(&connection, 0..64).await;
    let mut stalled = join(&server, 1);
    let in_flight = Vec::from_iter((0..64).map(|_| stalled.receive_unacknowledged()));
    let mut second = join(&server, 1);
    let mut seen = vec![row_number(&second.receive())];
    // Too late for the vgroup that has moved, and harmless there.
    let is_late = |row: &&Received| row_number(row) == seen[0];
    in_flight.iter().filter(is_late).for_each(|row| stalled.acknowledge(row));
    stalled.ping();
    stalled.disconnect();
    seen.extend(receive(&mut second, 63));
    assert_eq!(sorted(seen), Vec::from_iter(0..64));
    await_lag_zero(&connection).await;
}

#[tokio::test]
async fn a_split_keeps_the_order_of_each_table() {
    let (server, connection) = start(1).await;
    let mut member = join(&server, 1);
    insert(&connection, 0..80).await;
    let vgroup =
        number(&connection, "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'db'")
            .await;
    let mut seen = Vec::from_iter((0..40).map(|_| row_number(&member.receive())));
    server.sql(&format!("SPLIT VGROUP {vgroup}"));
    insert(&connection, 80..160).await;
    seen.extend((40..160).map(|_| row_number(&member.receive())));
    for table in 0..8 {
        let rows = Vec::from_iter(seen.iter().copied().filter(|row| row % 8 == table));
        assert_eq!(rows, Vec::from_iter((table..160).step_by(8)));
    }
    await_lag_zero(&connection).await;
}

#[tokio::test]
async fn a_member_needs_a_privilege_and_stops_when_it_is_revoked() {
    let (server, connection) = start(1).await;
    insert(&connection, 0..1).await;
    server.sql(
        "CREATE USER reader PASS 'Reader_123'; CREATE MQTT DEVICE 'd' TOKEN 'token-of-d' INTO db.devices",
    );
    let cases = [
        (Login::user("reader", "Reader_123"), "$share/users/t", "SUBSCRIBE ON t", "reader"),
        (Login::token("token-of-d"), "$share/devices/t", "MQTT SUBSCRIBE '$share/+/t'", "DEVICE 'd'"),
    ];
    for (login, filter, privilege, grantee) in cases {
        let mut client = Client::connect(&server, V5, &login);
        assert_eq!(client.subscribe(filter, 1), NOT_AUTHORIZED);
        server.sql(&format!("GRANT {privilege} TO {grantee}"));
        assert_eq!(client.subscribe(filter, 1), 1);
        assert_eq!(receive(&mut client, 1), [0]);
        server.sql(&format!("REVOKE {privilege} FROM {grantee}"));
        assert_eq!(client.next(), Reply::Disconnect(NOT_AUTHORIZED), "{grantee}");
    }

    // A device must not move the offsets of an integration.
    server.sql("GRANT MQTT SUBSCRIBE '$share/#' TO DEVICE 'd'");
    let mut device = Client::connect(&server, V311, &Login::token("token-of-d"));
    for filter in [
        "$share/_ie.0190d1a6-7c3e-7b00-8000-000000000001/t",
        "$share/g/missing",
        "$share/g/a/#",
        "$share/a:b/t",
    ] {
        assert_eq!(device.subscribe(filter, 1), 0x80, "{filter}");
    }
    device.ping();
}

#[test]
fn rows_are_json_objects_and_attribute_changes_reach_their_device() {
    let server = super::start();
    server.sql(
        "CREATE DATABASE db VGROUPS 1 KEEP 36500; \
         CREATE STABLE db.st (ts TIMESTAMP, f DOUBLE, s NCHAR(8), b VARBINARY(4), n BIGINT UNSIGNED, z BOOL) \
         TAGS (shared_mode NCHAR(8), shared_limit INT); CREATE TOPIC t AS STABLE db.st; \
         INSERT INTO db.d USING db.st TAGS ('eco', 1) \
         VALUES (1700000000001, 0.5, 'a\"ü', '\\x00ff', 18446744073709551615, NULL); \
         CREATE MQTT DEVICE 'd' TOKEN 'token-of-d' INTO db.st",
    );
    let expected = json!({
        "tbname": "d", "ts": "2023-11-14T22:13:20.001Z", "f": 0.5, "s": "a\"ü", "b": "00ff", "n": u64::MAX, "z": null,
    });
    assert_eq!(json(&join(&server, 1).receive()), expected);

    let mut device = Client::connect(&server, V311, &Login::token("token-of-d"));
    assert_eq!(device.subscribe("v1/devices/me/attributes", 1), 1);
    for (change, expected) in
        [("shared_limit = 2", json!({"limit": 2})), ("shared_mode = NULL", json!({"deleted": ["mode"]}))]
    {
        server.sql(&format!("ALTER TABLE db.d SET TAG {change}"));
        let received = device.receive();
        assert_eq!((&*received.topic, json(&received)), ("v1/devices/me/attributes", expected));
    }
}
