//! How queues read, retry, give up and commit their messages.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Chain, Fixture, Session};
use crate::integrations::TABLES;
use crate::integrations::receiver::{Answer, OK, Receiver, Request};
use crate::integrations::rest::Api;
use crate::mqtt::metric;
use crate::rights::people::{PASSWORD, connect_as};
use crate::support::{connect, number, wait_for};

const TRANSFORM: &str = "transform.TbTransformMsgNode";
const REFUSED: Answer = Answer::Status(503);
const IN_ORDER: &str = "'submitStrategy.type' = 'SEQUENTIAL_BY_ORIGINATOR', \
    'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT', 'pauseBetweenRetries' = 0";

fn forward(receiver: &Receiver) -> Chain {
    Chain::new("forward").post("hook", &receiver.url())
}

fn value(request: &Request) -> i64 {
    request.body["v"].as_i64().unwrap_or_else(|| panic!("not a row: {request:?}"))
}

/// In order of arrival.
fn accepted(receiver: &Receiver) -> Vec<i64> {
    receiver.accepted().iter().map(value).collect()
}

fn sorted(mut values: Vec<i64>) -> Vec<i64> {
    values.sort_unstable();
    values
}

fn assert_ordered_by_table(values: &[i64]) {
    let mut newest = BTreeMap::new();
    assert!(values.iter().all(|value| newest.insert(value % TABLES, value) < Some(value)), "{values:?}");
}

impl Session {
    async fn await_queue_event(&self, queue: &str, text: &str) {
        wait_for(&format!("{queue} has an event with {text}"), || async {
            let errors = self.column::<Option<String>>(&format!("SHOW QUEUE {queue} EVENTS"), "error").await;
            errors.iter().flatten().any(|error| error.contains(text))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_events_of_topics_become_messages() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let show = "return {msg: {type: msgType, topic: metadata.tm_topic, ts: metadata.ts, data: msg, \
        device: [metadata.db, metadata.deviceType, metadata.deviceName].join('.')}};";
    let chain = Chain::new("show")
        .script("show", TRANSFORM, show)
        .post("hook", &receiver.url())
        .link("show", "Success", "hook");
    fixture.create_queue("q", "", &chain).await;
    for (topic, definition, kind) in [
        ("named", "AS SELECT ts, tbname, v * 2 AS twice FROM d.m", "AS 'DOUBLED'"),
        ("unnamed", "AS SELECT ts, site FROM d.m", ""),
        ("events", "WITH META AS STABLE d.m", ""),
    ] {
        fixture.run(&format!("CREATE TOPIC {topic} {definition}")).await;
        fixture.run(&format!("ALTER QUEUE q BIND TOPIC {topic} {kind} FROM LATEST")).await;
    }
    fixture.run("INSERT INTO d.t1 VALUES (1700000000001, 21, NULL)").await;
    fixture.run("CREATE TABLE d.pump USING d.m TAGS (1)").await;
    fixture.run("ALTER TABLE d.t2 SET TAG g = 7").await;
    fixture.run("DELETE FROM d.t3 WHERE ts >= 5 AND ts <= 9").await;
    fixture.run("DROP TABLE d.t4").await;
    fixture.drain("q").await;

    let shown = |request: &Request| {
        let text = |key: &str| request.body[key].as_str().unwrap().to_owned();
        assert!(text("topic") == "events" || text("ts") == "1700000000001", "{request:?}");
        format!("{} {} {} {}", text("topic"), text("type"), text("device"), request.body["data"])
    };
    let expected = [
        r#"events ATTRIBUTES_UPDATED d..t2 {"g":7}"#,
        r#"events ENTITY_CREATED d.m.pump {"name":"pump","type":"m"}"#,
        r#"events ENTITY_DELETED d..t4 {"name":"t4"}"#,
        r#"events POST_TELEMETRY_REQUEST d.m.t1 {"v":21}"#,
        r#"events TIMESERIES_DELETED d..t3 {"endTs":9,"startTs":5}"#,
        r#"named DOUBLED d..t1 {"twice":42}"#,
        r#"readings POST_TELEMETRY_REQUEST d.m.t1 {"v":21}"#,
        "unnamed POST_TELEMETRY_REQUEST d..unnamed {}",
    ];
    assert_eq!(
        BTreeSet::from_iter(receiver.accepted().iter().map(shown)),
        expected.map(str::to_owned).into()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_keep_the_order_of_each_originator_and_give_up_only_the_head() {
    let fixture = Fixture::start().await;
    fixture.write(0..300).await;
    for (queue, is_per_partition) in [("each", true), ("shared", false)] {
        let (receiver, mut seen) = (Receiver::start(), BTreeSet::new());
        receiver.answer(move |request| match value(request) {
            42 => REFUSED,
            value if seen.insert(value) && value % 11 == 0 => REFUSED,
            _ => OK,
        });
        let properties = format!("{IN_ORDER}, 'retries' = 2, 'consumerPerPartition' = {is_per_partition}");
        fixture.create_queue(queue, &properties, &Chain::new(queue).post("hook", &receiver.url())).await;
        fixture.drain(queue).await;

        assert_ordered_by_table(&accepted(&receiver));
        assert_eq!(sorted(accepted(&receiver)), Vec::from_iter((0..300).filter(|value| *value != 42)));
        let letters = format!("SHOW DEAD LETTERS FROM QUEUE {queue}");
        assert_eq!(fixture.column::<i64>(&letters, "attempts").await, [3]);
        let place = format!(r#"chain="{queue}" node="hook""#);
        assert!(fixture.column::<String>(&letters, "error").await[0].contains(&place));
        let letter: Value =
            serde_json::from_str(&fixture.column::<String>(&letters, "message").await[0]).unwrap();
        assert_eq!(
            (&letter["originator"]["name"], &letter["data"]),
            (&json!("t2"), &json!(r#"{"v":42,"site":"north"}"#))
        );
        for (counter, expected) in [("successful", 299), ("failed", 1), ("tmp_failed", 28 + 2)] {
            fixture.await_queue(queue, counter, expected).await;
            let series = format!(r#"queue_messages_total{{queue="{queue}",outcome="{counter}"}}"#);
            assert_eq!(metric(&fixture.server, &series), expected as f64);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_of_any_size_go_through_their_queue_again() {
    const SHOW: &str = "SHOW DEAD LETTERS FROM QUEUE q";
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|_| REFUSED);
    fixture.write(0..20).await;
    fixture.run("ALTER STABLE d.m ADD COLUMN large BLOB").await;
    fixture
        .run(&format!("INSERT INTO d.t0 (ts, v, large) VALUES (NOW, 20, '{}')", "x".repeat(100_000)))
        .await;
    let properties = "'partitions' = 1, 'processingStrategy.type' = 'SKIP_ALL_FAILURES'";
    fixture.create_queue("q", properties, &Chain::new("q").post("hook", &receiver.url())).await;
    wait_for("all fail", || async { fixture.column::<String>(SHOW, "state").await.len() == 21 }).await;

    receiver.answer(|request| if value(request) == 3 { REFUSED } else { OK });
    fixture.run("RETRY DEAD LETTERS FROM QUEUE q").await;
    wait_for("the others arrive", || async { receiver.accepted().len() == 20 }).await;
    assert_eq!(sorted(accepted(&receiver)), Vec::from_iter((0..21).filter(|value| *value != 3)));
    wait_for("one fails again", || async { fixture.column::<String>(SHOW, "topic").await == ["_queue_q"] })
        .await;

    receiver.answer(|_| OK);
    let (api, id) = (Api::of_root(&fixture), fixture.of_queue::<String>("q", "id").await.unwrap());
    assert_eq!(api.ok(&format!("GET /api/queues/{id}/deadLetters"), "")["totalElements"], 1);
    assert_eq!(api.ok(&format!("POST /api/queues/{id}/deadLetters/retry"), "")["retried"], 1);
    wait_for("it arrives", || async { receiver.accepted().len() == 21 }).await;
    assert!(fixture.column::<String>(SHOW, "state").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_without_a_relation_is_skipped_and_reported() {
    let fixture = Fixture::start().await;
    let chain = Chain::new("picky").script(
        "check",
        "filter.TbJsFilterNode",
        "if (msg.v == 3) throw 'no threes'; return true;",
    );
    fixture.create_queue("q", "", &chain).await;
    fixture.write(0..10).await;
    fixture.await_queue("q", "successful", 9).await;
    fixture.await_queue("q", "failed", 1).await;
    for text in ["no threes", r#"chain="picky" node="check""#, "topic=readings"] {
        fixture.await_queue_event("q", text).await;
        assert!(fixture.of_queue::<String>("q", "last_error").await.unwrap().contains(text));
    }
    assert_eq!(fixture.of_queue::<String>("q", "slowest_node").await.unwrap(), "picky: check");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poison_message_blocks_only_its_partition_until_it_is_skipped() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|request| if value(request) == 0 { REFUSED } else { OK });
    fixture.create_queue("q", &format!("{IN_ORDER}, 'retries' = 0"), &forward(&receiver)).await;
    fixture.write(0..1).await;
    let stuck = || async {
        let partitions = fixture.column::<Option<bool>>("SHOW QUEUE q PARTITIONS", "stuck").await;
        partitions.iter().position(|stuck| *stuck == Some(true))
    };
    wait_for("a partition is stuck", || async { stuck().await.is_some() }).await;
    assert_eq!(metric(&fixture.server, r#"queue_stuck{queue="q"}"#), 1.0);

    fixture.write(10..20).await;
    wait_for("the other partition goes on", || async { !accepted(&receiver).is_empty() }).await;
    assert!(!accepted(&receiver).contains(&10));

    let error: String = fixture.of_queue("q", "last_error").await.unwrap();
    let version: u64 = error.split("version=").nth(1).unwrap().split(';').next().unwrap().parse().unwrap();
    let partition = stuck().await.unwrap();
    fixture.run(&format!("ALTER QUEUE q SKIP PARTITION {partition} TO VERSION {}", version + 1)).await;
    fixture.drain("q").await;
    assert_eq!(BTreeSet::from_iter(accepted(&receiver)), (10..20).collect());
    wait_for("no partition is stuck", || async { stuck().await.is_none() }).await;
    assert_eq!(metric(&fixture.server, r#"queue_stuck{queue="q"}"#), 0.0);
    fixture.await_queue_event("q", "SKIP PARTITION").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_goes_on_behind_its_checkpoint_after_a_crash() {
    const STORED: &str = "SELECT COUNT(*) FROM _queue_later.messages";
    let (mut fixture, receiver, gate) = (Fixture::start().await, Receiver::start(), Receiver::start());
    let properties = format!("{IN_ORDER}, 'partitions' = 2, 'retries' = 0, 'packProcessingTimeout' = 60000");
    fixture.run(&format!("CREATE QUEUE later WITH ({properties})")).await;
    // The gate keeps the pack from being committed after the checkpoint has stored its messages.
    let chain = Chain::new("two steps")
        .script("mark", TRANSFORM, "msg.marks = (msg.marks || 0) + 1; return {msg: msg};")
        .node("checkpoint", "flow.TbCheckpointNode", json!({}))
        .with("queueName", "later")
        .post("gate", &gate.url())
        .post("hook", &receiver.url())
        .link("mark", "Success", "checkpoint")
        .link("mark", "Success", "gate")
        .link("checkpoint", "Success", "hook");
    gate.answer(|_| Answer::Hang);
    receiver.answer(|request| if value(request) < TABLES { OK } else { REFUSED });
    fixture.write(0..20).await;
    fixture.create_queue("first", "", &chain).await;
    // A refused message blocks its partition, so which others reach the receiver depends on where the packs were cut.
    wait_for("a message is refused", || async { receiver.requests().iter().any(|it| value(it) >= TABLES) })
        .await;
    wait_for("all messages are stored", || async { number(&fixture.0, STORED).await >= 20 }).await;

    fixture.server.kill();
    gate.answer(|_| OK);
    receiver.answer(|_| OK);
    fixture.server.start_again();
    let session = Session(connect(&fixture.server).await);
    session.drain("first").await;
    session.drain("later").await;
    let mut seen = BTreeSet::new();
    let firsts = Vec::from_iter(accepted(&receiver).into_iter().filter(|value| seen.insert(*value)));
    assert_ordered_by_table(&firsts);
    assert_eq!(sorted(firsts), Vec::from_iter(0..20));
    assert!(receiver.accepted().iter().all(|request| request.body["marks"] == 1));
    assert_eq!(number(&session.0, STORED).await, 40, "the uncommitted packs store each message again");
    let values = accepted(&receiver);
    let copies = |wanted: i64| values.iter().filter(|value| **value == wanted).count();
    assert!((0..20).all(|wanted| copies(wanted) >= 2), "both copies go on: {values:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_that_saves_into_its_own_topic_does_not_loop() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let chain = Chain::new("feedback")
        .script("raise odd", TRANSFORM, "if (msg.v % 2) msg.v += 1000; return msg.v % 2 ? {msg: msg} : {};")
        .node("save", "telemetry.TbMsgTimeseriesNode", json!({}))
        .link("raise odd", "Success", "save");
    fixture.create_queue("q", "", &chain).await;
    fixture.create_queue("watcher", "", &forward(&receiver)).await;
    fixture.write(0..4).await;
    fixture.await_queue("q", "successful", 4).await;
    fixture.drain("q").await;
    fixture.drain("watcher").await;
    assert_eq!(
        sorted(accepted(&receiver)),
        [0, 1, 2, 3, 1001, 1003],
        "an unchanged row is not written again"
    );
    assert_eq!(sorted(fixture.column("SELECT v FROM d.m", "v").await), [0, 2, 1001, 1003]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_passes_one_version_of_a_chain_that_changes_under_load() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let version = |number: i64| {
        let stamp = |key: &str| format!("msg.{key} = {number}; return {{msg: msg}};");
        Chain::new("stamps")
            .script("first", TRANSFORM, &stamp("first"))
            .node(
                "wait",
                "metadata.TbGetOriginatorFieldsNode",
                json!({"dataMapping": {"name": "name"}, "fetchTo": "METADATA"}),
            )
            .script("second", TRANSFORM, &stamp("second"))
            .post("hook", &receiver.url())
            .link("first", "Success", "wait")
            .link("wait", "Success", "second")
            .link("second", "Success", "hook")
    };
    fixture.create_queue("q", "", &version(0)).await;
    fixture.write(0..100).await;
    wait_for("the first version runs", || async { !accepted(&receiver).is_empty() }).await;
    for number in 1..8 {
        fixture.write(number * 100..number * 100 + 50).await;
        fixture.set_root("q", &version(number)).await;
        fixture.write(number * 100 + 50..number * 100 + 100).await;
    }
    fixture.drain("q").await;
    assert_eq!(sorted(accepted(&receiver)), Vec::from_iter(0..800));
    for request in receiver.accepted() {
        assert_eq!(request.body["first"], request.body["second"]);
        assert!(request.body["first"].as_i64().unwrap() >= (value(&request) - 50) / 100, "{request:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_waits_while_the_owner_of_its_root_chain_may_not_read_it() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.run(&format!("CREATE USER ann PASS '{PASSWORD}'")).await;
    fixture.run("GRANT CREATE INTEGRATION TO ann").await;
    fixture.run("GRANT SUBSCRIBE ON readings TO ann").await;
    Session(connect_as(&fixture.server, "ann").await).run(&forward(&receiver).statement("")).await;
    fixture.create_queue("q", "", &forward(&receiver)).await;
    fixture.write(0..10).await;
    fixture.drain("q").await;

    fixture.run("REVOKE SUBSCRIBE ON readings FROM ann").await;
    wait_for("the queue is paused", || async {
        let executors = fixture.column::<Option<String>>("SHOW QUEUE q PARTITIONS", "owner").await;
        let reason = fixture.of_queue::<String>("q", "last_error").await;
        executors.iter().all(Option::is_none) && reason.is_some_and(|reason| reason.contains("ann"))
    })
    .await;
    fixture.write(10..20).await;
    assert!(fixture.of_queue::<i64>("q", "lag_versions").await > Some(0));
    assert_eq!(accepted(&receiver).len(), 10);

    fixture.run("GRANT SUBSCRIBE ON readings TO ann").await;
    fixture.drain("q").await;
    assert_eq!(sorted(accepted(&receiver)), Vec::from_iter(0..20));
}
