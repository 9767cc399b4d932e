//! Shared subscriptions to ordinary filters.

use mqtt_protocol_core::mqtt::packet::{Property, SubscriptionIdentifier};

use super::Version::{V5, V311};
use super::sessions::persistent;
use super::{Client, Login, Publish, Reply};

const SHARE: &str = "$share/workers/jobs/+";
const NOT_AUTHORIZED: u8 = 0x87;
const INVALID_FILTER: u8 = 0x8F;

#[test]
fn members_share_the_messages_and_take_over_those_of_a_leaving_member() {
    let server = super::start();
    let [mut publisher, mut first] = [(); 2].map(|()| Client::connect(&server, V5, &Login::root()));
    let mut second = Client::connect(&server, V311, &Login::root());
    let retained = Publish { retain: true, ..Publish::new("jobs/old", "is not sent") };
    assert_eq!(publisher.publish_with(&retained), Some(0));
    let id = Property::from(SubscriptionIdentifier::new(9).unwrap());
    assert_eq!((first.subscribe_with(SHARE, 2, vec![id.clone()]), second.subscribe(SHARE, 1)), (2, 1));

    // The members take turns.
    let id_sent = publisher.send_publish(&Publish { qos: 2, ..Publish::new("jobs/a", "0") });
    assert_eq!(publisher.next(), Reply::Pubrec { id: id_sent, code: 0 });
    let received = first.receive();
    assert_eq!((&*received.topic, received.text(), received.qos), ("jobs/a", "0", 2));
    assert_eq!(received.properties, [id]);
    (1..5).for_each(|n| assert_eq!(publisher.publish("jobs/a", n.to_string()), Some(0)));
    assert_eq!(first.receive().text(), "2");
    assert_eq!(first.receive_unacknowledged().text(), "4");
    first.disconnect();
    ["1", "3", "4"].into_iter().for_each(|text| assert_eq!(second.receive().text(), text));

    // A session has no queue for it, and joins again.
    let login = persistent(Login::root(), "sleeper");
    let mut sleeper = Client::connect(&server, V5, &login);
    assert_eq!(sleeper.subscribe(SHARE, 2), 1);
    sleeper.disconnect();
    for text in ["5", "6"] {
        assert_eq!(publisher.publish("jobs/a", text), Some(0));
        assert_eq!(second.receive().text(), text);
    }
    second.unsubscribe(SHARE);
    let mut sleeper = Client::connect(&server, V5, &login);
    assert_eq!(publisher.publish("jobs/a", "7"), Some(0));
    assert_eq!(sleeper.receive().text(), "7");
    second.ping();

    assert_eq!(publisher.subscribe("$share/g/v1/devices/me/attributes", 1), INVALID_FILTER);
}

#[test]
fn a_member_needs_the_grant_for_its_filter_and_follows_a_new_topic() {
    let server = super::start();
    server.sql(
        "CREATE DATABASE db VGROUPS 1; CREATE TABLE db.t (ts TIMESTAMP, v INT); INSERT INTO db.t VALUES (NOW, 1); \
         CREATE USER worker PASS 'Worker_123'; GRANT MQTT SUBSCRIBE '$share/#' TO worker",
    );
    let [mut publisher, mut root] = [(); 2].map(|()| Client::connect(&server, V5, &Login::root()));
    let worker = || Client::connect(&server, V5, &Login::user("worker", "Worker_123"));
    let mut revoked = worker();
    assert_eq!(revoked.subscribe(SHARE, 1), NOT_AUTHORIZED);
    server.sql("GRANT MQTT SUBSCRIBE 'jobs/#' TO worker; GRANT MQTT SUBSCRIBE 'later' TO worker");
    assert_eq!((revoked.subscribe(SHARE, 1), root.subscribe(SHARE, 1)), (1, 1));

    // What was meant for a member without a grant goes to another.
    server.sql("REVOKE MQTT SUBSCRIBE 'jobs/#' FROM worker");
    assert_eq!(publisher.publish("jobs/a", "secret"), Some(0));
    assert_eq!(revoked.next(), Reply::Disconnect(NOT_AUTHORIZED));
    assert_eq!(root.receive().text(), "secret");

    // The grant for a filter does not open a topic of that name.
    let mut worker = worker();
    assert_eq!((root.subscribe("$share/g/later", 1), worker.subscribe("$share/h/later", 1)), (1, 1));
    assert_eq!(publisher.publish("later", "ordinary"), Some(0));
    [&mut root, &mut worker].into_iter().for_each(|member| assert_eq!(member.receive().text(), "ordinary"));
    server.sql("CREATE TOPIC later AS SELECT v FROM db.t");
    assert_eq!(root.receive().text(), r#"{"v":1}"#);
    assert_eq!(worker.next(), Reply::Disconnect(NOT_AUTHORIZED));
    assert_eq!(publisher.publish("later", "is no longer shared"), Some(0));
    root.ping();
}
