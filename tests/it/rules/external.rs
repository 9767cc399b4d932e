//! The nodes that call other systems, in chains of a running server.

use std::collections::BTreeSet;

use serde_json::json;

use super::mail::{MailServer, compose};
use super::{Chain, Fixture};
use crate::integrations::receiver::{Answer, OK, Receiver};
use crate::support::wait_for;

const RETRY_FOR_EVER: &str = "'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT', \
    'processingStrategy.retries' = 0, 'processingStrategy.pauseBetweenRetries' = 1, \
    'processingStrategy.maxPauseBetweenRetries' = 1";
/// Moves the metadata into the data, so that a webhook shows it.
const SHOW_METADATA: &str = "return {msg: {v: msg.v, metadata: metadata}};";

fn values(receiver: &Receiver) -> BTreeSet<i64> {
    receiver.accepted().iter().map(|request| request.body["v"].as_i64().unwrap()).collect()
}

async fn await_positive(fixture: &Fixture, column: &str) {
    wait_for(&format!("{column} is above 0"), || async { fixture.of_queue("q", column).await > Some(0_i64) })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retrying_queue_outlasts_a_webhook_that_is_down_and_then_hangs() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    let properties = format!("{RETRY_FOR_EVER}, 'packProcessingTimeout' = 1500");
    fixture.create_queue("q", &properties, &Chain::new("c").post("hook", &receiver.url())).await;
    fixture.write(0..20).await;
    await_positive(&fixture, "tmp_failed").await;

    receiver.answer(|_| Answer::Hang);
    receiver.open();
    await_positive(&fixture, "tmp_timeout").await;

    receiver.answer(|_| OK);
    fixture.drain("q").await;
    assert_eq!(values(&receiver), BTreeSet::from_iter(0..20));
    assert!(fixture.column::<String>("SHOW DEAD LETTERS FROM QUEUE q", "error").await.is_empty());
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn mqtt_loses_nothing_while_the_broker_is_down() {
    let (fixture, mut broker) = (Fixture::start().await, crate::support::mosquitto::Mosquitto::stopped());
    broker.configure("log_type all");
    let configuration = json!({"host": "127.0.0.1", "port": broker.port(), "topicPattern": "v/$[v]"});
    let chain = Chain::new("c").node("out", "mqtt.TbMqttNode", configuration);
    fixture.create_queue("q", RETRY_FOR_EVER, &chain).await;
    fixture.write(0..100).await;
    await_positive(&fixture, "tmp_failed").await;
    broker.start_again();
    fixture.drain("q").await;

    broker.kill();
    fixture.write(100..3000).await;
    broker.start_again();
    fixture.drain("q").await;
    let log = broker.log();
    let published = log.lines().filter(|line| line.contains("Received PUBLISH") && line.contains("q1"));
    let values = published.filter_map(|line| line.split_once("'v/")?.1.split_once('\'')?.0.parse().ok());
    assert_eq!(BTreeSet::<i64>::from_iter(values), BTreeSet::from_iter(0..3000));
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn kafka_gets_keys_and_headers_and_reports_offsets() {
    use rdkafka::Message as _;
    use rdkafka::message::Headers as _;

    use crate::integrations::kafka_sink::{cluster, records};

    let (fixture, receiver, cluster) = (Fixture::start().await, Receiver::start(), cluster(&["out-north"]));
    let configuration = json!({
        "bootstrapServers": cluster.bootstrap_servers(),
        "topicPattern": "out-$[site]",
        "keyPattern": "${deviceName}",
        "addMetadataKeyValuesAsKafkaHeaders": true,
        "keySerializer": "org.apache.kafka.common.serialization.StringSerializer",
    });
    let chain = Chain::new("c")
        .node("out", "kafka.TbKafkaNode", configuration)
        .script("show", "transform.TbTransformMsgNode", SHOW_METADATA)
        .post("hook", &receiver.url())
        .link("out", "Success", "show")
        .link("show", "Success", "hook");
    fixture.create_queue("q", "", &chain).await;
    fixture.write(0..50).await;
    fixture.drain("q").await;

    let (records, requests) = (records(&cluster.bootstrap_servers(), "out-north"), receiver.accepted());
    assert_eq!((records.len(), requests.len()), (50, 50));
    for record in records {
        let v = serde_json::from_slice::<serde_json::Value>(record.payload().unwrap()).unwrap()["v"].clone();
        let device = format!("t{}", v.as_i64().unwrap() % 10);
        assert_eq!(record.key(), Some(device.as_bytes()));
        let header = record.headers().unwrap().iter().find(|header| header.key == "tb_msg_md_deviceName");
        assert_eq!(header.unwrap().value, Some(device.as_bytes()));
        let metadata = &requests.iter().find(|request| request.body["v"] == v).unwrap().body["metadata"];
        assert_eq!(metadata["topic"], "out-north");
        assert_eq!(metadata["partition"], record.partition().to_string());
        assert_eq!(metadata["offset"], record.offset().to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn high_priority_skips_no_email_while_the_mail_server_is_down() {
    let smtp = MailServer::closed();
    let fixture = Fixture::start_with(&smtp.settings("alarms@example.com")).await;
    // Its strategy and its unlimited retries stay as they are.
    fixture
        .run(
            "ALTER QUEUE HighPriority SET ('packProcessingTimeout' = 60000, \
             'processingStrategy.pauseBetweenRetries' = 1, 'processingStrategy.maxPauseBetweenRetries' = 1)",
        )
        .await;
    let chain = Chain::new("c")
        .script("compose", "transform.TbTransformMsgNode", &compose("'' + msg.v"))
        .node("send", "mail.TbSendEmailNode", json!({}))
        .link("compose", "Success", "send");
    fixture.set_root("HighPriority", &chain).await;
    fixture.run("ALTER QUEUE HighPriority BIND TOPIC readings FROM EARLIEST").await;
    fixture.write(0..5).await;
    wait_for("an attempt has failed", || async {
        fixture.of_queue("HighPriority", "tmp_failed").await > Some(0_i64)
    })
    .await;

    fixture.write(5..10).await;
    smtp.open().await;
    fixture.await_queue("HighPriority", "successful", 10).await;
    let mut values = Vec::from_iter(smtp.mails().iter().map(|mail| mail.subject.parse::<i64>().unwrap()));
    values.sort_unstable();
    assert_eq!(values, Vec::from_iter(0..10_i64));
    assert!(fixture.column::<String>("SHOW DEAD LETTERS FROM QUEUE HighPriority", "error").await.is_empty());
}
