//! What becomes of the messages of a device, from the payload to the rows and the rejected log.

use std::sync::Arc;

use model::mqtt::Message;
use model::{Clock as _, Code, Result};
use serde_json::{Value as Json, json};

use super::Fixture;
use crate::{MqttClient, Publisher};

const TELEMETRY: &str = "v2/t";
const ATTRIBUTES: &str = "v2/a";

/// The device `a`, which writes to `d.m`.
struct Device {
    db: Fixture,
    publisher: Arc<Publisher>,
}

impl Device {
    async fn new() -> Self {
        let db = Fixture::new().await;
        db.sql("CREATE MQTT DEVICE 'a' INTO d.m TAGS (site = 'x')").await;
        let device = Arc::clone(db.engine.metadata().mqtt().device("a").unwrap());
        Self { db, publisher: MqttClient::Device(device).publisher() }
    }

    fn message(&self, topic: &str, payload: &str) -> Message {
        let received_ns = self.db.engine.clock().now_ns();
        Message { topic: topic.into(), payload: payload.into(), received_ns, ..Message::default() }
    }

    async fn submit(&self, messages: impl IntoIterator<Item = Message>) -> Vec<Result<()>> {
        let messages = messages.into_iter().map(Arc::new).collect();
        self.db.services.mqtt.store().submit(&self.publisher, messages).await.await.await
    }

    /// As one batch, which must be acknowledged.
    async fn publish(&self, topic: &str, payloads: &[&str]) {
        let messages = Vec::from_iter(payloads.iter().map(|payload| self.message(topic, payload)));
        self.submit(messages).await.into_iter().for_each(Result::unwrap);
    }

    /// Each as `key=value`, with the start of the value, in sorted order.
    async fn rejected(&self) -> Vec<String> {
        let rows = self.db.rows(&self.db.root, "SHOW REJECTED VALUES", [8, 9]).await.unwrap();
        let mut all = Vec::from_iter(rows.iter().map(|[key, value]| format!("{key}={value:.12}")));
        all.sort();
        all
    }
}

#[tokio::test]
async fn a_bad_value_costs_only_itself_and_is_logged_with_its_sender() {
    let a = Device::new().await;
    let payloads = [
        r#"{"t":"unavailable","n":0}"#,
        r#"{"t":1,"n":1}"#,
        r#"{"t":"error","n":2}"#,
        "{",
        r#"{"t":nan,"n":3}"#,
    ];
    a.publish(TELEMETRY, &payloads).await;
    assert_eq!(a.db.sql("SELECT CAST(n AS INT) FROM a").await, ["0", "1", "2", "3"]);
    assert_eq!(a.db.sql("SELECT CAST(t AS INT) FROM a").await, ["", "1", "", ""]);
    assert_eq!(a.rejected().await, ["={", "t=error"]);
    let own = "SHOW REJECTED VALUES FROM d WHERE device = 'a' AND topic = 'v2/t' AND table_name = 'a'";
    assert_eq!(a.db.sql(own).await.len(), 2);
}

#[tokio::test]
async fn a_batch_makes_one_schema_change() {
    let a = Device::new().await;
    let version =
        || a.db.engine.cache().catalog().database("d").unwrap().stables.get("m").unwrap().schema.version;
    a.publish(TELEMETRY, &[r#"{"k0":1}"#]).await;
    let created = version();
    a.db.sql("DROP STABLE m").await;
    // Each key comes in a message of its own, and yet the table is created whole.
    let payloads = Vec::from_iter((0..300).map(|n| format!(r#"{{"k{n}":1}}"#)));
    a.publish(TELEMETRY, &Vec::from_iter(payloads.iter().map(String::as_str))).await;
    assert_eq!((version(), a.db.sql("DESCRIBE m").await.len()), (created, 302));

    a.publish(TELEMETRY, &[&Json::from_iter((0..500).map(|n| (format!("new{n}"), n))).to_string()]).await;
    assert_eq!(a.db.sql("SELECT CAST(LAST(new499) AS INT) FROM a").await, ["499"]);
    assert_eq!(a.db.sql("SELECT COUNT(*) FROM a").await, ["301"]);
}

#[tokio::test]
async fn integers_keep_their_digits_and_a_float_widens_their_column() {
    let a = Device::new().await;
    a.db.sql("CREATE STABLE m (ts TIMESTAMP, n INT, big BIGINT) TAGS (site NCHAR(4))").await;
    let first = r#"{"n":1,"big":9007199254740993,"serial":12345678901234567891}"#;
    a.publish(TELEMETRY, &[r#"{"n":0}"#, first, r#"{"n":2.5,"big":0.5}"#]).await;
    assert_eq!(a.db.sql("SELECT CAST(n * 2 AS INT) FROM a").await, ["0", "2", "5"]);
    assert_eq!(a.db.sql("SELECT big FROM a").await, ["", "9007199254740993", ""]);
    assert_eq!(a.db.sql("SELECT LAST(serial) FROM a").await, ["12345678901234567891"]);
    assert_eq!(a.rejected().await, ["big=0.5"]);
}

#[tokio::test]
async fn attributes_are_rejected_one_by_one_and_may_share_a_name_with_telemetry() {
    let a = Device::new().await;
    a.publish(TELEMETRY, &[r#"{"battery":80}"#]).await;
    let long = |key: &str| json!({key: "x".repeat(16_000)}).to_string();
    let payloads = [r#"{"battery":"AA","level":1,"ss_x":1}"#, r#"{"level":"high","fw":"1.10"}"#, "[]"];
    a.publish(ATTRIBUTES, &payloads).await;
    a.publish(ATTRIBUTES, &[&long("l1"), &long("l2"), &long("l3"), &long("l4"), &long("l5")]).await;
    assert_eq!(a.rejected().await, ["=[]", "l5=xxxxxxxxxxxx", "level=high", "ss_x=1"]);

    let store = a.db.services.mqtt.store();
    let ask = async |request| store.attributes(&a.publisher, &a.message("", request)).await.unwrap();
    let reply: Json =
        serde_json::from_slice(&ask(r#"{"clientKeys":"battery,level,fw"}"#).await.unwrap()).unwrap();
    assert_eq!(reply["client"], json!({"battery": "AA", "level": 1, "fw": "1.10"}));
    assert_eq!(ask("7").await, None);
}

#[tokio::test]
async fn a_table_name_that_is_taken_rejects_the_message() {
    let a = Device::new().await;
    a.db.sql("CREATE TABLE m (ts TIMESTAMP, v INT)").await;
    a.publish(TELEMETRY, &[r#"{"v":1}"#]).await;
    a.db.sql("DROP TABLE m").await;
    a.publish(TELEMETRY, &[r#"{"v":2}"#]).await;
    // Only the vnode notices this, because the writer knows the table by now.
    a.db.sql("DROP TABLE a").await;
    a.db.sql("CREATE TABLE a (ts TIMESTAMP, v INT)").await;
    a.publish(TELEMETRY, &[r#"{"v":3}"#]).await;
    a.publish(TELEMETRY, &[r#"{"v":4}"#]).await;
    assert_eq!(a.rejected().await, [r#"={"v":1}"#, r#"={"v":3}"#, r#"={"v":4}"#]);

    a.db.sql("DROP DATABASE d").await;
    let failed = a.submit([a.message(TELEMETRY, r#"{"v":5}"#)]).await.remove(0);
    assert_eq!(failed.unwrap_err().code(), Code::DatabaseNotExist);
}

#[tokio::test]
async fn a_message_without_a_row_is_unmatched_and_is_retained_or_cleared() {
    let a = Device::new().await;
    a.db.sql("CREATE MQTT MAPPING z FOR 'z/+' INTO d.z TABLE 'z_${topic[1]}' COLUMNS (t = '$[t]')").await;
    let filter = "z/#".to_owned().try_into().unwrap();
    let large = json!({"t": 3, "pad": "x".repeat(61_000)}).to_string();
    for (payload, is_kept) in [(r#"{"on":1}"#, true), ("", false), (r#"{"t":2}"#, true), (&large, true)] {
        a.submit([Message { retain: true, ..a.message("z/a.b", payload) }]).await.remove(0).unwrap();
        let retained = a.db.services.mqtt.store().retained(&filter).await.unwrap();
        let kept = Vec::from_iter(retained.iter().map(|message| message.payload.as_slice()));
        assert_eq!(kept, Vec::from_iter(is_kept.then_some(payload.as_bytes())));
    }
    assert_eq!(a.db.sql("SELECT CAST(t AS INT) FROM `z_a.b`").await, ["2", "3"]);
    assert_eq!(a.db.sql("SELECT COUNT(*) FROM _mqtt.messages").await, ["2"]);
    assert_eq!(a.rejected().await, [""; 0]);
}
