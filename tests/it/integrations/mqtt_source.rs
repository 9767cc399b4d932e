//! Integrations that forward MQTT messages to HTTP receivers.

use mqtt_protocol_core::mqtt::packet::UserProperty;
use serde_json::{Value, json};

use super::Fixture;
use super::receiver::{Answer, Receiver};
use crate::mqtt::{Client, LISTEN, Login, Publish, Version};
use crate::support::{number, wait_for};

async fn start() -> (Fixture, Client) {
    let fixture = Fixture::start_process("service_id = 'e1'", &LISTEN, None).await;
    let client = Client::connect(&fixture.server, Version::V5, &Login::root().with_id("c1"));
    (fixture, client)
}

/// Creates an integration and its receiver. `path` continues the URL, and each of `keys` starts with a comma.
async fn create(fixture: &Fixture, name: &str, filters: &str, path: &str, keys: &str) -> Receiver {
    let receiver = Receiver::start();
    let with = format!("'restEndpointUrl' = '{}{path}'{keys}", receiver.url());
    fixture.run(&format!("CREATE INTEGRATION {name} TYPE HTTP FROM MQTT ({filters}) WITH ({with})")).await;
    receiver
}

fn members(receiver: &Receiver, name: &str) -> Vec<Value> {
    receiver.requests().iter().map(|request| request.body[name].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_integration_fires_once_for_each_match_and_commits_past_the_rest() {
    let (fixture, mut client) = start().await;
    let topics = ["/b", "a", "a/", "a//c", "a/b", "a/b/c", "a/b/c/d", "ab", "x/b", "東/京"];
    let cases: [(&str, &[&str]); 6] = [
        ("'a/+/c'", &["a//c", "a/b/c"]),
        ("'a/#', 'a/b'", &topics[1..7]),
        ("'#'", &topics),
        ("'+/b'", &["/b", "a/b", "x/b"]),
        ("'東/+', 'A/#'", &["東/京"]),
        ("'$SYS/x'", &[]),
    ];
    let mut receivers = Vec::new();
    for (index, (filters, _)) in cases.iter().enumerate() {
        receivers.push(create(&fixture, &format!("i{index}"), filters, "", "").await);
    }
    fixture.run("CREATE MQTT MAPPING m FOR 'a/b' INTO d.mapped TABLE 'ab' COLUMNS (v = '$[v]')").await;
    for topic in topics {
        assert_eq!(client.publish(topic, r#"{"v":1}"#), Some(0), "{topic}");
    }
    for (index, ((filters, expected), receiver)) in cases.iter().zip(&receivers).enumerate() {
        fixture.await_count(&format!("i{index}"), "processed", expected.len() as i64).await;
        fixture.await_count(&format!("i{index}"), "lag_versions", 0).await;
        let mut delivered = members(receiver, "topicName");
        delivered.sort_by_key(|topic| topic.as_str().map(str::to_owned));
        assert_eq!(delivered, *expected, "{filters}");
    }
    // `a/b` matches a mapping and three integrations.
    assert_eq!(number(&fixture.0, "SELECT count(*) FROM d.mapped").await, 1);
    assert_eq!(number(&fixture.0, "SELECT count(*) FROM _mqtt.messages").await, 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_envelope_holds_the_message_and_its_payload_by_content_type() {
    let (fixture, mut client) = start().await;
    let (json, bare) = (", 'payloadContentType' = 'JSON'", ", 'sendOnlyMsgPayload' = true");
    let binary = create(&fixture, "raw", "'t'", "", ", 'metadata.plant' = 'A'").await;
    let text =
        create(&fixture, "tbmq", "'t'", "", ", 'payloadContentType' = 'TEXT', 'envelope' = 'tbmq'").await;
    let lenient = create(&fixture, "lenient", "'t'", "", json).await;
    let strict =
        create(&fixture, "picky", "'t'", "", &format!("{json}, 'sendBinaryOnParseFailure' = false")).await;
    let payloads = create(&fixture, "bare", "'t'", "", &format!("{json}{bare}")).await;
    let properties = vec![UserProperty::new("unit", "V").unwrap().into()];
    assert_eq!(
        client.publish_with(&Publish { retain: true, properties, ..Publish::new("t", "[1]") }),
        Some(0)
    );
    assert_eq!(client.publish("t", b"\xff\0"), Some(0));
    for name in ["raw", "tbmq", "lenient", "bare"] {
        fixture.await_count(name, "processed", 2).await;
    }

    let envelope = binary.requests().remove(0).body;
    let received_ms =
        number(&fixture.0, "SELECT CAST(first(ts) AS BIGINT) FROM _mqtt.messages").await / 1_000_000;
    let node = envelope["node"].as_str().filter(|node| !node.is_empty()).unwrap();
    assert_eq!(
        envelope,
        json!({"payload": "WzFd", "topicName": "t", "clientId": "c1", "eventType": "PUBLISH_MSG", "qos": 1,
            "retain": true, "executorNode": "e1", "node": node, "ts": received_ms, "props": {"unit": "V"},
            "metadata": {"integrationName": "raw", "plant": "A"}})
    );
    let tbmq = text.requests().remove(0).body;
    assert_eq!(json!([tbmq["tbmqIeNode"], tbmq["tbmqNode"], tbmq.get("node")]), json!(["e1", node, null]));
    assert_eq!(members(&text, "payload"), ["[1]", "/wA="]);
    assert_eq!(members(&lenient, "payload"), [json!([1]), json!("/wA=")]);
    let sent = payloads
        .requests()
        .into_iter()
        .map(|request| (request.headers["content-type"].clone(), request.bytes));
    let expected = [("application/json", &b"[1]"[..]), ("application/octet-stream", b"\xff\0")];
    assert_eq!(
        Vec::from_iter(sent),
        expected.map(|(media_type, bytes)| (media_type.to_owned(), bytes.to_vec()))
    );

    fixture.await_event("picky", "ERROR", "error", "0x710a").await;
    fixture.await_count("picky", "lag_versions", 0).await;
    assert_eq!(members(&strict, "payload"), [json!([1])]);
    let letters = fixture.column::<String>("SHOW DEAD LETTERS FROM picky", "message").await;
    assert_eq!(letters, [r#"{"topicName":"t","payload":"/wA="}"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn templates_read_the_message_and_retries_keep_each_topics_order() {
    let (fixture, mut client) = start().await;
    let keys = ", 'ackStrategy' = 'RETRY_ALL', 'retries' = 1, 'pauseBetweenRetriesSec' = 0, 'headers.X-From' = '${topic}'";
    let receiver = create(&fixture, "hook", "'plant/+'", "/${topic[1]}/${clientId}/$[n]", keys).await;
    let mut refused = std::collections::BTreeSet::new();
    receiver.answer(move |request| {
        let is_refused = request.target.ends_with("/7") && refused.insert(request.target.clone());
        Answer::Status(if is_refused { 503 } else { 200 })
    });
    for n in 0..20 {
        for topic in ["plant/a", "plant/b c"] {
            assert_eq!(client.publish(topic, json!({"n": n}).to_string()), Some(0));
        }
    }
    assert_eq!(client.publish("plant/a", "not JSON"), Some(0));
    fixture.await_count("hook", "processed", 40).await;
    for (topic, level) in [("plant/a", "a"), ("plant/b c", "b%20c")] {
        let accepted = receiver.accepted().into_iter().filter(|request| request.headers["x-from"] == topic);
        let expected = (0..20).map(|n| format!("/hook/{level}/c1/{n}"));
        assert_eq!(Vec::from_iter(accepted.map(|request| request.target)), Vec::from_iter(expected));
    }
    fixture.await_event("hook", "ERROR", "error", "field=$[n]").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_integration_gets_large_payloads_topics_and_properties() {
    let (fixture, mut client) = start().await;
    let receiver = create(&fixture, "hook", "'+/end'", "", ", 'payloadContentType' = 'TEXT'").await;
    assert_eq!(client.publish("a/end", "small"), Some(0));
    fixture.await_count("hook", "processed", 1).await;

    let (payload, level, value) = ("p".repeat(1_000_000), "t".repeat(60_000), "v".repeat(65_535));
    assert_eq!(client.publish("a/end", &payload), Some(0));
    assert_eq!(client.publish(&format!("{level}/other"), "unmatched"), Some(0));
    let properties = ["a", "b"].map(|name| UserProperty::new(name, &value).unwrap().into()).into();
    let topic = format!("{level}/end");
    assert_eq!(client.publish_with(&Publish { properties, ..Publish::new(&topic, "long") }), Some(0));
    wait_for("both arrive", || async {
        let payloads = members(&receiver, "payload");
        payloads.contains(&json!(payload)) && payloads.contains(&json!("long"))
    })
    .await;
    let long =
        receiver.requests().into_iter().find(|request| request.body["payload"] == "long").unwrap().body;
    assert!(long["topicName"] == topic && long["props"] == json!({"a": value, "b": value}));
    fixture.await_count("hook", "lag_versions", 0).await;
    assert!(!members(&receiver, "payload").contains(&json!("unmatched")));
}
