use std::sync::Arc;

use model::rules::{Aggregation, Call, Message, Reply, Scope};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Output;
use crate::nodes::common::testing::{at, node, point, refusal, table, with_metadata};
use crate::testing::{NOW_MS, TestNode, TestServices, device, message};

const NS_PER_MS: i64 = 1_000_000;

fn stored() -> TestServices {
    TestServices::answering(|call| {
        Ok(match call {
            Call::Device { .. } => {
                table("d1", &[(Scope::Client, "fw", "\"v2\""), (Scope::Server, "max", "25")])
            }
            Call::Latest { .. } => Reply::Points(vec![point("t", 7, "21.5")]),
            _ => Reply::Points(vec![point("t", 7, "21.5"), point("t", 8, "22"), point("s", 7, "\"on\"")]),
        })
    })
}

#[tokio::test]
async fn attributes_get_the_prefix_of_their_scope() {
    let mut config =
        json!({"clientAttributeNames": ["fw"], "serverAttributeNames": ["${k}"], "latestTsKeyNames": ["t"]});
    let input = with_metadata("{}", &[("k", "max")]);
    let (relation, output) =
        node("originator attributes", config.clone()).next(input.clone(), &stored()).await;
    assert_eq!(relation, "Success");
    assert_eq!(
        Vec::from_iter(output.metadata.iter()),
        [("cs_fw", "v2"), ("k", "max"), ("ss_max", "25"), ("t", "21.5")]
    );

    (config["fetchToData"], config["getLatestValueWithTs"]) = (true.into(), true.into());
    let (_, output) = node("originator attributes", config).next(input, &stored()).await;
    assert_eq!(&*output.data, r#"{"cs_fw":"v2","ss_max":25,"t":{"ts":7,"value":21.5}}"#);
}

#[tokio::test]
async fn absent_attributes_fail_with_the_others_added() {
    let mut config = json!({"clientAttributeNames": ["fw", "max"], "latestTsKeyNames": ["u"]});
    let output = node("originator attributes", config.clone()).process(message("{}"), &stored()).await;
    let Ok(Output::Failure(output, error)) = output else { panic!("{output:?}") };
    assert_eq!(output.metadata.get("cs_fw"), Some("v2"));
    assert!(error.message().ends_with("keys=CLIENT_SCOPE.max,LATEST_TS.u"), "{error}");
    config["tellFailureIfAbsent"] = false.into();
    assert_eq!(node("originator attributes", config).next(message("{}"), &stored()).await.0, "Success");
}

#[tokio::test]
async fn fields_call_the_server_only_if_they_must() {
    let services = stored();
    let (_, output) = node("originator fields", json!({})).next(message("{}"), &services).await;
    assert_eq!(
        Vec::from_iter(output.metadata.iter()),
        [("originatorName", "d1"), ("originatorType", "sensors")]
    );
    assert!(services.take_calls().is_empty());

    let mapping = json!({"id": "i", "label": "l", "createdTime": "c"});
    let (_, output) =
        node("originator fields", json!({"fieldsMapping": mapping})).next(message("{}"), &services).await;
    assert_eq!(output.metadata.get("l"), Some("null"));
    let config = json!({"dataMapping": mapping, "ignoreNullStrings": true, "fetchTo": "DATA"});
    let (_, output) = node("originator fields", config).next(message("{}"), &services).await;
    assert_eq!(*output.data, json!({"c": "5", "i": device("d1").id().to_string()}).to_string());
}

#[tokio::test(start_paused = true)]
async fn telemetry_reads_a_range() {
    let services = stored();
    let query = || match services.take_calls().pop() {
        Some(Call::History { query, .. }) => query,
        other => panic!("{other:?}"),
    };
    let config =
        json!({"latestTsKeyNames": ["t", "s"], "fetchMode": "LAST", "aggregation": "AVG", "limit": 0});
    let (_, output) = node("originator telemetry", config).next(message("{}"), &services).await;
    assert_eq!(Vec::from_iter(output.metadata.iter()), [("s", "on"), ("t", "21.5")]);
    let last = query();
    assert_eq!((last.start_ns / NS_PER_MS, last.end_ns / NS_PER_MS), (NOW_MS - 120_000, NOW_MS - 60_000));
    assert_eq!((last.is_descending, last.limit, last.aggregation), (true, 1, None));

    let config = json!({
        "latestTsKeyNames": ["t"], "fetchMode": "ALL", "orderBy": "", "aggregation": "MAX",
        "useMetadataIntervalPatterns": true, "startIntervalPattern": "$[a]", "endIntervalPattern": "$[b]",
    });
    let all = node("originator telemetry", config);
    let (_, output) = all.next(message(r#"{"a":5,"b":"9"}"#), &services).await;
    assert_eq!(output.metadata.get("t"), Some(r#"[{"ts":7,"value":21.5},{"ts":8,"value":22}]"#));
    let asked = query();
    assert_eq!(
        (asked.start_ns, asked.limit, asked.aggregation),
        (5 * NS_PER_MS, 1_000, Some(Aggregation::Max))
    );
    all.assert_fails(message(r#"{"a":9,"b":5}"#), &services, "ends before it starts").await;
    all.assert_fails(message(r#"{"a":"x","b":5}"#), &services, "not an integer").await;
    let config = json!({"latestTsKeyNames": ["t"], "fetchMode": "ALL", "limit": 1001});
    assert!(refusal("originator telemetry", config).contains("limit must be an integer from 0 to 1000"));
}

/// A table whose column `n` has these timestamps and values.
fn counter(rows: &Arc<Mutex<Vec<(i64, i64)>>>) -> TestServices {
    let rows = Arc::clone(rows);
    TestServices::answering(move |call| {
        let Call::History { query, .. } = call else { panic!("{call:?}") };
        let last = rows.lock().iter().copied().filter(|(ts_ms, _)| ts_ms * NS_PER_MS < query.end_ns).max();
        Ok(Reply::Points(Vec::from_iter(last.map(|(ts_ms, n)| point("n", ts_ms, &n.to_string())))))
    })
}

fn delta_node(mut config: Value) -> TestNode {
    config["inputValueKey"] = "n".into();
    node("calculate delta", config)
}

fn reading(ts_ms: i64, value: impl Into<Value>) -> Message {
    at(ts_ms, &json!({"n": value.into()}).to_string())
}

async fn delta(node: &TestNode, input: Message, services: &TestServices) -> String {
    node.next(input, services).await.1.data.parse::<Value>().unwrap()["delta"].to_string()
}

#[tokio::test]
async fn delta_ignores_stored_rows_from_the_reading_on() {
    for (uses_cache, queries) in [(true, 1), (false, 2)] {
        let services =
            counter(&Arc::new(Mutex::new(vec![(1_000, 10), (2_500, 14), (3_000, 21), (4_000, 99)])));
        let node = delta_node(json!({"addPeriodBetweenMsgs": true, "useCache": uses_cache}));
        assert_eq!(
            &*node.next(reading(2_500, 14), &services).await.1.data,
            r#"{"delta":4,"n":14,"periodInMs":1500}"#
        );
        assert_eq!(
            &*node.next(reading(3_000, 21), &services).await.1.data,
            r#"{"delta":7,"n":21,"periodInMs":500}"#
        );
        assert_eq!(services.take_calls().len(), queries);
    }
}

#[tokio::test]
async fn repeated_messages_get_the_same_delta() {
    let rows = Arc::new(Mutex::new(Vec::from_iter((0..100).map(|n| (n, n * n)))));
    let (node, services) = (delta_node(json!({})), counter(&rows));
    for n in (0..100).chain([97, 3, 70, 0]).chain(0..101) {
        assert_eq!(delta(&node, reading(n, n * n), &services).await, (2 * n - 1).max(0).to_string());
    }

    // Without stored rows, only the cached readings can be repeated.
    rows.lock().clear();
    assert_eq!(delta(&node, reading(90, 8_100), &services).await, "179");
    node.assert_fails(reading(5, 25), &services, "no longer cached").await;
}

#[tokio::test]
async fn delta_sees_what_another_executor_has_processed() {
    let rows = Arc::new(Mutex::new(Vec::new()));
    let (node, mut services) = (delta_node(json!({})), counter(&rows));
    assert_eq!(delta(&node, reading(1, 10), &services).await, "0");
    rows.lock().extend([(1, 10), (2, 30)]);
    services.assignment_epoch += 1;
    assert_eq!(delta(&node, reading(3, 31), &services).await, "1");
}

#[tokio::test]
async fn delta_handles_resets_zeros_and_other_values() {
    let services = counter(&Arc::default());
    let node = delta_node(json!({"round": 2, "excludeZeroDeltas": true}));
    assert_eq!(delta(&node, reading(1, i64::MAX - 1), &services).await, "null");
    assert_eq!(delta(&node, reading(2, i64::MAX), &services).await, "1");
    for _ in 0..2 {
        node.assert_fails(reading(3, 0), &services, "negative").await;
    }
    assert_eq!(delta(&node, reading(4, "1.005"), &services).await, "1.01");
    node.assert_fails(reading(5, true), &services, "not a number").await;
    for other in
        [message(r#"{"m":1}"#), reading(6, Value::Null), Message { kind: "ALARM".into(), ..reading(6, 9) }]
    {
        assert_eq!(node.next(other, &services).await.0, "Other");
    }
    let signed = delta_node(json!({"tellFailureIfDeltaIsNegative": false}));
    delta(&signed, reading(1, 2.5), &services).await;
    assert_eq!(delta(&signed, reading(2, 0.5), &services).await, "-2");
}
