//! What each kind of topic shows of the stored data.

use client::{Connection, Message, MessageKind};
use serde_json::Value as Json;

use super::{subscribe, trim};
use crate::support::{Server, connect, next_message, query, read_to_the_end};

async fn run(connection: &Connection, statements: &str) {
    for statement in statements.split(';') {
        query(connection, statement).await;
    }
}

async fn read(connection: &Connection, name: &str, definition: &str) -> Vec<Message> {
    query(connection, &format!("CREATE TOPIC {name} {definition}")).await;
    let consumer = subscribe(connection, "g", name).await;
    let messages = read_to_the_end(&consumer).await.unwrap();
    assert!(messages.iter().all(|message| message.is_snapshot() && message.skipped().is_none()));
    consumer.close().await.unwrap();
    messages
}

fn events(messages: &[Message]) -> Vec<Json> {
    let batches = messages.iter().filter_map(Message::json).map(|text| serde_json::from_str(text).unwrap());
    batches.flat_map(|batch: Json| batch["metas"].as_array().unwrap().clone()).collect()
}

fn created(messages: &[Message]) -> Vec<String> {
    events(messages).iter().map(|event| event["tableName"].as_str().unwrap().to_owned()).collect()
}

/// Each row as its table, if the topic names it, and its second column.
fn values(messages: &[Message]) -> Vec<String> {
    let blocks = messages.iter().flat_map(Message::blocks);
    let rows = blocks.flat_map(|block| block.rows().map(|row| (block.table().unwrap_or_default(), row)));
    rows.map(|(table, row)| format!("{table}{}", row.get::<i64>(1).unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_topic_shows_the_merged_rows() {
    let server = Server::start();
    let connection = connect(&server).await;
    run(
        &connection,
        "CREATE DATABASE d VGROUPS 1 KEEP 36500 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1;
         CREATE STABLE d.m (ts TIMESTAMP, v INT, w INT) TAGS (g INT);
         CREATE TABLE d.n (ts TIMESTAMP, v INT);
         INSERT INTO d.a USING d.m TAGS (1) VALUES (1, 1, 10) (2, 0, 20) (3, 3, 30);
         INSERT INTO d.b USING d.m TAGS (2) VALUES (1, 4, 40);
         INSERT INTO d.gone USING d.m TAGS (2) VALUES (1, 9, 90);
         CREATE TABLE d.unused USING d.m TAGS (2);
         INSERT INTO d.n VALUES (1, 5)",
    )
    .await;
    trim(&connection).await;
    run(
        &connection,
        "INSERT INTO d.a (ts, v) VALUES (2, 2); DELETE FROM d.a WHERE ts = 3; DROP TABLE d.gone",
    )
    .await;

    let all = read(&connection, "everything", "WITH META AS DATABASE d").await;
    assert_eq!(Vec::from_iter(all.iter().map(Message::kind)), [MessageKind::TableMeta, MessageKind::Data]);
    assert_eq!(created(&all), ["m", "n", "a", "b", "unused"]);
    assert_eq!(values(&all), ["a1", "a2", "b4", "n5"]);

    let tagged = read(&connection, "tagged", "WITH META AS STABLE d.m WHERE g = 2").await;
    assert_eq!(created(&tagged), ["m", "b", "unused"]);
    assert_eq!(values(&tagged), ["b4"]);

    let definitions = read(&connection, "definitions", "ONLY META AS DATABASE d").await;
    assert_eq!((events(&definitions), values(&definitions)), (events(&all), vec![]));

    for (name, definition, expected) in [
        ("filtered", "AS SELECT ts, CAST(w + g AS INT) AS x FROM d.m WHERE v > 1", &["21", "42"][..]),
        ("of_child", "AS SELECT ts, v FROM d.b", &["4"]),
        ("of_normal", "AS SELECT ts, v FROM d.n", &["5"]),
        ("no_rows", "AS SELECT ts, v FROM d.m WHERE v > 100", &[]),
    ] {
        assert_eq!(values(&read(&connection, name, definition).await), expected, "{definition}");
    }
    query(&connection, "SET sql_dialect = 'standard'").await;
    let standard =
        read(&connection, "in_standard", "AS SELECT ts, coalesce(w, 0) / 10 AS x FROM d.m WHERE g = 1").await;
    assert_eq!(values(&standard), ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_snapshot_keeps_the_definitions_of_its_start() {
    let mut server = Server::start();
    let connection = connect(&server).await;
    let children: String = (0..30).map(|n| format!(" d.c{n} USING d.m TAGS ({n})")).collect();
    run(
        &connection,
        &format!(
            "CREATE DATABASE d VGROUPS 1 KEEP 36500 WAL_RETENTION_PERIOD 1 WAL_RETENTION_SIZE 1;
             CREATE STABLE d.m (ts TIMESTAMP, v INT) TAGS (g INT);
             CREATE TABLE {children};
             CREATE TABLE d.n (ts TIMESTAMP, v INT);
             INSERT INTO d.c29 VALUES (1, 1) d.n VALUES (1, 2);
             CREATE TOPIC t WITH META AS DATABASE d"
        ),
    )
    .await;
    let consumer = subscribe(&connection, "g", "t").await;
    let mut messages = vec![next_message(&consumer).await];
    consumer.commit_sync(&messages[0]).await.unwrap();
    consumer.close().await.unwrap();

    run(
        &connection,
        "ALTER STABLE d.m ADD COLUMN w INT; ALTER STABLE d.m RENAME TAG g h; ALTER TABLE d.c29 SET TAG h = 99;
         ALTER TABLE d.n RENAME COLUMN v x; DROP TABLE d.c28; CREATE TABLE d.late USING d.m TAGS (0);
         CREATE STABLE d.other (ts TIMESTAMP, v INT) TAGS (g INT); FLUSH DATABASE d",
    )
    .await;
    server.kill();
    server.start_again();
    let consumer = subscribe(&connect(&server).await, "g", "t").await;
    messages.extend(read_to_the_end(&consumer).await.unwrap());
    let (snapshot, wal): (Vec<_>, Vec<_>) = messages.into_iter().partition(Message::is_snapshot);

    let names = (0..30).map(|n| format!("c{n}"));
    assert_eq!(created(&snapshot), Vec::from_iter(["m".into()].into_iter().chain(names).chain(["n".into()])));
    let events = events(&snapshot);
    assert_eq!(events[30]["tags"], serde_json::json!([{"name": "g", "type": 4, "value": 29}]));
    assert_eq!(events[31]["columns"][1]["name"], "v");
    assert_eq!(values(&snapshot), ["c291", "n2"]);
    for block in snapshot.iter().flat_map(Message::blocks) {
        assert_eq!(Vec::from_iter(block.columns().iter().map(|column| column.name.as_str())), ["ts", "v"]);
    }
    assert_eq!(wal.len(), 7, "one event for each change");
}
