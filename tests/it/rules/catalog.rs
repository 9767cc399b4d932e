//! The statements on queues and rule chains.

use std::collections::BTreeSet;

use client::Code;
use serde_json::json;

use super::{Chain, Fixture, Session, literal};
use crate::integrations::receiver::{Answer, OK, Receiver};
use crate::support::{connect, consumer, wait_for};

const DEFAULT_QUEUES: [&str; 3] = ["Main", "HighPriority", "SequentialByOriginator"];

/// A chain that passes every message through the queue `side` to `receiver`.
fn through_side(receiver: &Receiver) -> Chain {
    let chain = Chain::new("relay").node("in", "flow.TbCheckpointNode", json!({})).with("queueName", "side");
    chain.post("out", &receiver.url()).link("in", "Success", "out")
}

/// Waits until `receiver` has accepted the values `0..count`.
pub(super) async fn await_posted(receiver: &Receiver, count: i64) {
    wait_for(&format!("{count} rows are posted"), || async {
        let values = receiver.accepted().into_iter().map(|request| request.body["v"].as_i64().unwrap());
        BTreeSet::from_iter(values).into_iter().eq(0..count)
    })
    .await;
}

async fn assert_refused(session: &Session, cases: &[(&str, Code, &str)]) {
    for (sql, code, text) in cases {
        let error = session.error(sql).await;
        assert!(error.code() == *code && error.to_string().contains(text), "{sql}: {error}");
    }
}

async fn logs(session: &Session) -> Vec<String> {
    let mut names = session.column::<String>("SHOW DATABASES", "name").await;
    names.extend(session.column::<String>("SHOW TOPICS", "topic_name").await);
    names.retain(|name| name.starts_with("_queue"));
    names
}

#[tokio::test]
async fn queues_and_chains_are_defined_protected_and_survive_a_crash() {
    let mut fixture = Fixture::start().await;
    assert_eq!(fixture.column::<String>("SHOW QUEUES", "name").await, DEFAULT_QUEUES);
    assert_eq!(fixture.column::<String>("SHOW RULE CHAINS", "root_of").await, ["Main"]);
    assert_eq!(fixture.column::<String>("SHOW USER DATABASES", "name").await, ["d"]);

    fixture.write(0..5).await;
    fixture.run("CREATE QUEUE Plant WITH ('submitStrategy.type' = 'BATCH', 'retries' = 7)").await;
    fixture.run("CREATE QUEUE IF NOT EXISTS plant").await;
    fixture.run("ALTER QUEUE PLANT SET ('partitions' = 3, 'packProcessingTimeout' = 60000)").await;
    fixture.set_root("plant", &Chain::new("Empty")).await;
    fixture.run("ALTER QUEUE plant BIND TOPIC readings").await;
    fixture.write(5..8).await;
    fixture.drain("Plant").await;
    fixture.await_queue("Plant", "successful", 3).await;
    assert_eq!(fixture.column::<i64>("SHOW QUEUE plant PARTITIONS", "partition").await, [0, 1]);
    assert_eq!(fixture.column::<String>("SHOW RULE CHAINS LIKE 'Em%'", "state").await, ["Active"]);

    let again = Chain::new("Empty").statement("").replace("OR REPLACE ", "");
    assert_refused(
        &fixture,
        &[
            ("CREATE QUEUE main", Code::RuleExists, "Main"),
            ("CREATE QUEUE 'a b'", Code::QueueConfig, "name"),
            ("CREATE QUEUE q WITH ('partition' = 1)", Code::QueueConfig, "unknown property"),
            ("CREATE QUEUE q WITH ('retries' = 1, 'retries' = 2)", Code::InvalidParameters, "twice"),
            ("ALTER QUEUE plant SET ('topic' = 'x')", Code::QueueConfig, "topic"),
            ("ALTER QUEUE nosuch SET ('retries' = 1)", Code::RuleNotExist, "nosuch"),
            ("ALTER QUEUE plant BIND TOPIC nosuch FROM EARLIEST", Code::TopicNotExist, "nosuch"),
            ("ALTER QUEUE Main UNBIND TOPIC readings", Code::RuleNotExist, "not bound"),
            ("ALTER QUEUE plant SKIP PARTITION 2 TO LATEST", Code::InvalidParameters, "partition=2"),
            ("ALTER QUEUE plant SKIP PARTITION 0 TO VERSION 99999", Code::InvalidParameters, "past the end"),
            ("DROP QUEUE Main", Code::RuleExists, "Main"),
            ("DROP TOPIC FORCE readings", Code::RuleExists, "Plant"),
            ("DROP CONSUMER GROUP FORCE `_queue.Plant` ON readings", Code::ManagedGroup, "Plant"),
            ("DROP RULE CHAIN 'Empty'", Code::RuleExists, "Plant"),
            ("DROP RULE CHAIN Empty", Code::RuleNotExist, "'Empty'"),
            (&again, Code::RuleExists, "Empty"),
            (&Chain::new("c").statement("'roots' = true"), Code::InvalidParameters, "unknown key"),
            (&Chain::new("c").statement("'queue' = 'nosuch'"), Code::RuleNotExist, "nosuch"),
        ],
    )
    .await;
    let intruder = consumer(&fixture.session.0, "_queue.Plant", &[]);
    assert_eq!(intruder.subscribe(["readings"]).await.unwrap_err().code(), Code::ManagedGroup);

    let properties = fixture.of_queue::<String>("Plant", "properties").await.unwrap();
    assert!(
        properties.contains(r#""retries":7"#) && properties.contains(r#""partitions":3"#),
        "{properties}"
    );
    fixture.server.kill();
    fixture.server.start_again();
    let session = Session(connect(&fixture.server).await);
    assert_eq!(session.of_queue("Plant", "properties").await, Some(properties));
    assert_eq!(session.of_queue("Plant", "root_chain").await, Some("Empty".to_owned()));

    for sql in
        ["DROP QUEUE plant", "DROP QUEUE IF EXISTS plant", "DROP RULE CHAIN 'Empty'", "DROP TOPIC readings"]
    {
        session.run(sql).await;
    }
    assert_eq!(session.column::<String>("SHOW QUEUES", "name").await, DEFAULT_QUEUES);
    assert!(logs(&session).await.is_empty());
}

#[tokio::test]
async fn a_bad_file_lists_all_problems_and_stores_nothing() {
    let fixture = Fixture::start().await;
    let bad = Chain::new("bad").node("Send SMS", "sms.TbSendSmsNode", json!({"password": "hush"})).script(
        "Broken",
        "filter.TbJsFilterNode",
        "return (",
    );
    let (good, bad) = (Chain::new("good").json(), bad.json());
    let id = |n| json!({"entityType": "RULE_CHAIN", "id": format!("00000000-0000-4000-8000-00000000000{n}")});
    let bulk = |second: &serde_json::Value| {
        let mut parts = [good.clone(), second.clone()];
        for (n, part) in parts.iter_mut().enumerate() {
            part["ruleChain"]["id"] = id(n);
            part["ruleChain"]["root"] = (n == 1).into();
            part["metadata"]["ruleChainId"] = id(n);
        }
        let [chains, metadata] =
            ["ruleChain", "metadata"].map(|key| parts.clone().map(|part| part[key].clone()));
        let file = json!({"ruleChains": chains, "metadata": metadata});
        format!(
            "CREATE RULE CHAIN FROM JSON {} WITH ('root' = true, 'unsupported' = 'error')",
            literal(&file.to_string())
        )
    };
    let error = fixture.error(&bulk(&bad)).await.to_string();
    assert!(
        ["2 problems", "0x7121", "Send SMS", "0x7123", "Broken"].iter().all(|text| error.contains(text)),
        "{error}"
    );
    assert!(!error.contains("hush") && !fixture.server.log().contains("hush"));
    assert_eq!(fixture.column::<String>("SHOW RULE CHAINS", "name").await.len(), 1);

    assert_eq!(fixture.column::<String>(&bulk(&Chain::new("other").json()), "name").await, ["good", "other"]);
    assert_eq!(fixture.of_queue("HighPriority", "root_chain").await, Some("other".to_owned()));
}

#[tokio::test]
async fn a_log_is_created_at_first_use_grows_and_drains_before_it_is_dropped() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let retrying = "'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT', 'retries' = 0, \
                    'pauseBetweenRetries' = 1, 'maxPauseBetweenRetries' = 1, 'packProcessingTimeout' = 60000";
    fixture.run("ALTER ALL DNODES 'tmqMaxTopicNum' '1'").await;
    fixture.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    fixture.run(&format!("CREATE QUEUE side WITH ('partitions' = 1, {retrying})")).await;
    fixture.create_queue("q", "", &through_side(&receiver)).await;
    assert!(logs(&fixture).await.is_empty());
    fixture.write(0..10).await;
    await_posted(&receiver, 10).await;
    assert_eq!(logs(&fixture).await, ["_queue_side"; 2]);
    assert_refused(
        &fixture,
        &[
            ("DROP TOPIC FORCE _queue_side", Code::RuleExists, "side"),
            ("DROP STABLE _queue_side.messages", Code::TopicMustDrop, "_queue_side"),
            ("ALTER STABLE _queue_side.messages ADD COLUMN x INT", Code::RuleExists, "side"),
            ("ALTER QUEUE q BIND TOPIC _queue_side", Code::QueueConfig, "checkpoint"),
        ],
    )
    .await;

    fixture.run("ALTER QUEUE side SET ('partitions' = 3)").await;
    let vgroups = "SELECT `vgroups` FROM information_schema.ins_databases WHERE name = '_queue_side'";
    assert_eq!(fixture.column::<i64>(vgroups, "vgroups").await, [3]);
    assert_refused(&fixture, &[("ALTER QUEUE side SET ('partitions' = 2)", Code::QueueConfig, "lowered")])
        .await;
    fixture.write(10..20).await;
    await_posted(&receiver, 20).await;

    // A backlog that cannot drain keeps the queue, which takes new messages meanwhile.
    receiver.answer(|_| Answer::Status(500));
    fixture.write(20..22).await;
    fixture.drain("q").await;
    let writes = async {
        for value in 22..30 {
            fixture.write(value..value + 1).await;
            fixture.drain("q").await;
        }
    };
    tokio::join!(
        assert_refused(&fixture, &[("DROP QUEUE side", Code::RuleExists, "SKIP PARTITION")]),
        writes
    );
    assert_eq!(logs(&fixture).await, ["_queue_side"; 2]);

    // What is written during the drop goes to the queue, or else to Main.
    receiver.answer(|_| OK);
    let writes = async {
        for start in (30..230).step_by(2) {
            fixture.write(start..start + 2).await;
            await_posted(&receiver, start + 2).await;
        }
    };
    tokio::join!(fixture.run("DROP QUEUE side"), writes);
    fixture.write(230..240).await;
    await_posted(&receiver, 240).await;
    assert_eq!(logs(&fixture).await, ["_queue_main"; 2]);

    // A new queue of that name starts empty.
    fixture.run("CREATE QUEUE side WITH ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    wait_for("the executor knows the new queue", || async {
        fixture.column::<String>("SHOW RULE CHAINS LIKE 'relay'", "state").await == ["Active"]
    })
    .await;
    fixture.write(240..241).await;
    await_posted(&receiver, 241).await;
    fixture.await_queue("side", "total", 1).await;
}
