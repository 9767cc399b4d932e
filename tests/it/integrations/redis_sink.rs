//! The Redis sink, against Debian's redis-server.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use model::Code;
use serde_json::Value;

use super::mqtt_sink::assert_complete_and_ordered;
use super::{Fixture, RETRY_FOR_EVER, Session, TABLES};
use crate::support::brokers::Broker;
use crate::support::{ReservedPort, connect, wait_for};

fn statement(name: &str, options: &str, port: u16, keys: &str) -> String {
    let address = format!("'host' = '127.0.0.1', 'port' = {port}, 'sendOnlyMsgPayload' = true");
    format!("CREATE INTEGRATION {name} TYPE REDIS FROM TOPIC readings {options} WITH ({address}, {keys})")
}

async fn create(fixture: &Fixture, name: &str, port: u16, keys: &str) {
    fixture.run(&statement(name, "CHECK", port, keys)).await;
    fixture.await_shown(name, "state", "Active").await;
}

async fn await_pending(fixture: &Fixture, text: &str) {
    wait_for(&format!("Pending because of {text}"), || async {
        fixture.shown::<String>("out", "state").await.as_deref() == Some("Pending")
            && fixture.shown::<String>("out", "reason").await.is_some_and(|reason| reason.contains(text))
    })
    .await;
}

fn started(options: &[&str]) -> Broker {
    let mut redis = Broker::redis(options);
    redis.start_again();
    redis
}

fn run(redis: &Broker, command: &str) -> String {
    String::from_utf8(redis.redis_cli().args(command.split(' ')).output().unwrap().stdout).unwrap()
}

/// The `v` of each row in the output of `command`.
fn values(redis: &Broker, command: &str) -> Vec<i64> {
    let value = |line: &str| serde_json::from_str::<Value>(line).ok()?.get("v")?.as_i64();
    run(redis, command).lines().filter_map(value).collect()
}

#[tokio::test]
#[ignore = "real clients: needs Redis; run tests/clients/run"]
async fn rows_arrive_in_streams_and_channels() {
    let (fixture, redis) = (Fixture::start().await, started(&[]));
    let port = redis.port();
    create(&fixture, "whole", port, "'stream' = 'all'").await;
    create(&fixture, "by_table", port, "'stream' = 's:${table}', 'field' = 'row', 'database' = 3").await;
    create(&fixture, "trimmed", port, "'stream' = 'last', 'maxLen' = 10").await;
    fixture.write(0..3000).await;
    for name in ["whole", "by_table", "trimmed"] {
        fixture.await_count(name, "processed", 3000).await;
    }
    let all = values(&redis, "XRANGE all - +");
    assert_eq!(all.len(), 3000);
    assert_complete_and_ordered(&all, 0..3000, TABLES);
    assert_eq!(values(&redis, "-n 3 XRANGE s:t7 - +"), Vec::from_iter((7..3000).step_by(10)));
    assert_eq!(run(&redis, "-n 3 XRANGE s:t7 - + COUNT 1").lines().nth(1), Some("row"));
    assert_eq!(run(&redis, "-n 3 DBSIZE"), "10\n", "the probes leave no key");
    assert!((10..200).contains(&values(&redis, "XRANGE last - +").len()));

    let mut subscriber =
        redis.redis_cli().args(["SUBSCRIBE", "c:3000"]).stdout(Stdio::piped()).spawn().unwrap();
    wait_for("a subscriber", || async { run(&redis, "PUBSUB NUMSUB c:3000") == "c:3000\n1\n" }).await;
    create(&fixture, "published", port, "'channel' = 'c:$[v]', 'requireSubscriber' = true").await;
    fixture.write(3000..3002).await;
    fixture.await_count("published", "processed", 1).await;
    fixture.await_event("published", "ERROR", "error", "has no subscriber").await;
    let message = BufReader::new(subscriber.stdout.take().unwrap()).lines().nth(5).unwrap().unwrap();
    subscriber.kill().unwrap();
    subscriber.wait().unwrap();
    assert_eq!(message, r#"{"ts":1700000003000,"v":3000,"site":"north"}"#);
}

#[tokio::test]
#[ignore = "real clients: needs Redis; run tests/clients/run"]
async fn killing_either_side_loses_nothing() {
    let mut fixture = Fixture::start().await;
    let mut redis = started(&["--appendonly", "yes", "--appendfsync", "always"]);
    let keys = format!("'stream' = 'all', 'packMaxMessages' = 20, {RETRY_FOR_EVER}");
    create(&fixture, "out", redis.port(), &keys).await;
    fixture.write(0..2000).await;
    redis.kill();
    fixture.write(2000..2500).await;
    await_pending(&fixture, &format!("127.0.0.1:{}", redis.port())).await;
    redis.start_again();
    fixture.await_shown("out", "state", "Active").await;

    fixture.write(2500..5000).await;
    fixture.server.kill();
    fixture.server.start_again();
    fixture.session = Session(connect(&fixture.server).await);
    fixture.await_shown("out", "state", "Active").await;
    fixture.await_count("out", "lag_versions", 0).await;
    redis.start_again();
    assert_complete_and_ordered(&values(&redis, "XRANGE all - +"), 0..5000, TABLES);
}

#[tokio::test]
#[ignore = "real clients: needs Redis; run tests/clients/run"]
async fn a_refused_message_fails_alone_and_a_refusing_server_gives_up_none() {
    let (fixture, redis) = (Fixture::start().await, started(&[]));
    create(&fixture, "out", redis.port(), "'stream' = '${table}'").await;
    run(&redis, "SET t3 text");
    fixture.write(0..10).await;
    fixture.await_count("out", "processed", 9).await;
    fixture.await_event("out", "ERROR", "error", "WRONGTYPE").await;
    run(&redis, "DEL t3");

    let states = [
        ("CONFIG SET maxmemory 1", "OOM", "CONFIG SET maxmemory 0"),
        ("ACL SETUSER default -xadd", "NOPERM", "ACL SETUSER default +xadd"),
    ];
    for ((begin, text, end), first) in states.into_iter().zip([10, 20]) {
        run(&redis, begin);
        fixture.write(first..first + 10).await;
        await_pending(&fixture, text).await;
        run(&redis, end);
        fixture.await_count("out", "processed", first + 9).await;
    }
    assert_eq!(fixture.shown("out", "errors").await, Some(1_i64));
    assert_eq!(values(&redis, "XRANGE t3 - +"), [13, 23]);
}

#[tokio::test]
#[ignore = "real clients: needs Redis; run tests/clients/run"]
async fn a_check_verifies_tls_the_login_the_permissions_and_the_key() {
    let (fixture, tls_port) = (Fixture::start().await, ReservedPort::new());
    let port = tls_port.address.port();
    let files = "--tls-ca-cert-file ca.pem --tls-cert-file server.pem --tls-key-file server.key";
    let options = format!("--tls-port {port} {files}");
    let mut redis = Broker::redis(&Vec::from_iter(options.split(' ')));
    let certificates = redis.write_certificates();
    redis.start_again();
    run(&redis, "SET taken text");
    run(&redis, "ACL SETUSER ann on >hunter2 ~all +xadd");
    run(&redis, "ACL SETUSER bob on >hunter2 &open +publish +multi +discard");
    run(&redis, "CONFIG SET requirepass hunter4");
    let login = |user: &str, password: &str, keys: &str| {
        let login = format!("'credentials.username' = '{user}', 'credentials.password' = '{password}'");
        format!("{}, 'credentials.type' = 'basic', {login}, {keys}", certificates.keys())
    };
    let all = "'stream' = 'all'";
    let other_ca = Broker::redis(&[]).write_certificates().keys();
    for (keys, text) in [
        (login("ann", "hunter3", all), "WRONGPASS"),
        (login("ann", "hunter2", "'stream' = 'other'"), "NOPERM"),
        (login("bob", "hunter2", "'channel' = 'closed'"), "NOPERM"),
        (login("", "hunter4", "'stream' = 'taken'"), "holds a string"),
        (login("", "hunter4", "'stream' = 'all', 'database' = 99"), "out of range"),
        (format!("{}, 'credentials.type' = 'cert.PEM', {all}", certificates.keys()), "NOAUTH"),
        (format!("{other_ca}, 'credentials.type' = 'cert.PEM', {all}"), "certificate"),
        (all.to_owned(), "cause="),
    ] {
        let error = fixture.error(&statement("x", "CHECK", port, &keys)).await;
        assert!(error.code() == Code::ConnectionCheck && error.message().contains(text), "{error}: {text}");
    }
    create(&fixture, "out", port, &login("ann", "hunter2", all)).await;
    create(&fixture, "open", port, &login("bob", "hunter2", "'channel' = 'open'")).await;
    fixture.write(0..100).await;
    fixture.await_count("out", "processed", 100).await;
    fixture.await_count("open", "processed", 100).await;
    assert_complete_and_ordered(&values(&redis, "-a hunter4 XRANGE all - +"), 0..100, TABLES);
    assert!(!fixture.server.log().contains("hunter"));
}
