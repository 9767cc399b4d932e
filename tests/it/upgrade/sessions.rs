//! Persistent MQTT sessions and large messages in the directories of each release.

use mqtt_protocol_core::mqtt::packet::{Property, SubscriptionIdentifier, UserProperty};

use super::fixture::{Fixture, ROUNDS, WITHOUT_EXECUTOR, verify};
use crate::mqtt::{Client, LISTEN, Login, Publish, Version, persistent};
use crate::support::Server;

fn start(fixture: &str) -> Server {
    let mut server = Fixture::named(fixture).unpack();
    server.reconfigure(&[WITHOUT_EXECUTOR.as_slice(), &LISTEN].concat(), None);
    server.start_again();
    server
}

fn connect(server: &Server, login: &Login) -> Client {
    Client::connect(server, Version::V5, login)
}

/// The first release has no `_mqtt`, and the second has one with narrow columns and without sessions.
#[test]
fn directories_of_both_releases_take_sessions_and_large_messages() {
    let (login, payload) = (persistent(Login::root(), "valve"), vec![7; 500_000]);
    for fixture in ["format-1", "format-9-services"] {
        let mut server = start(fixture);
        let mut subscriber = connect(&server, &login);
        assert_eq!(subscriber.subscribe("commands/#", 1), 1);
        subscriber.disconnect();
        let large = Publish { retain: true, ..Publish::new("commands/firmware", &payload) };
        assert_eq!(connect(&server, &Login::root()).publish_with(&large), Some(0));
        server.kill();
        verify(&server).unwrap();
        server.start_again();

        let mut subscriber = connect(&server, &login);
        assert!(subscriber.is_session_present, "{fixture}");
        assert!(subscriber.receive().payload == payload, "{fixture}");
        assert_eq!(subscriber.subscribe("commands/firmware", 1), 1);
        let retained = subscriber.receive();
        assert!(retained.retain && retained.payload == payload, "{fixture}");
        let stored =
            server.sql("SELECT LENGTH(`payload`) FROM _mqtt.messages WHERE `topic` = 'commands/firmware'");
        assert_eq!(stored.lines().last(), Some("500000"), "{fixture}");
    }
}

#[test]
fn sessions_gateways_and_large_messages_of_format_10_continue() {
    let server = start("format-10");
    let id: Property = SubscriptionIdentifier::new(7).unwrap().into();
    for round in ROUNDS {
        let mut valve = connect(&server, &persistent(Login::root(), &format!("valve_{round}")));
        assert!(valve.is_session_present);
        let (open, close) = (valve.receive(), valve.receive());
        assert_eq!([(open.text(), open.qos), (close.text(), close.qos)], [("open", 1), ("close", 2)]);
        assert!(open.properties.contains(&UserProperty::new("unit", "V").unwrap().into()), "{open:?}");

        let mut root = connect(&server, &Login::root());
        assert_eq!(root.publish(&format!("commands/{round}/3"), "new"), Some(0));
        let new = valve.receive();
        assert!(new.text() == "new" && new.properties.contains(&id), "{new:?}");
        assert_eq!(root.subscribe(&format!("large/{round}"), 1), 1);
        assert_eq!(root.receive().payload.len(), 100_000);

        let telemetry = format!(r#"{{"fan_{round}": [{{"ts": 1700000000001, "values": {{"rpm": 950}}}}]}}"#);
        let mut gateway = connect(&server, &Login::token(&format!("hall_{round}")));
        assert_eq!(gateway.publish("v1/gateway/telemetry", telemetry), Some(0));
        let stored = server.sql(&format!("SELECT COUNT(rpm) FROM plant_{round}.fan_{round}"));
        assert_eq!(stored.lines().last(), Some("2"));
    }
}

#[test]
fn sessions_of_format_11_get_their_shared_payload() {
    let server = start("format-11");
    let payloads = || server.sql("SELECT COUNT(*) FROM _mqtt.payloads WHERE LENGTH(`body`) > 100000");
    assert_ne!(payloads().lines().last(), Some("0"));
    for round in ROUNDS {
        for number in 1..=3 {
            let mut meter = connect(&server, &persistent(Login::root(), &format!("meter{number}_{round}")));
            assert!(meter.is_session_present);
            assert!(meter.receive().text() == "0".repeat(99_999) + "8", "{round} {number}");
        }
    }
}
