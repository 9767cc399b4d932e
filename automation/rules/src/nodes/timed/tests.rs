use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use model::rules::{Call, Held, HeldCall, Message, Queued, Reply};
use model::{Code, Error};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::output::Output;
use crate::testing::{NOW_MS, TestNode, TestServices, device, message};

/// What the server has for one node.
#[derive(Default)]
struct Stored {
    held: Vec<Held>,
    last_id: i64,
    state: Option<String>,
    emitted: Vec<Queued>,
    dead_letters: usize,
    refuses_emissions: bool,
    refusals: usize,
}

struct Server {
    services: TestServices,
    stored: Arc<Mutex<Stored>>,
}

impl Stored {
    fn answer(&mut self, call: HeldCall) -> Reply {
        match call {
            HeldCall::Hold { due_ms, queue, queued, .. } => {
                self.last_id += 1;
                self.held.push(Held { id: self.last_id, due_ms, queue, queued: *queued });
            }
            HeldCall::Due { now_ms, is_per_originator } => {
                let due = self.held.iter().filter(|held| is_per_originator || held.due_ms <= now_ms);
                return Reply::Held(due.cloned().collect());
            }
            HeldCall::Release { ids, error } => {
                self.dead_letters += error.map_or(0, |_| ids.len());
                self.held.retain(|held| !ids.contains(&held.id));
            }
            HeldCall::SaveState(state) => self.state = Some(state),
            HeldCall::LoadState => return self.state.clone().map_or(Reply::Done, Reply::Json),
        }
        Reply::Done
    }
}

impl Server {
    fn new() -> Self {
        let stored = Arc::<Mutex<Stored>>::default();
        let shared = Arc::clone(&stored);
        let services = TestServices::answering(move |call| {
            let mut stored = shared.lock();
            match call.clone() {
                Call::Held { call, .. } => return Ok(stored.answer(call)),
                Call::Enqueue { .. } if stored.refuses_emissions => {
                    stored.refusals += 1;
                    return Err(Error::of(Code::RuleLimit));
                }
                Call::Enqueue { queued, .. } => stored.emitted.push(*queued),
                other => panic!("{other:?}"),
            }
            Ok(Reply::Done)
        });
        Self { services, stored }
    }

    async fn send(&self, node: &TestNode, message: Message) {
        assert_matches!(node.process(message, &self.services).await.unwrap(), Output::Done);
    }

    /// Runs the node's background work for a while, cancels it, and returns what it has emitted.
    async fn run(&self, node: &TestNode, ms: u64) -> Vec<Queued> {
        let cx = node.context(&self.services);
        let running = async {
            node.node.run(&cx).await;
            std::future::pending::<()>().await;
        };
        tokio::time::timeout(Duration::from_millis(ms), running).await.unwrap_err();
        std::mem::take(&mut self.stored.lock().emitted)
    }

    /// The data of what [`Self::run`] returns.
    async fn data(&self, node: &TestNode, ms: u64) -> Value {
        self.run(node, ms).await.iter().map(|queued| queued.message.data.parse::<Value>().unwrap()).collect()
    }
}

fn reading(name: &str, second: i64) -> Message {
    let ts_ns = (NOW_MS + second * 1_000) * 1_000_000;
    Message { originator: device(name), ts_ns, ..message(&second.to_string()) }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_comes_once_after_its_period() {
    let (server, delay) = (Server::new(), TestNode::build("delay", json!({})).unwrap());
    server.send(&delay, message("1")).await;
    assert_eq!(server.data(&delay, 59_900).await, json!([]));
    let emitted = server.run(&delay, 1_000).await;
    assert_eq!(emitted.len(), 1);
    assert_eq!(emitted[0].route.after, Some((delay.info.id, "Success".to_owned())));
    assert_eq!(server.data(&delay, 120_000).await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn the_period_of_a_delay_can_come_from_the_message() {
    let config = json!({"useMetadataPeriodInSecondsPatterns": true, "periodInSecondsPattern": "$[wait]"});
    let (server, delay) = (Server::new(), TestNode::build("delay", config).unwrap());
    server.send(&delay, message(r#"{"wait":9}"#)).await;
    server.send(&delay, message(r#"{"wait":2}"#)).await;
    assert!(delay.process(message(r#"{"wait":-1}"#), &server.services).await.is_err());
    assert_eq!(server.data(&delay, 10_000).await, json!([{"wait": 2}, {"wait": 9}]));
}

#[tokio::test(start_paused = true)]
async fn deduplication_emits_one_message_for_each_originator_and_interval() {
    let all = |seconds: &[i64]| Value::from_iter(seconds.iter().map(|n| json!({"msg": n, "metadata": {}})));
    let cases = [
        ("FIRST", json!([0]), json!([5]), json!([60])),
        ("LAST", json!([59]), json!([5]), json!([60])),
        ("ALL", json!([all(&[0, 30, 59])]), json!([all(&[5])]), json!([all(&[60])])),
    ];
    for (strategy, first, other, second) in cases {
        let config = json!({"strategy": strategy, "outMsgType": "BATCH"});
        let (server, node) = (Server::new(), TestNode::build("deduplication", config).unwrap());
        for (name, second) in [("a", 30), ("a", 0), ("b", 5), ("a", 60), ("a", 59)] {
            server.send(&node, reading(name, second)).await;
        }
        assert_eq!(server.data(&node, 59_900).await, json!([]));
        assert_eq!(server.data(&node, 1_000).await, first);
        assert_eq!(server.data(&node, 5_000).await, other);
        assert_eq!(server.data(&node, 600_000).await, second);
        assert!(server.stored.lock().held.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_that_cannot_be_stored_is_retried_and_then_given_up() {
    let (server, node) = (Server::new(), TestNode::build("deduplication", json!({"interval": 1})).unwrap());
    server.stored.lock().refuses_emissions = true;
    server.send(&node, reading("a", 0)).await;
    server.run(&node, 25_000).await;
    assert_eq!(server.stored.lock().dead_letters, 0);
    server.run(&node, 35_000).await;
    let stored = server.stored.lock();
    assert_eq!((stored.dead_letters, stored.held.len()), (1, 0));
}

fn generator(count: u32) -> TestNode {
    let script = "return {msg: {n: (prevMsg.n || 0) + 1}, metadata: {}, msgType: 'TICK'};";
    TestNode::build("generator", json!({"msgCount": count, "jsScript": script})).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_generator_makes_its_count_across_restarts() {
    let server = Server::new();
    assert_eq!(server.data(&generator(5), 2_500).await, json!([{"n": 1}, {"n": 2}]));
    // It stops between making the third message and emitting it.
    server.stored.lock().refuses_emissions = true;
    assert_eq!(server.data(&generator(5), 2_500).await, json!([]));
    server.stored.lock().refuses_emissions = false;
    assert_eq!(server.data(&generator(5), 60_000).await, json!([{"n": 3}, {"n": 4}, {"n": 5}]));
    assert_eq!(server.data(&generator(5), 60_000).await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_refused_generator_backs_off_and_loses_no_message() {
    let (server, node) = (Server::new(), generator(2));
    server.stored.lock().refuses_emissions = true;
    let recover = async {
        // The first attempt is after 1 s, and the pauses are 1, 2, 4, 8 and then 10 s, less up to a quarter.
        tokio::time::sleep(Duration::from_millis(4_500)).await;
        assert_eq!(server.stored.lock().refusals, 3);
        tokio::time::sleep(Duration::from_mins(10)).await;
        let mut stored = server.stored.lock();
        assert!((63..=84).contains(&stored.refusals), "{}", stored.refusals);
        stored.refuses_emissions = false;
    };
    let (data, ()) = tokio::join!(server.data(&node, 620_000), recover);
    assert_eq!(data, json!([{"n": 1}, {"n": 2}]));
}

#[tokio::test(start_paused = true)]
async fn a_generator_without_a_count_saves_nothing() {
    let server = Server::new();
    assert_eq!(server.run(&generator(0), 10_500).await.len(), 10);
    assert!(server.stored.lock().state.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_failing_generator_emits_by_failure() {
    let node = TestNode::build("generator", json!({"msgCount": 1, "jsScript": "throw 'broken';"})).unwrap();
    let emitted = Server::new().run(&node, 5_000).await;
    assert_eq!(emitted[0].route.after, Some((node.info.id, "Failure".to_owned())));
    assert!(emitted[0].message.metadata.get("error").unwrap().contains("broken"));
}

#[tokio::test(start_paused = true)]
async fn a_count_is_reported_once_and_survives_a_failed_report() {
    let (server, node) = (Server::new(), TestNode::build("message count", json!({})).unwrap());
    server.stored.lock().refuses_emissions = true;
    for _ in 0..3 {
        server.send(&node, message("{}")).await;
    }
    server.run(&node, 1_500).await;
    server.stored.lock().refuses_emissions = false;
    assert_eq!(server.data(&node, 2_500).await, json!([{"messageCount_test": 3}, {"messageCount_test": 0}]));
}

#[test]
fn invalid_configurations_are_refused_at_import() {
    let configs = [
        ("deduplication", json!({"strategy": "ALL"})),
        ("delay", json!({"useMetadataPeriodInSecondsPatterns": true})),
        ("generator", json!({"periodInSeconds": 0})),
        ("generator", json!({"originatorType": "DEVICE", "originatorId": "boiler"})),
    ];
    for (kind, config) in configs {
        assert_eq!(TestNode::build(kind, config).err().unwrap().code(), Code::NodeConfig);
    }
}
