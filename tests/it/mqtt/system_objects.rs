//! `_mqtt`, `_mqtt_messages` and `_executor` when a user creates them first, changes them or drops them.

use super::Version::V5;
use super::limits::wait_until;
use super::telemetry::rows;
use super::{Client, Login, Publish, start, stored_messages};
use crate::integrations::receiver::{Answer, Receiver};
use crate::support::Server;

const FAILED: u8 = 0x83;
const QUERY: &str =
    "SELECT ts, `payload`, `qos`, `retain`, client_id, `node`, `props`, `topic` FROM _mqtt.messages";

fn as_ann(server: &Server, statements: &str) {
    let output = server.run("sql", &["-u", "ann", "-pSecret-1", "-s", statements]);
    assert!(output.status.success(), "{statements}: {output:?}");
}

fn root(server: &Server) -> Client {
    Client::connect(server, V5, &Login::root())
}

fn create_hook(receiver: &Receiver, keys: &str) -> String {
    format!(
        "CREATE INTEGRATION hook TYPE HTTP FROM MQTT ('t') WITH ('restEndpointUrl' = '{}', \
         'payloadContentType' = 'TEXT'{keys})",
        receiver.url()
    )
}

/// Asserts that publishes and MQTT sources fail, and that the log and the statement give the problem and the remedy.
fn assert_refused(server: &Server, receiver: &Receiver, problem: &str, remedy: &str) {
    let mut client = Client::connect(server, V5, &Login::root().with_id(&problem.replace(' ', "-")));
    assert_eq!(client.publish("t", "secret"), Some(FAILED), "{problem}");
    assert!(!client.reason.contains(problem), "{}", client.reason);
    let explains = |text: &str| text.contains(problem) && text.contains(remedy);
    wait_until(problem, || server.log().lines().any(explains));
    let error = server.sql_error(&create_hook(receiver, ""));
    assert!(explains(&error), "{error}");
}

#[test]
fn mqtt_refuses_objects_that_are_not_the_servers() {
    let (server, receiver) = (start(), Receiver::start());
    let refused = |problem: &str, remedy: &str| assert_refused(&server, &receiver, problem, remedy);

    server.sql("CREATE USER ann PASS 'Secret-1'; GRANT ALL ON *.* TO ann; CREATE DATABASE _mqtt VGROUPS 1");
    refused("its precision is not", "DROP DATABASE _mqtt");
    assert_eq!(rows(&server, "SHOW _mqtt.STABLES"), [""; 0]);
    // An exact copy, with a forged retained message.
    as_ann(
        &server,
        "CREATE STABLE _mqtt.retained (ts TIMESTAMP, `payload` VARBINARY(60000), `qos` TINYINT, \
         client_id VARCHAR(1024), `props` VARCHAR(4096), received TIMESTAMP, expires TIMESTAMP) \
         TAGS (`topic` VARCHAR(16382)); \
         INSERT INTO _mqtt.r USING _mqtt.retained TAGS ('t') VALUES (NOW, 'forged', 0, 'c', NULL, NOW, NOW + 1d)",
    );
    let mut client = root(&server);
    assert_eq!(client.subscribe("#", 0), FAILED);
    server.sql(
        "CREATE DATABASE d VGROUPS 1; CREATE MQTT MAPPING m FOR 'm' INTO d.s TABLE 't' COLUMNS (v = '$[v]')",
    );
    let mapped = Publish::new("m", r#"{"v":1}"#);
    assert_eq!(client.publish_with(&Publish { retain: true, ..mapped.clone() }), Some(FAILED));
    assert_eq!(client.publish_with(&mapped), Some(0), "it does not need `_mqtt`");
    assert_eq!(rows(&server, "SELECT COUNT(*) FROM _mqtt.retained"), ["1"]);

    server.sql("DROP DATABASE _mqtt");
    as_ann(&server, "CREATE TOPIC _mqtt_messages AS DATABASE d");
    refused("topic _mqtt_messages, but its owner ann", "DROP TOPIC _mqtt_messages");
    server.sql("DROP TOPIC _mqtt_messages");
    assert_eq!(client.publish("t", "m"), Some(0));

    // Only the owner is wrong.
    server.sql("DROP TOPIC _mqtt_messages");
    as_ann(&server, &format!("CREATE TOPIC _mqtt_messages AS {QUERY}"));
    refused("its owner ann is not a super user", "DROP TOPIC _mqtt_messages");
    server.sql("DROP TOPIC _mqtt_messages");
    assert_eq!(client.publish("t", "m"), Some(0));

    server.sql(&format!("RELOAD TOPIC _mqtt_messages AS {QUERY} WHERE `qos` = 2"));
    refused("it has another query", &format!("RELOAD TOPIC _mqtt_messages AS {QUERY}"));
    server.sql(&format!("RELOAD TOPIC _mqtt_messages AS {QUERY};"));
    assert_eq!(client.publish("t", "m"), Some(0));
    assert_eq!(stored_messages(&server), 3);

    server.sql("ALTER STABLE _mqtt.messages DROP COLUMN `props`");
    refused("_mqtt.messages, but it has another schema", "DROP STABLE _mqtt.messages");
    server.sql("DROP STABLE _mqtt.messages");
    assert_eq!(client.publish("t", "m"), Some(0));
}

#[test]
fn dead_letters_wait_until_the_event_database_is_the_servers() {
    let (server, receiver) = (start(), Receiver::start());
    server.sql("CREATE DATABASE _executor VGROUPS 1");
    receiver.answer(|_| Answer::Status(500));
    server.sql(&create_hook(&receiver, ""));
    assert_eq!(root(&server).publish("t", "secret"), Some(0));
    wait_until("the sink has refused it", || !receiver.requests().is_empty());
    for show in ["SHOW DEAD LETTERS FROM hook", "SHOW INTEGRATION hook EVENTS"] {
        let error = server.sql_error(show);
        assert!(error.contains("precision") && error.contains("DROP DATABASE _executor"), "{error}");
    }
    // Only an uncommitted message comes again after a restart.
    server.sql("DISABLE INTEGRATION hook; ENABLE INTEGRATION hook");
    wait_until("it is sent again", || receiver.requests().len() > 1);
    assert_eq!(rows(&server, "SHOW _executor.STABLES"), [""; 0]);

    server.sql("DROP DATABASE _executor");
    // A dead letter holds the payload in Base64.
    wait_until("the dead letter is stored", || {
        server.sql("SHOW DEAD LETTERS FROM hook").contains("c2VjcmV0")
    });
    server.sql("ALTER STABLE _executor.dead_letters DROP COLUMN attempts");
    let error = server.sql_error("SHOW DEAD LETTERS FROM hook");
    assert!(error.contains("DROP STABLE _executor.dead_letters"), "{error}");
}

#[test]
fn an_integration_resumes_after_its_messages_are_dropped_and_reports_the_loss() {
    let (server, receiver) = (start(), Receiver::start());
    server.sql(&create_hook(&receiver, ""));
    let mut client = root(&server);
    let mut publish = |payload: &str| assert_eq!(client.publish("t", payload), Some(0), "{payload}");
    let delivered = |payload: &str| {
        wait_until(payload, || receiver.requests().iter().any(|request| request.body["payload"] == payload));
    };
    let losses = || server.sql("SHOW INTEGRATION hook EVENTS TYPE ERROR").matches("0x710b").count();

    // The integration protects its topic, and the topic protects the database.
    server.sql("DISABLE INTEGRATION hook");
    publish("backlog");
    assert!(server.sql_error("DROP DATABASE _mqtt").contains("_mqtt_messages"));
    assert!(server.sql_error("DROP TOPIC FORCE _mqtt_messages").contains("hook"));
    server.sql("ENABLE INTEGRATION hook");
    delivered("backlog");
    assert_eq!(losses(), 0);

    server.sql("DROP STABLE _mqtt.messages");
    let after_drop = Vec::from_iter((0..20).map(|n| format!("running {n}")));
    after_drop.iter().for_each(|payload| publish(payload));
    after_drop.iter().for_each(|payload| delivered(payload));
    assert_eq!(losses(), 1);

    server.sql("DISABLE INTEGRATION hook");
    publish("dropped with its table");
    server.sql("DROP STABLE _mqtt.messages");
    publish("while disabled");
    server.sql("ENABLE INTEGRATION hook");
    delivered("while disabled");
    assert_eq!(losses(), 2);
}

#[test]
fn dropping_a_topics_table_is_reported_to_the_integrations_that_read_it() {
    let (server, receiver) = (start(), Receiver::start());
    server.sql(&create_hook(&receiver, ""));
    server.sql(&format!(
        "CREATE INTEGRATION whole TYPE HTTP FROM TOPIC _mqtt_messages DISABLED WITH ('restEndpointUrl' = '{}'); \
         DISABLE INTEGRATION hook",
        receiver.url()
    ));
    let mut client = root(&server);
    for topic in ["t", "other"] {
        assert_eq!(client.publish_with(&Publish { retain: true, ..Publish::new(topic, "m") }), Some(0));
    }
    for (stable, topic, expected) in
        [("retained", "t", [0, 0]), ("messages", "other", [0, 1]), ("messages", "t", [1, 2])]
    {
        let table = rows(&server, &format!("SELECT tbname FROM _mqtt.{stable} WHERE `topic` = '{topic}'"));
        server.sql(&format!("DROP TABLE _mqtt.{}", table[0]));
        let losses = ["hook", "whole"].map(|name| {
            server.sql(&format!("SHOW INTEGRATION {name} EVENTS TYPE ERROR")).matches("0x710b").count()
        });
        assert_eq!(losses, expected, "{stable} {topic}");
    }
}
