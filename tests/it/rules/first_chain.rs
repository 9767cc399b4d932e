//! A device's telemetry is saved, raises and clears an alarm, and a webhook is told.

use serde_json::json;

use super::cli::ok;
use super::{Chain, Fixture};
use crate::integrations::receiver::{Receiver, Request};
use crate::integrations::rest::{ROOT, http};
use crate::mqtt::{Client, LISTEN, Login, Version};
use crate::support::wait_for;

fn thermostat(url: &str) -> Chain {
    let alarm = json!({"alarmType": "High Temperature", "severity": "MAJOR"});
    Chain::new("Thermostat")
        .node("type", "filter.TbMsgTypeSwitchNode", json!({}))
        .node("save", "telemetry.TbMsgTimeseriesNode", json!({}))
        .script("hot?", "filter.TbJsFilterNode", "return msg.temperature > 50;")
        .node("raise", "action.TbCreateAlarmNode", alarm)
        .node("clear", "action.TbClearAlarmNode", json!({"alarmType": "High Temperature"}))
        .post("tell", url)
        .link("type", "Post telemetry", "save")
        .link("save", "Success", "hot?")
        .link("hot?", "True", "raise")
        .link("hot?", "False", "clear")
        .link("raise", "Created", "tell")
        .link("clear", "Cleared", "tell")
}

/// With `is_queued`, the listener hands telemetry to Main. Otherwise it stores it, and Main reads it from a topic.
async fn raise_and_clear(is_queued: bool) {
    let settings = if is_queued { "mqtt.ingest = 'queue'" } else { "" };
    let (fixture, receiver) = (Fixture::start_process(settings, &LISTEN, None).await, Receiver::start());
    fixture.run("CREATE STABLE d.climate (ts TIMESTAMP, temperature DOUBLE) TAGS (site INT)").await;
    fixture.run("CREATE MQTT DEVICE 'boiler' TOKEN 'boiler-token' INTO d.climate").await;
    fixture.run("ALTER QUEUE Main SET ('partitions' = 2, 'packProcessingTimeout' = 60000)").await;
    fixture.set_root("Main", &thermostat(&receiver.url())).await;
    if !is_queued {
        fixture.run("CREATE TOPIC climate AS STABLE d.climate").await;
        fixture.run("ALTER QUEUE Main BIND TOPIC climate").await;
    }

    // The readings share a pack, so the alarm changes must keep their order.
    let mut device = Client::connect(&fixture.server, Version::V5, &Login::token("boiler-token"));
    for temperature in [20, 60, 70, 40, 30] {
        let payload = json!({"temperature": temperature}).to_string();
        assert_eq!(device.publish("v1/devices/me/telemetry", payload), Some(0));
    }
    wait_for("the webhook is told twice", || async { receiver.accepted().len() >= 2 }).await;
    fixture.drain("Main").await;

    let told = |request: &Request| {
        format!("{} {} {}", request.body["originatorName"], request.body["type"], request.body["status"])
    };
    let mut told = Vec::from_iter(receiver.accepted().iter().map(told));
    told.sort();
    let expected =
        ["ACTIVE_UNACK", "CLEARED_UNACK"].map(|status| format!(r#""boiler" "High Temperature" "{status}""#));
    assert_eq!(told, expected);
    let saved: Vec<f64> = fixture.column("SELECT temperature FROM d.boiler ORDER BY ts", "temperature").await;
    assert_eq!(saved, [20.0, 60.0, 70.0, 40.0, 30.0]);
    assert_eq!(fixture.column::<String>("SHOW ALARMS", "status").await, ["CLEARED_UNACK"]);
    assert_eq!(fixture.of_queue::<String>("Main", "last_error").await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn telemetry_from_a_topic_raises_and_clears_an_alarm() {
    raise_and_clear(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_telemetry_is_saved_and_raises_and_clears_an_alarm() {
    raise_and_clear(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_with_two_limits_saves_raises_both_alarms_and_logs_a_failed_script() {
    let fixture = Fixture::start_with("mqtt.ingest = 'queue'\nmqtt.http_devices = 'on'").await;
    fixture.run("CREATE STABLE d.climate (ts TIMESTAMP, temperature DOUBLE, n INT) TAGS (site INT)").await;
    fixture.run("CREATE MQTT DEVICE 'boiler' TOKEN 'boiler-token' INTO d.climate").await;
    fixture.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/chains/temperature_limits.json");
    ok(&fixture.server, &["import", file, "--root"]);
    fixture.await_chains().await;

    let temperatures = json!([50, -40, 51, -41, "broken", null]);
    let readings =
        temperatures.as_array().unwrap().iter().zip(0..6).map(|(t, n)| json!({"temperature": t, "n": n}));
    let (request, body) =
        ("POST /api/v1/boiler-token/telemetry", json!(Vec::from_iter(readings)).to_string());
    assert_eq!(http(fixture.server.http_address(), ROOT, request, &body).0, 200);
    let log = fixture.server.await_log("cannot check boiler: ");
    assert!(log.contains("the temperature is not a number"), "{log}");
    // The events of the two alarms pass through Main too.
    fixture.await_queue("Main", "successful", 8).await;

    assert_eq!(fixture.column::<i64>("SELECT COUNT(n) AS saved FROM d.boiler", "saved").await, [6]);
    let sql = "SELECT CONCAT(`type`, ' ', details) AS alarm FROM _executor.alarms ORDER BY `type`";
    let expected = [r#"High Temperature {"temperature":51}"#, r#"Low Temperature {"temperature":-41}"#];
    assert_eq!(fixture.column::<String>(sql, "alarm").await, expected);
}
