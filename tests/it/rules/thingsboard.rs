//! ThingsBoard's device API and gateway API, with and without a rule chain.

use std::ffi::OsStr;

use serde_json::{Value, json};

use super::{Chain, Fixture, Session};
use crate::mqtt::{self, Client, LISTEN, Login, Publish, Version};
use crate::support::{Server, pytest_in};

const SETTINGS: &str = "mqtt.ingest = 'queue'";

/// The chain that tests/clients/test_thingsboard.py describes.
async fn set_chain(session: &Session) {
    let (transform, as_telemetry) = ("transform.TbTransformMsgNode", "msgType: 'POST_TELEMETRY_REQUEST'");
    let chain = Chain::new("devices")
        .node("switch", "filter.TbMsgTypeSwitchNode", json!({}))
        .node("save", "telemetry.TbMsgTimeseriesNode", json!({}))
        .node("save now", "telemetry.TbMsgTimeseriesNode", json!({"useServerTs": true}))
        .node("tags", "telemetry.TbMsgAttributesNode", json!({"scope": "CLIENT_SCOPE"}))
        .script("event", transform, &format!("return {{msg: {{active: msg.active}}, {as_telemetry}}};"))
        .script("asks", "filter.TbJsFilterNode", "return 'ask' in msg;")
        .script("call", transform, "return {msg: {method: 'get', params: msg.ask}};")
        .node("request", "rpc.TbSendRPCRequestNode", json!({"timeoutInSeconds": 60}))
        .script(
            "outcome",
            transform,
            &format!("return {{msg: {{answer: JSON.stringify(msg)}}, {as_telemetry}}};"),
        )
        .script("double", transform, "return {msg: {result: msg.params * 2}};")
        .node("reply", "rpc.TbSendRPCReplyNode", json!({}))
        .link("switch", "Post attributes", "tags")
        .link("switch", "Connect Event", "event")
        .link("switch", "Disconnect Event", "event")
        .link("event", "Success", "save now")
        .link("switch", "Post telemetry", "asks")
        .link("asks", "False", "save")
        .link("asks", "True", "call")
        .link("call", "Success", "request")
        .link("request", "Success", "outcome")
        .link("request", "Failure", "outcome")
        .link("outcome", "Success", "save now")
        .link("switch", "RPC Request from Device", "double")
        .link("double", "Success", "reply");
    session.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    session.set_root("Main", &chain).await;
}

fn run_sdk(server: &Server, listeners: &str, ingest: &str) {
    let variables =
        [("TIDEMARK_TEST_MQTT", OsStr::new(listeners)), ("TIDEMARK_TEST_INGEST", OsStr::new(ingest))];
    pytest_in("requirements-thingsboard.txt", server, "test_thingsboard.py", &variables);
}

#[test]
#[ignore = "real clients: needs Python; run tests/clients/run"]
fn the_python_sdk_writes_to_tables() {
    let server = mqtt::start();
    run_sdk(&server, server.mqtt_address(), "table");
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn the_python_sdk_reaches_a_chain_from_any_node() {
    use crate::integrations::config_file;
    use crate::support::{Cluster, ClusterOptions};

    let config = config_file(SETTINGS);
    let args = [LISTEN[0], LISTEN[1], "--config", config.path().to_str().unwrap()].map(str::to_owned).into();
    let cluster = Cluster::start_with(ClusterOptions { nodes: 2, args, ..ClusterOptions::default() }).await;
    set_chain(&Session(cluster.connect().await)).await;
    run_sdk(cluster.node(1), &[1, 2].map(|node| cluster.node(node).mqtt_address()).join(","), "queue");
}

/// Publishes with QoS 0, so that no PUBACK competes with the next delivery, and returns that.
fn exchange(client: &mut Client, topic: &str, payload: &str) -> (String, Value) {
    client.send_publish(&Publish { qos: 0, ..Publish::new(topic, payload) });
    let received = client.receive();
    (received.topic.clone(), received.text().parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_short_topics_are_answered_in_their_own_form() {
    let Fixture { server, session, .. } = &Fixture::start_process(SETTINGS, &LISTEN, None).await;
    session.run("CREATE MQTT DEVICE 'pump' TOKEN 'token' INTO d.pumps TAGS (shared_mode = 'eco')").await;
    set_chain(session).await;
    let mut pump = Client::connect(server, Version::V311, &Login::token("token"));
    for filter in ["v1/devices/me/rpc/request/+", "v2/a/res/#", "v2/r/res/#", "v2/r/req/j/+", "v2/a"] {
        assert_eq!(pump.subscribe(filter, 2), 1, "{filter}");
    }
    for form in ["", "j/"] {
        let attributes = exchange(&mut pump, &format!("v2/a/req/{form}1"), "{sharedKeys:mode}");
        assert_eq!(
            attributes,
            (format!("v2/a/res/{form}1"), json!({"client": {}, "shared": {"mode": "eco"}}))
        );
        let response = exchange(&mut pump, &format!("v2/r/req/{form}2"), "{method:double,params:4}");
        assert_eq!(response, (format!("v2/r/res/{form}2"), json!({"result": 8})));
    }
    let (topic, request) = exchange(&mut pump, "v2/t", "{ask:3}");
    assert_eq!(request, json!({"method": "get", "params": 3}));
    assert_eq!(pump.publish(&topic.replace("v2/r/req/j/", "v2/r/res/j/"), r#"{"ok":true}"#), Some(0));
    assert_eq!(pump.publish("v2/t", "{ts:12345,t:1}"), Some(0));
    session.drain("Main").await;
    let saved = server.sql("SELECT LAST(answer) AS a, CAST(LAST(`ts::field`) AS INT) AS t FROM d.pump");
    assert_eq!(saved.lines().last(), Some(r#""{""ok"":true}",12345"#));

    session.run("ALTER TABLE d.pump SET TAG shared_mode = NULL").await;
    let update = pump.receive();
    assert_eq!((&*update.topic, update.text()), ("v2/a", r#"{"deleted":["mode"]}"#));
}
