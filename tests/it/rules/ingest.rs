//! MQTT with `ingest = "queue"`, and the privileges with which chains save.

use serde_json::{Value, json};

use super::{Chain, Fixture, Session};
use crate::integrations::receiver::Receiver;
use crate::mqtt::{Client, LISTEN, Login, Version};
use crate::support::{connect, wait_for};

const TELEMETRY: &str = "v1/devices/me/telemetry";
/// Creates the device `pump`, and makes Main small and patient.
pub(super) const SETUP: [&str; 2] = [
    "CREATE MQTT DEVICE 'pump' TOKEN 'pump-token' INTO d.pumps TAGS (site = 'north')",
    "ALTER QUEUE Main SET ('partitions' = 2, 'packProcessingTimeout' = 60000)",
];

async fn start(args: &[&str]) -> Fixture {
    let fixture = Fixture::start_process("mqtt.ingest = 'queue'", &[&LISTEN, args].concat(), None).await;
    for sql in SETUP {
        fixture.session.run(sql).await;
    }
    fixture
}

fn pump(fixture: &Fixture) -> Client {
    Client::connect(&fixture.server, Version::V5, &Login::token("pump-token"))
}

/// Waits until a query counts `expected`. Its table or columns need not exist yet.
pub(super) async fn await_count(session: &Session, sql: &str, expected: i64) {
    wait_for(&format!("{sql} gives {expected}"), || async {
        let Ok(result) = session.0.sql(sql).await else { return false };
        result.rows().await.is_ok_and(|rows| rows.iter().any(|row| row.get::<i64>(0).unwrap() == expected))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_chain_decides_what_is_saved() {
    let fixture = start(&[]).await;
    let session = &fixture.session;
    let as_telemetry = "return {msg: {event: msgType + ' ' + metadata.deviceName + ' ' + metadata.deviceType}, \
                        metadata: metadata, msgType: 'POST_TELEMETRY_REQUEST'};";
    let chain = Chain::new("ingest")
        .node("switch", "filter.TbMsgTypeSwitchNode", json!({}))
        .script("warm", "filter.TbJsFilterNode", "return msg.t > 0;")
        .script("event", "transform.TbTransformMsgNode", as_telemetry)
        .node("save", "telemetry.TbMsgTimeseriesNode", json!({}))
        .node("log event", "telemetry.TbMsgTimeseriesNode", json!({"useServerTs": true}))
        .node("tags", "telemetry.TbMsgAttributesNode", json!({"scope": "CLIENT_SCOPE"}))
        .link("switch", "Post telemetry", "warm")
        .link("warm", "True", "save")
        .link("switch", "Post attributes", "tags")
        .link("switch", "Connect Event", "event")
        .link("switch", "Disconnect Event", "event")
        .link("event", "Success", "log event");
    session.set_root("Main", &chain).await;

    let mut pump = pump(&fixture);
    let timed = |ms: i64, t: i32| json!({"ts": 1_700_000_000_000 + ms, "values": {"t": t}});
    assert_eq!(pump.publish(TELEMETRY, json!([timed(1, 5), timed(2, -5), timed(3, 7)]).to_string()), Some(0));
    assert_eq!(pump.publish("v1/devices/me/attributes", r#"{"firmware": "v2"}"#), Some(0));
    let too_large = json!({"text": "x".repeat(65_450)}).to_string();
    for payload in ["not json", r#"{"ts": "soon", "values": {"t": -1}}"#, &too_large] {
        assert_eq!(pump.publish(TELEMETRY, payload), Some(0));
    }
    assert_eq!(pump.publish("v1/devices/me/attributes", r#"{"ss_limit": 1}"#), Some(0));
    assert_eq!(session.column::<String>("SHOW REJECTED VALUES", "key").await, ["ss_limit", "text", "ts", ""]);
    pump.disconnect();

    await_count(session, "SELECT COUNT(`event`) FROM d.pump", 2).await;
    session.drain("Main").await;
    let events =
        session.column::<String>("SELECT `event` FROM d.pump WHERE `event` IS NOT NULL", "event").await;
    assert_eq!(events, ["CONNECT_EVENT pump pumps", "DISCONNECT_EVENT pump pumps"]);
    let saved = "SELECT CAST(ts AS BIGINT) AS ms FROM d.pumps \
                 WHERE t IS NOT NULL AND site = 'north' AND firmware = 'v2' ORDER BY ts";
    assert_eq!(session.column::<i64>(saved, "ms").await, [1_700_000_000_001, 1_700_000_000_003]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_acknowledged_reading_is_saved_after_kill_9() {
    // Without an executor, all of the first readings are still queued at the restart.
    let mut fixture = start(&["--roles", "mnode,vnode,gateway"]).await;
    let publish = |fixture: &Fixture, values: std::ops::Range<i64>| {
        let mut pump = pump(fixture);
        for chunk in Vec::from_iter(values).chunks(2_000) {
            let readings = Value::from_iter(chunk.iter().map(|n| json!({"n": n})));
            assert_eq!(pump.publish(TELEMETRY, readings.to_string()), Some(0));
        }
    };
    // Their times run ten seconds ahead of the clock, and later readings must not get them again.
    publish(&fixture, 0..10_000);
    fixture.server.kill();
    fixture.server.start_again();
    publish(&fixture, 10_000..10_100);
    fixture.server.kill();
    fixture.server.reconfigure(&LISTEN, None);
    fixture.server.start_again();

    let session = Session(connect(&fixture.server).await);
    await_count(&session, "SELECT COUNT(*) FROM d.pump", 10_100).await;
    let saved = session.column::<f64>("SELECT n FROM d.pump ORDER BY ts", "n").await;
    assert!(saved.into_iter().eq((0..10_100).map(f64::from)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_saves_only_while_its_owner_may_write() {
    let fixture = start(&[]).await;
    let session = &fixture.session;
    session.run("CREATE USER ann PASS 'Secret_123'").await;
    session.run("GRANT CREATE INTEGRATION TO ann").await;
    let host = fixture.server.address().to_owned();
    let mut options = client::ConnectionSettings::new(host);
    options.user = "ann".into();
    options.password = "Secret_123".into();
    let ann = Session(client::Connection::open(options).await.unwrap());
    ann.run(&Chain::new("saver").node("save", "telemetry.TbMsgTimeseriesNode", json!({})).statement(""))
        .await;
    session.run("ALTER RULE CHAIN saver SET ROOT").await;

    let mut pump = pump(&fixture);
    assert_eq!(pump.publish(TELEMETRY, r#"{"n": 1}"#), Some(0));
    let denied = "SELECT COUNT(*) FROM _executor.dead_letters WHERE `error` LIKE '%denied%' OR `error` LIKE '%not exist%'";
    await_count(session, denied, 1).await;
    session.run("GRANT WRITE ON d.* TO ann").await;
    assert_eq!(pump.publish(TELEMETRY, r#"{"n": 2}"#), Some(0));
    await_count(session, "SELECT COUNT(*) FROM d.pump", 1).await;
    assert_eq!(session.column::<f64>("SELECT n FROM d.pump", "n").await, [2.0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_values_are_the_same_from_a_topic_and_from_the_queue() {
    let sent = r#"{"gps": {"speed": 120, "at": [1.50, 2e3]}, "probes": [20, 95], "text": "{\"b\": 1}", "note": "[ok]"}"#;
    let mut bodies = Vec::new();
    for settings in ["mqtt.ingest = 'queue'", ""] {
        let (fixture, receiver) = (Fixture::start_process(settings, &LISTEN, None).await, Receiver::start());
        for sql in SETUP {
            fixture.run(sql).await;
        }
        if settings.is_empty() {
            fixture.run("CREATE TOPIC everything AS DATABASE d").await;
            fixture.run("ALTER QUEUE Main BIND TOPIC everything").await;
        }
        let fast = "return msgType == 'POST_TELEMETRY_REQUEST' && msg.gps.speed > 90 && msg.probes[1] > 90;";
        let chain =
            Chain::new("c").script("fast", "filter.TbJsFilterNode", fast).post("hook", &receiver.url());
        fixture.set_root("Main", &chain.link("fast", "True", "hook")).await;
        assert_eq!(fixture.column::<i32>("SHOW RULE CHAINS", "level").await, [12, 12]);

        assert_eq!(pump(&fixture).publish(TELEMETRY, sent), Some(0));
        wait_for("the reading passes the filter", || async { !receiver.accepted().is_empty() }).await;
        bodies.push(receiver.accepted().remove(0).body);
    }
    let sent = sent.parse::<Value>().unwrap();
    assert_eq!(bodies, [sent.clone(), sent]);
}
