//! The nodes that emit messages later: delay, deduplication and generator.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Chain, Fixture, Session};
use crate::integrations::executors::{Executor, await_executors, without_executor};
use crate::integrations::receiver::Receiver;
use crate::support::{connect, number, wait_for};

const DELAY: &str = "delay.TbMsgDelayNode";
const HELD: &str = "SELECT COUNT(`message`) FROM _executor.held";

/// One node that posts what it emits.
fn posting(class: &str, configuration: Value, receiver: &Receiver) -> Chain {
    Chain::new("timed")
        .node("node", class, configuration)
        .post("post", &receiver.url())
        .link("node", "Success", "post")
}

/// Waits for `count` requests, and returns the bodies of all.
async fn bodies(receiver: &Receiver, count: usize) -> Vec<Value> {
    wait_for(&format!("{count} requests"), || async { receiver.requests().len() >= count }).await;
    receiver.requests().into_iter().map(|request| request.body).collect()
}

async fn await_held(session: &Session, count: i64) {
    wait_for(&format!("{count} messages are held"), || async { number(&session.0, HELD).await == count })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_messages_survive_a_crash() {
    let (mut f, receiver) = (without_executor("").await, Receiver::start());
    let executor = Executor::start(&f.server, "a", "");
    f.create_queue("q", "", &posting(DELAY, json!({"periodInSeconds": 4}), &receiver)).await;
    f.write(0..20).await;
    f.drain("q").await;
    drop(executor);
    f.server.kill();
    f.server.start_again();
    f.session = Session(connect(&f.server).await);
    let _executor = Executor::start(&f.server, "a", "");
    wait_for("all messages have come", || async {
        BTreeSet::from_iter(receiver.requests().iter().map(|request| request.body["v"].as_i64())).len() == 20
    })
    .await;
    await_held(&f, 0).await;

    // Later messages take the rows of released ones.
    f.write(20..30).await;
    f.drain("q").await;
    assert_eq!(number(&f.0, "SELECT COUNT(*) FROM _executor.held").await, 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_node_fails_and_the_messages_of_a_removed_one_become_dead_letters() {
    let (f, receiver) = (Fixture::start().await, Receiver::start());
    let delay = json!({"periodInSeconds": 3_600, "maxPendingMsgs": 3});
    let chain = posting(DELAY, delay, &receiver).link("node", "Failure", "post");
    f.create_queue("q", "", &chain).await;
    f.write(0..5).await;
    f.drain("q").await;
    assert_eq!(receiver.requests().len(), 2);

    // The node outlasts a change of its chain.
    f.set_root("q", &chain.node("other", "flow.TbAckNode", json!({}))).await;
    f.write(5..6).await;
    bodies(&receiver, 3).await;
    assert_eq!(number(&f.0, HELD).await, 3);

    f.set_root("q", &Chain::new("timed")).await;
    await_held(&f, 0).await;
    let errors = f.column::<String>("SHOW DEAD LETTERS FROM QUEUE q", "error").await;
    assert!(errors.len() == 3 && errors.iter().all(|error| error.contains("was removed")), "{errors:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deduplication_emits_each_interval_of_a_device_once() {
    let (f, receiver) = (Fixture::start().await, Receiver::start());
    let config = json!({"interval": 3, "strategy": "ALL", "outMsgType": "BATCH"});
    f.create_queue("q", "", &posting("deduplication.TbMsgDeduplicationNode", config, &receiver)).await;
    f.run(
        "INSERT INTO d.t0 (ts, v) VALUES (1700000000000, 1) (1700000002999, 2) (1700000003000, 3) \
           d.t1 (ts, v) VALUES (1700000001000, 4)",
    )
    .await;
    bodies(&receiver, 3).await;
    await_held(&f, 0).await;
    f.drain("q").await;
    let values = |body: &Value| {
        Vec::from_iter(body.as_array().unwrap().iter().map(|e| e["msg"]["v"].as_i64().unwrap()))
    };
    let mut intervals = Vec::from_iter(bodies(&receiver, 3).await.iter().map(values));
    intervals.sort();
    assert_eq!(intervals, [vec![1, 2], vec![3], vec![4]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_generator_makes_its_count_once_on_two_executors() {
    let (f, receiver) = (without_executor("").await, Receiver::start());
    let executors = ["a", "b"].map(|id| Executor::start(&f.server, id, ""));
    await_executors(&f, &["a", "b"]).await;
    // With BURST, messages that have waited for a hand-over would be posted concurrently.
    f.run("ALTER QUEUE Main SET ('submitStrategy.type' = 'SEQUENTIAL')").await;
    f.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    let script = "return {msg: {n: (prevMsg.n || 0) + 1}, metadata: {}, msgType: 'TICK'};";
    let config = |count| json!({"msgCount": count, "scriptLang": "JS", "jsScript": script});
    let chain = |count| posting("debug.TbMsgGeneratorNode", config(count), &receiver).statement("");
    f.run(&chain(3)).await;
    bodies(&receiver, 3).await;
    f.drain("Main").await;
    // Until then, a crash repeats the last message.
    wait_for("the generator has saved that it has sent all", || async {
        let states = f.column::<Vec<u8>>("SELECT `message` FROM _executor.held", "message").await;
        states.iter().any(|state| state.ends_with(br#""unsent":null}"#))
    })
    .await;

    // Another executor goes on from the saved count.
    drop(executors);
    let _executor = Executor::start(&f.server, "c", "");
    await_executors(&f, &["c"]).await;
    f.run(&chain(5)).await;
    let numbers = Vec::from_iter(bodies(&receiver, 5).await.into_iter().map(|body| body["n"].clone()));
    assert_eq!(numbers, [1, 2, 3, 4, 5]);
    assert_eq!(number(&f.0, "SELECT COUNT(*) FROM _queue_main.messages").await, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_messages_and_active_alarms_are_not_dropped() {
    let f = Fixture::start().await;
    let chain = Chain::new("c")
        .node("raise", "action.TbCreateAlarmNode", json!({"alarmType": "Hot"}))
        .node("wait", DELAY, json!({"periodInSeconds": 3_600}))
        .link("raise", "Created", "wait");
    // Main gets the events of the alarm.
    f.run("ALTER QUEUE Main SET ('partitions' = 1)").await;
    f.create_queue("q", "", &chain).await;
    f.write(0..1).await;
    f.await_queue("q", "successful", 1).await;
    f.drain("q").await;
    let assert_refused = async |statement: &str, remedy: &str| {
        let error = f.error(statement).await;
        assert!(
            error.code() == model::Code::RuleExists && error.help().contains(remedy),
            "{statement}: {error}"
        );
    };
    for (table, remedy) in [("alarms", "CLEAR ALARM"), ("held", "DELETE FROM _executor.held")] {
        assert_refused(&format!("DROP STABLE _executor.{table}"), remedy).await;
        assert_refused(&format!("DROP TABLE _executor.{table}"), remedy).await;
        assert_refused(&format!("DROP TABLE d.t9, _executor.{table}_0"), remedy).await;
    }
    assert_refused("DROP DATABASE _executor", "CLEAR ALARM").await;
    assert_eq!(number(&f.0, HELD).await, 1);

    // Each remedy works, and a cleared alarm is no obstacle.
    let id = f.column::<String>("SHOW ALARMS ACTIVE", "id").await.remove(0);
    f.run(&format!("CLEAR ALARM '{id}'")).await;
    assert_refused("DROP DATABASE IF EXISTS _executor", "DELETE FROM _executor.held").await;
    f.run("DROP STABLE _executor.alarms").await;
    f.run("DELETE FROM _executor.held").await;
    f.run("DROP DATABASE _executor").await;
}
