//! Retained messages and wills.

use std::time::Duration;

use mqtt_protocol_core::mqtt::packet::{MessageExpiryInterval, WillDelayInterval};

use super::{Client, LISTEN, Login, Publish, Reply, Version, port, start, stored_messages};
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

/// M6
#[test]
fn a_retained_message_survives_a_restart_until_it_is_cleared() {
    let mut server = start();
    let mut publisher = root(&server);
    for payload in ["old", "new"] {
        assert_eq!(publisher.publish_with(&retained("a/b", payload)), Some(0));
    }
    assert_eq!(publisher.publish("a/b", "not retained"), Some(0));
    server.kill();
    server.start_again();
    let args =
        ["-u", "root", "-P", "taosdata", "-t", "a/+", "-q", "1", "-C", "1", "-W", "60", "-F", "%t %q %r %p"];
    let output = mosquitto_sub(port(&server)).args(args).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "a/b 1 1 new\n", "{output:?}");

    let (mut publisher, mut plain, mut as_published) = (root(&server), root(&server), root(&server));
    plain.subscribe("a/b", RETAINED_IF_NEW);
    assert!(plain.receive().retain);
    plain.subscribe("a/b", RETAINED_IF_NEW);
    as_published.subscribe("a/b", NO_RETAINED | RETAIN_AS_PUBLISHED);
    assert_eq!(publisher.publish_with(&retained("a/b", "")), Some(0));
    let cleared = [plain.receive(), as_published.receive()];
    assert_eq!(cleared.map(|message| (message.payload, message.retain)), [(vec![], false), (vec![], true)]);
    publisher.subscribe("#", 1);
    publisher.ping();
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
    server.advance(Duration::from_secs(600));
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
fn a_delayed_will_is_cancelled_by_a_reconnect_and_published_at_a_stop() {
    let mut server = start();
    let mut watcher = root(&server);
    watcher.subscribe("state/+", 1);
    let leave = |id: &str, delay_sec| {
        let properties = vec![WillDelayInterval::new(delay_sec).unwrap().into()];
        let will = Publish { properties, ..retained(&format!("state/{id}"), "gone") };
        let mut client = Client::connect(&server, Version::V5, &with_will(id, will));
        client.send(&[0xE0, 1, 0x04]);
        assert_eq!(client.next(), Reply::Closed);
    };
    leave("back", 600);
    leave("late", 600);
    Client::connect(&server, Version::V5, &Login::root().with_id("back")).disconnect();
    leave("soon", 1);
    assert_eq!(watcher.receive().topic, "state/soon");

    assert!(server.terminate().success());
    server.start_again();
    let mut client = root(&server);
    client.subscribe("state/back", 0);
    client.subscribe("state/late", 0);
    assert_eq!(client.receive().topic, "state/late");
}
