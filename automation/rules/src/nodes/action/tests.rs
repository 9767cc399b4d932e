use std::assert_matches;
use std::time::Duration;

use async_trait::async_trait;
use model::rules::{Call, Message, POST_ATTRIBUTES, Reply, Request, Scope, Uuid};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Services;
use crate::nodes::common::testing::{at, node, point, refusal, table, versioned, with_metadata};
use crate::testing::{NOW_MS, TestNode, TestServices, message};

const DATA: &str = r#"{"a":1}"#;

/// The times of the rows that were saved, in milliseconds.
fn saved(services: &TestServices) -> Vec<Option<i64>> {
    let time = |call| match call {
        Call::SaveTelemetry { ts_ns, .. } => ts_ns.map(|ns| ns / 1_000_000),
        other => panic!("{other:?}"),
    };
    services.take_calls().into_iter().map(time).collect()
}

/// Keeps one server attribute. It takes `delay` for each call, so that concurrent messages overlap.
#[derive(Default)]
struct OneTag {
    tag: Mutex<Option<(String, String)>>,
    delay: Duration,
    clock: TestServices,
}

#[async_trait]
impl Services for OneTag {
    async fn call(&self, request: Request) -> Result<Reply> {
        tokio::time::sleep(self.delay).await;
        let mut tag = self.tag.lock();
        match request.call {
            Call::Device { .. } => Ok(table(
                "d1",
                &Vec::from_iter(tag.iter().map(|(key, json)| (Scope::Server, key.as_str(), json.as_str()))),
            )),
            Call::SaveAttributes { scope: Scope::Server, data, .. } => {
                let members: serde_json::Map<String, Value> = serde_json::from_str(&data).unwrap();
                *tag = members.into_iter().next().map(|(key, value)| (key, value.to_string()));
                Ok(Reply::Json(data.to_string()))
            }
            _ => Err(Error::of(Code::DeviceUnreachable)),
        }
    }

    fn now_ns(&self) -> i64 {
        self.clock.now_ns()
    }

    fn new_id(&self) -> Uuid {
        self.clock.new_id()
    }

    fn service_id(&self) -> &str {
        self.clock.service_id()
    }
}

#[tokio::test]
async fn telemetry_is_saved_unless_it_is_stored() {
    let (save, services) = (node("save time series", json!({"defaultTTL": 0})), TestServices::default());
    let stored = |metadata| Message { is_stored: true, ..with_metadata(DATA, metadata) };
    for input in [message(DATA), stored(&[]), stored(&[("ts", "5")])] {
        assert_eq!(save.next(input, &services).await.0, "Success");
    }
    node("save time series", json!({"useServerTs": true})).next(stored(&[]), &services).await;
    assert_eq!(saved(&services), [Some(NOW_MS), Some(5), None]);
    save.assert_fails(message(" { } "), &services, "empty").await;
    save.assert_fails(Message { kind: "ALARM".into(), ..message(DATA) }, &services, "type=ALARM").await;
    let old = TestNode::build("save time series", json!({"defaultTTL": 60, "skipLatestPersistence": true}))
        .unwrap();
    assert_eq!(old.warnings.len(), 2);
}

#[tokio::test]
async fn deduplication_does_not_count_a_failed_save() {
    let strategy = json!({"type": "DEDUPLICATE", "deduplicationIntervalSecs": 10});
    let advanced = json!({"type": "ADVANCED", "timeseries": strategy, "latest": strategy, "webSockets": {"type": "SKIP"}});
    for settings in [strategy, advanced] {
        let save = node("save time series", json!({"processingSettings": settings}));
        let failing = TestServices::answering(|_| Err(Error::of(Code::NoDiskSpace)));
        assert!(save.process(at(1_000, DATA), &failing).await.is_err());
        let services = TestServices::default();
        for ts_ms in [1_000, 9_999, 10_000, 2_000, 25_000] {
            assert_eq!(save.next(at(ts_ms, DATA), &services).await.0, "Success");
        }
        assert_eq!(saved(&services), [Some(1_000), Some(10_000), Some(25_000)]);
    }
}

#[tokio::test]
async fn settings_that_skip_rows_are_warned_about() {
    let latest_only =
        json!({"type": "ADVANCED", "timeseries": {"type": "SKIP"}, "latest": {"type": "ON_EVERY_MESSAGE"}});
    for (settings, rows) in [(json!({"type": "WEBSOCKETS_ONLY"}), 0), (latest_only, 1)] {
        let save = TestNode::build("save time series", json!({"processingSettings": settings})).unwrap();
        let services = TestServices::default();
        save.next(message(DATA), &services).await;
        assert_eq!((save.warnings.len(), saved(&services).len()), (1, rows));
    }
}

#[tokio::test]
async fn saved_attributes_are_announced_if_they_changed() {
    let input = |metadata| Message { kind: POST_ATTRIBUTES.into(), ..with_metadata(DATA, metadata) };
    let config = json!({"notifyDevice": "false", "sendAttributesUpdatedNotification": "true"});
    let save = versioned("save attributes", 1, config);
    let services = TestServices::answering(|_| Ok(Reply::Json(DATA.to_owned())));
    save.next(input(&[("scope", "SHARED_SCOPE")]), &services).await;
    let calls = services.take_calls();
    let [
        Call::SaveAttributes { scope: Scope::Shared, is_only_changes: true, .. },
        Call::Enqueue { queue, queued },
    ] = &calls[..]
    else {
        panic!("{calls:?}")
    };
    assert_eq!(
        (queue.as_str(), &*queued.message.kind, &*queued.message.data),
        ("Main", "ATTRIBUTES_UPDATED", DATA)
    );
    assert_eq!((queued.route.executions, queued.route.after.is_none()), (1, true));

    let unchanged = TestServices::answering(|_| Ok(Reply::Json("{}".to_owned())));
    save.next(input(&[("scope", "SHARED_SCOPE")]), &unchanged).await;
    node("save attributes", json!({})).next(input(&[]), &unchanged).await;
    let calls = unchanged.take_calls();
    assert_matches!(
        calls[..],
        [_, Call::SaveAttributes { scope: Scope::Server, is_only_changes: false, .. }]
    );
    save.assert_fails(input(&[("scope", "x")]), &services, "metadata.scope").await;
    save.assert_fails(message(DATA), &services, "message type").await;
}

#[tokio::test]
async fn a_retry_sends_the_notification_that_failed() {
    let save = versioned("save attributes", 3, json!({"sendAttributesUpdatedNotification": true}));
    let input = Message { kind: POST_ATTRIBUTES.into(), ..message(DATA) };
    let unchanged = TestServices::answering(|_| Ok(Reply::Json("{}".to_owned())));
    let failing = TestServices::answering(|call| match call {
        Call::Enqueue { .. } => Err(Error::of(Code::NoDiskSpace)),
        _ => Ok(Reply::Json(DATA.to_owned())),
    });
    // The first round is a repeat after a restart.
    for _ in 0..2 {
        for calls in [2, 1] {
            save.next(input.clone(), &unchanged).await;
            assert_eq!(unchanged.take_calls().len(), calls);
        }
        assert!(save.process(input.clone(), &failing).await.is_err());
    }
}

#[tokio::test]
async fn attributes_are_deleted() {
    let config = json!({"keys": ["a", "${k}", " ", "b"], "scope": "CLIENT_SCOPE", "sendAttributesDeletedNotification": true});
    let services = TestServices::default();
    node("delete attributes", config).next(with_metadata("{}", &[("k", "a")]), &services).await;
    let calls = services.take_calls();
    let [Call::DeleteAttributes { scope: Scope::Client, keys, .. }, Call::Enqueue { queued, .. }] =
        &calls[..]
    else {
        panic!("{calls:?}")
    };
    assert_eq!(*keys, ["a", "b"]);
    assert_eq!(
        (&*queued.message.kind, &*queued.message.data),
        ("ATTRIBUTES_DELETED", r#"{"attributes":["a","b"]}"#)
    );
}

#[tokio::test(start_paused = true)]
async fn an_rpc_request_gives_the_response_or_an_error() {
    let (request, data) =
        (node("rpc call request", json!({})), r#"{"method":"m","params":{"a":1},"other":2}"#);
    let services = TestServices::answering(|_| Ok(Reply::Json("[1]".to_owned())));
    assert_eq!(&*request.next(message(data), &services).await.1.data, "[1]");
    let Some(Call::RpcRequest { body, is_one_way: false, timeout_ms: 60_000, .. }) =
        services.take_calls().pop()
    else {
        panic!()
    };
    assert_eq!(body, r#"{"method":"m","params":{"a":1}}"#);

    let expiration = (NOW_MS + 500).to_string();
    let one_way = with_metadata(data, &[("oneway", "true"), ("expirationTime", &expiration)]);
    let services = TestServices::default();
    assert_eq!(&*request.next(one_way, &services).await.1.data, "{}");
    assert_matches!(services.take_calls()[..], [Call::RpcRequest { is_one_way: true, timeout_ms: 500, .. }]);

    for (seconds, name) in [(0, "NO_ACTIVE_CONNECTION"), (60, "TIMEOUT")] {
        let services = OneTag { delay: Duration::from_secs(seconds), ..OneTag::default() };
        let (relation, output) = request.next(message(data), &services).await;
        assert_eq!((relation.as_str(), &*output.data), ("Failure", &*json!({"error": name}).to_string()));
    }
    assert!(request.node.acknowledges(&message(data)) && !request.node.acknowledges(&message(DATA)));
    request.assert_fails(message(DATA), &services, "method").await;
}

#[tokio::test]
async fn an_rpc_reply_needs_the_request_id() {
    let (reply, services) =
        (node("rpc call reply", json!({"requestIdMetaDataAttribute": "id"})), TestServices::default());
    reply.next(with_metadata(DATA, &[("id", "7")]), &services).await;
    let calls = services.take_calls();
    assert_matches!(&calls[..], [Call::RpcReply { request_id, body, .. }] if request_id == "7" && **body == *DATA);
    reply.assert_fails(message(DATA), &services, "key=id").await;
}

#[tokio::test(start_paused = true)]
async fn geofencing_events_survive_repeats_and_restarts() {
    let config = json!({
        "fetchPerimeterInfoFromMessageMetadata": false, "polygonsDefinition": "[[0,0],[2,2]]",
        "minInsideDuration": 10, "minInsideDurationTimeUnit": "SECONDS",
    });
    let position = |second: i64, latitude: i32| {
        at(second * 1_000, &json!({"latitude": latitude, "longitude": 1}).to_string())
    };
    let track = [
        (0, 5, "Left"),
        (1, 5, "Success"),
        (2, 1, "Entered"),
        (12, 1, "Success"),
        (13, 1, "Inside"),
        (30, 1, "Success"),
        (31, 5, "Left"),
        (92, 5, "Outside"),
    ];
    let services = OneTag::default();
    for _restart in 0..2 {
        let events = node("gps geofencing events", config.clone());
        for (second, latitude, relation) in track.into_iter().chain(track) {
            assert_eq!(events.next(position(second, latitude), &services).await.0, relation, "{second}");
        }
    }

    let each = versioned("gps geofencing events", 1, config);

    for (second, latitude, relation) in
        [(93, 5, "Outside"), (NOW_MS / 500, 1, "Entered"), (94, 1, "Inside"), (95, 5, "Left")]
    {
        assert_eq!(each.next(position(second, latitude), &services).await.0, relation, "{second}");
    }
}

#[tokio::test]
async fn a_geofence_stores_its_state_for_the_rows_of_a_query_topic() {
    let config =
        json!({"fetchPerimeterInfoFromMessageMetadata": false, "polygonsDefinition": "[[0,0],[2,2]]"});
    let services = OneTag::default();
    for (second, relation) in [(1, "Entered"), (2, "Success")] {
        let mut position = at(second * 1_000, r#"{"latitude": 1, "longitude": 1}"#);
        std::sync::Arc::make_mut(&mut position.originator).stable.clear();
        assert_eq!(node("gps geofencing events", config.clone()).next(position, &services).await.0, relation);
    }
}

#[tokio::test]
async fn a_restart_loses_no_crossing_of_a_long_pack() {
    let config =
        json!({"fetchPerimeterInfoFromMessageMetadata": false, "polygonsDefinition": "[[0,0],[2,2]]"});
    let position = |second: i64| {
        at(
            second * 1_000,
            &json!({"latitude": if second / 5 % 2 == 0 { 1 } else { 5 }, "longitude": 1}).to_string(),
        )
    };
    let services = OneTag::default();
    for first in [0, 0, 15, 42, 75] {
        let events = node("gps geofencing events", config.clone());
        for second in first..100 {
            // The side before the first position is unknown, so that counts as a crossing.
            let crossing = (second % 5 == 0 || second == first)
                .then_some(["Entered", "Left"][usize::from(second % 10 > 4)]);
            assert_eq!(
                events.next(position(second), &services).await.0,
                crossing.unwrap_or("Success"),
                "{second}"
            );
        }
        assert_eq!(events.next(position(6), &services).await.0, "Success", "a late position is no crossing");
    }
}

fn math(operation: &str, arguments: &[&str], result: Value) -> Value {
    let arguments = Vec::from_iter(arguments.iter().map(|key| json!({"type": "CONSTANT", "key": key})));
    json!({"operation": operation, "arguments": arguments, "result": result})
}

#[tokio::test]
async fn math_operations_round_their_result() {
    for (operation, arguments, digits, expected) in [
        ("SUB", &["1", "3"][..], 2, "-2.0"),
        ("DIV", &["2", "3"], 2, "0.67"),
        ("DIV", &["5", "3"], 0, "1"),
        ("ABS", &["-1.005"], 2, "1.01"),
        ("CEIL", &["1.2"], 2, "2"),
        ("ROUND", &["-2.5"], 2, "-3"),
        ("FLOOR_DIV", &["-7", "2"], 0, "-4"),
        ("FLOOR_MOD", &["7", "-2"], 0, "-1"),
        ("GET_EXP", &["9"], 2, "3"),
        ("MULT", &["1e300", "10"], 30, "1e+301"),
    ] {
        let result = json!({"type": "MESSAGE_METADATA", "key": "r", "resultValuePrecision": digits});
        let output = node("math function", math(operation, arguments, result)).output(message("text")).await;
        assert_eq!(output.metadata.get("r"), Some(expected), "{operation}");
    }
    let by_zero = node("math function", math("DIV", &["1", "0"], json!({"key": "r"})));
    by_zero.assert_fails(message("{}"), &TestServices::default(), "not a finite number").await;
    assert!(refusal("math function", math("ADD", &["1"], json!({"key": "r"}))).contains("must have 2"));
    assert!(refusal("math function", math("ABS", &["x"], json!({"key": "r"}))).contains("arguments[0].key"));
}

#[tokio::test]
async fn math_reads_and_writes_columns() {
    let config = json!({
        "operation": "CUSTOM", "customFunction": "x + y + z",
        "arguments": [
            {"name": "x", "type": "MESSAGE_BODY", "key": "${k}"},
            {"name": "y", "type": "TIME_SERIES", "key": "t"},
            {"name": "z", "type": "MESSAGE_METADATA", "key": "none", "defaultValue": 0.125},
        ],
        "result": {"type": "TIME_SERIES", "key": "r", "addToBody": true},
    });
    let (sum, services) = (
        node("math function", config),
        TestServices::answering(|_| Ok(Reply::Points(vec![point("t", 1, "20")]))),
    );
    assert_eq!(
        &*sum.next(with_metadata(DATA, &[("k", "a")]), &services).await.1.data,
        r#"{"a":1,"r":21.13}"#
    );
    let Some(Call::SaveTelemetry { ts_ns, data, .. }) = services.take_calls().pop() else { panic!() };
    assert_eq!((ts_ns, &*data), (Some(NOW_MS * 1_000_000), r#"{"r":21.125}"#));
    sum.assert_fails(with_metadata(DATA, &[("k", "b")]), &services, "no value: key=b").await;
    sum.assert_fails(with_metadata(r#"{"a":true}"#, &[("k", "a")]), &services, "not a number").await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_messages_update_an_attribute_in_order() {
    let config = json!({
        "customFunction": "x + 1",
        "arguments": [{"name": "x", "type": "ATTRIBUTE", "key": "n", "defaultValue": 0}],
        "result": {"type": "ATTRIBUTE", "key": "n", "resultValuePrecision": 0, "addToMetadata": true},
    });
    let (count, services) =
        (node("math function", config), OneTag { delay: Duration::from_millis(1), ..OneTag::default() });
    let outputs = futures::future::join_all((0..300).map(|_| count.next(message("{}"), &services))).await;
    let counts = outputs.iter().map(|(_, output)| output.metadata.get("n").unwrap().parse::<i32>().unwrap());
    assert!(counts.eq(1..=300));
}
