//! Persistent sessions, as one client sees them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use mqtt_protocol_core::mqtt::packet::{
    MessageExpiryInterval, Property, ReceiveMaximum, SessionExpiryInterval, SubscriptionIdentifier,
};

use super::Version::{V5, V311};
use super::{Client, Login, Publish, Received, Reply, Version, metric, start, start_with, stored_messages};
use crate::support::Server;

const ANONYMOUS: &str = "anonymous = true\nanonymous_sessions = true";
const NO_LOCAL: u8 = 0x04;
const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;

fn expiry(seconds: u32) -> Property {
    SessionExpiryInterval::new(seconds).unwrap().into()
}

/// Resumes the session `id`, or starts it. MQTT 3.1.1 ignores the properties.
pub fn persistent(login: Login, id: &str) -> Login {
    Login { is_persistent: true, properties: vec![expiry(3_600)], ..login.with_id(id) }
}

/// Connects, and checks Session Present.
#[track_caller]
pub(super) fn connect(server: &Server, version: Version, login: &Login, is_present: bool) -> Client {
    let client = Client::connect(server, version, login);
    assert_eq!(client.is_session_present, is_present, "Session Present");
    client
}

/// Leaves a new session with these subscriptions.
pub(super) fn leave_subscribed(server: &Server, version: Version, login: &Login, filters: &[&str], qos: u8) {
    let mut client = connect(server, version, login, false);
    filters.iter().for_each(|filter| assert_eq!(client.subscribe(filter, qos), qos));
    client.disconnect();
}

pub(super) fn publish_numbers(publisher: &mut Client, topic: &str, numbers: std::ops::Range<u32>) {
    let ids = Vec::from_iter(numbers.map(|n| publisher.send_publish(&Publish::new(topic, n.to_string()))));
    ids.into_iter().for_each(|id| assert_eq!(publisher.next(), Reply::Puback { id, code: 0 }));
}

fn publish_once(publisher: &mut Client, message: Publish) {
    let id = publisher.send_publish(&Publish { qos: 2, ..message });
    assert_eq!(publisher.next(), Reply::Pubrec { id, code: 0 });
    publisher.send_ack(PUBREL, id);
    assert_eq!(publisher.next(), Reply::Pubcomp { id, code: 0 });
}

/// A new message is the next that `client` gets, so nothing else was queued.
#[track_caller]
pub(super) fn assert_drained(server: &Server, client: &mut Client, topic: &str) {
    assert_eq!(Client::connect(server, V5, &Login::root()).publish(topic, "last"), Some(0));
    assert_eq!(client.receive().text(), "last");
}

fn duplicate(first: &Received) -> Received {
    Received { is_dup: true, ..first.clone() }
}

#[test]
fn an_offline_subscriber_gets_its_messages_in_order_without_subscribing() {
    let server = start();
    let mut publisher = Client::connect(&server, V5, &Login::root());
    let logins = [V311, V5].map(|version| (version, persistent(Login::root(), &format!("{version:?}"))));
    logins.iter().for_each(|(version, login)| leave_subscribed(&server, *version, login, &["a/+"], 1));
    publisher.send_publish(&Publish { qos: 0, ..Publish::new("a/b", "not queued") });
    publish_numbers(&mut publisher, "a/b", 0..1_000);

    for (version, login) in &logins {
        let mut client = connect(&server, *version, login, true);
        for n in 0..1_000 {
            let message = client.receive();
            assert_eq!((message.text(), message.qos, message.is_dup), (n.to_string().as_str(), 1, false));
        }
        publisher.send_publish(&Publish { qos: 0, ..Publish::new("a/b", "live") });
        assert_eq!(client.receive().text(), "live");
        client.disconnect();
    }
}

#[test]
fn unacknowledged_messages_return_with_their_ids_and_acknowledged_ones_do_not() {
    let server = start();
    let login = persistent(Login::root(), "c");
    let with_window = |window| {
        let mut login = login.clone();
        login.properties.push(ReceiveMaximum::new(window).unwrap().into());
        connect(&server, V5, &login, true)
    };
    leave_subscribed(&server, V5, &login, &["a"], 1);
    publish_numbers(&mut Client::connect(&server, V5, &Login::root()), "a", 0..7);

    // Five are in flight, and two of them are acknowledged, one out of order.
    let mut client = with_window(3);
    let mut first = Vec::from_iter((0..3).map(|_| client.receive_unacknowledged()));
    for index in [0, 2] {
        client.acknowledge(&first[index]);
        first.push(client.receive_unacknowledged());
    }
    client.disconnect();

    // The new window holds for the resends too.
    let mut client = with_window(2);
    assert_eq!([(); 2].map(|()| client.receive_unacknowledged()), [1, 3].map(|n| duplicate(&first[n])));
    client.ping();

    // A takeover keeps them as well.
    let mut successor = with_window(10);
    assert_eq!(client.next(), Reply::Disconnect(0x8E));
    assert_eq!([(); 3].map(|()| successor.receive()), [1, 3, 4].map(|n| duplicate(&first[n])));
    for n in ["5", "6"] {
        let message = successor.receive();
        assert_eq!((message.text(), message.is_dup), (n, false));
    }
    successor.disconnect();
    assert_drained(&server, &mut with_window(10), "a");
}

#[test]
fn a_subscriber_that_keeps_reconnecting_misses_nothing() {
    let server = start_with(ANONYMOUS);
    let (login, is_done) = (persistent(Login::default(), "c"), AtomicBool::new(false));
    leave_subscribed(&server, V311, &login, &["a"], 1);
    let mut publisher = Client::connect(&server, V5, &Login::default());
    let mut next = 0;
    let mut receive_new = |client: &mut Client| loop {
        let message = client.receive();
        let number: u32 = message.text().parse().unwrap();
        assert!(number == next || (number < next && message.is_dup), "{message:?} in place of {next}");
        if number == next {
            next += 1;
            return next;
        }
    };
    let published = std::thread::scope(|scope| {
        let publishing = scope.spawn(|| {
            // Below `session_queue_max`, however far the subscriber falls behind.
            let numbers = (0..5_000).take_while(|_| !is_done.load(Ordering::Relaxed));
            numbers.map(|n| assert_eq!(publisher.publish("a", n.to_string()), Some(0))).count()
        });
        for round in 0..100 {
            let mut client = connect(&server, V311, &login, true);
            receive_new(&mut client);
            if round % 2 == 0 {
                client.disconnect();
            }
        }
        is_done.store(true, Ordering::Relaxed);
        publishing.join().unwrap()
    });
    assert_eq!(publisher.publish("a", published.to_string()), Some(0));
    let mut client = connect(&server, V311, &login, true);
    while receive_new(&mut client) as usize <= published {}
}

#[test]
fn each_step_of_qos_2_survives_a_crash_in_both_directions() {
    let mut server = start();
    let (sender, receiver) = (persistent(Login::root(), "sender"), persistent(Login::root(), "receiver"));
    leave_subscribed(&server, V5, &receiver, &["a"], 2);
    let message = |text| Publish { qos: 2, ..Publish::new("a", text) };

    // Id 1 is released and may be used again, and id 2 awaits its PUBREL.
    let mut publisher = connect(&server, V311, &sender, false);
    publish_once(&mut publisher, message("one"));
    assert_eq!(publisher.send_publish(&message("two")), 2);
    assert_eq!(publisher.next(), Reply::Pubrec { id: 2, code: 0 });
    // The first delivery awaits its PUBCOMP, and the second its PUBREC.
    let mut subscriber = connect(&server, V5, &receiver, true);
    let [one, two] = [(); 2].map(|()| subscriber.receive_unacknowledged());
    let released = one.id.unwrap();
    subscriber.send_ack(PUBREC, released);
    assert_eq!(subscriber.next(), Reply::Pubrel { id: released, code: 0 });
    server.kill();
    server.start_again();

    // Once after the crash, and once after a plain reconnect.
    for _ in 0..2 {
        publisher = connect(&server, V311, &sender, true);
        publisher.send(&publisher.publish_packet(&message("two"), 2));
        assert_eq!(publisher.next(), Reply::Pubrec { id: 2, code: 0 });
    }
    publish_once(&mut publisher, message("three"));
    assert_eq!(stored_messages(&server), 3);

    let mut subscriber = connect(&server, V5, &receiver, true);
    assert_eq!(subscriber.next(), Reply::Pubrel { id: released, code: 0 });
    subscriber.send_ack(PUBCOMP, released);
    assert_eq!(subscriber.receive_unacknowledged(), duplicate(&two));
    let three = subscriber.receive_unacknowledged();
    assert_eq!((three.text(), three.qos), ("three", 2));
    [two, three].iter().for_each(|message| subscriber.acknowledge(message));
    subscriber.disconnect();
    assert_drained(&server, &mut connect(&server, V5, &receiver, true), "a");
}

#[test]
fn queued_messages_need_their_grant_when_they_are_delivered() {
    let server = start();
    let filters = ["kept", "revoked", "left"];
    let grants = filters.map(|filter| format!("GRANT MQTT SUBSCRIBE '{filter}' TO DEVICE d;")).concat();
    server.sql(&format!(
        "CREATE DATABASE db VGROUPS 1; CREATE MQTT DEVICE 'd' TOKEN 'one' INTO db.st; {grants}"
    ));
    let login = persistent(Login::token("one"), "c");
    let mut client = connect(&server, V5, &login, false);
    filters.iter().for_each(|filter| assert_eq!(client.subscribe(filter, 1), 1));
    let mut publisher = Client::connect(&server, V5, &Login::root());
    assert_eq!(publisher.publish("left", "m"), Some(0));
    client.receive_unacknowledged();
    client.unsubscribe("left");
    client.disconnect();
    ["revoked", "kept"].iter().for_each(|topic| assert_eq!(publisher.publish(topic, "m"), Some(0)));

    // A new token keeps the session.
    server.sql(
        "REVOKE MQTT SUBSCRIBE 'revoked' FROM DEVICE d; REVOKE MQTT SUBSCRIBE 'left' FROM DEVICE d; \
         ALTER MQTT DEVICE 'd' TOKEN 'two'",
    );
    let login = persistent(Login::token("two"), "c");
    let mut client = connect(&server, V5, &login, true);
    assert_eq!(client.receive().topic, "kept");
    assert_eq!(metric(&server, "mqtt_dropped_total{reason=\"denied\"}"), 2.0);
    server.await_log("MQTT session lost a subscription");

    // A connected client is closed, and may come back.
    server.sql("REVOKE MQTT SUBSCRIBE 'kept' FROM DEVICE d");
    assert_eq!(publisher.publish("kept", "m"), Some(0));
    assert_eq!(client.next(), Reply::Disconnect(0x87));
    connect(&server, V5, &login, true).ping();
}

#[test]
fn the_expiry_interval_is_lowered_changed_by_disconnect_and_needs_a_login() {
    let server = start_with("anonymous = true\nsession_expiry_max_sec = 1000\nsessions_max = 1");
    let login = persistent(Login::root(), "c");
    let for_this_connection = Login { properties: Vec::new(), ..login.clone() };
    let has_expiry =
        |client: &Client| client.granted.iter().any(|it| matches!(it, Property::SessionExpiryInterval(_)));

    assert!(!has_expiry(&connect(&server, V5, &for_this_connection, false)));
    let client = connect(&server, V5, &login, false);
    assert!(client.granted.contains(&expiry(1_000)));
    client.disconnect_with_expiry(0);
    connect(&server, V5, &login, false).disconnect_with_expiry(500);

    for (version, code) in [(V5, 0x97), (V311, 0x03)] {
        let refused =
            Client::try_connect(server.mqtt_address(), version, &persistent(Login::root(), "other"));
        assert_eq!(refused.err(), Some(code));
    }
    server.await_log("sessions_max=1");

    // Without an interval, a session is resumed for the last time.
    connect(&server, V5, &for_this_connection, true).disconnect();
    connect(&server, V5, &for_this_connection, false).disconnect();

    for _ in 0..2 {
        let anonymous = connect(&server, V5, &persistent(Login::default(), "c"), false);
        assert!(anonymous.granted.contains(&expiry(0)));
    }
    server.await_log("anonymous_sessions");

    let mut client = connect(&server, V5, &login, false);
    server.sql("DROP MQTT SESSION 'c'");
    assert_eq!(client.next(), Reply::Disconnect(0x98));
}

#[test]
fn the_queue_honours_subscription_options_and_message_expiry() {
    let server = Server::start_with(&[super::LISTEN[0], super::LISTEN[1], "--held-clock"]);
    let login = persistent(Login::root(), "c");
    let identifier = |id| Property::from(SubscriptionIdentifier::new(id).unwrap());
    let expires = |seconds| Property::from(MessageExpiryInterval::new(seconds).unwrap());
    let mut client = connect(&server, V5, &login, false);
    assert_eq!(client.subscribe_with("a/+", 1 | NO_LOCAL, vec![identifier(7)]), 1);
    assert_eq!(client.subscribe_with("+/b", NO_LOCAL, vec![identifier(9)]), 0);
    assert_eq!(client.publish("a/b", "own"), Some(0));
    client.disconnect();

    let mut publisher = Client::connect(&server, V5, &Login::root());
    for (text, seconds) in [("expired", 100), ("older", 1_000)] {
        publish_once(
            &mut publisher,
            Publish { properties: vec![expires(seconds)], ..Publish::new("a/b", text) },
        );
    }
    assert_eq!(publisher.publish_with(&Publish { retain: true, ..Publish::new("a/b", "newer") }), Some(0));
    server.advance(std::time::Duration::from_secs(400));

    // With a window of 1, the repeated SUBSCRIBE arrives before the last queued message is sent.
    let mut login = login;
    login.properties.push(ReceiveMaximum::new(1).unwrap().into());
    let mut client = connect(&server, V5, &login, true);
    let older = client.receive_unacknowledged();
    assert_eq!((older.text(), older.qos, &older.properties[1..]), ("older", 1, &[7, 9].map(identifier)[..]));
    assert!((500..=600).any(|left| older.properties[0] == expires(left)), "{older:?}");
    assert_eq!(client.subscribe("a/+", 1), 1);
    client.acknowledge(&older);
    let rest = [(); 2].map(|()| client.receive()).map(|message| (message.text().to_owned(), message.retain));
    assert_eq!(rest, [("newer".to_owned(), false), ("newer".to_owned(), true)]);
    client.disconnect();

    // A resume alone sends no retained message.
    assert_drained(&server, &mut connect(&server, V5, &login, true), "a/c");
}

#[test]
fn a_publish_right_behind_subscribe_is_queued() {
    let server = start();
    let login = persistent(Login::root(), "c");
    let mut client = connect(&server, V311, &login, false);
    let subscribe = [0x82, 6, 0, 1, 0, 1, b'a', 1];
    client.send(&[&subscribe[..], &client.publish_packet(&Publish::new("a", "m"), 2)].concat());
    while !matches!(client.next(), Reply::Publish(_)) {}
    client.disconnect();
    assert!(connect(&server, V311, &login, true).receive().is_dup);
}

#[test]
fn shared_and_device_subscriptions_are_restored_without_a_queue() {
    let server = start();
    server.sql(
        "CREATE DATABASE db VGROUPS 1; CREATE MQTT DEVICE 'd' TOKEN 'token' INTO db.st; \
         GRANT MQTT SUBSCRIBE 'jobs/#' TO DEVICE d",
    );
    let login = persistent(Login::token("token"), "c");
    leave_subscribed(&server, V5, &login, &["$share/g/jobs/+", "v1/devices/me/attributes/response/+"], 1);
    assert_eq!(Client::connect(&server, V5, &Login::root()).publish("jobs/a", "missed"), Some(0));

    let mut client = connect(&server, V5, &login, true);
    assert_drained(&server, &mut client, "jobs/a");
    client.send_publish(&Publish { qos: 0, ..Publish::new("v1/devices/me/attributes/request/1", "{}") });
    assert_eq!(client.receive().topic, "v1/devices/me/attributes/response/1");
}

#[test]
fn a_filter_of_the_device_api_is_queued_once_it_has_a_grant() {
    let server = start();
    server.sql("CREATE DATABASE db VGROUPS 1; CREATE MQTT DEVICE 'd' TOKEN 'token' INTO db.st");
    let login = persistent(Login::token("token"), "c");
    leave_subscribed(&server, V5, &login, &["v2/#"], 1);
    server.sql("GRANT MQTT SUBSCRIBE 'v2/#' TO DEVICE d");
    assert_drained(&server, &mut connect(&server, V5, &login, true), "v2/news");
}

#[test]
fn restored_subscriptions_count_against_the_limit_on_their_bytes() {
    let server = start_with("subscription_bytes_per_client = 8");
    let login = persistent(Login::root(), "c");
    leave_subscribed(&server, V5, &login, &["aaaaa"], 1);
    let mut client = connect(&server, V5, &login, true);
    assert_eq!(["bbbb", "aaaaa", "ccc"].map(|filter| client.subscribe(filter, 1)), [0x97, 1, 1]);
    client.unsubscribe("aaaaa");
    assert_eq!(client.subscribe("bbbb", 1), 1);
}

/// The contents of the files in the mnode's WAL.
fn mnode_wal(server: &Server) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths =
        std::fs::read_dir(server.data_dir().join("mnode/wal")).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

#[test]
fn sessions_resume_and_subscribe_again_without_an_mnode_write() {
    const THREADS: usize = 100;
    let sessions = std::env::var("MQTT_SESSIONS").map_or(100, |count| count.parse().unwrap());
    let server = start_with(ANONYMOUS);
    let visit_all = |is_present| {
        let visit = |n| {
            let mut client =
                connect(&server, V311, &persistent(Login::default(), &format!("c{n}")), is_present);
            assert_eq!(client.subscribe(&format!("commands/{n}/#"), 1), 1);
            client.disconnect();
        };
        std::thread::scope(|scope| {
            for first in 0..THREADS {
                scope.spawn(move || (first..sessions).step_by(THREADS).for_each(visit));
            }
        });
    };
    let empty = mnode_wal(&server);
    visit_all(false);
    let created = mnode_wal(&server);
    visit_all(true);
    assert!(created != empty && mnode_wal(&server) == created);
}
