//! Crashes, a full disk, lost executors and revoked privileges lose no message of either kind of source.

use client::{Connection, ConnectionSettings};
use rustix::process::Signal;

use super::brokers::{Broker, Kafka, TOPIC};
use super::{INTO, await_shown, await_stopped, await_values, create, eventually, reading, shown, values};
use crate::integrations::executors::{Executor, await_executors, without_executor};
use crate::integrations::{Fixture, Session};
use crate::support::mosquitto::Mosquitto;
use crate::support::{connect, wait_for};

/// Small packs make the kill fall between the first and the last.
async fn a_kill_loses_nothing(broker: &dyn Broker, keys: &str, count: i64) {
    let keys = format!("{keys}, 'packMaxMessages' = {}", count / 100);
    let mut fixture = Fixture::start().await;
    create(&fixture, &format!("{} {INTO}", broker.source(TOPIC, &keys))).await;
    broker.send_readings(0..4);
    await_values(&fixture, "d.s", 0..4).await;
    fixture.server.signal(Signal::STOP);
    broker.send_readings(4..count);
    fixture.server.signal(Signal::CONT);
    wait_for("the next pack is stored", || async { values(&fixture, "d.s").await.len() > 4 }).await;
    fixture.server.kill();
    fixture.server.start_again();
    await_values(&Session(connect(&fixture.server).await), "d.s", 0..count).await;
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn killing_the_server_loses_no_mqtt_message() {
    a_kill_loses_nothing(&Mosquitto::start(), "", 1_000).await;
}

#[tokio::test]
async fn killing_the_server_loses_no_kafka_record() {
    a_kill_loses_nothing(&Kafka::start(&[TOPIC]), "", 1_000).await;
}

#[tokio::test]
#[ignore = "extended suite: 100,000 messages from each broker"]
async fn extended_killing_the_server_during_a_large_backlog_loses_nothing() {
    a_kill_loses_nothing(&Mosquitto::start(), ", 'mqttVersion' = 5", 100_000).await;
    a_kill_loses_nothing(&Kafka::start(&[TOPIC]), "", 100_000).await;
}

/// The messages are padded with spaces, so that they cost memory but little time.
async fn a_full_disk_pauses_reading(broker: &dyn Broker, keys: &str, count: i64) {
    const PADDING_BYTES: usize = 500_000;
    let fixture = Fixture::start().await;
    create(&fixture, &format!("{} {INTO}", broker.source(TOPIC, keys))).await;
    broker.send_readings(0..4);
    await_values(&fixture, "d.s", 0..4).await;
    fixture.server.limit_file_bytes_now(Some(1));
    broker.send_readings(4..5);
    await_shown(&fixture, "health", "degraded").await;

    let before = fixture.server.resident_bytes();
    broker.send(TOPIC, &mut (5..count).map(|v| reading(v) + &" ".repeat(PADDING_BYTES)));
    // By then a Kafka source has paused its partitions.
    let retries = shown::<i64>(&fixture, "retries").await.unwrap();
    eventually(async || match shown::<i64>(&fixture, "retries").await {
        Some(now) if now >= retries + 3 => Ok(()),
        now => Err(format!("{now:?} retries")),
    })
    .await;
    let grown = fixture.server.resident_bytes().saturating_sub(before);
    assert!(grown < 48 << 20, "the server has grown by {grown} bytes");
    assert_eq!(values(&fixture, "d.s").await.len(), 4);

    fixture.server.limit_file_bytes_now(None);
    await_values(&fixture, "d.s", 0..count).await;
    await_shown(&fixture, "health", "ok").await;
    assert_eq!(shown(&fixture, "errors").await, Some(0_i64));
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn a_full_disk_pauses_an_mqtt_source_without_growing_memory() {
    // In version 5, the broker's window would allow all 70 MB.
    a_full_disk_pauses_reading(&Mosquitto::start(), ", 'mqttVersion' = 5", 145).await;
}

#[tokio::test]
async fn a_full_disk_pauses_a_kafka_source() {
    // The mock cluster retains 5 MiB of a partition.
    a_full_disk_pauses_reading(&Kafka::start(&[TOPIC]), "", 29).await;
}

async fn a_lost_executor_is_replaced(broker: &dyn Broker, source: &str) {
    let fixture = without_executor("").await;
    let killed = Executor::start(&fixture.server, "a", "");
    create(&fixture, &format!("{source} {INTO}")).await;
    let frozen = Executor::start(&fixture.server, "b", "");
    await_executors(&fixture, &["a", "b"]).await;
    broker.send_readings(0..100);
    drop(killed);
    broker.send_readings(100..200);
    await_values(&fixture, "d.s", 0..200).await;

    frozen.signal(Signal::STOP);
    broker.send_readings(200..300);
    let _successor = Executor::start(&fixture.server, "c", "");
    await_values(&fixture, "d.s", 0..300).await;

    frozen.signal(Signal::CONT);
    await_executors(&fixture, &["b", "c"]).await;
    broker.send_readings(300..400);
    await_values(&fixture, "d.s", 0..400).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn another_executor_takes_over_an_mqtt_session() {
    let broker = Mosquitto::start();
    a_lost_executor_is_replaced(&broker, &broker.source(TOPIC, "")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn the_sessions_of_a_spread_mqtt_source_outlive_its_executors() {
    let broker = Mosquitto::start();
    a_lost_executor_is_replaced(&broker, &broker.source("$share/g/in", ", 'spread' = true")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_executors_take_over_kafka_partitions() {
    let broker = Kafka::start(&[TOPIC]);
    a_lost_executor_is_replaced(&broker, &broker.source(TOPIC, ", 'spread' = true")).await;
}

async fn revoking_write_pauses_reading(broker: &dyn Broker) {
    let fixture = Fixture::start().await;
    fixture
        .server
        .sql("CREATE USER ann PASS 'A-better-1'; GRANT CREATE INTEGRATION TO ann; GRANT WRITE ON d.* TO ann");
    let mut settings = ConnectionSettings::new(fixture.server.address());
    settings.user = "ann".into();
    settings.password = "A-better-1".into();
    let ann = Connection::open(settings);
    Session(ann.await.unwrap()).run(&format!("CREATE SOURCE src {} {INTO}", broker.source(TOPIC, ""))).await;
    await_shown(&fixture, "state", "Active").await;
    broker.send_readings(0..10);
    await_values(&fixture, "d.s", 0..10).await;

    // The executor may still be reading when these arrive.
    fixture.run("REVOKE WRITE ON d.* FROM ann").await;
    broker.send_readings(10..20);
    await_shown(&fixture, "reason", "WRITE").await;
    await_stopped(&fixture).await;
    assert_eq!(values(&fixture, "d.s").await.len(), 10);

    fixture.run("GRANT WRITE ON d.* TO ann").await;
    await_values(&fixture, "d.s", 0..20).await;
    assert!(fixture.column::<String>("SHOW DEAD LETTERS FROM src", "topic").await.is_empty());
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn revoking_write_pauses_an_mqtt_source() {
    revoking_write_pauses_reading(&Mosquitto::start()).await;
}

#[tokio::test]
async fn revoking_write_pauses_a_kafka_source() {
    revoking_write_pauses_reading(&Kafka::start(&[TOPIC])).await;
}
