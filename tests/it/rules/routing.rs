//! Whole chains on a server: relations, nested chains, loops and debug rows.

use serde_json::json;

use super::cli::{ROOM_LIMITS, ROOMS, ok};
use super::{Chain, Fixture};
use crate::integrations::receiver::Receiver;
use crate::mqtt::{Client, LISTEN, Login, Version};
use crate::support::{query, wait_for};

const FILTER: &str = "filter.TbJsFilterNode";
const ENTER: &str = "flow.TbRuleChainInputNode";
const SAVE: &str = "telemetry.TbMsgTimeseriesNode";
const RAISE: &str = "action.TbCreateAlarmNode";
const LOG: &str = "action.TbLogNode";

async fn await_rows(fixture: &Fixture, sql: &str, count: usize) {
    wait_for(&format!("{sql} has {count} rows"), || async {
        let Ok(result) = fixture.0.sql(sql).await else { return false };
        result.rows().await.is_ok_and(|rows| rows.len() == count)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_root_chain_saves_raises_alarms_and_handles_a_broken_script() {
    let fixture = Fixture::start_process("mqtt.ingest = 'queue'", &LISTEN, None).await;
    fixture.run("CREATE STABLE d.climate (ts TIMESTAMP, t DOUBLE) TAGS (site INT)").await;
    fixture.run("CREATE MQTT DEVICE 'boiler' TOKEN 'boiler-token' INTO d.climate").await;
    fixture.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    let chain = Chain::new("Root Rule Chain")
        .node("type", "filter.TbMsgTypeSwitchNode", json!({}))
        .script("broken", "transform.TbTransformMsgNode", "return {msg: msg.no.such};")
        .with("debugSettings", json!({"failuresEnabled": true}))
        .node("save", SAVE, json!({"defaultTTL": 0, "skipLatestPersistence": false}))
        .node(
            "tags",
            "telemetry.TbMsgAttributesNode",
            json!({"scope": "CLIENT_SCOPE", "notifyDevice": "false"}),
        )
        .script("log error", LOG, "return 'script error: ' + metadata.error;")
        .script("log other", LOG, "return 'other type: ' + msgType;")
        .node("rpc", "rpc.TbSendRPCRequestNode", json!({"timeoutInSeconds": 60}))
        .script("hot?", FILTER, "return msg.t > 50;")
        .script("cold?", FILTER, "return msg.t < -40;")
        .node("high", RAISE, json!({"alarmType": "High"}))
        .node("low", RAISE, json!({"alarmType": "Low"}))
        .link("type", "Post telemetry", "broken")
        .link("type", "Post attributes", "tags")
        .link("type", "Connect Event", "log other")
        .link("type", "RPC Request to Device", "rpc")
        .link("broken", "Failure", "save")
        .link("broken", "Failure", "log error")
        .link("save", "Success", "hot?")
        .link("save", "Success", "cold?")
        .link("hot?", "True", "high")
        .link("cold?", "True", "low");
    fixture.set_root("Main", &chain).await;

    let mut device = Client::connect(&fixture.server, Version::V5, &Login::token("boiler-token"));
    for t in [20, 60, -50] {
        assert_eq!(device.publish("v1/devices/me/telemetry", json!({"t": t}).to_string()), Some(0));
    }
    assert_eq!(device.publish("v1/devices/me/attributes", json!({"site": 7}).to_string()), Some(0));
    await_rows(&fixture, "SELECT t FROM d.climate WHERE site = 7", 3).await;
    await_rows(&fixture, "SHOW ALARMS ACTIVE", 2).await;
    await_rows(&fixture, "SELECT error FROM _executor.debug WHERE relation = 'Failure'", 3).await;
    fixture.drain("Main").await;
    assert_eq!(fixture.of_queue("Main", "failed").await, Some(0_i64));
    fixture.server.await_log("script error: ");
    fixture.server.await_log("other type: CONNECT_EVENT");
}

#[tokio::test]
async fn alarm_changes_reach_a_second_chain_and_return_from_it() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let flags =
        "return {msg: ['isNewAlarm', 'isExistingAlarm', 'isClearedAlarm'].filter(key => metadata[key])};";
    let inner = Chain::new("Describe")
        .script("flags", "transform.TbTransformMsgNode", flags)
        .node("Described", "flow.TbRuleChainOutputNode", json!({}))
        .link("flags", "Success", "Described");
    fixture.run(&inner.statement("")).await;
    let outer = Chain::new("Watch")
        .script("hot?", FILTER, "return msg.v > 50;")
        .node("raise", RAISE, json!({"alarmType": "High"}))
        .node("clear", "action.TbClearAlarmNode", json!({"alarmType": "High"}))
        .node("describe", ENTER, json!({"ruleChainId": "Describe"}))
        .post("tell", &receiver.url())
        .link("hot?", "True", "raise")
        .link("hot?", "False", "clear")
        .link("raise", "Created", "describe")
        .link("raise", "Updated", "describe")
        .link("clear", "Cleared", "describe")
        .link("describe", "Described", "tell");
    fixture.create_queue("q", "'submitStrategy.type' = 'SEQUENTIAL_BY_ORIGINATOR'", &outer).await;
    fixture
        .run("INSERT INTO d.t0 (ts, v) VALUES (now - 3s, 60) (now - 2s, 70) (now - 1s, 40) (now, 30)")
        .await;
    fixture.await_queue("q", "successful", 4).await;
    let told = Vec::from_iter(receiver.accepted().into_iter().map(|request| request.body[0].clone()));
    assert_eq!(told, ["isNewAlarm", "isExistingAlarm", "isClearedAlarm"]);

    // The old export shape, with limits that are stored as text.
    for statement in ROOMS {
        fixture.run(statement).await;
    }
    let properties = "'submitStrategy.type' = 'SEQUENTIAL_BY_ORIGINATOR', 'packProcessingTimeout' = 60000";
    fixture.run(&format!("CREATE QUEUE r WITH ({properties})")).await;
    ok(&fixture.server, &["import", ROOM_LIMITS, "--root", "--queue", "r"]);
    fixture.run("ALTER QUEUE r BIND TOPIC rooms FROM EARLIEST").await;
    fixture.await_queue("r", "successful", 5).await;
    for (state, table) in [("ACTIVE", "hot"), ("CLEARED", "aired")] {
        assert_eq!(
            fixture.column::<String>(&format!("SHOW ALARMS {state} LIKE 'Room%'"), "originator").await,
            [table]
        );
    }
}

#[tokio::test]
async fn loops_of_chains_and_of_nodes_end() {
    let fixture = Fixture::start().await;
    let calling =
        |name: &str, target: &str| Chain::new(name).node("call", ENTER, json!({"ruleChainId": target}));
    fixture.run(&Chain::new("A").statement("")).await;
    fixture.run(&calling("B", "A").statement("")).await;
    fixture.create_queue("chains", "", &calling("A", "B")).await;
    let looping = Chain::new("C")
        .script("count", "transform.TbTransformMsgNode", "return {msg: {v: msg.v + 1}};")
        .script("more?", FILTER, "return msg.v < 1000;")
        .link("count", "Success", "more?")
        .link("more?", "True", "count");
    fixture.create_queue("nodes", "", &looping).await;
    fixture.write(0..1).await;
    for (queue, code) in [("chains", "0x7125"), ("nodes", "0x7126")] {
        let sql = format!("SHOW DEAD LETTERS FROM QUEUE {queue}");
        await_rows(&fixture, &sql, 1).await;
        let error: String = query(&fixture.0, &sql).await.iter().next().unwrap().by_name("error").unwrap();
        assert!(error.contains(code), "{error}");
    }
}
