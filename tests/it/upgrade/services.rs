//! Rule chains, integrations and the MQTT listener continue from what a release stored.
//!
//! `tests/fixtures/upgrade/services.sh` describes the state. No test advances the clock: three hours after the start,
//! the cleanup would delete the old dead letters, cleared alarms and backlogs.

use client::{Connection, ConnectionSettings, TimeUnit};
use mqtt_protocol_core::mqtt::packet::{ContentType, CorrelationData, Property, ResponseTopic, UserProperty};
use serde_json::{Value, json};

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR, await_rows, rows, verify};
use crate::integrations::receiver::Receiver;
use crate::integrations::rest::{ROOT, http};
use crate::mqtt::{Client, LISTEN, Login, Publish, Version};
use crate::rules::{Session, literal};
use crate::support::{Server, connect, wait_for};

const FORMAT_9: &str = "format-9-services";
/// The fixtures that hold the state of services.
const FIXTURES: [&str; 4] = [FORMAT_9, "format-10", "format-11", "format-12"];

/// A server with a listener and an executor. With the fixture's service id, the executor need not wait for the session
/// timeout of the one that was killed.
fn start(fixture: &str) -> Server {
    let mut server = Fixture::named(fixture).unpack();
    let file = server.scratch().join("tidemark.toml");
    std::fs::write(&file, "[executor]\nservice_id = \"fixture\"\n").unwrap();
    server.reconfigure(&[LISTEN[0], LISTEN[1], "--config", file.to_str().unwrap()], None);
    server.start_again();
    server
}

/// A query for a column of the messages that have left a node. It ignores messages that ran twice.
fn outputs(node: &str, column: &str) -> String {
    format!(
        "SELECT DISTINCT `{column}` FROM _executor.debug
         WHERE `chain` = 'plant_@' AND `node` = '{node}' AND direction = 'OUT' ORDER BY 1"
    )
}

fn receive_json(client: &mut Client) -> Value {
    serde_json::from_slice(&client.receive().payload).unwrap()
}

#[test]
fn directory_of_format_9_gives_the_recorded_answers() {
    let fixture = Fixture::named(FORMAT_9);
    let mut server = fixture.unpack();
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    verify(&server).unwrap();
    // The second start reads the snapshot and checkpoints that this version wrote.
    for _ in 0..2 {
        server.start_again();
        fixture.assert_answers(&server, "sql");
        assert!(server.terminate().success());
        verify(&server).unwrap();
    }
}

#[test]
fn stored_alarms_are_updated_acknowledged_and_cleared() {
    FIXTURES.into_iter().for_each(change_alarms);
}

fn change_alarms(fixture: &str) {
    let alarms = "SELECT originator, `status` FROM _executor.alarms
                  WHERE db_name = 'plant_@' ORDER BY originator, row_key";
    let expected = "acknowledged,CLEARED_ACK active,CLEARED_UNACK cleared,CLEARED_ACK closed,CLEARED_ACK \
                    closed,ACTIVE_UNACK";
    let mut server = start(fixture);
    for round in ROUNDS {
        for (verb, originator) in [("CLEAR", "acknowledged"), ("ACK", "cleared")] {
            let filter = format!("db_name = 'plant_@' AND originator = '{originator}'");
            let id = rows(&server, round, &format!("SELECT id FROM _executor.alarms WHERE {filter}"));
            server.sql(&format!("{verb} ALARM '{id}'"));
        }
        // The chain finds the active alarm, so only the originator whose alarm is cleared gets a new one.
        server.sql(&format!(
            "INSERT INTO plant_{round}.active (ts, temperature) VALUES (1700000000020, 70) (1700000000021, 20);
             INSERT INTO plant_{round}.closed (ts, temperature) VALUES (1700000000020, 70)"
        ));
        await_rows(&server, round, alarms, expected);
    }
    server.kill();
    verify(&server).unwrap();
    // An executor could run the last messages again.
    server.reconfigure(&WITHOUT_EXECUTOR, None);
    server.start_again();
    for round in ROUNDS {
        assert_eq!(rows(&server, round, alarms), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_chain_keeps_its_level_until_it_is_imported_again() {
    let server = start("format-11");
    let session = Session(connect(&server).await);
    let chain = format!("plant_{}", ROUNDS[0]);
    let id = session.column::<String>(&format!("SHOW RULE CHAINS LIKE '{chain}'"), "id").await.remove(0);
    let rename = json!({"id": id, "name": "renamed"}).to_string();
    assert_eq!(http(server.http_address(), ROOT, "POST /api/ruleChain", &rename).0, 200);
    let listed = "SHOW RULE CHAINS LIKE 'renamed'";
    assert_eq!(session.column::<i32>(listed, "level").await, [11]);

    let file = session.column::<String>("SHOW CREATE RULE CHAIN renamed", "json").await.remove(0);
    session.run(&format!("CREATE OR REPLACE RULE CHAIN FROM JSON {}", literal(&file))).await;
    assert_eq!(session.column::<i32>(listed, "level").await, [12]);
    assert_eq!(session.column::<String>(listed, "id").await, [id]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_chains_of_format_12_keep_their_level() {
    let server = start("format-12");
    let levels = Session(connect(&server).await).column::<i32>("SHOW RULE CHAINS", "level").await;
    assert!(levels.len() > 1 && levels.iter().all(|level| *level == 12), "{levels:?}");
}

#[test]
fn rule_nodes_continue_from_their_state() {
    FIXTURES.into_iter().for_each(continue_rule_nodes);
}

fn continue_rule_nodes(fixture: &str) {
    let mut server = start(fixture);
    for round in ROUNDS {
        // The delay emits its message, and the deduplication the last of its two.
        let released = outputs("released", "data");
        let expected = r#""{""note"":""Delay""}" "{""temperature"":2.0,""note"":""Merge""}""#;
        await_rows(&server, round, &released, expected);

        // Without its state, the node would report `Entered` again.
        server.sql(&format!(
            "INSERT INTO plant_{round}.mobile (ts, latitude, longitude) VALUES (1700000000020, 48.14, 11.58)"
        ));
        await_rows(&server, round, &outputs("fence", "relation"), "Entered Inside Left");

        // The generator goes on from its count and its previous message.
        let exported = server.run("chain", &["export", &format!("plant_{round}")]);
        let mut chain: Value = serde_json::from_slice(&exported.stdout).unwrap();
        let nodes = chain["metadata"]["nodes"].as_array_mut().unwrap();
        let generator = nodes.iter_mut().find(|node| node["name"] == "generator").unwrap();
        generator["configuration"]["msgCount"] = json!(3);
        let file = server.scratch().join("chain.json");
        std::fs::write(&file, chain.to_string()).unwrap();
        let imported = server.run("chain", &["import", file.to_str().unwrap(), "--overwrite"]);
        assert!(imported.status.success(), "{imported:?}");
        let generated = outputs("generated", "data");
        await_rows(&server, round, &generated, r#""{""n"":1}" "{""n"":2}" "{""n"":3}""#);
        assert_eq!(rows(&server, round, &outputs("generated", "message_id")).split(' ').count(), 3);
    }
    await_rows(&server, "", "SELECT id FROM _executor.held WHERE id > 0", "");
    assert!(server.terminate().success());
    verify(&server).unwrap();
}

#[test]
fn mqtt_clients_get_the_stored_retained_messages_attributes_and_offsets() {
    FIXTURES.into_iter().for_each(connect_mqtt_clients);
}

fn connect_mqtt_clients(fixture: &str) {
    let server = start(fixture);
    for round in ROUNDS {
        let mut root = Client::connect(&server, Version::V5, &Login::root());
        assert_eq!(root.subscribe(&format!("state/{round}/+"), 1), 1);
        let retained = root.receive();
        assert_eq!(retained.topic, format!("state/{round}/kept"));
        assert_eq!((retained.text(), retained.retain), ("open", true));
        let properties: [Property; 4] = [
            ContentType::new("text/plain").unwrap().into(),
            ResponseTopic::new("replies").unwrap().into(),
            CorrelationData::new(b"42").unwrap().into(),
            UserProperty::new("unit", "V").unwrap().into(),
        ];
        assert!(properties.iter().all(|property| retained.properties.contains(property)), "{retained:?}");
        // The cleared message does not follow.
        root.ping();

        assert_eq!(root.subscribe(&format!("$share/pagers/counter_{round}"), 1), 1);
        assert_eq!(receive_json(&mut root), json!({"v": 2}));

        let mut device = Client::connect(&server, Version::V5, &Login::token(&format!("token_{round}")));
        let telemetry = r#"{"ts": 1700000000001, "values": {"rpm": 1500}}"#;
        assert_eq!(device.publish("v1/devices/me/telemetry", telemetry), Some(0));
        assert_eq!(rows(&server, round, "SELECT COUNT(rpm) FROM plant_@.device_@"), "2");
        assert_eq!(device.subscribe("v1/devices/me/attributes/response/+", 0), 0);
        device.send_publish(&Publish { qos: 0, ..Publish::new("v1/devices/me/attributes/request/1", "{}") });
        assert_eq!(
            receive_json(&mut device),
            json!({"client": {"firmware": "v2"}, "shared": {"mode": "eco"}})
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_backlogs_and_dead_letters_are_delivered() {
    for fixture in FIXTURES {
        deliver_backlog(fixture).await;
    }
}

async fn deliver_backlog(fixture: &str) {
    let server = start(fixture);
    // These widen the stored tables and reload their topic, while the backlog waits.
    let large = json!({"n": "3".repeat(200_000)});
    let properties: Vec<Property> = vec![UserProperty::new("k", "v".repeat(65_535)).unwrap().into()];
    let mut root = Client::connect(&server, Version::V5, &Login::root());
    for round in ROUNDS {
        let message = Publish::new(&format!("doors/{round}/1"), large.to_string());
        assert_eq!(
            root.publish_with(&Publish { retain: true, properties: properties.clone(), ..message }),
            Some(0)
        );
    }
    for round in ROUNDS {
        assert_eq!(
            rows(
                &server,
                round,
                "SELECT COUNT(*) FROM _mqtt.retained WHERE `payload` = 'open' AND `topic` = 'state/@/kept'"
            ),
            "1"
        );
        let receiver = Receiver::start();
        server.sql(&format!(
            "ALTER INTEGRATION doors_{round} SET ('restEndpointUrl' = '{}'); ENABLE INTEGRATION doors_{round}",
            receiver.url()
        ));
        wait_for("the backlog arrives", || async { receiver.requests().len() >= 2 }).await;
        assert!(receiver.requests().remove(1).body == large);
        // The first message is a dead letter.
        let request = receiver.requests().remove(0);
        assert_eq!(request.body, json!({"n": 2}));
        assert_eq!(request.headers["authorization"], format!("Bearer secret_{round}"));

        server.sql(&format!("RETRY DEAD LETTERS FROM doors_{round}"));
        await_rows(&server, round, "SHOW DEAD LETTERS FROM doors_@", "");
        assert_eq!(receiver.requests().remove(2).body, json!({"n": 1}));

        // The chain fails again, for the same message.
        let letters = "SELECT `topic`, message FROM _executor.dead_letters WHERE `error` LIKE '%plant_@%'";
        let expected = rows(&server, round, letters).replacen("pumps_", "_queue_plant_", 1);
        server.sql(&format!("RETRY DEAD LETTERS FROM QUEUE plant_{round}"));
        await_rows(&server, round, letters, &expected);
    }
}

#[test]
fn a_stored_dead_letter_of_a_source_goes_through_its_new_mapping() {
    let server = start("format-10");
    for round in ROUNDS {
        server.sql(&format!(
            "ALTER SOURCE tanks_{round} INTO plant_{round}.tanks TABLE 'tank_${{topic[2]}}'
               COLUMNS (ts = '$[0]', `level` = '$[1]') FORMAT CSV WITH ('timeUnit' = 's');
             RETRY DEAD LETTERS FROM tanks_{round}"
        ));
        await_rows(
            &server,
            round,
            "SELECT tbname, `level` FROM plant_@.tanks ORDER BY ts",
            "tank_1,0.5 tank_2,0.75",
        );
        await_rows(&server, round, "SHOW DEAD LETTERS FROM tanks_@", "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn schemaless_writes_find_the_stored_child_tables() {
    for fixture in FIXTURES {
        write_lines(fixture).await;
    }
}

async fn write_lines(fixture: &str) {
    let server = start(fixture);
    for round in ROUNDS {
        let (host, database) = (server.address().to_owned(), format!("plant_{round}"));
        let mut options = ConnectionSettings::new(host);
        options.database = database;
        let connection = Connection::open(options).await.unwrap();
        let line = "weather,town=Oslo,floor=2 degrees=2.5 1700000000001";
        connection.write_lines(line, TimeUnit::Millisecond).await.unwrap();
        assert_eq!(
            rows(&server, round, "SELECT COUNT(DISTINCT tbname), COUNT(*) FROM plant_@.weather"),
            "1,2"
        );
    }
}
