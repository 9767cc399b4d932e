//! The Kafka sink, against librdkafka's mock cluster. The extended suite adds broker processes.

use std::collections::BTreeMap;
use std::net::TcpListener;

use model::Code;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::message::{Headers as _, OwnedMessage};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use rdkafka::{ClientConfig, Message as _, Offset, TopicPartitionList};
use serde_json::{Value, json};

use super::dead_letters::await_letters;
use super::mqtt_sink::assert_complete_and_ordered;
use super::{Fixture, RETRY_FOR_EVER, TABLES};
use crate::mqtt::{Client, LISTEN, Login, Version};
use crate::support::{PATIENCE, ReservedPort, wait_for};

const PARTITIONS: i32 = 6;
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
/// The broker id that stands for all of them.
const ALL_BROKERS: i32 = -1;
const BY_TABLE: &str = "'topic' = 't', 'key' = '${table}', 'sendOnlyMsgPayload' = true";

pub(crate) type Cluster = MockCluster<'static, DefaultProducerContext>;

/// Three brokers with these topics.
pub(crate) fn cluster(topics: &[&str]) -> Cluster {
    let cluster = MockCluster::new(3).unwrap();
    for topic in topics {
        cluster.create_topic(topic, PARTITIONS, 3).unwrap();
    }
    cluster
}

fn statement(name: &str, source: &str, servers: &str, keys: &str) -> String {
    format!(
        "CREATE INTEGRATION {name} TYPE KAFKA FROM {source} WITH ('bootstrapServers' = '{servers}', {keys})"
    )
}

async fn create(fixture: &Fixture, name: &str, source: &str, servers: &str, keys: &str) {
    fixture.run(&statement(name, source, servers, keys)).await;
    fixture.await_shown(name, "state", "Active").await;
}

async fn await_delivered(fixture: &Fixture, name: &str, count: i64) {
    fixture.await_count(name, "processed", count).await;
    fixture.await_count(name, "lag_versions", 0).await;
}

async fn assert_refused(fixture: &Fixture, sql: &str, code: Code, text: &str) {
    let error = fixture.error(sql).await;
    assert!(error.code() == code && error.to_string().contains(text), "{sql}: {error}; expected {text}");
    assert!(!error.to_string().contains("hunter2"), "{error}");
}

/// All records of a topic. Those of one partition are in order.
pub(crate) fn records(servers: &str, topic: &str) -> Vec<OwnedMessage> {
    records_at_least(servers, topic, 0)
}

/// Reads at least `minimum` records. Tansu gives the first offset of the last batch as a partition's end.
fn records_at_least(servers: &str, topic: &str, minimum: i64) -> Vec<OwnedMessage> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", servers).set("group.id", "reader").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.set("fetch.wait.max.ms", "10").create().unwrap();
    let (mut partitions, mut count) = (TopicPartitionList::new(), 0);
    for partition in 0..PARTITIONS {
        partitions.add_partition_offset(topic, partition, Offset::Offset(0)).unwrap();
        count += consumer.fetch_watermarks(topic, partition, PATIENCE).unwrap().1;
    }
    consumer.assign(&partitions).unwrap();
    (0..count.max(minimum)).map(|_| consumer.poll(PATIENCE).unwrap().unwrap().detach()).collect()
}

fn body(record: &OwnedMessage) -> Value {
    serde_json::from_slice(record.payload().unwrap()).unwrap()
}

/// Checks records written with [`BY_TABLE`]: none is missing, and each table is in order in one partition.
#[track_caller]
fn assert_by_table(records: &[OwnedMessage], count: i64, tables: i64) {
    let mut partitions = BTreeMap::new();
    for record in records {
        assert_eq!(
            *partitions.entry(record.key().unwrap()).or_insert(record.partition()),
            record.partition()
        );
    }
    assert_eq!(partitions.len() as i64, tables);
    let values: Vec<_> = records.iter().map(|record| body(record)["v"].as_i64().unwrap()).collect();
    assert_complete_and_ordered(&values, 0..count, tables);
}

/// Writes 1000 rows with each codec to the topic `PREFIX.CODEC`, and reads them from `reader`.
async fn deliver_with_every_codec(prefix: &str, writer: &str, keys: &str, reader: &str) {
    let fixture = Fixture::start().await;
    for codec in CODECS {
        let keys = format!(
            "{}, 'compression' = '{codec}', {keys}",
            BY_TABLE.replace("'t'", &format!("'{prefix}.{codec}'"))
        );
        create(&fixture, &format!("k_{codec}"), "TOPIC readings CHECK", writer, &keys).await;
    }
    fixture.write(0..1000).await;
    for codec in CODECS {
        await_delivered(&fixture, &format!("k_{codec}"), 1000).await;
        let records = records_at_least(reader, &format!("{prefix}.{codec}"), 1000);
        assert_eq!(records.len(), 1000);
        assert_by_table(&records, 1000, TABLES);
    }
}

#[tokio::test]
async fn rows_arrive_once_and_in_order_with_every_codec_and_a_small_buffer() {
    let cluster = cluster(&["t.none", "t.gzip", "t.snappy", "t.lz4", "t.zstd"]);
    deliver_with_every_codec(
        "t",
        &cluster.bootstrap_servers(),
        "'bufferMemory' = 1024",
        &cluster.bootstrap_servers(),
    )
    .await;
}

#[tokio::test]
#[ignore = "extended suite: tests/clients/kafka/tansu starts the broker"]
async fn extended_a_broker_process_accepts_every_codec() {
    let broker = std::env::var("KAFKA_PLAINTEXT").expect("tests/clients/kafka/tansu sets it");
    for acks in ["all", "1"] {
        deliver_with_every_codec(acks, &broker, &format!("'acks' = '{acks}'"), &broker).await;
    }
}

#[tokio::test]
#[ignore = "extended suite: tests/clients/kafka/apache starts the broker"]
async fn extended_apache_kafka_accepts_every_codec_over_sasl_ssl() {
    let variable = |name| std::env::var(name).expect("tests/clients/kafka/apache sets it");
    for (mechanism, module) in [("PLAIN", "plain.Plain"), ("SCRAM-SHA-512", "scram.Scram")] {
        let keys = format!(
            "'otherProperties.security.protocol' = 'SASL_SSL', 'otherProperties.sasl.mechanism' = '{mechanism}', \
             'otherProperties.ssl.truststore.certificates' = '{}', 'otherProperties.sasl.jaas.config' = \
             'org.apache.kafka.common.security.{module}LoginModule required username=\"ann\" password=\"hunter2\";'",
            variable("KAFKA_CA")
        );
        deliver_with_every_codec(mechanism, &variable("KAFKA_SASL_SSL"), &keys, &variable("KAFKA_PLAINTEXT"))
            .await;
    }
}

#[tokio::test]
async fn an_outage_counts_no_success_and_loses_nothing() {
    // The first attempts may not name the cause yet, and their errors would use up the default limit.
    let fixture = Fixture::start_with("events.error_rate_limits = '5000:60'").await;
    let cluster = cluster(&["t"]);
    let servers = cluster.bootstrap_servers();
    let keys = format!(
        "{BY_TABLE}, {RETRY_FOR_EVER}, 'packProcessingTimeoutMs' = 500, 'maxPauseBetweenRetriesSec' = 1"
    );
    create(&fixture, "out", "TOPIC readings", &servers, &keys).await;
    fixture.write(0..100).await;
    await_delivered(&fixture, "out", 100).await;

    cluster.broker_down(ALL_BROKERS).unwrap();
    fixture.write(100..5000).await;
    wait_for("several retries", || async { fixture.shown::<i64>("out", "retries").await >= Some(200) }).await;
    fixture.await_shown("out", "health", "degraded").await;
    fixture.await_event("out", "ERROR", "error", "Connection refused").await;
    assert_eq!(fixture.shown::<String>("out", "state").await.unwrap(), "Active");
    assert_eq!(fixture.shown("out", "processed").await, Some(100_i64));
    assert!(fixture.shown::<i64>("out", "lag_versions").await > Some(0));

    cluster.broker_up(ALL_BROKERS).unwrap();
    await_delivered(&fixture, "out", 5000).await;
    fixture.await_shown("out", "health", "ok").await;
    assert_eq!(fixture.shown("out", "errors").await, Some(0_i64));
    let records = records(&servers, "t");
    assert_by_table(&records, 5000, TABLES);
    assert_eq!(records.len(), 5000, "retries do not queue a record again");
}

#[tokio::test]
async fn cut_connections_keep_the_order_of_each_key() {
    let (fixture, cluster) = (Fixture::start().await, cluster(&["t", "u"]));
    let servers = cluster.bootstrap_servers();
    let keys = format!("{BY_TABLE}, {RETRY_FOR_EVER}, 'packMaxMessages' = 2000");
    // Unlike a broker, the mock checks no sequence numbers, and stores the requests behind one that it has cut off.
    let one_request = "'otherProperties.max.in.flight.requests.per.connection' = 1";
    create(&fixture, "idempotent", "TOPIC readings", &servers, &format!("{keys}, {one_request}")).await;
    create(&fixture, "plain", "TOPIC readings", &servers, &(keys.replace("'t'", "'u'") + ", 'acks' = 1"))
        .await;
    for start in (0..50_000).step_by(5000) {
        let fault =
            [RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR, RDKafkaRespErr::RD_KAFKA_RESP_ERR__TRANSPORT];
        cluster.request_errors(RDKafkaApiKey::Produce, &fault);
        let row =
            |v: i64| format!(" d.t{} USING d.m TAGS (0) VALUES ({}, {v}, '')", v % 20, 1_700_000_000_000 + v);
        fixture.run(&format!("INSERT INTO{}", String::from_iter((start..start + 5000).map(row)))).await;
        // A cut tests nothing until the producers have recovered from the previous one.
        for name in ["idempotent", "plain"] {
            wait_for("the earlier rows are delivered", || async {
                fixture.shown::<i64>(name, "processed").await >= Some(start)
            })
            .await;
        }
        let broker = start as i32 / 5000 % 3 + 1;
        // It has closed the broker's connections when it returns.
        cluster.broker_down(broker).unwrap();
        cluster.broker_up(broker).unwrap();
    }
    for (name, topic) in [("idempotent", "t"), ("plain", "u")] {
        await_delivered(&fixture, name, 50_000).await;
        assert_by_table(&records(&servers, topic), 50_000, 20);
    }
}

#[tokio::test]
async fn a_fatal_producer_error_is_recovered_from() {
    let (fixture, cluster) = (Fixture::start().await, cluster(&["t"]));
    let servers = cluster.bootstrap_servers();
    create(&fixture, "out", "TOPIC readings", &servers, &format!("{BY_TABLE}, {RETRY_FOR_EVER}")).await;
    cluster.request_errors(
        RDKafkaApiKey::Produce,
        &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER],
    );
    fixture.write(0..1).await;
    fixture.await_event("out", "ERROR", "error", &servers).await;
    fixture.write(1..100).await;
    await_delivered(&fixture, "out", 100).await;
    assert_by_table(&records(&servers, "t"), 100, TABLES);
}

#[tokio::test]
async fn dead_letters_are_produced_again_with_their_keys() {
    let (fixture, cluster) = (Fixture::start().await, cluster(&["t"]));
    let servers = cluster.bootstrap_servers();
    create(&fixture, "hook", "TOPIC readings", &servers, &BY_TABLE.replace("'t'", "'$[missing]'")).await;
    fixture.write(0..30).await;
    await_letters(&fixture, "failed", 30).await;

    fixture.run("ALTER INTEGRATION hook SET ('topic' = 't')").await;
    fixture.run("RETRY DEAD LETTERS FROM hook").await;
    await_letters(&fixture, "failed", 0).await;
    assert_by_table(&records(&servers, "t"), 30, TABLES);
}

#[tokio::test]
async fn a_record_has_the_key_the_headers_and_the_time_of_its_row() {
    let (fixture, cluster) = (Fixture::start().await, cluster(&["plant.a"]));
    let servers = cluster.bootstrap_servers();
    let keys = "'topic' = 'plant.$[site]', 'key' = 'foobar', 'kafkaHeaders.поле' = 'é', 'kafkaHeadersCharset' = 'UTF-16'";
    create(&fixture, "out", "TOPIC readings", &servers, keys).await;
    fixture.run("INSERT INTO d.t0 VALUES (1700000000000, 0, NULL) (1700000000001, 1, 'a/b') (1700000000002, 2, 'a')").await;
    await_delivered(&fixture, "out", 1).await;
    fixture.await_event("out", "ERROR", "error", "field=$[site]").await;
    fixture.await_event("out", "ERROR", "error", "is not a valid Kafka topic").await;
    let [record] = &records(&servers, "plant.a")[..] else { panic!("expected one record") };
    let (header, envelope) = (record.headers().unwrap().get(0), body(record));
    assert_eq!((header.key, header.value), ("поле", Some(&[0xfe, 0xff, 0, 0xe9][..])));
    assert_eq!(record.timestamp().to_millis(), Some(1_700_000_000_002));
    assert_eq!(
        json!([envelope["eventType"], envelope["table"], envelope["row"]["v"]]),
        json!(["ROW", "t0", 2])
    );
    // Java's murmur2 of "foobar" is -790332482.
    assert_eq!(record.partition(), (-790_332_482 & i32::MAX) % PARTITIONS);
}

#[tokio::test]
async fn mqtt_payloads_are_text_or_base64_and_a_large_one_fails_alone() {
    let (fixture, cluster) = (Fixture::start_process("", &LISTEN, None).await, cluster(&["raw", "wrapped"]));
    let servers = cluster.bootstrap_servers();
    for (name, keys) in [("raw", "'sendOnlyMsgPayload' = true"), ("wrapped", "'bufferMemory' = 1024")] {
        let keys = format!(
            "'topic' = '{name}', 'key' = '${{clientId}}', 'otherProperties.max.request.size' = 1000, {keys}"
        );
        create(&fixture, name, "MQTT ('in/#')", &servers, &keys).await;
    }
    let mut device = Client::connect(&fixture.server, Version::V311, &Login::root().with_id("dev"));
    for payload in ["温度".as_bytes(), &[b'x'; 2000], &[0, 255], &[]] {
        assert_eq!(device.publish("in/a", payload), Some(0));
    }
    for (name, error) in [("raw", "MessageSizeTooLarge"), ("wrapped", "more than the buffer")] {
        await_delivered(&fixture, name, 3).await;
        fixture.await_event(name, "ERROR", "error", error).await;
    }
    let raw = records(&servers, "raw");
    let payloads: Vec<_> = raw.iter().map(|record| record.payload()).collect();
    assert_eq!(payloads, ["温度", "AP8=", ""].map(|text| Some(text.as_bytes())));
    assert_eq!(raw[0].key(), Some(&b"dev"[..]));
    let mut envelope = body(&records(&servers, "wrapped")[1]);
    let mut take = |key: &str| envelope.as_object_mut().unwrap().remove(key).unwrap();
    assert!(take("ts").is_i64() && take("executorNode").is_string() && take("node").is_string());
    let expected = json!({"payload": "AP8=", "topicName": "in/a", "clientId": "dev", "eventType": "PUBLISH_MSG",
        "qos": 1, "retain": false, "props": {}, "metadata": {"integrationName": "wrapped"}});
    assert_eq!(envelope, expected);
}

#[tokio::test]
async fn invalid_keys_and_failed_checks_save_nothing() {
    let fixture = Fixture::start_with("integrations.connection_timeout_sec = 6").await;
    let (closed, cluster) = (ReservedPort::new(), cluster(&[]));
    let address = closed.address.to_string();
    let ssl = |keys: &str| format!("'otherProperties.security.protocol' = 'SSL', 'otherProperties.{keys}");
    for (keys, text) in [
        ("'acks' = 2".to_owned(), "acks must be"),
        ("'compression' = 'br'".into(), "compression must be"),
        ("'clientConfiguration.retries' = -1".into(), "clientConfiguration.retries must be"),
        ("'topic' = 'a#'".into(), "topic must have"),
        ("'linger' = 30000".into(), "linger must be"),
        ("'valueSerializer' = 'com.example.Avro'".into(), "valueSerializer is a Java class"),
        ("'kafkaHeaders.a' = 'é', 'kafkaHeadersCharset' = 'US-ASCII'".into(), "kafkaHeaders.a has"),
        ("'otherProperties.linger.ms' = 'hunter2'".into(), "linger.ms has an invalid value"),
        ("'otherProperties.plugin.library.paths' = 'x'".into(), "plugin.library.paths is not a supported"),
        ("'otherProperties.ssl.key.password' = 'hunter2'".into(), "needs security.protocol"),
        ("'acks' = 1, 'otherProperties.enable.idempotence' = true".into(), "`acks` must be set to `all`"),
        (ssl("ssl.truststore.location' = 'a.jks'"), "ssl.truststore.location is not supported"),
        (ssl("ssl.truststore.certificates' = 'hunter2'"), "ssl.ca.pem"),
    ] {
        let sql = statement("x", "TOPIC readings", &address, &keys);
        assert_refused(&fixture, &sql, Code::IntegrationConfig, text).await;
    }
    for servers in ["127.0.0.1".to_owned(), format!("{address},127.0.0.1:0"), format!("ssl://{address}")] {
        let sql = statement("x", "TOPIC readings DISABLED", &servers, "'topic' = 't'");
        assert_refused(&fixture, &sql, Code::IntegrationConfig, "bootstrapServers must be").await;
    }
    let check = |servers: &str, topic| {
        statement("x", "TOPIC readings CHECK", servers, &format!("'topic' = '{topic}'"))
    };
    assert_refused(&fixture, &check(&address, "t"), Code::ConnectionCheck, &address).await;
    let servers = cluster.bootstrap_servers();
    assert_refused(&fixture, &check(&servers, "t"), Code::ConnectionCheck, "the topic t does not exist")
        .await;
    assert_eq!(fixture.shown::<String>("x", "state").await, None);
    fixture.run(&check(&servers, "t.${table}")).await;
}

#[tokio::test]
async fn the_address_guard_refuses_a_local_broker() {
    let settings = "integrations.allow_local_network_hosts = false\nintegrations.connection_timeout_sec = 6";
    let (fixture, listener) =
        (Fixture::start_with(settings).await, TcpListener::bind("127.0.0.1:0").unwrap());
    let sql =
        statement("x", "TOPIC readings CHECK", &listener.local_addr().unwrap().to_string(), "'topic' = 't'");
    assert_refused(&fixture, &sql, Code::ConnectionCheck, "127.0.0.1 is a local address").await;
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err());
}
