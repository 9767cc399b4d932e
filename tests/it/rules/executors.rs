//! Queues on several executors: the assignment of partitions, hand-overs and crashes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rustix::process::Signal;

use super::mail::{MailServer, compose};
use super::{Chain, Fixture, Session};
use crate::integrations::TABLES;
use crate::integrations::executors::{Executor, await_executors, without_executor};
use crate::integrations::receiver::{Answer, OK, Receiver};
use crate::support::{Cluster, ClusterOptions, query, wait_for};

const ORDERED_RETRIES: &str = "'submitStrategy.type' = 'SEQUENTIAL_BY_ORIGINATOR', \
    'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT', 'processingStrategy.retries' = 0, \
    'processingStrategy.pauseBetweenRetries' = 1, 'processingStrategy.maxPauseBetweenRetries' = 1";

/// A server without executors. Its queue `q` has `partitions` partitions, and posts each row to `receiver`.
async fn start(partitions: u32, receiver: &Receiver) -> Fixture {
    let fixture = without_executor("").await;
    fixture.run("DROP TOPIC readings").await;
    fixture.run("DROP DATABASE d").await;
    fixture.prepare(&format!("VGROUPS {partitions}")).await;
    fixture.create_queue("q", ORDERED_RETRIES, &Chain::new("c").post("hook", &receiver.url())).await;
    fixture
}

/// The service id of each partition's owner in the consumer group, or `-`.
async fn owners(session: &Session) -> String {
    let text = |row: &client::Row<'_>, name| row.by_name::<Option<String>>(name).unwrap().unwrap_or_default();
    let consumers = query(&session.0, "SHOW CONSUMERS").await;
    let names =
        BTreeMap::from_iter(consumers.iter().map(|row| (text(&row, "consumer_id"), text(&row, "client_id"))));
    let mut owners = BTreeMap::<i64, &str>::new();
    for row in query(&session.0, "SHOW SUBSCRIPTIONS").await.iter() {
        if text(&row, "consumer_group") == "_queue.q"
            && let Some(vgroup) = row.by_name("vgroup_id").unwrap()
        {
            owners.insert(vgroup, names.get(&text(&row, "consumer_id")).map_or("-", String::as_str));
        }
    }
    owners.into_values().collect()
}

async fn await_owners(session: &Session, expected: &str) {
    wait_for(&format!("the owners are {expected}"), || async { owners(session).await == expected }).await;
}

fn values(receiver: &Receiver) -> Vec<i64> {
    receiver.accepted().iter().map(|request| request.body["v"].as_i64().unwrap()).collect()
}

/// Waits until the queue has no lag. Checks that exactly `0..end` has arrived, and each table's rows first in order.
async fn await_all(session: &Session, receiver: &Receiver, end: i64) {
    session.drain("q").await;
    let mut seen = BTreeSet::new();
    for value in values(receiver) {
        assert!(value < TABLES || seen.contains(&(value - TABLES)), "{value} came before {}", value - TABLES);
        seen.insert(value);
    }
    assert!(seen.iter().copied().eq(0..end), "{} of {end} values", seen.len());
}

async fn write_in_steps(session: &Session, values: Range<i64>) {
    for start in values.step_by(20) {
        session.write(start..start + 20).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn executors_that_join_and_leave_under_load_repeat_nothing() {
    let receiver = Receiver::start();
    let fixture = start(10, &receiver).await;
    let _a = Executor::start(&fixture.server, "a", "");
    await_owners(&fixture, "aaaaaaaaaa").await;
    let mut end = 0;
    let mut write_until = async |expected: &str| {
        while owners(&fixture).await != expected {
            assert!(end < 40_000, "the owners are not {expected}");
            fixture.write(end..end + 20).await;
            end += 20;
            // This keeps a small backlog, however slow the machine is.
            wait_for("the queue keeps up", || async { receiver.requests().len() as i64 > end - 100 }).await;
        }
    };
    let b = tokio::task::block_in_place(|| Executor::start(&fixture.server, "b", ""));
    write_until("ababababab").await;
    b.signal(Signal::TERM);
    write_until("aaaaaaaaaa").await;
    await_executors(&fixture, &["a"]).await;
    fixture.write(end..end + 20).await;
    await_all(&fixture, &receiver, end + 20).await;
    assert_eq!(values(&receiver).len() as i64, end + 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retrying_queue_loses_nothing_and_keeps_the_order_when_executors_are_killed_and_frozen() {
    let receiver = Receiver::start();
    let fixture = start(6, &receiver).await;
    let [_a, b, c] = ["a", "b", "c"].map(|id| Executor::start(&fixture.server, id, ""));
    await_owners(&fixture, "abcabc").await;
    // Every table stops in the middle of its rows.
    receiver.answer(|request| match request.body["v"].as_i64().unwrap() {
        ..150 => OK,
        _ => Answer::Status(503),
    });
    write_in_steps(&fixture, 0..400).await;
    wait_for("the first rows arrive", || async { values(&receiver).len() >= 150 }).await;

    drop(b);
    c.signal(Signal::STOP);
    receiver.answer(|_| OK);
    write_in_steps(&fixture, 400..600).await;
    await_owners(&fixture, "aaaaaa").await;
    await_all(&fixture, &receiver, 600).await;

    // The frozen executor has packs that others have finished. It must not move their offsets.
    c.signal(Signal::CONT);
    let b = Executor::start(&fixture.server, "b", "");
    await_owners(&fixture, "abcabc").await;
    write_in_steps(&fixture, 600..700).await;
    await_all(&fixture, &receiver, 700).await;
    let count = |range: Range<i64>| values(&receiver).iter().filter(|value| range.contains(value)).count();
    assert_eq!((count(400..600), count(600..700)), (200, 100), "only unfinished packs are repeated");
    drop(b);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_partitions_of_a_restarting_executor_wait_for_it() {
    let receiver = Receiver::start();
    let fixture = start(4, &receiver).await;
    // With this timeout, only the replacement of the old member gives a restarted executor its partitions.
    let environment = [
        ("TIDEMARK_EXECUTOR_RECALCULATE_DELAY_MS", "600000"),
        ("TIDEMARK_EXECUTOR_SESSION_TIMEOUT_MS", "600000"),
    ];
    let start = |id| Executor::join(fixture.server.address(), id, "", &environment);
    let (_a, b) = (start("a"), start("b"));
    await_owners(&fixture, "abab").await;
    b.signal(Signal::TERM);
    await_executors(&fixture, &["a"]).await;
    await_owners(&fixture, "a-a-").await;
    fixture.write(0..100).await;

    let b = start("b");
    await_all(&fixture, &receiver, 100).await;
    drop(b);
    fixture.write(100..200).await;
    let _b = start("b");
    await_all(&fixture, &receiver, 200).await;
    assert_eq!((owners(&fixture).await.as_str(), values(&receiver).len()), ("abab", 200));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_separate_executor_saves_through_the_server() {
    let fixture = without_executor("").await;
    let _executor = Executor::start(&fixture.server, "a", "");
    let chain = Chain::new("c")
        .script("double", "transform.TbTransformMsgNode", "return {msg: {v: msg.v * 2}};")
        .node("save", "telemetry.TbMsgTimeseriesNode", serde_json::json!({}))
        .link("double", "Success", "save");
    fixture.create_queue("q", "", &chain).await;
    fixture.write(0..100).await;
    wait_for("the rows are doubled", || async {
        fixture.column::<i64>("SELECT SUM(v) AS total FROM d.m", "total").await == [9900]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_processes_every_partition_also_after_its_mnode_leader_is_killed() {
    let mut cluster = Cluster::start_with(ClusterOptions { proxies: false, ..Default::default() }).await;
    let leader = cluster.leader(1).await;
    let (session, receiver) = (Session(cluster.connect_to(leader % 3 + 1).await), Receiver::start());
    session.prepare("VGROUPS 3 REPLICA 3").await;
    session.create_queue("q", ORDERED_RETRIES, &Chain::new("c").post("hook", &receiver.url())).await;
    wait_for("each node has a partition", || async {
        let owners = owners(&session).await;
        (1..=3).all(|node| owners.contains(&format!("dnode{node}")))
    })
    .await;
    session.write(0..100).await;
    await_all(&session, &receiver, 100).await;

    receiver.answer(|_| Answer::Status(503));
    session.write(100..200).await;
    cluster.kill(leader);
    receiver.answer(|_| OK);
    wait_for("all rows arrive", || async { BTreeSet::from_iter(values(&receiver)).len() == 200 }).await;
    await_all(&session, &receiver, 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_singleton_node_runs_on_one_of_two_executors() {
    let (fixture, smtp) = (without_executor("").await, MailServer::closed());
    smtp.open().await;
    // The sender of an e-mail tells which executor has sent it.
    let _executors = ["a", "b"]
        .map(|id| Executor::start(&fixture.server, id, &smtp.settings(&format!("{id}@example.com"))));
    await_executors(&fixture, &["a", "b"]).await;
    let (transform, send) = ("transform.TbTransformMsgNode", "mail.TbSendEmailNode");
    let chain = Chain::new("c")
        .script("first", transform, &compose("'any ' + msg.v"))
        .node("anywhere", send, serde_json::json!({}))
        .script("second", transform, &compose("msg.subject.replace('any', 'one')"))
        .node("singleton", send, serde_json::json!({}))
        .with("singletonMode", true)
        .link("first", "Success", "anywhere")
        .link("anywhere", "Success", "second")
        .link("second", "Success", "singleton");
    fixture.create_queue("q", ORDERED_RETRIES, &chain).await;
    let senders = |node: &str, values: Range<i64>| {
        let subjects = Vec::from_iter(values.map(|value| format!("{node} {value}")));
        let mails = smtp.mails().into_iter().filter(|mail| subjects.contains(&mail.subject));
        Vec::from_iter(mails.map(|mail| mail.sender))
    };

    // The first message creates the queue's log, whose partitions are then assigned.
    await_owners(&fixture, "ab").await;
    fixture.write(0..1).await;
    wait_for("the first message has passed", || async { !senders("one", 0..1).is_empty() }).await;
    await_owners(&fixture, "abab").await;

    fixture.write(10..20).await;
    wait_for("all messages have passed", || async { senders("one", 10..20).len() >= 10 }).await;
    let executors = |node: &str| BTreeSet::from_iter(senders(node, 10..20)).len();
    assert_eq!((executors("any"), executors("one")), (2, 1), "{:?}", smtp.mails());
}
