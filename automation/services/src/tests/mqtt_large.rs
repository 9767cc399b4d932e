//! MQTT messages that exceed the columns with which `_mqtt` starts.

use std::sync::Arc;

use model::Clock as _;
use model::mqtt::{Message, Properties};
use serde_json::{Value as Json, json};

use super::Fixture;
use crate::MqttClient;

fn retained(topic: &str, payload_bytes: usize, property_bytes: &[usize]) -> Message {
    let user = property_bytes.iter().map(|bytes| ("k".to_owned(), "v".repeat(*bytes))).collect();
    let properties = Properties { user, ..Properties::default() };
    Message {
        topic: topic.into(),
        payload: vec![b'x'; payload_bytes],
        retain: true,
        properties,
        ..Message::default()
    }
}

/// Publishes as the device `a`, and returns the message with its time.
async fn publish(f: &Fixture, message: Message) -> Message {
    f.sql("CREATE MQTT DEVICE IF NOT EXISTS 'a' INTO d.m").await;
    let publisher =
        MqttClient::Device(Arc::clone(f.engine.metadata().mqtt().device("a").unwrap())).publisher();
    let message = Message { received_ns: f.engine.clock().now_ns(), ..message };
    f.services
        .mqtt
        .store()
        .submit(&publisher, vec![Arc::new(message.clone())])
        .await
        .await
        .await
        .remove(0)
        .unwrap();
    message
}

async fn assert_retained(f: &Fixture, filter: &str, expected: &[&Message]) {
    let found = f.services.mqtt.store().retained(&filter.parse().unwrap()).await.unwrap();
    assert!(found.iter().map(Arc::as_ref).eq(expected.iter().copied()), "{filter:.20}: {}", found.len());
}

/// The types of `payload` and `props`, and the number of columns.
fn shape(f: &Fixture) -> String {
    let catalog = f.engine.cache().catalog();
    let columns = &catalog.database("_mqtt").unwrap().stables.get("messages").unwrap().schema.columns;
    format!("{} {} {}", columns[1].data_type, columns[4].data_type, columns.len())
}

#[tokio::test]
async fn columns_widen_only_when_a_message_needs_it_and_queries_go_on() {
    let f = Fixture::new().await;
    let small = publish(&f, retained("a/small", 2, &[1])).await;
    publish(&f, retained("a/large", 60_000, &[])).await;
    assert_eq!(shape(&f), "VARBINARY(60000) VARCHAR(4096) 7");
    f.sql("CREATE DATABASE n VGROUPS 1 PRECISION 'ns'").await;
    f.sql("CREATE TOPIC own AS SELECT ts, `payload` FROM _mqtt.messages WHERE `payload` <> 'xx'").await;
    f.sql("CREATE STREAM copy INTO n.copies AS SELECT ts, `payload` FROM _mqtt.messages PARTITION BY tbname")
        .await;
    f.sql("FLUSH DATABASE _mqtt").await;

    let large = publish(&f, retained("a/large", 60_001, &[])).await;
    assert_eq!(shape(&f), "BLOB VARCHAR(4096) 7");
    assert_eq!(f.column(&f.root, "DESCRIBE n.copies", 1).await.unwrap()[1], "BLOB");
    let described = publish(&f, retained("a/props", 1, &[5_000])).await;
    assert_eq!(shape(&f), "BLOB VARCHAR(65517) 7");
    assert_retained(&f, "a/+", &[&large, &described, &small]).await;

    for _ in 0..2 {
        let lengths = "SELECT LENGTH(`payload`) FROM _mqtt.messages WHERE `payload` > 'xx' ORDER BY ts";
        assert_eq!(f.sql(lengths).await, ["60000", "60001"]);
        let text =
            "SELECT CAST(CAST(`payload` AS BLOB) AS VARCHAR) FROM _mqtt.messages WHERE `payload` = 'xx'";
        assert_eq!(f.sql(text).await, ["xx"]);
        assert_eq!(
            f.sql("SELECT `topic` FROM _mqtt.messages WHERE LENGTH(`props`) > 5000").await,
            ["a/props"]
        );
        f.sql("FLUSH DATABASE _mqtt").await;
    }
}

#[tokio::test]
async fn long_topics_and_properties_overflow_and_are_retained_whole() {
    let f = Fixture::new().await;
    // The tag ends within the second level, before a character that would not fit.
    let parent = format!("b/{}", "€".repeat(20_000));
    let first = publish(&f, retained(&format!("{parent}/1"), 1, &[1])).await;
    assert_eq!(shape(&f), "VARBINARY(60000) VARCHAR(4096) 8");
    let second = publish(&f, retained(&format!("{parent}/2"), 2, &[60_000; 3])).await;
    let short = publish(&f, retained("b/short", 3, &[60_000; 3])).await;
    assert_retained(&f, &first.topic, &[&first]).await;
    assert_retained(&f, &format!("{parent}/+"), &[&first, &second]).await;
    assert_retained(&f, "+/+/2", &[&second]).await;
    assert_retained(&f, "b/#", &[&short, &first, &second]).await;
    let ends =
        "SELECT CAST(SUBSTR(_overflow, -4) AS VARCHAR) FROM _mqtt.messages WHERE LENGTH(`payload`) = 1";
    assert_eq!(f.sql(ends).await, [r#"/1"}"#]);

    let plain = publish(&f, retained("b/short", 4, &[])).await;
    publish(&f, retained(&first.topic, 0, &[])).await;
    assert_retained(&f, "#", &[&plain, &second]).await;
    assert_eq!(f.sql("SHOW REJECTED VALUES").await, [""; 0]);
}

#[tokio::test]
async fn a_stream_that_prevents_widening_costs_only_the_large_message() {
    let f = Fixture::new().await;
    publish(&f, retained("c", 1, &[])).await;
    f.sql("CREATE DATABASE n VGROUPS 1 PRECISION 'ns'").await;
    let query =
        "SELECT _wstart, COUNT(*) AS n FROM _mqtt.retained PARTITION BY LENGTH(`payload`) INTERVAL(1h)";
    f.sql(&format!("CREATE STREAM sizes INTO n.sizes AS {query}")).await;
    publish(&f, retained("c", 70_000, &[])).await;
    assert_retained(&f, "c", &[]).await;
    assert_eq!(f.sql("SELECT MAX(LENGTH(`payload`)) FROM _mqtt.messages").await, ["70000"]);
    assert_eq!(f.sql("SHOW REJECTED VALUES WHERE topic = 'c'").await.len(), 1);

    f.sql("DROP STREAM sizes").await;
    assert_retained(&f, "c", &[&publish(&f, retained("c", 70_000, &[])).await]).await;
}

#[tokio::test]
async fn every_reading_of_a_long_message_is_stored() {
    let f = Fixture::new().await;
    let readings =
        Json::from_iter((0..12_000_i64).map(|n| json!({"ts": 1_700_000_000_000 + n, "values": {"v": n}})));
    let payload = readings.to_string().into_bytes();
    publish(&f, Message { topic: "v2/t".into(), payload, ..Message::default() }).await;
    assert_eq!(f.sql("SELECT COUNT(v) FROM a").await, ["12000"]);
}
