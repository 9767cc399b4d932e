//! The broker's session: retained messages, changed filters, outages, CHECK and DROP.

use super::brokers::{Broker as _, TOPIC, publisher};
use super::{
    INTO, await_error_event, await_shown, await_values, create, disable, eventually, untimed, values,
};
use crate::integrations::Fixture;
use crate::mqtt::{Client, Login, Publish, Version};
use crate::support::mosquitto::Mosquitto;
use crate::support::wait_for;

fn logging_broker() -> Mosquitto {
    let mut broker = Mosquitto::stopped();
    broker.configure("log_type all");
    broker.start_again();
    broker
}

fn retain(broker: &Mosquitto, topic: &str, v: i64) {
    let message = Publish { retain: true, ..Publish::new(topic, untimed(v)) };
    assert_eq!(publisher(broker).publish_with(&message), Some(0));
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn retained_messages_are_not_stored_again_and_a_removed_filter_delivers_nothing() {
    for version in [4, 5] {
        let (fixture, broker) = (Fixture::start().await, logging_broker());
        retain(&broker, "kept/1", -1);
        let keys = format!(", 'clientId' = 'reader', 'mqttVersion' = {version}");
        create(&fixture, &format!("{} {INTO}", broker.source("kept/+, old/#", &keys))).await;
        retain(&broker, "kept/2", 0);
        broker.send("old/1", &mut (1..3).map(untimed));
        await_values(&fixture, "d.s", 0..3).await;

        // The session queues a message for the old filter.
        disable(&fixture).await;
        broker.send("old/1", &mut [untimed(-2)].into_iter());
        fixture.run("ALTER SOURCE src SET ('filters' = 'kept/+')").await;
        fixture.run("ENABLE SOURCE src").await;
        eventually(async || broker.log().contains("UNSUBACK to reader").then_some(()).ok_or(broker.log()))
            .await;
        broker.send("old/2", &mut [untimed(-3)].into_iter());
        broker.send("kept/3", &mut [untimed(3)].into_iter());
        await_values(&fixture, "d.s", 0..4).await;
        let log = broker.log();
        assert!(
            !log.lines().any(|line| line.contains("PUBLISH to reader") && line.contains("old/2")),
            "{log}"
        );
    }
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn a_change_during_a_backlog_stores_no_message_twice() {
    const BACKLOG: i64 = 2_000;
    // One step is shorter than a write.
    let settings = "integrations.destroy_graceful_ms = 10\nintegrations.destroy_count = 1000";
    let (fixture, broker) = (Fixture::start_with(settings).await, Mosquitto::start());
    create(&fixture, &format!("{} {INTO}", broker.source(TOPIC, ", 'mqttVersion' = 5"))).await;
    let changes = ["ALTER SOURCE src SET ('keepAliveSec' = 50)", "RESTART SOURCE src"];
    for (first, change) in [0, BACKLOG].into_iter().zip(changes) {
        let end = first + BACKLOG;
        let last = end - 1;
        disable(&fixture).await;
        broker.send(TOPIC, &mut (first..last).map(untimed));
        fixture.run("ENABLE SOURCE src").await;
        wait_for("a pack is stored", || async { values(&fixture, "d.s").await.contains(&first) }).await;
        fixture.run(change).await;
        broker.send(TOPIC, &mut [untimed(last)].into_iter());
        await_values(&fixture, "d.s", 0..end).await;
    }
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn an_outage_shows_as_degraded_and_heals() {
    let (fixture, mut broker) = (Fixture::start().await, Mosquitto::stopped());
    fixture.run(&format!("CREATE SOURCE src {} {INTO}", broker.source(TOPIC, ""))).await;
    let address = format!("127.0.0.1:{}", broker.port());
    for first in [0, 10] {
        await_shown(&fixture, "health", "degraded").await;
        await_shown(&fixture, "reason", &address).await;
        broker.start_again();
        await_shown(&fixture, "health", "ok").await;
        await_shown(&fixture, "state", "Active").await;
        broker.send_readings(first..first + 10);
        await_values(&fixture, "d.s", 0..first + 10).await;
        broker.kill();
    }
    // This broker keeps its sessions only in memory.
    await_error_event(&fixture, "lost the source's session").await;
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn check_leaves_the_session_alone_and_drop_clears_it() {
    let (fixture, broker) = (Fixture::start().await, logging_broker());
    let keys = ", 'clientId' = 'reader', 'storeRetained' = true";
    retain(&broker, TOPIC, 0);
    create(&fixture, &format!("{} {INTO}", broker.source(TOPIC, keys))).await;
    fixture.run("CHECK SOURCE src").await;
    broker.send(TOPIC, &mut (1..3).map(untimed));
    await_values(&fixture, "d.s", 0..3).await;
    assert_eq!(broker.log().matches(" as reader (").count(), 1, "{}", broker.log());

    fixture.run("DROP SOURCE src").await;
    eventually(async || {
        (broker.log().matches(" as reader (").count() == 2).then_some(()).ok_or(broker.log())
    })
    .await;
    let login = Login { is_persistent: true, ..Login::default().with_id("reader") };
    let client = Client::try_connect(&format!("127.0.0.1:{}", broker.port()), Version::V311, &login).unwrap();
    assert!(!client.is_session_present);
}

/// Mosquitto's ACLs accept every SUBSCRIBE, so the broker is a listener of Tidemark's.
#[tokio::test]
async fn a_refused_filter_fails_the_source() {
    let (fixture, broker) = (Fixture::start().await, crate::mqtt::start());
    broker.sql("CREATE USER ann PASS 'A-better-1'; GRANT MQTT SUBSCRIBE 'open/#' TO USER ann");
    let keys = format!(
        "'host' = '127.0.0.1', 'port' = {}, 'filters' = 'open/#, secret/#', 'credentials.type' = 'basic', \
         'credentials.username' = 'ann', 'credentials.password' = 'A-better-1'",
        crate::mqtt::port(&broker)
    );
    let statement = format!("CREATE SOURCE src TYPE MQTT WITH ({keys}) {INTO}");
    let error = fixture.error(&format!("{statement} CHECK")).await;
    assert!(error.to_string().contains("secret/#"), "{error}");
    fixture.run(&statement).await;
    await_shown(&fixture, "state", "Failed").await;
    await_shown(&fixture, "reason", "secret/#").await;
}
