//! RPC between rule chains and MQTT devices.

use serde_json::{Value, json};

use super::ingest::{SETUP, await_count};
use super::{Chain, Fixture, Session};
use crate::mqtt::{Client, LISTEN, Login, Publish, Version};
use crate::support::Server;

const REQUESTS: &str = "v1/devices/me/rpc/request/";
const RESPONSES: &str = "v1/devices/me/rpc/response/";
const SETTINGS: &str = "mqtt.ingest = 'queue'";

/// Telemetry becomes a request to the device, whose outcome is saved. A request of the device is doubled and answered.
async fn prepare(session: &Session) {
    for sql in SETUP {
        session.run(sql).await;
    }
    let transform = "transform.TbTransformMsgNode";
    let outcome = |key: &str| {
        format!("return {{msg: {{{key}: JSON.stringify(msg)}}, msgType: 'POST_TELEMETRY_REQUEST'}};")
    };
    let chain = Chain::new("rpc")
        .node("switch", "filter.TbMsgTypeSwitchNode", json!({}))
        .script("ask", transform, "return {msg: {method: 'set', params: msg}};")
        .node("request", "rpc.TbSendRPCRequestNode", json!({"timeoutInSeconds": 60}))
        .script("answered", transform, &outcome("answer"))
        .script("failed", transform, &outcome("failure"))
        .node("save", "telemetry.TbMsgTimeseriesNode", json!({"useServerTs": true}))
        .script("double", transform, "return {msg: {result: msg.params * 2}};")
        .node("reply", "rpc.TbSendRPCReplyNode", json!({}))
        .link("switch", "Post telemetry", "ask")
        .link("ask", "Success", "request")
        .link("request", "Success", "answered")
        .link("request", "Failure", "failed")
        .link("answered", "Success", "save")
        .link("failed", "Success", "save")
        .link("switch", "RPC Request from Device", "double")
        .link("double", "Success", "reply");
    session.set_root("Main", &chain).await;
}

fn pump(server: &Server) -> Client {
    Client::connect(server, Version::V5, &Login::token("pump-token"))
}

/// Publishes with QoS 0, so that no PUBACK competes with the next delivery.
fn send(client: &mut Client, topic: &str, payload: &str) {
    client.send_publish(&Publish { qos: 0, ..Publish::new(topic, payload) });
}

/// Makes a call in each direction. `answers` is the number of answers that are saved afterwards.
async fn call_both_ways(session: &Session, server: &Server, answers: i64) {
    let mut pump = pump(server);
    assert_eq!(pump.subscribe(&format!("{REQUESTS}+"), 1), 1);
    assert_eq!(pump.subscribe(&format!("{RESPONSES}+"), 0), 0);

    send(&mut pump, &format!("{REQUESTS}7"), r#"{"method": "double", "params": 21}"#);
    let response = pump.receive();
    assert_eq!((&*response.topic, response.text()), (&*format!("{RESPONSES}7"), r#"{"result":42}"#));

    send(&mut pump, "v1/devices/me/telemetry", r#"{"rpm": 9}"#);
    let request = pump.receive();
    assert_eq!(request.text().parse::<Value>().unwrap(), json!({"method": "set", "params": {"rpm": 9}}));
    let id: i32 = request.topic.strip_prefix(REQUESTS).unwrap().parse().unwrap();
    assert_eq!(pump.publish(&format!("{RESPONSES}{id}"), r#"{"ok": true}"#), Some(0));
    await_count(session, r#"SELECT COUNT(*) FROM d.pump WHERE answer = '{"ok":true}'"#, answers).await;
    pump.disconnect();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscribed_device_answers_and_any_other_fails() {
    let fixture = Fixture::start_process(SETTINGS, &LISTEN, None).await;
    prepare(&fixture.session).await;
    let mut deaf = pump(&fixture.server);
    assert_eq!(deaf.publish("v1/devices/me/telemetry", r#"{"rpm": 1}"#), Some(0));
    await_count(&fixture.session, "SELECT COUNT(*) FROM d.pump WHERE failure LIKE '%error%'", 1).await;
    assert_eq!(deaf.publish(&format!("{REQUESTS}1"), r#"{"params": 1}"#), Some(0));
    call_both_ways(&fixture.session, &fixture.server, 1).await;
    // The other connection has not subscribed, so it gets nothing.
    deaf.ping();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_device_is_reached_on_any_node() {
    use crate::integrations::config_file;
    use crate::support::{Cluster, ClusterOptions};

    let config = config_file(SETTINGS);
    let args = [LISTEN[0], LISTEN[1], "--config", config.path().to_str().unwrap()].map(str::to_owned).into();
    let cluster = Cluster::start_with(ClusterOptions { nodes: 2, args, ..ClusterOptions::default() }).await;
    let session = Session(cluster.connect().await);
    session.run("CREATE DATABASE d VGROUPS 1").await;
    prepare(&session).await;
    for node in [1, 2] {
        call_both_ways(&session, cluster.node(node), node.into()).await;
    }
}
