//! Retained messages and wills.

use std::time::Duration;

use mqtt_protocol_core::mqtt::packet::{
    MessageExpiryInterval, SessionExpiryInterval, UserProperty, WillDelayInterval,
};

use super::sessions::persistent;
use super::{
    Client, LISTEN, Login, Publish, Received, Reply, Version, port, start, start_with, stored_messages,
};
use crate::support::Server;
use crate::support::mosquitto::mosquitto_sub;

const RETAIN_AS_PUBLISHED: u8 = 0x08;
const RETAINED_IF_NEW: u8 = 0x10;
const NO_RETAINED: u8 = 0x20;

fn retained(topic: &str, payload: &str) -> Publish {
    Publish { retain: true, ..Publish::new(topic, payload) }
}

fn root(server: &Server) -> Client {
    Client::connect(server, Version::V5, &Login::root())
}

/// A server that was killed after it had retained `new` for the topic `a/b`.
fn restarted_with_a_retained_message() -> Server {
    let mut server = start();
    let mut publisher = root(&server);
    for payload in ["old", "new"] {
        assert_eq!(publisher.publish_with(&retained("a/b", payload)), Some(0));
    }
    assert_eq!(publisher.publish("a/b", "not retained"), Some(0));
    server.kill();
    server.start_again();
    server
}

/// M6
#[test]
#[ignore = "real clients: needs Mosquitto; run tests/clients/run"]
fn mosquitto_sub_gets_a_retained_message_after_a_restart() {
    let server = restarted_with_a_retained_message();
    let args =
        ["-u", "root", "-P", "taosdata", "-t", "a/+", "-q", "1", "-C", "1", "-W", "60", "-F", "%t %q %r %p"];
    let output = mosquitto_sub(port(&server)).args(args).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "a/b 1 1 new\n", "{output:?}");
}

/// M6
#[test]
fn a_retained_message_survives_a_restart_until_it_is_cleared() {
    let server = restarted_with_a_retained_message();
    let (mut publisher, mut plain, mut as_published) = (root(&server), root(&server), root(&server));
    plain.subscribe("a/b", RETAINED_IF_NEW);
    let kept = plain.receive();
    assert_eq!((kept.text(), kept.retain), ("new", true));
    plain.subscribe("a/b", RETAINED_IF_NEW);
    as_published.subscribe("a/b", NO_RETAINED | RETAIN_AS_PUBLISHED);
    assert_eq!(publisher.publish_with(&retained("a/b", "")), Some(0));
    let cleared = [plain.receive(), as_published.receive()];
    assert_eq!(cleared.map(|message| (message.payload, message.retain)), [(vec![], false), (vec![], true)]);
    publisher.subscribe("#", 1);
    publisher.ping();
}

#[test]
fn the_largest_packet_is_delivered_stored_and_retained() {
    let mut server = start_with("max_packet_bytes = 16777216");
    let properties = vec![UserProperty::new("k", "v".repeat(65_535)).unwrap().into(); 2];
    let mut message = Publish { properties, ..retained(&"t".repeat(65_535), "") };
    let mut client = root(&server);
    // The length of the packet takes one more byte.
    let payload_bytes = (16 << 20) - client.publish_packet(&message, 1).len() - 1;
    message.payload = b"0123456".repeat(payload_bytes / 7 + 1).split_at(payload_bytes).0.to_vec();
    let assert_arrives = |client: &mut Client| {
        let Received { topic, payload, properties, .. } = client.receive();
        assert!(topic == message.topic && payload == message.payload && properties == message.properties);
    };
    let mut subscriber = root(&server);
    subscriber.subscribe("#", 1);
    assert_eq!(client.publish_with(&message), Some(0));
    assert_arrives(&mut subscriber);

    server.kill();
    server.start_again();
    let mut subscriber = root(&server);
    subscriber.subscribe("+", 1);
    assert_arrives(&mut subscriber);
    let lengths = server.sql("FLUSH DATABASE _mqtt; SELECT LENGTH(`payload`) FROM _mqtt.messages");
    assert_eq!(lengths.lines().last(), Some(payload_bytes.to_string().as_str()));
}

#[test]
fn a_retained_message_expires() {
    let server = Server::start_with(&[LISTEN[0], LISTEN[1], "--held-clock"]);
    let mut client = root(&server);
    let properties = vec![MessageExpiryInterval::new(1_000).unwrap().into()];
    assert_eq!(client.publish_with(&Publish { properties, ..retained("a", "m") }), Some(0));
    server.advance(Duration::from_secs(400));
    client.subscribe("a", 0);
    let properties = client.receive().properties;
    assert!((500..=600).any(|left| properties == [MessageExpiryInterval::new(left).unwrap().into()]));
    server.advance(Duration::from_mins(10));
    client.subscribe("a", 0);
    client.ping();
}

#[test]
fn subscribing_during_updates_misses_none() {
    const LAST: u32 = 300;
    let server = start();
    let mut publisher = root(&server);
    publisher.publish_with(&retained("a", "0"));
    let mut pace = root(&server);
    pace.subscribe("a", NO_RETAINED);
    let mut subscribers = [(); 10].map(|()| root(&server));
    std::thread::scope(|scope| {
        scope.spawn(|| (1..=LAST).for_each(|n| _ = publisher.publish_with(&retained("a", &n.to_string()))));
        for subscriber in &mut subscribers {
            (0..10).for_each(|_| _ = pace.receive());
            subscriber.subscribe("a", 0);
        }
    });
    for subscriber in &mut subscribers {
        let first = subscriber.receive();
        assert!(first.retain);
        let mut newest: u32 = first.text().parse().unwrap();
        while newest < LAST {
            let next = subscriber.receive().text().parse().unwrap();
            assert!(next <= newest + 1, "{next} after {newest}");
            newest = newest.max(next);
        }
    }
}

fn with_will(id: &str, will: Publish) -> Login {
    Login { will: Some(will), ..Login::root().with_id(id) }
}

/// M6
#[test]
fn a_will_is_stored_and_delivered_unless_the_client_disconnects() {
    let server = start();
    let mut watcher = root(&server);
    watcher.subscribe("state", 1);
    for version in [Version::V311, Version::V5] {
        let connect =
            |will: &str| Client::connect(&server, version, &with_will("c", retained("state", will)));
        connect("discarded").disconnect();
        drop(connect("cut"));
        assert_eq!(watcher.receive().text(), "cut");

        // The will of a replaced connection precedes the messages of its successor.
        let _old = connect("offline");
        let mut new = connect("discarded");
        new.publish_with(&retained("state", "online"));
        assert_eq!([(); 2].map(|()| watcher.receive().payload), [b"offline".as_slice(), b"online"]);
        new.disconnect();
    }
    assert_eq!(stored_messages(&server), 6);

    let mut asking = Client::connect(&server, Version::V5, &with_will("c", Publish::new("state", "asked")));
    asking.send(&[0xE0, 1, 0x04]);
    assert_eq!(watcher.receive().text(), "asked");
}

#[test]
fn a_delayed_will_is_due_when_its_delay_or_its_session_ends_unless_the_session_is_resumed() {
    let mut server = start();
    let mut watcher = root(&server);
    watcher.subscribe("state/+", 1);
    let leave = |id: &str, delay_sec, expiry_sec| {
        let properties = vec![WillDelayInterval::new(delay_sec).unwrap().into()];
        let will = Publish { properties, ..retained(&format!("state/{id}"), "gone") };
        let properties = vec![SessionExpiryInterval::new(expiry_sec).unwrap().into()];
        let mut client = Client::connect(&server, Version::V5, &Login { properties, ..with_will(id, will) });
        client.send(&[0xE0, 1, 0x04]);
        assert_eq!(client.next(), Reply::Closed);
    };
    for id in ["back", "late", "clean", "dropped"] {
        leave(id, 3_600, 3_600);
    }
    Client::connect(&server, Version::V5, &persistent(Login::root(), "back")).disconnect();
    leave("no_session", 3_600, 0);
    assert_eq!(watcher.receive().topic, "state/no_session");
    Client::connect(&server, Version::V5, &Login::root().with_id("clean")).disconnect();
    assert_eq!(watcher.receive().topic, "state/clean");
    leave("delay", 1, 3_600);
    leave("expiry", 3_600, 1);
    server.sql("DROP MQTT SESSION 'dropped'");
    let mut due = [(); 3].map(|()| watcher.receive().topic);
    due.sort();
    assert_eq!(due, ["state/delay", "state/dropped", "state/expiry"]);

    // A stop publishes the wills that wait.
    assert!(server.terminate().success());
    server.start_again();
    let mut client = root(&server);
    client.subscribe("state/back", 0);
    client.subscribe("state/late", 0);
    assert_eq!(client.receive().topic, "state/late");
}
