//! The retained messages of a SUBSCRIBE in a persistent session.

use std::assert_matches;

use mqtt_protocol_core::mqtt::packet::{Property, ReceiveMaximum, SubscriptionIdentifier};

use super::Version::V5;
use super::sessions::{assert_drained, connect, persistent};
use super::{Client, Login, Publish, Received, Reply, start, start_with};

const RETAINED_IF_NEW: u8 = 0x10;
const NO_RETAINED: u8 = 0x20;

fn retained(topic: &str, payload: &str) -> Publish {
    Publish { retain: true, ..Publish::new(topic, payload) }
}

fn with_window(window: u16) -> Login {
    let mut login = persistent(Login::root(), "c");
    login.properties.push(ReceiveMaximum::new(window).unwrap().into());
    login
}

#[test]
fn retained_messages_beyond_the_queue_limit_survive_a_reconnect_and_a_crash() {
    let mut server = start_with("session_queue_max = 5");
    let (login, topic) = (with_window(1), |n: u32| format!("r/{n:02}"));
    let mut publisher = Client::connect(&server, V5, &Login::root());
    (0..50).for_each(|n| assert_eq!(publisher.publish_with(&retained(&topic(n), "old")), Some(0)));
    let id = vec![Property::from(SubscriptionIdentifier::new(7).unwrap())];
    let mut client = connect(&server, V5, &login, false);
    assert_eq!(client.subscribe_with("r/+", 1 | RETAINED_IF_NEW, id.clone()), 1);
    (0..5).for_each(|n| assert_eq!(client.receive().topic, topic(n)));
    let resent = Received { is_dup: true, ..client.receive_unacknowledged() };
    assert_eq!((&resent.topic, resent.retain, &resent.properties), (&topic(5), true, &id));
    client.disconnect();

    // Repeating the subscription adds none with these options.
    let mut client = connect(&server, V5, &login, true);
    assert_eq!(client.receive_unacknowledged(), resent);
    for option in [RETAINED_IF_NEW, NO_RETAINED] {
        assert_eq!(client.subscribe_with("r/+", 1 | option, id.clone()), 1);
    }
    server.kill();
    server.start_again();

    // Any of them may have been sent before the crash. So newer messages neither displace nor overtake them.
    let mut client = connect(&server, V5, &login, true);
    assert_eq!(client.receive_unacknowledged(), resent);
    let mut publisher = Client::connect(&server, V5, &Login::root());
    publisher.send_publish(&Publish { qos: 0, ..Publish::new(&topic(49), "live") });
    assert_eq!(publisher.publish_with(&retained(&topic(49), "queued")), Some(0));
    client.acknowledge(&resent);
    for n in 6..50 {
        let message = client.receive();
        assert_eq!((&message.topic, message.text()), (&topic(n), "old"));
        assert_eq!((message.retain, &message.properties), (true, &id));
    }
    let mut newer = [(); 2].map(|()| client.receive()).map(|it| (it.text().to_owned(), it.retain));
    newer.sort();
    assert_eq!(newer, [("live".to_owned(), false), ("queued".to_owned(), false)]);
    assert_drained(&server, &mut client, "r/end");
}

#[test]
fn a_replacement_that_the_queue_lacks_is_sent_in_place_of_the_retained_message() {
    let server = start_with("session_queue_max = 1");
    let (login, mut publisher) = (with_window(1), Client::connect(&server, V5, &Login::root()));
    for topic in ["r/0", "r/1", "r/2"] {
        assert_eq!(publisher.publish_with(&retained(topic, "old")), Some(0));
    }
    let mut client = connect(&server, V5, &login, false);
    assert_eq!(client.subscribe("r/+", 1), 1);
    assert_eq!(client.receive_unacknowledged().topic, "r/0");
    client.disconnect();

    // The first is not queued, and the limit drops the second.
    publisher.send_publish(&Publish { qos: 0, ..retained("r/1", "new") });
    assert_eq!(publisher.publish_with(&retained("r/2", "new")), Some(0));
    assert_eq!(publisher.publish("r/end", "last"), Some(0));
    let mut client = connect(&server, V5, &login, true);
    let received = [(); 4].map(|()| client.receive());
    let seen = received.each_ref().map(|it| (it.topic.as_str(), it.text(), it.retain));
    assert_eq!(
        seen,
        [("r/0", "old", true), ("r/1", "new", true), ("r/2", "new", true), ("r/end", "last", false)]
    );
}

#[test]
fn a_resent_retained_message_is_followed_by_its_replacement() {
    let mut server = start();
    let (login, mut publisher) = (with_window(1), Client::connect(&server, V5, &Login::root()));
    for topic in ["r/0", "r/1"] {
        assert_eq!(publisher.publish_with(&retained(topic, "old")), Some(0));
    }
    let mut client = connect(&server, V5, &login, false);
    assert_eq!(client.subscribe("r/+", 1), 1);
    assert_eq!(client.receive_unacknowledged().topic, "r/0");
    for (topic, payload) in [("r/0", "new"), ("r/1", "")] {
        publisher.send_publish(&Publish { qos: 0, ..retained(topic, payload) });
    }
    assert_eq!(publisher.publish("r/end", "last"), Some(0));
    server.kill();
    server.start_again();

    let mut client = connect(&server, V5, &login, true);
    for expected in [("r/0", "old"), ("r/0", "new"), ("r/1", "old"), ("r/1", ""), ("r/end", "last")] {
        let message = client.receive();
        assert_eq!((message.topic.as_str(), message.text()), expected);
    }
}

#[test]
fn a_publish_during_subscribe_is_the_last_value_after_a_lost_connection() {
    let server = start();
    let mut publisher = Client::connect(&server, V5, &Login::root());
    for round in 0..20 {
        let (topic, login) = (format!("r/{round}"), persistent(Login::root(), &format!("c{round}")));
        assert_eq!(publisher.publish_with(&retained(&topic, "old")), Some(0));
        let mut client = connect(&server, V5, &login, false);
        publisher.send_publish(&retained(&topic, "new"));
        assert_eq!(client.subscribe(&topic, 1), 1);
        assert_matches!(publisher.next(), Reply::Puback { code: 0, .. });
        drop(client);

        assert_eq!(publisher.publish(&topic, "end"), Some(0));
        let mut client = connect(&server, V5, &login, true);
        let texts = std::iter::repeat_with(|| client.receive().text().to_owned());
        let values = Vec::from_iter(texts.take_while(|text| text != "end"));
        assert_eq!(values.last().map(String::as_str), Some("new"), "{values:?}");
    }
}

#[test]
fn a_retained_message_returns_with_qos_2_and_not_with_qos_0() {
    let server = start();
    let mut publisher = Client::connect(&server, V5, &Login::root());
    publisher.send_publish(&Publish { qos: 0, ..retained("r/0", "m") });
    let id = publisher.send_publish(&Publish { qos: 2, ..retained("r/2", "m") });
    assert_eq!(publisher.next(), Reply::Pubrec { id, code: 0 });
    let login = with_window(10);
    let mut client = connect(&server, V5, &login, false);
    assert_eq!(client.subscribe("r/+", 2), 2);
    let [once, kept] = [(); 2].map(|()| client.receive_unacknowledged());
    assert_eq!([(once.qos, once.retain), (kept.qos, kept.retain)], [(0, true), (2, true)]);
    drop(client);

    let mut client = connect(&server, V5, &login, true);
    assert_eq!(client.receive(), Received { is_dup: true, ..kept });
    client.disconnect();
    assert_drained(&server, &mut connect(&server, V5, &login, true), "r/end");
}
