//! Defining integrations with an MQTT source, in SQL and from a file of TBMQ's shape.

use std::ops::Range;

use client::Code;
use serde_json::json;

use super::cli::send_file;
use super::receiver::Receiver;
use super::{Fixture, Session, config_file};
use crate::mqtt::{Client, LISTEN, Login, Version};
use crate::rights::people::{PASSWORD, connect_as};
use crate::support::{Cluster, ClusterOptions, Server, wait_for};

fn create_statement(name: &str, filters: &str, receiver: &Receiver) -> String {
    format!(
        "CREATE INTEGRATION {name} TYPE HTTP FROM MQTT ({filters}) WITH ('restEndpointUrl' = '{}', \
         'sendOnlyMsgPayload' = true)",
        receiver.url()
    )
}

/// Publishes each number as one message, and waits for the acknowledgements.
fn publish(server: &Server, topic: &str, numbers: Range<i64>) {
    let mut client = Client::connect(server, Version::V5, &Login::root());
    numbers.for_each(|number| assert_eq!(client.publish(topic, number.to_string()), Some(0)));
}

async fn await_numbers(receiver: &Receiver, expected: Range<i64>) {
    let numbers = || Vec::from_iter(receiver.accepted().iter().map(|request| request.body.as_i64().unwrap()));
    wait_for("the last message arrives", || async { numbers().contains(&(expected.end - 1)) }).await;
    assert_eq!(numbers(), Vec::from_iter(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_mqtt_source_needs_grants_that_cover_its_filters() {
    let (root, receiver) = (Fixture::start_process("", &LISTEN, None).await, Receiver::start());
    let create = create_statement("hook", "'site/+/state', 'site/it''s'", &receiver);
    assert_eq!(root.error(&create.replace("true", "7")).await.code(), Code::IntegrationConfig);
    assert_eq!(root.error(&create.replace('+', "#")).await.code(), Code::MqttTopic);
    root.run(&format!("CREATE USER ann PASS '{PASSWORD}'")).await;
    root.run("GRANT CREATE INTEGRATION TO ann").await;
    let ann = Session(connect_as(&root.server, "ann").await);
    assert_eq!(ann.error(&create).await.code(), Code::NoPrivilege);
    assert!(!root.server.sql("SHOW DATABASES").contains("_mqtt"), "a refused statement leaves no trace");

    root.run("GRANT MQTT SUBSCRIBE 'site/#' TO USER ann").await;
    ann.run(&create).await;
    let shown = ann.column::<String>("SHOW CREATE INTEGRATION hook", "create_sql").await.remove(0);
    ann.run("DROP INTEGRATION hook").await;
    ann.run(&shown).await;
    assert_eq!(ann.shown::<String>("hook", "source").await.unwrap(), "MQTT site/+/state, site/it's");
    for source in ["MQTT ('#')", "TOPIC _mqtt_messages"] {
        let error = ann.error(&format!("ALTER INTEGRATION hook FROM {source}")).await;
        assert_eq!(error.code(), Code::NoPrivilege, "{source}");
    }
    publish(&root.server, "site/1/state", 0..5);
    await_numbers(&receiver, 0..5).await;

    root.run("REVOKE MQTT SUBSCRIBE 'site/#' FROM USER ann").await;
    root.await_shown("hook", "reason", "its owner ann lacks MQTT SUBSCRIBE on site/+/state").await;
    root.await_event("hook", "LC_EVENT", "event", "STOPPED").await;
    publish(&root.server, "site/1/state", 5..10);
    assert_eq!(receiver.requests().len(), 5);
    root.run("GRANT MQTT SUBSCRIBE 'site/#' TO USER ann").await;
    await_numbers(&receiver, 0..10).await;

    root.run("GRANT SUBSCRIBE ON readings TO ann").await;
    ann.run("ALTER INTEGRATION hook FROM TOPIC readings").await;
    assert_eq!(ann.shown::<String>("hook", "source").await.unwrap(), "readings");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_stores_matching_messages_once_create_has_returned() {
    let config = config_file("mqtt.store_unmatched = false");
    let args = [LISTEN[0], LISTEN[1], "--config", config.path().to_str().unwrap()].map(String::from).into();
    let cluster = Cluster::start_with(ClusterOptions { args, proxies: false, ..Default::default() }).await;
    let session = Session(cluster.connect_to(2).await);
    let mut clients = [3, 1].map(|node| Client::connect(cluster.node(node), Version::V5, &Login::root()));
    for (index, client) in clients.iter_mut().enumerate() {
        let (topic, receiver) = (format!("line/{index}"), Receiver::start());
        assert_eq!(client.publish(&topic, "-1"), Some(0));
        session.run(&create_statement(&format!("h{index}"), &format!("'{topic}'"), &receiver)).await;
        (0..5).for_each(|number| assert_eq!(client.publish(&topic, number.to_string()), Some(0)));
        await_numbers(&receiver, 0..5).await;
    }

    let port = crate::mqtt::port(cluster.node(3));
    let keys = format!("'host' = '127.0.0.1', 'port' = {port}, 'clientId' = 'c'");
    let error =
        session.error(&format!("CREATE INTEGRATION echo TYPE MQTT FROM MQTT ('#') WITH ({keys})")).await;
    assert_eq!(error.code(), Code::IntegrationConfig, "another node's listener is a loop too: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_tbmq_integrations_is_created_and_managed() {
    // ALTER waits this long for a running pack. After that it repeats the pack.
    let fixture = Fixture::start_process("integrations.destroy_graceful_ms = 10000", &LISTEN, None).await;
    let (old, new, closed) = (Receiver::start(), Receiver::start(), Receiver::closed());
    let entity = |name, sink, filter, client| {
        let configuration = json!({"topicFilters": [filter], "clientConfiguration": client});
        json!({"name": name, "type": sink, "enabled": true, "configuration": configuration})
    };
    let hook = |receiver: &Receiver| {
        let client = json!({
            "restEndpointUrl": format!("{}?hall=B 2", receiver.url()), "requestMethod": "PUT", "sendOnlyMsgPayload": true,
            "credentials": {"type": "anonymous"}, "payloadContentType": "JSON", "sendBinaryOnParseFailure": true,
        });
        entity("kiln hook", "HTTP", "kiln/#", client)
    };
    let bridge = json!({
        "host": "127.0.0.1", "port": closed.address().port(), "clientId": "b", "topicName": "unused", "mqttVersion": 5.0,
        "useMsgTopicName": true, "credentials": {"type": "basic", "username": "u", "password": "a:b@c/%41"},
    });
    let serializer = "org.apache.kafka.common.serialization.StringSerializer";
    let stream = json!({
        "bootstrapServers": format!("{0}, {0}", closed.address()), "topic": "out", "key": "${clientId}", "retries": "2",
        "acks": "all", "keySerializer": serializer, "valueSerializer": serializer, "kafkaHeaders": {"größe": "groß"},
        "otherProperties": {"max.request.size": "100000"},
    });
    let file = json!([
        entity("bridge", "MQTT", "other/+", bridge),
        hook(&old),
        entity("Strom 流", "KAFKA", "other/#", stream)
    ]);
    let (status, stdout, stderr) = send_file(&fixture.server, &["create"], file.to_string());
    assert_eq!(
        (status, stdout.as_str()),
        (0, "created bridge\ncreated kiln hook\ncreated Strom 流\n"),
        "{stderr}"
    );
    let exported = fixture.server.run("integration", &["export", "kiln hook"]).stdout;
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&exported).unwrap(), hook(&old));

    fixture.await_shown("kiln hook", "state", "Active").await;
    fixture.run("DISABLE INTEGRATION 'kiln hook'").await;
    fixture.await_event("'kiln hook'", "LC_EVENT", "event", "STOPPED").await;
    publish(&fixture.server, "kiln/1", 0..300);
    fixture.run("ENABLE INTEGRATION 'kiln hook'").await;
    await_numbers(&old, 0..300).await;
    assert_eq!(old.requests()[0].target, "/hook?hall=B%202");

    // Each message goes to exactly one of the two addresses.
    publish(&fixture.server, "kiln/1", 300..320);
    fixture.run(&format!("ALTER INTEGRATION 'kiln hook' SET ('restEndpointUrl' = '{}')", new.url())).await;
    fixture.await_shown("kiln hook", "state", "Active").await;
    publish(&fixture.server, "kiln/1", 320..340);
    await_numbers(&new, old.accepted().len() as i64..340).await;

    fixture.run("DISABLE INTEGRATION 'kiln hook'").await;
    publish(&fixture.server, "kiln/1", 340..350);
    fixture.run("DROP INTEGRATION 'kiln hook'").await;
    let namesake = Receiver::start();
    assert_eq!(send_file(&fixture.server, &["create"], hook(&namesake).to_string()).0, 0);
    publish(&fixture.server, "kiln/1", 350..360);
    await_numbers(&namesake, 350..360).await;
}
