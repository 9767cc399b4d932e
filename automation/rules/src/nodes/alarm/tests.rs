use async_trait::async_trait;
use model::rules::{ALARM_EVENT_KEY, Alarm, Call, Message, Reply, Request, Uuid};
use model::{Code, Result};
use serde_json::{Value, json};

use crate::context::Services;
use crate::testing::{NOW_MS, TestNode, TestServices, message};

const COUNTING: &str = "var d = JSON.parse(metadata.prevAlarmDetails || '{}'); return {n: (d.n || 0) + 1};";

/// Keeps the last alarm.
fn server() -> TestServices {
    let (mut last, mut count) = (None::<Alarm>, 0);
    TestServices::answering(move |call| {
        let Call::Alarm(call) = call else { panic!("{call:?}") };
        let state = call.apply(last.clone(), NOW_MS + 5, || {
            count += 1;
            Uuid([count; 16])
        })?;
        last = state.as_ref().map(|state| state.alarm.clone()).or(last.take());
        Ok(Reply::Alarm(state.map(Box::new)))
    })
}

fn nodes() -> [TestNode; 2] {
    let config = json!({"alarmType": "Hot", "alarmDetailsBuildJs": COUNTING});
    ["create alarm", "clear alarm"].map(|kind| TestNode::build(kind, config.clone()).unwrap())
}

fn reading(number: u8) -> Message {
    Message { id: Uuid([number; 16]), ..message("{}") }
}

fn data(message: &Message) -> Value {
    message.data.parse().unwrap()
}

#[tokio::test]
async fn an_alarm_is_created_updated_and_cleared() {
    let (server, [create, clear]) = (server(), nodes());
    assert_eq!(clear.next(reading(1), &server).await, ("False".to_owned(), reading(1)));
    let steps = [
        (&create, "Created", "isNewAlarm", "ACTIVE_UNACK", NOW_MS),
        (&create, "Updated", "isExistingAlarm", "ACTIVE_UNACK", NOW_MS + 5),
        (&clear, "Cleared", "isClearedAlarm", "CLEARED_UNACK", NOW_MS + 5),
    ];
    for (count, (node, expected, flag, status, end_ms)) in (1..).zip(steps) {
        let (relation, out) = node.next(reading(count + 1), &server).await;
        assert_eq!((relation.as_str(), &*out.kind), (expected, "ALARM"));
        assert_eq!(Vec::from_iter(out.metadata.iter()), [(flag, "true")]);
        let alarm = data(&out);
        let cells =
            ["type", "severity", "status", "startTs", "endTs", "details"].map(|key| alarm[key].clone());
        assert_eq!(json!(cells), json!(["Hot", "CRITICAL", status, NOW_MS, end_ms, {"n": count}]));
        assert_eq!(Alarm::originator_in(&alarm).as_ref(), Some(&*out.originator));
    }
    assert_eq!(clear.next(reading(9), &server).await.0, "False");
}

#[tokio::test]
async fn a_repeated_message_leaves_by_the_same_relation() {
    let (server, [create, clear]) = (server(), nodes());
    for (node, number) in [(&create, 1), (&clear, 2)] {
        let first = node.next(reading(number), &server).await;
        assert_eq!(node.next(reading(number), &server).await, first);
    }
}

/// Answers after other messages have had their turn.
struct Slow(TestServices);

#[async_trait]
impl Services for Slow {
    async fn call(&self, request: Request) -> Result<Reply> {
        let reply = self.0.call(request).await;
        tokio::task::yield_now().await;
        reply
    }

    fn now_ns(&self) -> i64 {
        self.0.now_ns()
    }

    fn new_id(&self) -> Uuid {
        self.0.new_id()
    }

    fn service_id(&self) -> &str {
        self.0.service_id()
    }
}

#[tokio::test]
async fn a_burst_of_one_originator_takes_effect_in_order() {
    let (server, [create, clear]) = (Slow(server()), nodes());
    let burst =
        (1..).zip([&create, &create, &clear, &create]).map(|(n, node)| node.next(reading(n), &server));
    let relations = futures::future::join_all(burst).await.into_iter().map(|(relation, _)| relation);
    assert_eq!(Vec::from_iter(relations), ["Created", "Updated", "Cleared", "Created"]);
}

#[tokio::test]
async fn the_event_about_an_alarm_does_not_change_it() {
    let (server, [create, clear]) = (server(), nodes());
    let mut event = Message { kind: "ENTITY_CREATED".into(), ..create.next(reading(1), &server).await.1 };
    event.id = Uuid([7; 16]);
    event.metadata.set(ALARM_EVENT_KEY, event.id.to_string());
    server.take_calls();
    for node in [&create, &clear] {
        assert_eq!(node.next(event.clone(), &server).await.0, "False");
    }
    // A delayed copy has another id. It may change the alarm, but causes no further event.
    assert_eq!(clear.next(Message { id: Uuid([8; 16]), ..event }, &server).await.0, "Cleared");
    assert!(server.take_calls().iter().all(|call| matches!(call, Call::Alarm(call) if call.is_quiet)));
}

#[tokio::test]
async fn type_and_severity_can_come_from_the_message() {
    let config = json!({"alarmType": "Hot $[room]", "dynamicSeverity": true, "severity": "$[level]"});
    let templated = TestNode::build("create alarm", config).unwrap();
    let alarm = data(&templated.next(message(r#"{"room":3,"level":"MINOR"}"#), &server()).await.1);
    assert_eq!(json!([alarm["type"], alarm["severity"], alarm["details"]]), json!(["Hot 3", "MINOR", {}]));
    for bad in [r#"{"room":3,"level":"BAD"}"#, r#"{"level":"MINOR"}"#] {
        assert!(templated.process(message(bad), &server()).await.is_err(), "{bad}");
    }

    let copying = TestNode::build("create alarm", json!({"useMessageAlarmData": true})).unwrap();
    let given = r#"{"type":"Door","severity":"MAJOR","startTs":5,"details":[1]}"#;
    let alarm = data(&copying.next(message(given), &server()).await.1);
    assert_eq!(json!([alarm["type"], alarm["startTs"], alarm["details"]]), json!(["Door", 5, [1]]));
    let foreign = r#"{"type":"Door","severity":"MAJOR","originator":{"entityType":"DEVICE","id":"x"}}"#;
    assert_eq!(copying.process(message(foreign), &server()).await.unwrap_err().code(), Code::NodeFailed);
}

#[tokio::test]
async fn the_status_filter_reads_the_stored_status() {
    let (server, [create, clear]) = (server(), nodes());
    let filter = TestNode::build("alarm status filter", json!({})).unwrap();
    let alarm = create.next(reading(1), &server).await.1;
    assert_eq!(filter.next(alarm.clone(), &server).await.0, "True");
    clear.next(reading(2), &server).await;
    assert_eq!(filter.next(alarm.clone(), &server).await.0, "False");
    assert_eq!(filter.process(alarm, &self::server()).await.unwrap_err().code(), Code::AlarmNotExist);
    assert_eq!(filter.process(reading(3), &server).await.unwrap_err().code(), Code::NodeFailed);
}

#[test]
fn invalid_names_are_refused_at_import() {
    let configs = [
        ("create alarm", json!({"severity": "FATAL"})),
        ("create alarm", json!({"severity": "${level}"})),
        ("alarm status filter", json!({"alarmStatusList": ["OPEN"]})),
    ];
    for (kind, config) in configs {
        assert_eq!(TestNode::build(kind, config).err().unwrap().code(), Code::NodeConfig);
    }
}

#[tokio::test]
async fn an_alarm_needs_a_type() {
    let node = TestNode::build("create alarm", json!({"alarmType": "$[kind]"})).unwrap();
    let error = node.process(message(r#"{"kind":""}"#), &server()).await.unwrap_err();
    assert_eq!(error.code(), Code::NodeFailed);
}
