//! The RabbitMQ sink, against Debian's rabbitmq-server. Another client library reads the queues.
//!
//! Starting it blocks the test's thread, so other threads must keep the SDK's connection alive.

use amqprs::channel::{
    BasicGetArguments, Channel, ExchangeDeclareArguments, ExchangeDeleteArguments, QueueBindArguments,
};
use amqprs::connection::{Connection, OpenConnectionArguments};
use model::Code;
use serde_json::{Value, json};

use super::mqtt_sink::assert_complete_and_ordered;
use super::{Fixture, RETRY_FOR_EVER, Session, TABLES};
use crate::support::brokers::Broker;
use crate::support::{ReservedPort, connect, wait_for};

const PASSWORD: &str = "hunter2";

/// The user `admin` may do everything. `sink` may only write to the exchange `plant`, with routing keys below `ok`.
fn stopped() -> Broker {
    let queue = |name, arguments| json!({"name": name, "vhost": "/", "durable": true, "auto_delete": false, "arguments": arguments});
    let permission = |user, write, rest| json!({"user": user, "vhost": "/", "configure": rest, "write": write, "read": rest});
    let definitions = json!({
        "vhosts": [{"name": "/"}],
        "users": (["admin", "sink"].map(|name| json!({"name": name, "password": PASSWORD, "tags": []}))),
        "permissions": [permission("admin", ".*", ".*"), permission("sink", "^plant$", "^$")],
        "topic_permissions": [{"user": "sink", "vhost": "/", "exchange": "plant", "write": "^ok[.]", "read": "^$"}],
        "exchanges": [{"name": "plant", "vhost": "/", "type": "topic", "durable": true, "auto_delete": false, "arguments": {}}],
        "queues": [
            queue("classic", json!({})),
            queue("quorum", json!({"x-queue-type": "quorum"})),
            queue("full", json!({"x-max-length": 2, "x-overflow": "reject-publish"})),
        ],
    });
    let rabbitmq = Broker::rabbitmq();
    rabbitmq.write("definitions.json", &definitions.to_string());
    rabbitmq
}

fn login(user: &str) -> String {
    format!(
        "'credentials.type' = 'basic', 'credentials.username' = '{user}', 'credentials.password' = '{PASSWORD}'"
    )
}

fn statement(name: &str, port: u16, keys: &str) -> String {
    let address = format!("'host' = '127.0.0.1', 'port' = {port}, 'sendOnlyMsgPayload' = true");
    format!("CREATE INTEGRATION {name} TYPE RABBITMQ FROM TOPIC readings CHECK WITH ({address}, {keys})")
}

async fn create(fixture: &Fixture, name: &str, port: u16, keys: &str) {
    fixture.run(&statement(name, port, keys)).await;
    fixture.await_shown(name, "state", "Active").await;
}

async fn assert_check_fails(fixture: &Fixture, port: u16, keys: &str, text: &str) {
    let error = fixture.error(&statement("x", port, keys)).await;
    assert!(
        error.code() == Code::ConnectionCheck && error.message().contains(text),
        "{error}; expected {text}"
    );
}

async fn await_pending(fixture: &Fixture, name: &str, text: &str) {
    wait_for(&format!("{name} is Pending because of {text}"), || async {
        fixture.shown::<String>(name, "state").await.as_deref() == Some("Pending")
            && fixture.shown::<String>(name, "reason").await.is_some_and(|reason| reason.contains(text))
    })
    .await;
}

async fn administer(rabbitmq: &Broker) -> (Connection, Channel) {
    let arguments = OpenConnectionArguments::new("127.0.0.1", rabbitmq.port(), "admin", PASSWORD);
    let connection = Connection::open(&arguments).await.unwrap();
    let channel = connection.open_channel(None).await.unwrap();
    (connection, channel)
}

/// Empties a queue, and returns the `v` of each row.
async fn values(channel: &Channel, queue: &str) -> Vec<i64> {
    let mut values = Vec::new();
    let arguments = BasicGetArguments::new(queue).no_ack(true).finish();
    while let Some((_, properties, body)) = channel.basic_get(arguments.clone()).await.unwrap() {
        assert_eq!(properties.content_type().unwrap(), "application/json");
        values.push(serde_json::from_slice::<Value>(&body).unwrap()["v"].as_i64().unwrap());
    }
    values
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: RabbitMQ takes long to start"]
async fn extended_killing_either_side_loses_nothing() {
    let (mut fixture, mut rabbitmq) = (Fixture::start().await, stopped());
    rabbitmq.start_again();
    let queues = ["classic", "quorum"];
    for queue in queues {
        let keys =
            format!("{}, 'routingKey' = '{queue}', 'packMaxMessages' = 5, {RETRY_FOR_EVER}", login("admin"));
        create(&fixture, queue, rabbitmq.port(), &keys).await;
    }
    fixture.write(0..500).await;
    wait_for("some rows", || async { fixture.shown::<i64>("classic", "processed").await > Some(0) }).await;
    fixture.write(500..1000).await;
    rabbitmq.kill();
    fixture.write(1000..1100).await;
    await_pending(&fixture, "classic", &format!("127.0.0.1:{}", rabbitmq.port())).await;
    rabbitmq.start_again();
    fixture.await_shown("classic", "state", "Active").await;

    fixture.write(1100..1600).await;
    fixture.server.kill();
    fixture.server.start_again();
    fixture.session = Session(connect(&fixture.server).await);
    for queue in queues {
        fixture.await_shown(queue, "state", "Active").await;
        fixture.await_count(queue, "lag_versions", 0).await;
    }
    rabbitmq.start_again();
    let (_connection, channel) = administer(&rabbitmq).await;
    for queue in queues {
        assert_complete_and_ordered(&values(&channel, queue).await, 0..1600, TABLES);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: RabbitMQ takes long to start"]
async fn extended_refused_messages_fail_alone_and_a_missing_exchange_gives_up_none() {
    let (fixture, mut rabbitmq) = (Fixture::start().await, stopped());
    rabbitmq.write("extra.conf", "max_message_size = 60\n");
    rabbitmq.start_again();
    let (port, (_connection, channel)) = (rabbitmq.port(), administer(&rabbitmq).await);
    let bind = || channel.queue_bind(QueueBindArguments::new("classic", "plant", "ok.a"));
    bind().await.unwrap();
    let keys =
        format!("{}, 'exchange' = 'plant', 'routingKey' = '$[site]', 'headers.v' = '$[v]'", login("sink"));
    create(&fixture, "out", port, &keys).await;
    create(&fixture, "overflow", port, &format!("{}, 'routingKey' = 'full'", login("admin"))).await;
    let large = format!("ok.{}", "x".repeat(29));
    let sites = ["ok.a", "ok.b", "ok.a", "denied", "ok.a", &large, "ok.a"];
    let row = |(v, site)| format!(" (170000000000{v}, {v}, '{site}')");
    fixture
        .run(&format!("INSERT INTO d.t0 VALUES{}", String::from_iter(sites.into_iter().enumerate().map(row))))
        .await;
    fixture.await_count("out", "processed", 4).await;
    fixture.await_count("out", "errors", 3).await;
    for text in ["NO_ROUTE exchange=plant routingKey=ok.b", "403 ACCESS_REFUSED", "406 PRECONDITION_FAILED"] {
        fixture.await_event("out", "ERROR", "error", text).await;
    }
    let mut stored = values(&channel, "classic").await;
    stored.sort_unstable();
    stored.dedup();
    assert_eq!(stored, [0, 2, 4, 6]);
    fixture.await_event("overflow", "ERROR", "error", "basic.nack").await;

    channel.exchange_delete(ExchangeDeleteArguments::new("plant")).await.unwrap();
    fixture.run("INSERT INTO d.t0 VALUES (1700000000007, 7, 'ok.a')").await;
    await_pending(&fixture, "out", "404 NOT_FOUND").await;
    fixture.run("DISABLE INTEGRATION out").await;
    channel.exchange_declare(ExchangeDeclareArguments::new("plant", "topic")).await.unwrap();
    bind().await.unwrap();
    fixture.run("ENABLE INTEGRATION out").await;
    wait_for("the row", || async { values(&channel, "classic").await.contains(&7) }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: RabbitMQ takes long to start"]
async fn extended_a_check_verifies_tls_the_login_the_permissions_and_the_alarms() {
    let (fixture, mut rabbitmq, tls_port) = (Fixture::start().await, stopped(), ReservedPort::new());
    let (certificates, dir) = (rabbitmq.write_certificates(), rabbitmq.dir().display().to_string());
    let lines = format!(
        "listeners.ssl.1 = {}\nssl_options.cacertfile = {dir}/ca.pem\nssl_options.certfile = {dir}/server.pem\n\
         ssl_options.keyfile = {dir}/server.key\nssl_options.verify = verify_peer\n\
         ssl_options.fail_if_no_peer_cert = true\n",
        tls_port.address
    );
    rabbitmq.write("extra.conf", &lines);
    rabbitmq.start_again();
    let (port, tls_port, admin) = (rabbitmq.port(), tls_port.address.port(), login("admin"));
    for (keys, text) in [
        (format!("{}, 'routingKey' = 'classic'", login("nobody")), "403 ACCESS_REFUSED"),
        (format!("{}, 'routingKey' = 'classic'", login("sink")), "403 ACCESS_REFUSED"),
        (format!("{}, 'exchange' = 'plant', 'routingKey' = 'denied'", login("sink")), "access to topic"),
        (format!("{admin}, 'routingKey' = 'missing'"), "no queue 'missing'"),
        (format!("{admin}, 'exchange' = 'missing'"), "no exchange 'missing'"),
        (format!("{admin}, 'routingKey' = 'classic', 'virtualHost' = 'missing'"), "530 NOT_ALLOWED"),
    ] {
        assert_check_fails(&fixture, port, &keys, text).await;
    }
    let tls = format!("{}, 'routingKey' = 'classic'", certificates.keys());
    assert_check_fails(
        &fixture,
        tls_port,
        &format!("{tls}, 'credentials.type' = 'cert.PEM'"),
        "not EXTERNAL",
    )
    .await;
    create(&fixture, "out", tls_port, &format!("{tls}, {admin}")).await;
    fixture.write(0..100).await;
    fixture.await_count("out", "processed", 100).await;
    let (_connection, channel) = administer(&rabbitmq).await;
    let stored = values(&channel, "classic").await;
    assert_eq!(stored.len(), 100, "the probes leave no message");
    assert_complete_and_ordered(&stored, 0..100, TABLES);

    rabbitmq.write("extra.conf", &format!("{lines}vm_memory_high_watermark.absolute = 1MB\n"));
    rabbitmq.start_again();
    fixture.write(100..110).await;
    await_pending(&fixture, "out", "low on memory").await;
    rabbitmq.write("extra.conf", &lines);
    rabbitmq.start_again();
    fixture.await_count("out", "processed", 110).await;
    assert!(!fixture.server.log().contains(PASSWORD));
}
