//! Alarms: raised by chains, and read and changed with SQL.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Chain, Fixture, Session};
use crate::integrations::receiver::Receiver;
use crate::support::{Cluster, connect, consumer, number, read_to_the_end, wait_for};

const COUNTING: &str = "var d = JSON.parse(metadata.prevAlarmDetails || '{}'); return {n: (d.n || 0) + 1};";

/// Raises the alarm `Hot` above 50, and otherwise clears it. Its details count the messages.
fn thermostat() -> Chain {
    let alarm = json!({"alarmType": "Hot", "scriptLang": "JS", "alarmDetailsBuildJs": COUNTING});
    Chain::new("thermostat")
        .script("hot", "filter.TbJsFilterNode", "return msg.v > 50;")
        .node("raise", "action.TbCreateAlarmNode", alarm.clone())
        .node("clear", "action.TbClearAlarmNode", alarm)
        .link("hot", "True", "raise")
        .link("hot", "False", "clear")
}

impl Session {
    /// Writes these values to each of the tables, in one statement, at times from `first` on.
    async fn read_out(&self, tables: std::ops::Range<i64>, first: i64, values: &[i64]) {
        let row = |(n, v)| format!("({}, {v}, 'north')", 1_700_000_000_000_i64 + n);
        let rows = String::from_iter((first..).zip(values).map(row));
        let tables = tables.map(|table| format!(" d.t{table} USING d.m TAGS ({table}) VALUES {rows}"));
        self.run(&format!("INSERT INTO{}", String::from_iter(tables))).await;
    }

    async fn await_alarms(&self, show: &str, column: &str, expected: &[&str]) {
        wait_for(&format!("{show} has {expected:?}"), || async {
            self.column::<String>(show, column).await == expected
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_is_one_row_whose_changes_are_delivered() {
    let mut f = Fixture::start().await;
    let receiver = Receiver::start();
    let events = Chain::new("events")
        .script("wrap", "transform.TbTransformMsgNode", "return {msg: [msgType, msg.status]};")
        .post("post", &receiver.url())
        .link("wrap", "Success", "post");
    f.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000, 'submitStrategy.type' = 'SEQUENTIAL')")
        .await;
    f.set_root("Main", &events).await;
    f.create_queue("q", "", &thermostat()).await;
    f.await_alarms("SHOW ALARMS", "id", &[]).await;
    f.run("CREATE TOPIC changes AS SELECT `status`, details FROM _executor.alarms").await;

    // One burst: every reading sees the effect of the one before.
    f.read_out(0..1, 0, &[40, 60, 70, 40, 30, 80]).await;
    f.await_alarms("SHOW ALARMS", "details", &[r#"{"n":1}"#, r#"{"n":3}"#]).await;
    f.await_alarms("SHOW ALARMS CLEARED LIKE 'H%'", "status", &["CLEARED_UNACK"]).await;
    f.await_alarms("SHOW ALARMS LIKE 'Cold'", "id", &[]).await;
    f.await_alarms("SHOW ALARMS LIMIT 1", "originator", &["t0"]).await;

    // An alarm is listed before its event is sent.
    f.drain("q").await;
    let id = f.column::<String>("SHOW ALARMS ACTIVE", "id").await.remove(0);
    for verb in ["ACK", "ACK", "CLEAR", "CLEAR"] {
        f.run(&format!("{verb} ALARM '{id}'")).await;
    }
    let missing = f.error("ACK ALARM '018f0000-0000-7000-8000-000000000000'").await;
    assert_eq!(missing.code(), model::Code::AlarmNotExist);

    let expected = [
        ["ENTITY_CREATED", "ACTIVE_UNACK"],
        ["ENTITY_UPDATED", "ACTIVE_UNACK"],
        ["ALARM_CLEAR", "CLEARED_UNACK"],
        ["ENTITY_CREATED", "ACTIVE_UNACK"],
        ["ALARM_ACK", "ACTIVE_ACK"],
        ["ALARM_CLEAR", "CLEARED_ACK"],
    ];
    wait_for("Main has got the events", || async { receiver.requests().len() >= expected.len() }).await;
    assert_eq!(json!(Vec::from_iter(receiver.requests().into_iter().map(|r| r.body))), json!(expected));
    let reader = consumer(&f.0, "g", &[("auto.offset.reset", "earliest")]);
    reader.subscribe(["changes"]).await.unwrap();
    let messages = read_to_the_end(&reader).await.unwrap();
    let statuses = messages.iter().flat_map(client::Message::rows).map(|row| row.get::<String>(0).unwrap());
    assert_eq!(Vec::from_iter(statuses), expected.map(|[_, status]| status));

    // An alarm that is active at a crash is updated afterwards, and can be cleared by its id.
    f.read_out(1..2, 0, &[60]).await;
    f.await_alarms("SHOW ALARMS ACTIVE", "details", &[r#"{"n":1}"#]).await;
    f.drain("q").await;
    f.server.kill();
    f.server.start_again();
    f.session = Session(connect(&f.server).await);
    f.read_out(1..2, 1, &[61]).await;
    f.await_alarms("SHOW ALARMS ACTIVE", "details", &[r#"{"n":2}"#]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_root_chain_that_takes_events_for_readings_does_not_loop() {
    let f = Fixture::start().await;
    f.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    f.set_root("Main", &thermostat()).await;
    f.run("ALTER QUEUE Main BIND TOPIC readings FROM EARLIEST").await;
    f.read_out(0..1, 0, &[60]).await;
    f.await_alarms("SHOW ALARMS", "status", &["ACTIVE_UNACK"]).await;
    wait_for("the event is stored", || async {
        f.0.sql("SELECT * FROM _queue_main.messages").await.is_ok()
            && number(&f.0, "SELECT COUNT(*) FROM _queue_main.messages").await == 1
    })
    .await;
    wait_for("Main reads its log", || async {
        f.column::<i64>("SHOW QUEUE Main PARTITIONS", "partition").await.len() == 3
    })
    .await;
    f.drain("Main").await;
    assert_eq!(f.column::<String>("SHOW ALARMS", "status").await, ["ACTIVE_UNACK"]);
    assert_eq!(number(&f.0, "SELECT COUNT(*) FROM _queue_main.messages").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_device_has_one_active_alarm_across_queues_nodes_and_a_failover() {
    const DEVICES: i64 = 100;
    let mut cluster = Cluster::start().await;
    let session = Session(cluster.connect().await);
    session.prepare("VGROUPS 2 REPLICA 3").await;
    session.run("ALTER QUEUE Main SET ('partitions' = 1)").await;
    session.set_root("Main", &Chain::new("nothing")).await;
    for queue in ["a", "b"] {
        session.create_queue(queue, "", &thermostat()).await;
    }
    let check = async |session: &Session, devices: i64| {
        for queue in ["a", "b"] {
            session.drain(queue).await;
        }
        let active = session.column::<String>("SHOW ALARMS", "originator").await;
        assert_eq!((active.len(), BTreeSet::from_iter(&active).len()), (devices as usize, devices as usize));
    };
    session.read_out(0..DEVICES, 0, &[60, 61]).await;
    check(&session, DEVICES).await;

    let sql = "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = '_executor'";
    let leader = cluster.leader(number(&session.0, sql).await as u32).await;
    session.read_out(0..2 * DEVICES, 2, &[62, 63]).await;
    cluster.kill(leader);
    let session = Session(cluster.connect_to(cluster.up()[0]).await);
    session.read_out(0..3 * DEVICES, 4, &[64]).await;
    check(&session, 3 * DEVICES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_created_while_a_node_is_down_are_replicated_when_it_returns() {
    let mut cluster = Cluster::start().await;
    let session = Session(cluster.connect_to(1).await);
    session.prepare("VGROUPS 1 REPLICA 3").await;
    session.run("ALTER QUEUE Main SET ('partitions' = 1)").await;
    session.set_root("Main", &Chain::new("nothing")).await;
    session.create_queue("q", "", &thermostat()).await;
    cluster.kill(3);
    wait_for("the node's executor is gone", || async {
        session.column::<String>("SHOW EXECUTORS", "service_id").await.len() == 2
    })
    .await;
    session.read_out(0..1, 0, &[60]).await;
    let sql = "SELECT COUNT(*) AS n FROM information_schema.ins_vnodes WHERE db_name IN ('_executor', '_queue_main')";
    wait_for("both databases exist", || async { session.column::<i64>(sql, "n").await == [2] }).await;

    // The node that has created them does not remember that.
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.await_healthy().await;
    let session = Session(cluster.connect_to(1).await);
    wait_for("both are replicated", || async { session.column::<i64>(sql, "n").await == [6] }).await;
    session.await_alarms("SHOW ALARMS", "status", &["ACTIVE_UNACK"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retried_dead_letter_does_not_raise_its_cleared_alarm_again() {
    let (f, receiver) = (Fixture::start().await, Receiver::closed());
    let chain = thermostat()
        .post("hook", &receiver.url())
        .link("raise", "Created", "hook")
        .link("raise", "Updated", "hook");
    f.create_queue("q", "", &chain).await;
    f.read_out(0..1, 0, &[60, 70, 40]).await;
    f.await_queue("q", "failed", 2).await;
    f.drain("q").await;

    receiver.open();
    f.run("RETRY DEAD LETTERS FROM QUEUE q").await;
    wait_for("both notifications", || async { receiver.accepted().len() == 2 }).await;
    assert!(receiver.accepted().iter().all(|request| request.body["status"] == "CLEARED_UNACK"));
    assert_eq!(f.column::<String>("SHOW ALARMS", "status").await, ["CLEARED_UNACK"]);
}
