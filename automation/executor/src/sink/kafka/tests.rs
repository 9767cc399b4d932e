use std::io;
use std::sync::Arc;

use model::Error;
use model::integration::{SecretJson, SinkType};
use rdkafka::mocking::MockCluster;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::Settings;
use crate::config::{Config, Input};
use crate::item::testing::reading;
use crate::sink::SinkConfig;
use crate::sink::testing::{Authority, closed_address, encrypted_pem, sent};
use crate::sink_context::Metadata;

/// The bootstrap server is a closed port unless `client` names one.
fn parse(mut client: Value, delivery: &Value) -> Result<KafkaConfig> {
    client.as_object_mut().unwrap().entry("bootstrapServers").or_insert(closed_address().to_string().into());
    let configuration = SecretJson(json!({"clientConfiguration": client, "delivery": delivery}).to_string());
    let input = Input::default();
    let SinkConfig::Kafka(config) =
        Config::parse(SinkType::Kafka, &configuration, input, &Settings::default())?.sink
    else {
        panic!("another sink");
    };
    Ok(*config)
}

fn open(config: &KafkaConfig) -> Result<KafkaSink> {
    let (mut settings, metadata) = (Settings::default(), Metadata::new());
    settings.integrations.connection_timeout_sec = 4;
    let context = OpenContext { service_id: "s", ..OpenContext::for_test("k", &settings, &metadata) };
    KafkaSink::open(config, &context)
}

#[tokio::test]
async fn a_payload_template_gives_the_value_of_a_record() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let client = json!({"bootstrapServers": cluster.bootstrap_servers(), "topic": "t",
        "payloadTemplate": r#"{"text":"${table}: $[site]","ts":$[ts]}"#});
    let sink = open(&parse(client, &json!({})).unwrap()).unwrap();
    let (producer, mut encoded) = (sink.client.producer().await.unwrap(), Encoded::default());
    sink.encode(&producer, &reading(Some("\",")), &mut encoded).unwrap();
    assert_eq!(encoded.value, br#"{"text":"d1: \",","ts":1000}"#);
    assert_eq!(sink.encode(&producer, &reading(None), &mut encoded).unwrap_err().code(), Code::TemplateField);
}

#[test]
fn java_properties_get_librdkafkas_names() {
    let other = json!({"buffer.memory": 2049, "max.request.size": "2000", "delivery.timeout.ms": 99_000,
        "security.protocol": "SASL_SSL", "sasl.mechanism": "scram-sha-512", "ssl.truststore.type": "PEM",
        "client.dns.lookup": "use_all_dns_ips", "max.block.ms": 60_000,
        "sasl.jaas.config": r#"a.ScramLoginModule required username = ann password="a=\"; b";"#});
    let config = parse(json!({"otherProperties": other}), &json!({})).unwrap();
    let names = [
        "queue.buffering.max.kbytes",
        "message.max.bytes",
        "message.timeout.ms",
        "sasl.username",
        "sasl.password",
    ];
    assert_eq!(
        names.map(|name| &config.producer.properties[name]),
        ["3", "2000", "27000", "ann", r#"a="; b"#]
    );
    assert!(open(&config).is_ok(), "SCRAM is built in");
}

#[test]
fn the_producer_does_not_reorder_or_give_up_before_the_executor() {
    let applied = |client, delivery| {
        let properties = parse(client, &delivery).unwrap().producer.properties;
        let names = ["enable.idempotence", "retries", "max.in.flight", "message.timeout.ms"];
        names.map(|name| properties.get(name).map_or("-", String::as_str)).join(" ")
    };
    assert_eq!(applied(json!({}), json!({})), "true 2147483647 - 27000");
    assert_eq!(applied(json!({"retries": 0}), json!({})), "true 1 - 27000");
    assert_eq!(applied(json!({"acks": 1, "retries": 3}), json!({})), "false 3 1 27000");
    assert_eq!(applied(json!({"acks": "0"}), json!({"ordering": "none"})), "false 0 - 27000");
    assert_eq!(
        applied(json!({"acks": -1}), json!({"ackStrategy": "RETRY_ALL", "retries": 0})),
        "true 2147483647 - 0"
    );
    assert_eq!(
        applied(json!({}), json!({"ackStrategy": "RETRY_ALL", "retries": 1})),
        "true 2147483647 - 114000"
    );
}

#[test]
fn properties_that_reach_the_host_or_would_be_ignored_are_refused() {
    let refusal =
        |other: Value| parse(json!({"otherProperties": other}), &json!({})).err().unwrap().to_string();
    for key in "plugin.library.paths ssl.engine.location ssl.providers ssl.ca.location ssl.key.location \
        sasl.kerberos.kinit.cmd sasl.oauthbearer.token.endpoint.url bootstrap.servers metadata.broker.list debug \
        test.mock.num.brokers transactional.id delivery.report.only.error partitioner.class"
        .split(' ')
    {
        assert!(refusal(json!({key: "x"})).contains(&format!("otherProperties.{key} is not")), "{key}");
    }
    let expensive = encrypted_pem(&Authority::new("ca").issue("a").1, "p", |parameters| {
        if let pkcs8::pkcs5::pbes2::Kdf::Pbkdf2(pbkdf2) = &mut parameters.kdf {
            pbkdf2.iteration_count = u32::MAX;
        }
    });
    for (other, text) in [
        (json!({"client.dns.lookup": "x"}), "must be one of use_all_dns_ips"),
        (json!({"max.block.ms": "1s"}), "must be a number"),
        (json!({"sasl.password": "x"}), "needs security.protocol"),
        (json!({"security.protocol": "sasl_plaintext"}), "sasl.mechanism must be"),
        (json!({"security.protocol": "sasl_ssl", "sasl.mechanism": "PLAIN"}), "sasl.jaas.config is required"),
        (json!({"sasl.jaas.config": "m required username=\"a"}), "must have the form"),
        (json!({"ssl.keystore.key": expensive}), "too expensive"),
        (json!({"max.request.size": 2000, "message.max.bytes": 3000}), "another property sets too"),
        (json!({"enable.idempotence": false, "max.in.flight": 2}), "must be 1 without idempotence"),
    ] {
        assert!(refusal(other).contains(text), "{text}");
    }
}

/// One connection of a broker that supports only SASL PLAIN and Metadata version 0. It has the topic `t`.
async fn serve(stream: TcpStream, tls: TlsAcceptor) -> io::Result<()> {
    let port = stream.local_addr()?.port().to_be_bytes();
    let mut stream = tls.accept(stream).await?;
    let apis = [0, 0, 0, 4, 0, 3, 0, 0, 0, 0, 0, 17, 0, 0, 0, 1, 0, 18, 0, 0, 0, 0, 0, 36, 0, 0, 0, 0];
    loop {
        let mut request = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut request).await?;
        let body = match (request[1], request[3]) {
            (18, 0) => [&[0, 0][..], &apis].concat(),
            (18, _) => [&[0, 35][..], &apis].concat(),
            (17, _) => b"\0\0\0\0\0\x01\0\x05PLAIN".to_vec(),
            (36, _) if request.ends_with(b"\0ann\0hunter2") => vec![0, 0, 255, 255, 0, 0, 0, 0],
            (36, _) => b"\0\x3a\0\x0dwrong hunter3\0\0\0\0".to_vec(),
            // It is padded, because librdkafka sizes its parse buffer by the reply.
            _ => [
                &b"\0\0\0\x01\0\0\0\x01\0\x09127.0.0.1\0\0"[..],
                &port,
                b"\0\0\0\x01\0\0\0\x01t\0\0\0\0",
                &[0; 200],
            ]
            .concat(),
        };
        let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
        stream.write_all(&[&length, &request[4..8], &body].concat()).await?;
        stream.flush().await?;
    }
}

#[tokio::test]
async fn sasl_ssl_verifies_both_sides() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let (certificate, key) = ca.issue("sink");
    let check = async |server_name: &str, trusted: &Authority, password: &str| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let tls = TlsAcceptor::from(Arc::new(ca.server(server_name, Some(&ca))));
        let _broker = JoinSet::from_iter([async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, tls.clone()));
            }
        }]);
        let properties = json!({"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "enable.idempotence": false,
            "sasl.jaas.config": format!("m required username='ann' password='{password}';"),
            "ssl.truststore.certificates": trusted.pem().replace('\n', "\\n"),
            "ssl.keystore.certificate.chain": certificate.pem().replace('\n', " "),
            "ssl.keystore.key": encrypted_pem(&key, "swordfish", |_| {}), "ssl.key.password": "swordfish"});
        let client = json!({"bootstrapServers": address, "topic": "t", "otherProperties": properties});
        open(&parse(client, &json!({})).unwrap()).unwrap().check().await
    };
    assert!(check("127.0.0.1", &ca, "hunter2").await.unwrap().is_empty());
    let (password, issuer, name) = tokio::join!(
        check("127.0.0.1", &ca, "hunter3"),
        check("127.0.0.1", &other, "verify"),
        check("other.example", &ca, "hunter2"),
    );
    for (result, text) in
        [(password, "SASL authentication error: check"), (issuer, "verify failed"), (name, "verify failed")]
    {
        let error = result.unwrap_err();
        assert!(!error.message().contains("hunter3"), "{error}");
        assert!(error.code() == Code::ConnectionCheck && error.message().contains(text), "{error}");
    }
}

/// Writes to one partition, and waits so that the records of a call share a batch.
fn batching_sink(servers: String, delivery: &Value) -> KafkaSink {
    let client = json!({"bootstrapServers": servers, "topic": "t", "linger": 100});
    open(&parse(client, delivery).unwrap()).unwrap()
}

#[tokio::test]
async fn one_refused_record_does_not_fail_its_batch() {
    use RDKafkaRespErr::*;

    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let sink = batching_sink(cluster.bootstrap_servers(), &json!({"ackStrategy": "RETRY_ALL"}));
    sink.start().await.unwrap();
    let items = vec![reading(None); 4];
    assert!(sent(&sink, &items).await.iter().all(Result::is_ok));
    let accepted = RD_KAFKA_RESP_ERR_NO_ERROR;
    for (refusal, text) in [
        (RD_KAFKA_RESP_ERR_INVALID_TIMESTAMP, "set recordTime to sending"),
        (RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE, "MessageSizeTooLarge"),
        (RD_KAFKA_RESP_ERR_INVALID_RECORD, "InvalidRecord"),
    ] {
        // The batch, and then each of its records.
        cluster.request_errors(RDKafkaApiKey::Produce, &[refusal, accepted, refusal, accepted, accepted]);
        let results = sent(&sink, &items).await;
        assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, false, true, true]);
        assert!(format!("{:?}", results[1]).contains(text), "{results:?}");
    }

    // A rule node's record shares its batch with those of other messages.
    cluster.request_errors(RDKafkaApiKey::Produce, &[RD_KAFKA_RESP_ERR_INVALID_TIMESTAMP]);
    let record = Outgoing { topic: "t", key: None, value: b"v", headers: &[], timestamp_ms: 1 };
    let stored = sink.client.produce(&record, Error::internal).await.unwrap();
    assert_eq!(stored.offset, 4 + 3 * 3, "no record was stored twice");
}

#[tokio::test]
async fn missing_replicas_are_waited_for_by_default() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let sink = batching_sink(cluster.bootstrap_servers(), &json!({}));
    sink.start().await.unwrap();
    cluster
        .request_errors(RDKafkaApiKey::Produce, &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS; 4]);
    sent(&sink, &[reading(None)]).await.remove(0).unwrap();
}

#[tokio::test]
async fn a_denied_producer_id_fails_the_check_and_is_named() {
    let cluster = MockCluster::new(1).unwrap();
    cluster.create_topic("t", 1, 1).unwrap();
    let sink = batching_sink(cluster.bootstrap_servers(), &json!({}));
    let denied = [RDKafkaRespErr::RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED; 8];
    cluster.request_errors(RDKafkaApiKey::InitProducerId, &denied);
    let checked = sink.check().await.unwrap_err();
    sink.start().await.unwrap();
    let delivered = sent(&sink, &[reading(None)]).await.remove(0).unwrap_err();
    for error in [checked, delivered].map(|error| format!("{error:?}")) {
        assert!(
            error.contains("Cluster authorization failed") && error.contains("enable.idempotence"),
            "{error}"
        );
    }
}

#[test]
fn a_record_has_the_time_of_its_message_or_of_sending() {
    let time = |client| {
        let record = Outgoing { topic: "t", key: None, value: b"v", headers: &[], timestamp_ms: 5 };
        let ticket = Ticket { number: 0, reports: mpsc::channel(1).0 };
        open(&parse(client, &json!({})).unwrap()).unwrap().client.record(&record, ticket).timestamp
    };
    assert_eq!([time(json!({})), time(json!({"recordTime": "sending"}))], [Some(5), None]);
}
