//! Connections, acknowledgements and live subscribers, in all protocol versions.

use mqtt_protocol_core::mqtt::packet::{
    ContentType, CorrelationData, MaximumPacketSize, Property, ReceiveMaximum, ResponseTopic,
    ServerKeepAlive, SubscriptionIdentifier, TopicAlias, UserProperty,
};

use super::{
    Client, Login, Publish, Reply, Version, metric, mosquitto_pub, start, start_with, stored_messages,
};

const VERSIONS: [Version; 2] = [Version::V311, Version::V5];
const ALL_VERSIONS: [Version; 3] = [Version::V31, Version::V311, Version::V5];
const NO_LOCAL: u8 = 4;

/// Reads until the server closes the connection. Only MQTT 5 is told `code`.
fn assert_closed(client: &mut Client, version: Version, code: u8) {
    if version == Version::V5 {
        assert_eq!(client.next(), Reply::Disconnect(code));
        assert_ne!(client.reason, "");
    }
    assert_eq!(client.next(), Reply::Closed);
}

/// M1, M2
#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn messages_from_mosquitto_pub_survive_a_kill() {
    let mut server = start();
    for version in ["31", "311", "5"] {
        for qos in ["1", "2"] {
            let args = ["-V", version, "-q", qos, "-u", "root", "-P", "taosdata", "-t", "a/b", "-m", "m"];
            let output = mosquitto_pub(&server, &args);
            assert!(output.status.success(), "{output:?}");
        }
    }
    server.kill();
    server.start_again();
    assert_eq!(stored_messages(&server), 6);
}

/// M1, M2
#[test]
fn acknowledged_messages_survive_a_kill() {
    let mut server = start();
    // Many packets in one write are acknowledged in order.
    let mut client = Client::connect(&server, Version::V311, &Login::root());
    let packet = |id| client.publish_packet(&Publish::new(&format!("t/{}", id % 7), "m"), id);
    client.send(&(1..=2_500).flat_map(packet).collect::<Vec<_>>());
    (1..=2_500).for_each(|id| assert_eq!(client.next(), Reply::Puback { id, code: 0 }));
    server.kill();
    server.start_again();
    assert_eq!(stored_messages(&server), 2_500);
}

#[test]
fn qos_2_stores_once_and_qos_0_survives_a_disconnect() {
    let server = start();
    for (round, version) in (1..).zip(VERSIONS) {
        let mut client = Client::connect(&server, version, &Login::root());
        let packet = client.publish_packet(&Publish { qos: 2, ..Publish::new("a", "m") }, 9);
        // The id names a new message after PUBREL.
        client.send(&[&packet, &packet, &vec![0x62, 2, 0, 9], &packet].map(Vec::as_slice).concat());
        let (pubrec, pubcomp) = (Reply::Pubrec { id: 9, code: 0 }, Reply::Pubcomp { id: 9, code: 0 });
        assert_eq!([(); 4].map(|()| client.next()), [pubrec.clone(), pubrec.clone(), pubcomp, pubrec]);
        client.send(&client.publish_packet(&Publish { qos: 0, ..Publish::new("a", "m") }, 0).repeat(2_000));
        client.disconnect();
        assert_eq!(stored_messages(&server), round * 2_002);
    }
}

/// M5
#[test]
fn subscribers_get_exactly_the_matching_messages() {
    let server = start();
    let topics = ["a", "a/b/c", "a//c", "a/东/c", "/b", "x/b", "ab", "a/b/c/d"];
    let table: [(&str, &[&str]); 6] = [
        ("a/+/c", &["a/b/c", "a//c", "a/东/c"]),
        ("a/#", &["a", "a/b/c", "a//c", "a/东/c", "a/b/c/d"]),
        ("#", &topics),
        ("+/b", &["/b", "x/b"]),
        ("a/东/c", &["a/东/c"]),
        ("$SYS/x", &[]),
    ];
    let mut subscribers = table.map(|(filter, _)| {
        let mut client = Client::connect(&server, VERSIONS[filter.len() % 2], &Login::root());
        assert_eq!(client.subscribe(filter, 2), 2);
        client.subscribe("end", 0);
        client
    });
    let mut publisher = Client::connect(&server, Version::V5, &Login::root());
    topics.iter().chain(&["end"]).for_each(|topic| assert_eq!(publisher.publish(topic, "m"), Some(0)));
    for (subscriber, (filter, expected)) in subscribers.iter_mut().zip(table) {
        let received =
            std::iter::repeat_with(|| subscriber.receive().topic).take_while(|topic| topic != "end");
        assert_eq!(received.collect::<Vec<_>>(), expected, "{filter}");
    }

    // Overlapping subscriptions gave one copy of "end", and an unsubscribed filter gives none.
    let all = &mut subscribers[2];
    all.unsubscribe("#");
    publisher.publish("a", "m");
    publisher.publish("end", "last");
    let last = all.receive();
    assert_eq!((last.text(), last.id), ("last", None));
}

#[test]
fn mqtt_5_properties_aliases_and_client_limits() {
    let server = start();
    let properties =
        vec![ReceiveMaximum::new(1).unwrap().into(), MaximumPacketSize::new(200).unwrap().into()];
    let mut subscriber = Client::connect(&server, Version::V5, &Login { properties, ..Login::root() });
    assert!(subscriber.granted.contains(&ServerKeepAlive::new(600).unwrap().into()));
    assert!(subscriber.granted.iter().any(|p| matches!(p, Property::AssignedClientIdentifier(_))));
    subscriber.subscribe("a", 1 | NO_LOCAL);
    assert_eq!(subscriber.publish("a", "own"), Some(0));

    let forwarded: Vec<Property> = vec![
        ContentType::new("text/plain").unwrap().into(),
        ResponseTopic::new("reply").unwrap().into(),
        CorrelationData::new(&[0, 255]).unwrap().into(),
        UserProperty::new("k", "1").unwrap().into(),
        UserProperty::new("k", "2").unwrap().into(),
    ];
    let alias = |alias| vec![Property::from(TopicAlias::new(alias).unwrap())];
    let mut publisher = Client::connect(&server, Version::V5, &Login::root());
    let properties = [forwarded.clone(), alias(10)].concat();
    assert_eq!(publisher.publish_with(&Publish { properties, ..Publish::new("a", "first") }), Some(0));
    assert_eq!(publisher.publish("a", [b'x'; 200]), Some(0));
    assert_eq!(
        publisher.publish_with(&Publish { properties: alias(10), ..Publish::new("", "second") }),
        Some(0)
    );

    let first = subscriber.receive_unacknowledged();
    assert_eq!((first.text(), &first.properties), ("first", &forwarded));
    subscriber.ping();
    subscriber.acknowledge(&first);
    let second = subscriber.receive();
    assert_eq!((second.topic.as_str(), second.text()), ("a", "second"));
    assert_eq!(metric(&server, r#"mqtt_dropped_total{reason="too_large"}"#), 1.0);

    publisher.send_publish(&Publish { properties: alias(11), ..Publish::new("a", "") });
    assert_closed(&mut publisher, Version::V5, 0x94);
}

#[test]
fn each_version_gets_qos_2_and_a_bridge_gets_none_of_its_own_messages() {
    let server = start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE MQTT DEVICE 'd1' TOKEN 'token-of-d1' INTO d.s");
    server.sql("GRANT MQTT PUBLISH 'a/#' TO DEVICE 'd1'; GRANT MQTT SUBSCRIBE 'a/#' TO DEVICE 'd1'");
    let mut other = Client::connect(&server, Version::V5, &Login::root());
    other.subscribe("$SYS/#", 1);
    for (round, version) in (1..).zip(ALL_VERSIONS) {
        let state = Publish { retain: true, ..Publish::new("$SYS/broker/connection/edge/state", "1") };
        let login = Login { is_bridge: true, will: Some(state.clone()), ..Login::token("token-of-d1") };
        let mut bridge = Client::connect(&server, version, &login.with_id("edge"));
        assert_eq!(bridge.publish_with(&state), Some(0));
        let topic = format!("a/{round}");
        assert_eq!(bridge.subscribe(&topic, 2), 2);
        assert_eq!(bridge.publish(&topic, "own"), Some(0));

        let id = other.send_publish(&Publish { qos: 2, retain: true, ..Publish::new(&topic, "foreign") });
        assert_eq!(other.next(), Reply::Pubrec { id, code: 0 });
        let received = bridge.receive();
        assert_eq!((received.text(), received.qos, received.retain), ("foreign", 2, true));
        bridge.ping();
    }
    // Each new connection has waited for the will of the one before.
    assert!(metric(&server, "mqtt_ignored_messages_total") >= 5.0);
    other.subscribe("$SYS/broker/#", 1);
    other.ping();
    assert_eq!(stored_messages(&server), 6);
}

#[test]
fn a_message_has_the_identifiers_of_all_matching_subscriptions() {
    let server = start();
    let ids = |ids: &[u32]| {
        Vec::from_iter(ids.iter().map(|&id| Property::from(SubscriptionIdentifier::new(id).unwrap())))
    };
    let [mut publisher, mut subscriber] =
        [(); 2].map(|()| Client::connect(&server, Version::V5, &Login::root()));
    subscriber.subscribe_with("a/#", 0, ids(&[268_435_455]));
    subscriber.subscribe_with("a/+", 1, ids(&[2]));
    subscriber.subscribe("#", 0);
    publisher.publish_with(&Publish { retain: true, ..Publish::new("a/b", "m") });
    let received = subscriber.receive();
    assert_eq!((received.qos, received.properties), (1, ids(&[2, 268_435_455])));

    // A new subscription replaces the identifier, and its retained messages have only that one.
    subscriber.subscribe_with("a/+", 1, ids(&[3]));
    assert_eq!(subscriber.receive().properties, ids(&[3]));
    publisher.publish("a/c", "m");
    assert_eq!(subscriber.receive().properties, ids(&[3, 268_435_455]));
}

#[test]
fn an_oversized_message_is_acknowledged_logged_and_dropped() {
    let server = start();
    let mut subscriber = Client::connect(&server, Version::V5, &Login::root());
    subscriber.subscribe("a", 1);
    for version in ALL_VERSIONS {
        let mut client = Client::connect(&server, version, &Login::root().with_id("large"));
        let code = if version == Version::V5 { 0x97 } else { 0 };
        assert_eq!(client.publish("a", vec![b'x'; 3 << 20]), Some(code));
        assert_eq!(client.reason.contains("max_packet_bytes=1048576"), version == Version::V5);
        assert_eq!(client.publish("a", "next"), Some(0));
        assert_eq!(subscriber.receive().text(), "next");
    }
    assert_eq!(metric(&server, r#"mqtt_refused_messages_total{reason="limit"}"#), 3.0);
    server.await_log("max_packet_bytes=1048576");
    let rejected = server.sql("SHOW REJECTED VALUES WHERE topic = 'a' AND client = 'large'");
    assert_eq!(rejected.matches("bytes=31457").count(), 3, "{rejected}");
    assert_eq!(stored_messages(&server), 3);
}

/// M4
#[test]
fn bad_input_gets_its_code_and_affects_nobody_else() {
    let server = start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE MQTT DEVICE 'd1' TOKEN 'token-of-d1' INTO d.s");
    let device = Login::token("token-of-d1");
    let mut bystander = Client::connect(&server, Version::V5, &Login::root());
    bystander.subscribe("#", 1);
    let telemetry = "v1/devices/me/telemetry";
    for version in VERSIONS {
        let by_version = |v3, v5| if version == Version::V5 { v5 } else { v3 };
        let refusal = |login: &Login| Client::try_connect(server.mqtt_address(), version, login).err();
        assert_eq!(refusal(&Login::token("wrong-token")), by_version(Some(0x04), Some(0x86)));
        assert_eq!(refusal(&Login::default()), by_version(Some(0x05), Some(0x87)));
        assert_eq!(refusal(&device.clone().with_id("a\0b")), by_version(Some(0x02), Some(0x85)));
        let foreign_will = Login { will: Some(Publish::new("foreign", "")), ..device.clone() };
        assert_eq!(refusal(&foreign_will), by_version(Some(0x05), Some(0x87)));

        let connect = || Client::connect(&server, version, &device);
        let mut client = connect();
        assert_eq!(Some(client.subscribe("foreign", 1)), by_version(Some(0x80), Some(0x87)));
        assert_eq!(Some(client.subscribe("a/#/b", 1)), by_version(Some(0x80), Some(0x8F)));
        assert_eq!(client.publish("foreign", "m"), by_version(Some(0), Some(0x87)));
        assert_eq!(client.reason.contains("0x7140"), version == Version::V5);
        assert_eq!(
            client.publish_with(&Publish { retain: true, ..Publish::new(telemetry, r#"{"v":1}"#) }),
            Some(0)
        );
        // The start of a SUBSCRIBE of 4 MiB.
        client.send(&[0x82, 0x80, 0x80, 0x80, 2]);
        assert_closed(&mut client, version, 0x95);

        for (topic, payload, code) in
            [("a/+", "{}", 0x90), ("$other/x", "{}", 0x90), (&"a/".repeat(128), "{}", 0x90)]
        {
            assert_eq!(connect().publish(topic, payload), by_version(None, Some(code)), "{topic} {payload}");
            let mut client = connect();
            client.send_publish(&Publish { qos: 0, ..Publish::new(topic, payload) });
            assert_closed(&mut client, version, code);
        }
    }
    let mut stranger = Client::open(server.mqtt_address(), Version::V311);
    stranger.send(b"GET / HTTP/1.1\r\n\r\n");
    assert_eq!(stranger.next(), Reply::Closed);

    // Neither the refused messages nor the device's telemetry were forwarded or retained.
    bystander.subscribe("+/devices/#", 1);
    bystander.ping();
    assert_eq!(metric(&server, r#"mqtt_refused_messages_total{reason="topic"}"#), 12.0);
    let log = server.await_log("device:d1");
    assert_eq!(log.matches("device:d1").count(), 1, "one line a minute for each client\n{log}");
    assert!(!log.contains("token-of-d1") && !log.contains("wrong-token"), "{log}");
}

#[test]
fn revoking_a_grant_or_dropping_a_device_closes_its_connections() {
    let server = start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE MQTT DEVICE 'd1' TOKEN 'token-of-d1' INTO d.s");
    let mut publisher = Client::connect(&server, Version::V5, &Login::root());
    let mut devices = VERSIONS.map(|version| Client::connect(&server, version, &Login::token("token-of-d1")));
    for version in VERSIONS {
        server.sql("GRANT MQTT SUBSCRIBE 'a/#' TO DEVICE 'd1'");
        let mut subscriber = Client::connect(&server, version, &Login::token("token-of-d1"));
        assert_eq!(subscriber.subscribe("a/b", 0), 0);
        publisher.publish("a/b", "before");
        assert_eq!(subscriber.receive().text(), "before");
        server.sql("REVOKE MQTT SUBSCRIBE 'a/#' FROM DEVICE 'd1'");
        publisher.publish("a/b", "after");
        assert_closed(&mut subscriber, version, 0x87);
    }
    server.sql("DROP MQTT DEVICE 'd1'");
    for (device, version) in devices.iter_mut().zip(VERSIONS) {
        device.send_publish(&Publish::new("v2/t", r#"{"v":1}"#));
        assert_closed(device, version, 0x87);
    }
}

#[test]
fn a_client_id_is_taken_over_only_by_its_owner() {
    let server = start_with("anonymous = true");
    for version in VERSIONS {
        let login = Login::root().with_id("same");
        let mut first = Client::connect(&server, version, &login);
        let mut other = Client::connect(&server, version, &Login::default().with_id("same"));
        first.ping();
        let mut second = Client::connect(&server, version, &login);
        assert_closed(&mut first, version, 0x8E);
        second.ping();
        other.ping();

        let mut silent = Client::connect(&server, version, &Login { keep_alive_sec: 1, ..Login::root() });
        assert_closed(&mut silent, version, 0x8D);
    }
}

#[test]
fn a_graceful_stop_acknowledges_all_that_it_has_stored() {
    let mut server = start();
    let mut client = Client::connect(&server, Version::V5, &Login::root());
    let packet = |id| client.publish_packet(&Publish::new(&format!("t/{}", id % 50), "m"), id);
    client.send(&(1..=5_000).flat_map(packet).collect::<Vec<_>>());
    assert_eq!(client.next(), Reply::Puback { id: 1, code: 0 });
    let reader = std::thread::spawn(move || {
        let mut acknowledged = 1;
        loop {
            match client.next() {
                Reply::Puback { code: 0, .. } => acknowledged += 1,
                last => return (acknowledged, last),
            }
        }
    });
    assert!(server.terminate().success());
    let (acknowledged, last) = reader.join().unwrap();
    assert_eq!(last, Reply::Disconnect(0x8B));
    server.start_again();
    assert_eq!(stored_messages(&server), acknowledged);
}
