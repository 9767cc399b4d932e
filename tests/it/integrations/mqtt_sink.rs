//! The MQTT sink, against mosquitto and a scripted broker.

use std::collections::BTreeSet;
use std::io::{BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;

use model::Code;
use mqtt_protocol_core::mqtt::packet::{ContentType, MessageExpiryInterval, UserProperty};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};

use super::dead_letters::await_letters;
use super::{Fixture, RETRY_FOR_EVER, TABLES};
use crate::mqtt::{Client, LISTEN, Login, Publish, Version};
use crate::support::mosquitto::Mosquitto;
use crate::support::{PATIENCE, ReservedPort, number, wait_for};

/// Puts each row's value into the topic, so that the broker's log shows what it received.
const VALUE_IN_TOPIC: &str = "'topicName' = 'v/$[v]', 'reconnectPeriodSec' = 1";

fn statement(name: &str, source: &str, port: u16, keys: &str) -> String {
    let address = format!("'host' = '127.0.0.1', 'port' = {port}, 'clientId' = '{name}'");
    format!("CREATE INTEGRATION {name} TYPE MQTT FROM {source} WITH ({address}, {keys})")
}

async fn create(fixture: &Fixture, name: &str, source: &str, port: u16, keys: &str) {
    fixture.run(&statement(name, source, port, keys)).await;
    fixture.await_shown(name, "state", "Active").await;
}

async fn assert_refused(fixture: &Fixture, sql: &str, code: Code, text: &str) {
    let error = fixture.error(sql).await;
    assert!(error.code() == code && error.to_string().contains(text), "{sql}: {error}; expected {text}");
}

fn subscriber(broker: &Mosquitto) -> Client {
    let address = format!("127.0.0.1:{}", broker.port());
    let mut client = Client::try_connect(&address, Version::V5, &Login::default()).unwrap();
    // QoS 1, with the retain flag as published.
    assert_eq!(client.subscribe("#", 0b1001), 1);
    client
}

fn logging_broker() -> Mosquitto {
    let broker = Mosquitto::stopped();
    broker.configure("log_type all");
    broker
}

/// The values that the client `name` has published with [`VALUE_IN_TOPIC`].
fn logged_values(broker: &Mosquitto, name: &str) -> Vec<i64> {
    let (log, start) = (broker.log(), format!("Received PUBLISH from {name} ("));
    let lines = log.lines().filter(|line| line.contains(&start));
    lines.filter_map(|line| line.split_once("'v/")?.1.split_once('\'')?.0.parse().ok()).collect()
}

/// Asserts that all of `expected` has arrived, and that the first occurrences of each table are in order.
#[track_caller]
pub(super) fn assert_complete_and_ordered(values: &[i64], expected: Range<i64>, tables: i64) {
    let mut seen = BTreeSet::new();
    for &value in values {
        let is_next = value - tables < expected.start || seen.contains(&(value - tables));
        assert!(is_next, "{value} came before {}", value - tables);
        seen.insert(value);
    }
    assert!(seen.iter().copied().eq(expected), "{} distinct values", seen.len());
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn rows_arrive_once_and_in_order_in_both_versions_and_every_qos() {
    let (fixture, mut broker) = (Fixture::start().await, logging_broker());
    broker.start_again();
    let kinds = [(4, 0), (4, 1), (4, 2), (5, 0), (5, 1), (5, 2)];
    for (version, qos) in kinds {
        let keys = format!("{VALUE_IN_TOPIC}, 'mqttVersion' = {version}, 'qos' = {qos}");
        create(&fixture, &format!("v{version}q{qos}"), "TOPIC readings", broker.port(), &keys).await;
    }
    fixture.write(0..1000).await;
    for name in kinds.map(|(version, qos)| format!("v{version}q{qos}")) {
        fixture.await_count(&name, "processed", 1000).await;
        fixture.await_count(&name, "lag_versions", 0).await;
        wait_for("the broker has read all", || async { logged_values(&broker, &name).len() == 1000 }).await;
        assert_complete_and_ordered(&logged_values(&broker, &name), 0..1000, TABLES);
    }
    fixture.run("DROP INTEGRATION v5q1").await;
    wait_for("a clean disconnect", || async { broker.log().contains("Received DISCONNECT from v5q1") }).await;
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn killing_the_broker_loses_nothing() {
    let (fixture, mut broker) = (Fixture::start().await, logging_broker());
    broker.start_again();
    create(&fixture, "out", "TOPIC readings", broker.port(), &format!("{VALUE_IN_TOPIC}, {RETRY_FOR_EVER}"))
        .await;
    for start in [0, 2500] {
        fixture.write(start..start + 2000).await;
        broker.kill();
        fixture.await_shown("out", "state", "Pending").await;
        let reason = fixture.shown::<String>("out", "reason").await.unwrap();
        assert!(reason.contains(&format!("127.0.0.1:{}", broker.port())), "{reason}");
        fixture.write(start + 2000..start + 2500).await;
        broker.start_again();
        fixture.await_shown("out", "state", "Active").await;
    }
    fixture.await_count("out", "processed", 5000).await;
    fixture.await_count("out", "lag_versions", 0).await;
    assert_complete_and_ordered(&logged_values(&broker, "out"), 0..5000, TABLES);
    assert_eq!(fixture.shown("out", "errors").await, Some(0_i64));
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn a_broker_that_is_down_at_creation_is_picked_up_later() {
    let fixture = Fixture::start_with("integrations.reinit_frequency_ms = 200").await;
    let mut broker = logging_broker();
    fixture.run(&statement("out", "TOPIC readings", broker.port(), VALUE_IN_TOPIC)).await;
    fixture.await_shown("out", "state", "Failed").await;
    fixture.await_event("out", "LC_EVENT", "error", &format!("127.0.0.1:{}", broker.port())).await;
    fixture.await_event("out", "LC_EVENT", "event", "REINIT").await;
    fixture.write(0..20).await;
    broker.start_again();
    fixture.await_count("out", "processed", 20).await;
    assert_complete_and_ordered(&logged_values(&broker, "out"), 0..20, TABLES);
}

/// One connection of a scripted MQTT 3.1.1 broker.
struct Scripted(BufReader<TcpStream>);

impl Scripted {
    fn accept(listener: &TcpListener) -> Self {
        let (stream, _) = listener.accept().unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut connection = Self(BufReader::new(stream));
        assert_eq!(connection.packet().0, 0x10);
        connection.0.get_mut().write_all(&[0x20, 2, 0, 0]).unwrap();
        connection
    }

    fn packet(&mut self) -> (u8, Vec<u8>) {
        let mut bytes = self.0.by_ref().bytes().map(Result::unwrap);
        let (header, mut length) = (bytes.next().unwrap(), 0);
        for shift in [0, 7, 14, 21] {
            let byte = bytes.next().unwrap();
            length |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        (header, bytes.take(length).collect())
    }

    /// Reads QoS 1 messages that have this first byte. Returns the value and the PUBACK of each.
    fn publishes(&mut self, count: usize, header: u8) -> (Vec<i64>, Vec<[u8; 4]>) {
        let publish = |_| {
            let (first, body) = self.packet();
            assert_eq!(first, header);
            let end = 2 + usize::from(body[1]);
            let value: i64 = std::str::from_utf8(&body[4..end]).unwrap().parse().unwrap();
            (value, [0x40, 2, body[end], body[end + 1]])
        };
        (0..count).map(publish).unzip()
    }
}

#[tokio::test]
async fn unacknowledged_messages_are_repeated_once_with_dup() {
    let (fixture, listener) = (Fixture::start().await, TcpListener::bind("127.0.0.1:0").unwrap());
    let port = listener.local_addr().unwrap().port();
    let broker = std::thread::spawn(move || {
        let (first, _) = Scripted::accept(&listener).publishes(2000, 0x32);
        let mut connection = Scripted::accept(&listener);
        let (second, acks) = connection.publishes(2000, 0x3a);
        for batch in acks.chunks(300) {
            connection.0.get_mut().write_all(batch.as_flattened()).unwrap();
        }
        assert_eq!(connection.packet().0, 0xe0, "DISCONNECT is next");
        (first, second)
    });
    let keys = format!("{VALUE_IN_TOPIC}, {RETRY_FOR_EVER}, 'packMaxMessages' = 2000, 'keepAliveSec' = 0");
    create(&fixture, "out", "TOPIC readings", port, &keys).await;
    fixture.write(0..2000).await;
    fixture.await_count("out", "processed", 2000).await;
    fixture.await_count("out", "lag_versions", 0).await;
    fixture.run("DROP INTEGRATION out").await;
    let (first, second) = broker.join().unwrap();
    assert_complete_and_ordered(&first, 0..2000, TABLES);
    assert_eq!(first, second);
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn template_values_stay_within_their_level() {
    let (fixture, broker) = (Fixture::start().await, Mosquitto::start());
    let mut subscriber = subscriber(&broker);
    create(&fixture, "out", "TOPIC readings", broker.port(), "'topicName' = 'plants/$[site]/x'").await;
    fixture.run("INSERT INTO d.t0 VALUES (1700000000000, 0, NULL) (1700000000001, 1, 'a/#+%东')").await;
    let message = subscriber.receive();
    assert_eq!(message.topic, "plants/a%2F%23%2B%25东/x");
    let envelope: Value = message.text().parse().unwrap();
    assert_eq!(
        json!([envelope["eventType"], envelope["table"], envelope["row"]["v"]]),
        json!(["ROW", "t0", 1])
    );
    fixture.await_event("out", "ERROR", "error", "field=$[site]").await;
    fixture.await_count("out", "lag_versions", 0).await;

    fixture.run("ALTER INTEGRATION out SET ('templateMissing' = 'empty', 'sendOnlyMsgPayload' = true)").await;
    wait_for("the new client", || async { broker.log().matches(" as out ").count() == 2 }).await;
    fixture.run("INSERT INTO d.t0 VALUES (1700000000002, 2, NULL)").await;
    let message = subscriber.receive();
    assert_eq!((&*message.topic, message.text()), ("plants//x", r#"{"ts":1700000000002,"v":2,"site":null}"#));
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn a_message_that_the_broker_refuses_fails_alone() {
    let (fixture, mut broker) = (Fixture::start().await, logging_broker());
    broker.configure("max_packet_size 100");
    broker.configure_file("acl_file", "topic readwrite v/#\ntopic deny v/2\n");
    broker.start_again();
    // Version 5 states the limit and the refusal. In version 3.1.1, the broker closes the connection on a large packet.
    for version in [4, 5] {
        let keys = format!("{VALUE_IN_TOPIC}, 'mqttVersion' = {version}, 'sendOnlyMsgPayload' = true");
        create(&fixture, &format!("v{version}"), "TOPIC readings", broker.port(), &keys).await;
    }
    let long = r#"""#.repeat(32);
    fixture
        .run(&format!("INSERT INTO d.t0 VALUES (now, 1, '{long}') (now + 1s, 2, '') (now + 2s, 3, '')"))
        .await;
    fixture.await_event("v5", "ERROR", "error", "Maximum Packet Size is 100").await;
    fixture.await_event("v5", "ERROR", "error", "PUBACK 0x87").await;
    fixture.await_event("v4", "ERROR", "error", "the connection ended each time").await;
    for name in ["v4", "v5"] {
        fixture.await_count(name, "lag_versions", 0).await;
        assert_eq!(logged_values(&broker, name), [3], "{name}: {}", broker.log());
    }
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn dead_letters_are_published_again_with_the_current_topic() {
    let (fixture, mut broker) = (Fixture::start().await, logging_broker());
    broker.configure_file("acl_file", "topic readwrite v/#\n");
    // Without this limit, Mosquitto 2.0.11 closes the connection after each refusal.
    broker.configure("max_queued_messages 1000");
    broker.start_again();
    create(&fixture, "hook", "TOPIC readings", broker.port(), "'topicName' = 'denied', 'mqttVersion' = 5")
        .await;
    fixture.write(0..30).await;
    await_letters(&fixture, "failed", 30).await;

    fixture.run(&format!("ALTER INTEGRATION hook SET ({VALUE_IN_TOPIC})")).await;
    fixture.run("RETRY DEAD LETTERS FROM hook").await;
    await_letters(&fixture, "failed", 0).await;
    assert_complete_and_ordered(&logged_values(&broker, "hook"), 0..30, TABLES);
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn mqtt_messages_keep_their_topic_flags_and_properties() {
    let (fixture, broker) = (Fixture::start_process("", &LISTEN, None).await, Mosquitto::start());
    let mut subscriber = subscriber(&broker);
    let keys = "'mqttVersion' = 5, 'sendOnlyMsgPayload' = true";
    create(&fixture, "bridge", "MQTT ('raw/#')", broker.port(), keys).await;
    let keys = "'useMsgTopicName' = false, 'topicName' = 'site/${topic}', 'envelope' = 'tbmq', 'useMsgRetain' = false";
    create(&fixture, "wrap", "MQTT ('in/#')", broker.port(), keys).await;

    let mut device = Client::connect(&fixture.server, Version::V5, &Login::root().with_id("dev"));
    let properties =
        vec![ContentType::new("x/y").unwrap().into(), UserProperty::new("k", "v").unwrap().into()];
    let mut publish = Publish { retain: true, properties, ..Publish::new("raw/a/b", [0, 255]) };
    assert_eq!(device.publish_with(&publish), Some(0));
    let message = subscriber.receive();
    assert_eq!((&*message.topic, &message.payload, message.retain), ("raw/a/b", &publish.payload, true));
    assert_eq!(message.properties, publish.properties);
    device.send_publish(&Publish { qos: 0, ..Publish::new("raw/c", "x") });
    assert_eq!(subscriber.receive().id, None, "QoS 0 stays QoS 0");

    publish.topic = "in/a".into();
    assert_eq!(device.publish_with(&publish), Some(0));
    let message = subscriber.receive();
    assert_eq!((&*message.topic, message.retain), ("site/in/a", false));
    let mut envelope: Value = message.text().parse().unwrap();
    let mut take = |key: &str| envelope.as_object_mut().unwrap().remove(key).unwrap();
    assert!(take("ts").is_i64() && take("tbmqIeNode").is_string() && take("tbmqNode").is_string());
    let expected = json!({"payload": "AP8=", "topicName": "in/a", "clientId": "dev", "eventType": "PUBLISH_MSG",
        "qos": 1, "retain": true, "props": {"k": "v"}, "metadata": {"integrationName": "wrap"}});
    assert_eq!(envelope, expected);
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn a_message_that_has_waited_expires_or_has_a_lower_interval() {
    let (fixture, broker) = (Fixture::start_process("", &LISTEN, None).await, Mosquitto::start());
    let mut subscriber = subscriber(&broker);
    create(&fixture, "out", "MQTT ('#')", broker.port(), "'mqttVersion' = 5, 'sendOnlyMsgPayload' = true")
        .await;
    fixture.run("DISABLE INTEGRATION out").await;
    fixture.await_event("out", "LC_EVENT", "event", "STOPPED").await;
    let expiry = |seconds| vec![MessageExpiryInterval::new(seconds).unwrap().into()];
    let mut device = Client::connect(&fixture.server, Version::V5, &Login::root());
    for seconds in [1, 1_000] {
        let publish = Publish { properties: expiry(seconds), ..Publish::new("command", seconds.to_string()) };
        assert_eq!(device.publish_with(&publish), Some(0));
    }
    let old = "SELECT COUNT(*) FROM _mqtt.messages WHERE ts < NOW - 1s";
    wait_for("both have waited", || async { number(&fixture.0, old).await == 2 }).await;
    fixture.run("ENABLE INTEGRATION out").await;
    let message = subscriber.receive();
    assert_eq!(message.text(), "1000");
    assert!((1..1_000).any(|left| message.properties == expiry(left)), "{:?}", message.properties);
    fixture.await_count("out", "processed", 2).await;
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn an_integration_cannot_feed_its_own_source() {
    let fixture = Fixture::start_process("", &LISTEN, None).await;
    let port = fixture.server.mqtt_address().rsplit_once(':').unwrap().1.parse().unwrap();
    let login =
        "'credentials.type' = 'basic', 'credentials.username' = 'root', 'credentials.password' = 'taosdata'";
    let fixed = |topic: &str| format!("{login}, 'useMsgTopicName' = false, 'topicName' = '{topic}'");
    for keys in [login.to_owned(), fixed("in/copy"), fixed("$[a]/x")] {
        let sql = statement("own", "MQTT ('in/#')", port, &keys);
        assert_refused(&fixture, &sql, Code::IntegrationConfig, "makes a loop").await;
    }
    create(&fixture, "own", "MQTT ('in/#')", port, &fixed("out/${topic}")).await;
    let mut client = Client::connect(&fixture.server, Version::V5, &Login::root());
    client.subscribe("out/#", 0);
    client.send_publish(&Publish { qos: 0, ..Publish::new("in/a", "x") });
    assert_eq!(client.receive().topic, "out/in/a");

    // A loop that validation cannot see ends when a message returns with the integration's client id.
    let broker = Mosquitto::start();
    create(&fixture, "far", "MQTT ('far/#')", broker.port(), "'qos' = 1").await;
    Client::connect(&fixture.server, Version::V5, &Login::root().with_id("far")).publish("far/a", "x");
    fixture.await_event("far", "ERROR", "error", "would make a loop").await;
}

#[tokio::test]
async fn invalid_keys_are_refused_by_name() {
    let (fixture, closed) = (Fixture::start().await, ReservedPort::new());
    let port = closed.address.port();
    for (keys, text) in [
        ("'topicName' = 'a/#'", "topicName must be a topic name"),
        ("'topicName' = '$SYS/a'", "topicName must be a topic name"),
        ("'topicName' = 'a/${b'", "topicName has a placeholder"),
        ("'useMsgTopicName' = true", "useMsgTopicName cannot be true"),
        ("'mqttVersion' = 3", "MQTT 3.1 is not supported"),
        ("'qos' = 3", "qos must be"),
        ("'keepAliveSec' = 65536", "keepAliveSec must be"),
        ("'connectTimeoutSec' = 0", "connectTimeoutSec must be"),
        ("'credentials.type' = 'bearer', 'credentials.token' = 't'", "credentials.type cannot be bearer"),
    ] {
        assert_refused(
            &fixture,
            &statement("x", "TOPIC readings", port, keys),
            Code::IntegrationConfig,
            text,
        )
        .await;
    }
    let valid = statement("x", "TOPIC readings", port, "'qos' = 1");
    for (from, to, text) in [
        (format!("= {port}"), "= 0", "port must be"),
        ("'127.0.0.1'".to_owned(), "'mqtt://127.0.0.1'", "host must be"),
        ("= 'x'".to_owned(), "= ''", "clientId is required"),
    ] {
        assert_refused(&fixture, &valid.replace(&from, to), Code::IntegrationConfig, text).await;
    }
    let checked = valid.replace("WITH", "CHECK WITH");
    assert_refused(&fixture, &checked, Code::ConnectionCheck, &closed.address.to_string()).await;
    assert_eq!(fixture.shown::<String>("x", "state").await, None);
}

#[tokio::test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
async fn tls_and_passwords_are_verified_and_a_check_keeps_the_session() {
    let params = |name: &str| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca =
            if name.ends_with("ca") { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        params
    };
    let key = || KeyPair::generate().unwrap();
    let [ca, other] =
        ["ca", "other ca"].map(|name| CertifiedIssuer::self_signed(params(name), key()).unwrap());
    let [server, client] =
        ["broker", "sink"].map(|name| CertifiedIssuer::signed_by(params(name), key(), &ca).unwrap());
    let (fixture, mut by_password, mut by_certificate) =
        (Fixture::start().await, logging_broker(), logging_broker());
    by_password.require_password("ann", "hunter2");
    by_certificate.configure("require_certificate true");
    for broker in [&mut by_password, &mut by_certificate] {
        broker.configure_file("cafile", &ca.pem());
        broker.configure_file("certfile", &server.pem());
        broker.configure_file("keyfile", &server.key().serialize_pem());
        broker.start_again();
    }
    let tls = |ca: String| {
        format!("{VALUE_IN_TOPIC}, 'ssl' = true, 'credentials.caCert' = '{ca}', 'credentials.type' =")
    };
    let basic = |ca, password| {
        format!("{} 'basic', 'credentials.username' = 'ann', 'credentials.password' = '{password}'", tls(ca))
    };
    let (cert, key) = (client.pem(), client.key().serialize_pem());
    let keys = format!(
        "{} 'cert.PEM', 'credentials.cert' = '{cert}', 'credentials.privateKey' = '{key}'",
        tls(ca.pem())
    );
    create(&fixture, "cert", "TOPIC readings", by_certificate.port(), &keys).await;
    create(&fixture, "out", "TOPIC readings", by_password.port(), &basic(ca.pem(), "hunter2")).await;
    for (keys, text) in [
        (basic(ca.pem(), "hunter3"), "CONNACK 0x05"),
        (basic(ca.pem(), "hunter3") + ", 'mqttVersion' = 5", "CONNACK 0x87"),
        (basic(other.pem(), "hunter2"), "UnknownIssuer"),
    ] {
        let sql = statement("x", "TOPIC readings CHECK", by_password.port(), &keys);
        assert_refused(&fixture, &sql, Code::ConnectionCheck, text).await;
    }
    fixture.run("CHECK INTEGRATION out").await;
    fixture.write(0..100).await;
    for (name, broker) in [("out", &by_password), ("cert", &by_certificate)] {
        fixture.await_count(name, "processed", 100).await;
        assert_complete_and_ordered(&logged_values(broker, name), 0..100, TABLES);
        assert_eq!(broker.log().matches(&format!(" as {name} ")).count(), 1);
    }
    assert!(!fixture.server.log().contains("hunter"));
}

#[tokio::test]
async fn the_address_guard_refuses_a_local_broker() {
    let fixture = Fixture::start_with("integrations.allow_local_network_hosts = false").await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let sql = statement("x", "TOPIC readings CHECK", listener.local_addr().unwrap().port(), "'qos' = 1");
    assert_refused(&fixture, &sql, Code::ConnectionCheck, "allow_local_network_hosts").await;
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err());
}
