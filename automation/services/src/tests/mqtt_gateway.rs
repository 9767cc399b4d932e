//! The gateway API, and the other topics of ThingsBoard.

use std::sync::Arc;

use model::Clock as _;
use model::mqtt::Message;
use serde_json::{Value as Json, json};

use super::Fixture;
use crate::{MqttClient, Publisher};

const CONNECT: &str = "v1/gateway/connect";
const TELEMETRY: &str = "v1/gateway/telemetry";
const ATTRIBUTES: &str = "v1/gateway/attributes";

struct Connection<'a> {
    db: &'a Fixture,
    client: MqttClient,
    publisher: Arc<Publisher>,
}

impl<'a> Connection<'a> {
    /// Creates the device, which writes to `d.m`.
    async fn new(db: &'a Fixture, name: &str, options: &str) -> Self {
        db.sql(&format!("CREATE MQTT DEVICE {name} INTO d.m {options}")).await;
        let client = MqttClient::Device(Arc::clone(db.engine.metadata().mqtt().device(name).unwrap()));
        Self { db, publisher: client.publisher(), client }
    }

    fn message(&self, topic: &str, payload: &str) -> Message {
        let received_ns = self.db.engine.clock().now_ns();
        Message { topic: topic.into(), payload: payload.into(), received_ns, ..Message::default() }
    }

    /// As one batch, which must be acknowledged.
    async fn publish(&self, all: &[(&str, &str)]) {
        let messages = all.iter().map(|(topic, payload)| Arc::new(self.message(topic, payload))).collect();
        let results = self.db.services.mqtt.store().submit(&self.publisher, messages).await.await.await;
        results.into_iter().for_each(Result::unwrap);
    }

    async fn ask(&self, request: &str) -> Option<Json> {
        let (store, message) = (self.db.services.mqtt.store(), self.message("", request));
        let reply = store.sub_device_attributes(&self.publisher, &message).await.unwrap();
        reply.map(|reply| serde_json::from_slice(&reply).unwrap())
    }

    async fn updates(&self) -> Vec<Json> {
        let store = self.db.services.mqtt.store();
        store.attribute_updates(&store.sub_devices(&self.publisher)).await.unwrap().concat()
    }
}

/// Two columns of a result, as `first=second` in sorted order.
async fn pairs(db: &Fixture, sql: &str, columns: [usize; 2]) -> Vec<String> {
    let rows = db.rows(&db.root, sql, columns).await.unwrap();
    let mut all = Vec::from_iter(rows.iter().map(|row| row.join("=")));
    all.sort();
    all
}

/// Each as `table=value`.
async fn rejected(db: &Fixture) -> Vec<String> {
    pairs(db, "SHOW REJECTED VALUES", [3, 9]).await
}

#[tokio::test]
async fn each_name_becomes_a_device_in_the_super_table_of_its_type() {
    let db = Fixture::new().await;
    let gateway = Connection::new(&db, "g", "GATEWAY").await;
    gateway
        .publish(&[
            (CONNECT, "{device:fan,type:fans}"),
            (CONNECT, "{device:7,type:default}"),
            (CONNECT, "{device:same,type:same}"),
            // The super table `s` is not meant for gateways.
            (CONNECT, "{device:intruder,type:s}"),
            (
                TELEMETRY,
                "{fan:[{v:1},{ts:5,values:{v:2}}],7:{v:3},'Pump 1/a':[{v:4},9],intruder:[{v:5}],v:6}",
            ),
            (TELEMETRY, "{fan:[{v:bad}],s:[{v:7}],'':[{v:8}]}"),
            (TELEMETRY, r#"{"a\tb":[{"v":10}]}"#),
            (CONNECT, "{name:x}"),
        ])
        .await;
    let devices = ["7=m", "Pump 1/a=m", "fan=fans", "g=m", "intruder=m", "same=m"];
    assert_eq!(pairs(&db, "SHOW MQTT DEVICES", [0, 2]).await, devices);
    let rows = |stable| format!("SELECT tbname, CAST(v AS INT) FROM {stable} WHERE ss_gateway = 'g'");
    assert_eq!(pairs(&db, &rows("fans"), [0, 1]).await, ["fan=1", "fan=2"]);
    assert_eq!(pairs(&db, &rows("m"), [0, 1]).await, ["7=3", "Pump 1/a=4", "intruder=5"]);
    assert_eq!(db.sql("SELECT tbname FROM m WHERE ss_type = 's'").await, ["intruder"]);
    let expected = [
        "Pump 1/a=9",
        "a\tb=[{\"v\":10}]",
        "fan=bad",
        r#"g=[{"v":8}]"#,
        r#"g={"name":"x"}"#,
        r#"s=[{"v":7}]"#,
        "v=6",
    ];
    assert_eq!(rejected(&db).await, expected);
}

#[tokio::test]
async fn a_gateway_needs_a_grant_for_a_foreign_device_or_table() {
    let db = Fixture::new().await;
    let (first, second) =
        (Connection::new(&db, "g", "GATEWAY").await, Connection::new(&db, "h", "GATEWAY").await);
    db.sql("CREATE MQTT DEVICE own INTO d.m").await;
    db.sql("CREATE TABLE kept USING s TAGS (1)").await;
    db.sql("GRANT MQTT PUBLISH '#' TO h").await;
    first.publish(&[(TELEMETRY, "{a:{v:1},dropped:{v:1}}")]).await;
    db.sql("DROP MQTT DEVICE dropped").await;

    let all = [(TELEMETRY, "{a:{v:2},dropped:{v:2},own:{v:2},kept:{v:2},new:{v:2}}")];
    second.publish(&all).await;
    assert_eq!(
        rejected(&db).await,
        ["a", "dropped", "kept", "own"].map(|name| format!(r#"{name}={{"v":2}}"#))
    );
    assert_eq!(db.sql("SELECT tbname FROM m WHERE v = 2").await, ["new"]);
    assert_eq!(second.ask("{id:1,device:a}").await, None);

    db.sql("GRANT MQTT PUBLISH '$devices/+' TO h").await;
    second.publish(&all).await;
    assert_eq!(
        db.sql("SELECT DISTINCT tbname AS t FROM m WHERE v = 2 ORDER BY t").await,
        ["a", "dropped", "new", "own"]
    );
    assert_eq!(db.sql("SELECT v FROM kept").await, ["2"]);

    let store = db.services.mqtt.store();
    assert_eq!(store.gateways_of("a"), ["g", "h"]);
    db.sql("REVOKE MQTT PUBLISH '$devices/+' FROM h").await;
    assert!(store.has_sub_device(&first.publisher, "a") && !store.has_sub_device(&second.publisher, "a"));
    first.publish(&[("v1/gateway/disconnect", "{device:a}")]).await;
    drop(second);
    assert!(store.gateways_of("a").is_empty());
}

#[tokio::test]
async fn a_gateway_sets_reads_and_follows_attributes() {
    let db = Fixture::new().await;
    let gateway = Connection::new(&db, "g", "GATEWAY").await;
    gateway.publish(&[(ATTRIBUTES, "{a:{fw:v1,n:2,ss_gateway:other},b:{n:3}}")]).await;
    assert_eq!(rejected(&db).await, ["a=other"]);
    db.sql("ALTER STABLE m ADD TAG shared_mode NCHAR(8)").await;
    db.sql("ALTER TABLE a SET TAG shared_mode = 'eco'").await;
    assert_eq!(gateway.updates().await, [json!({"mode": "eco"})]);
    for (request, mut reply) in [
        ("client:true,key:n", json!({"value": 2})),
        ("client:true,keys:[fw,absent,ss_gateway]", json!({"values": {"fw": "v1"}})),
        ("client:false,keys:[]", json!({"values": {"mode": "eco"}})),
        ("client:false,keys:[n]", json!({})),
        ("sharedKeys:mode", json!({"client": {}, "shared": {"mode": "eco"}})),
    ] {
        (reply["id"], reply["device"]) = (4.into(), "a".into());
        assert_eq!(gateway.ask(&format!("{{id:4,device:a,{request}}}")).await, Some(reply), "{request}");
    }
    assert!(gateway.updates().await.is_empty());
    db.sql("ALTER TABLE a SET TAG shared_mode = NULL").await;
    assert_eq!(gateway.updates().await, [json!({"deleted": ["mode"]})]);
}

#[tokio::test]
async fn a_gateway_adds_a_limited_number_of_devices() {
    let db = Fixture::new().await;
    let gateway = Connection::new(&db, "g", "GATEWAY").await;
    let payload = Json::from_iter((0..=10_000).map(|n| (format!("n{n:05}"), json!([])))).to_string();
    gateway.publish(&[(TELEMETRY, &payload), (TELEMETRY, "{n00000:{v:1}}")]).await;
    assert_eq!(rejected(&db).await, ["n10000=[]"]);
    assert_eq!(db.sql("SELECT tbname FROM m").await, ["n00000"]);
}

#[tokio::test]
async fn what_nothing_handles_is_in_the_rejected_log() {
    let db = Fixture::new().await;
    let (gateway, device) = (Connection::new(&db, "g", "GATEWAY").await, Connection::new(&db, "a", "").await);
    let topics = [
        "v1/devices/me/claim",
        "v1/gateway/claim",
        "v2/fw/request/1/chunk/0",
        "v2/r/req/1",
        "v2/r/res/1",
        "v2/t/p",
    ];
    gateway.publish(&topics.map(|topic| (topic, "x"))).await;
    gateway.publish(&[("v1/gateway/rpc", "{device:b,id:1,data:2}"), ("v2/own", "x")]).await;
    db.services.mqtt.record_denied(&device.client, &device.publisher, &device.message(TELEMETRY, "x"));
    let mut expected =
        Vec::from_iter(topics.iter().chain(&["v1/gateway/rpc"]).map(|topic| format!("g={topic}")));
    expected.push(format!("a={TELEMETRY}"));
    expected.sort();
    assert_eq!(pairs(&db, "SHOW REJECTED VALUES FROM d", [5, 7]).await, expected);
    assert_eq!(db.sql("SELECT COUNT(*) FROM _mqtt.messages").await, ["7"]);
}

#[tokio::test]
async fn whether_a_topic_is_private_depends_on_the_client_and_its_grants() {
    let db = Fixture::new().await;
    let (gateway, device) = (Connection::new(&db, "g", "GATEWAY").await, Connection::new(&db, "a", "").await);
    let mqtt = &db.services.mqtt;
    // Each is `None` if it is refused.
    let is_private = |of: &Connection<'_>, text: &str| {
        let publish =
            mqtt.may_publish(&of.client, text).ok().map(|()| mqtt.store().is_private(&of.publisher, text));
        (publish, mqtt.is_private_filter(&of.client, &text.parse().unwrap()).ok())
    };
    assert_eq!(is_private(&gateway, "v1/gateway/rpc"), (Some(true), Some(true)));
    assert_eq!(is_private(&device, "v1/gateway/rpc"), (None, None));
    assert_eq!(is_private(&device, "v2/own"), (Some(true), None));
    assert_eq!([is_private(&device, "v2/#").1, is_private(&device, "v2/a/p").1], [Some(true), None]);
    // A shared subscription must not give it the messages of other clients.
    mqtt.may_subscribe(&gateway.client, &"v1/gateway/#".parse().unwrap()).unwrap_err();

    db.sql("GRANT MQTT PUBLISH '#' TO a").await;
    db.sql("GRANT MQTT SUBSCRIBE '#' TO a").await;
    for (text, expected) in [("v1/gateway/rpc", false), ("v2/own", false), ("v2/a", true)] {
        assert_eq!(is_private(&device, text), (Some(expected), Some(expected)), "{text}");
    }
    mqtt.may_publish(&MqttClient::Anonymous, "v2/own").unwrap();
}
