//! MQTT clients on different nodes of a cluster.

use std::assert_matches;
use std::time::Duration;

use super::Version::V5;
use super::sessions::{leave_subscribed, persistent};
use super::{Client, LISTEN, Login, Publish, Reply};
use crate::integrations::rest::{ROOT, http};
use crate::support::{Cluster, ClusterOptions, Variable, query, wait_for};

const SESSION_TAKEN_OVER: u8 = 0x8E;

async fn start() -> Cluster {
    Cluster::start_with(ClusterOptions {
        args: LISTEN.map(str::to_owned).into(),
        ..ClusterOptions::default()
    })
    .await
}

/// For requests that wait for elections and leases, which take long on a busy machine.
fn long_timeout() -> Variable {
    ("TIDEMARK_EXECUTOR_MQTT_TIMEOUT_MS", "50000".into())
}

fn connect(cluster: &Cluster, node: u32) -> Client {
    Client::connect(cluster.node(node), V5, &Login::root())
}

fn subscriber(cluster: &Cluster, node: u32, filter: &str, qos: u8) -> Client {
    let mut client = connect(cluster, node);
    assert_eq!(client.subscribe(filter, qos), qos);
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn publishes_takeovers_and_groups_span_the_nodes() {
    let mut cluster = start().await;

    // Every node gets each message once and in order.
    let mut subscribers = [1, 2, 3].map(|node| subscriber(&cluster, node, "site/+", 1));
    let mut publisher = connect(&cluster, 1);
    let ids =
        Vec::from_iter((0..300).map(|n| publisher.send_publish(&Publish::new("site/a", n.to_string()))));
    ids.into_iter().for_each(|id| assert_eq!(publisher.next(), Reply::Puback { id, code: 0 }));
    for subscriber in &mut subscribers {
        (0..300).for_each(|n| assert_eq!(subscriber.receive().text(), n.to_string()));
    }
    let retained = Publish { retain: true, ..Publish::new("site/b", "kept") };
    assert_eq!(connect(&cluster, 2).publish_with(&retained), Some(0));
    subscribers.iter_mut().for_each(|subscriber| assert_eq!(subscriber.receive().text(), "kept"));
    assert!(subscriber(&cluster, 3, "site/b", 1).receive().retain);

    // All nodes race to widen `_mqtt`.
    let large = Publish { retain: true, ..Publish::new(&"l".repeat(20_000), vec![7; 1_000_000]) };
    let mut publishers = [1, 2, 3].map(|node| connect(&cluster, node));
    let ids = publishers.each_mut().map(|publisher| publisher.send_publish(&large));
    for (publisher, id) in publishers.iter_mut().zip(ids) {
        assert_eq!(publisher.next(), Reply::Puback { id, code: 0 }, "{}", publisher.reason);
    }
    assert!(subscriber(&cluster, 2, &large.topic, 1).receive().payload == large.payload);

    // One member in the cluster gets a message, and another gets what a leaving member has not acknowledged.
    let [mut staying, mut leaving] = [2, 3].map(|node| subscriber(&cluster, node, "$share/g/jobs/#", 1));
    (0..4).for_each(|n| assert_eq!(publisher.publish("jobs", n.to_string()), Some(0)));
    let mut jobs = vec![staying.receive(), staying.receive(), leaving.receive()];
    leaving.receive_unacknowledged();
    leaving.disconnect();
    jobs.push(staying.receive());
    jobs.sort_by(|a, b| a.payload.cmp(&b.payload));
    assert_eq!(Vec::from_iter(jobs.iter().map(|job| job.text())), ["0", "1", "2", "3"]);

    // A session on another node gets a message from its queue or live, and never both.
    let mut session = Client::connect(cluster.node(2), V5, &persistent(Login::root(), "both"));
    assert_eq!((session.subscribe("mixed/#", 0), session.subscribe("mixed/queued", 1)), (0, 1));
    for (topic, qos) in [("mixed/queued", 1), ("mixed/live", 0), ("mixed/queued", 1)] {
        assert_eq!(publisher.publish(topic, ""), Some(0));
        let received = session.receive();
        assert_eq!((&*received.topic, received.qos), (topic, qos));
    }
    session.disconnect();

    // A client id is taken over from another node.
    let login = Login::root().with_id("roaming");
    let mut older = Client::connect(cluster.node(2), V5, &login);
    let mut newer = Client::connect(cluster.node(3), V5, &login);
    assert_eq!(older.next(), Reply::Disconnect(SESSION_TAKEN_OVER));
    newer.ping();

    // A member on another node continues behind the acknowledged rows of a killed one.
    cluster.node(1).sql(
        "CREATE DATABASE db VGROUPS 1 REPLICA 3; CREATE TABLE db.t (ts TIMESTAMP, v INT); \
         CREATE TOPIC t AS SELECT v FROM db.t; INSERT INTO db.t VALUES (NOW, 1)",
    );
    let connection = cluster.connect_to(1).await;
    let mut member = subscriber(&cluster, 3, "$share/g/t", 1);
    assert_eq!(member.receive().text(), r#"{"v":1}"#);
    member.unsubscribe("$share/g/t");
    wait_for("it has committed and left", || async { query(&connection, "SHOW CONSUMERS").await.is_empty() })
        .await;
    assert_eq!(member.subscribe("$share/g/t", 1), 1);
    query(&connection, "INSERT INTO db.t VALUES (NOW + 1s, 2)").await;
    assert_eq!(member.receive_unacknowledged().text(), r#"{"v":2}"#);
    cluster.kill(3);
    assert_eq!(subscriber(&cluster, 2, "$share/g/t", 1).receive().text(), r#"{"v":2}"#);

    // A restarted node gets what is published from then on, and nothing older.
    assert_eq!(publisher.publish("site/a", "while down"), Some(0));
    cluster.restart(3);
    let mut returned = subscriber(&cluster, 3, "site/a", 1);
    assert_eq!(publisher.publish("site/a", "after"), Some(0));
    assert_eq!(returned.receive().text(), "after");
    assert_eq!(returned.publish("jobs", "from the restarted node"), Some(0));
    assert_eq!(staying.receive().text(), "from the restarted node");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_missed_a_subscription_queues_what_it_acknowledges() {
    // A message needs no row, so only the lease keeps the node from acknowledging it at once.
    let variables = vec![("TIDEMARK_EXECUTOR_MQTT_STORE_UNMATCHED", "false".into()), long_timeout()];
    let args = LISTEN.map(str::to_owned).into();
    let mut cluster = Cluster::start_with(ClusterOptions { args, variables, ..Default::default() }).await;
    // The first session changes the metadata, which would tell the node that it is behind.
    Client::connect(cluster.node(1), V5, &persistent(Login::root(), "first")).disconnect();

    for (topic, is_paused) in [("cut", false), ("paused", true)] {
        cluster.await_healthy().await;
        // A follower is cut off, and the mnode's leader is paused.
        let leader = cluster.leader(1).await;
        let (stale, other) = if is_paused { (leader, leader % 3 + 1) } else { (leader % 3 + 1, leader) };
        let (mut publisher, login) = (connect(&cluster, stale), persistent(Login::root(), topic));
        if is_paused {
            cluster.pause(stale);
        } else {
            cluster.isolate(stale);
        }
        leave_subscribed(cluster.node(other), V5, &login, &[topic], 1);
        let id = publisher.send_publish(&Publish::new(topic, "early"));
        // The node that is cut off reads the message before it hears of its peers.
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.resume(stale);
        cluster.heal();

        assert_eq!(publisher.next(), Reply::Puback { id, code: 0 }, "{topic}: {}", publisher.reason);
        assert_eq!(publisher.publish(topic, "late"), Some(0));
        assert_eq!(Client::connect(cluster.node(other), V5, &login).receive().text(), "early", "{topic}");
    }
}

/// Returns the mnode's leader and a follower.
async fn start_with_sessions() -> (Cluster, u32, u32) {
    let (args, variables) = (LISTEN.map(str::to_owned).into(), vec![long_timeout()]);
    let mut cluster = Cluster::start_with(ClusterOptions { args, variables, ..Default::default() }).await;
    Client::connect(cluster.node(1), V5, &persistent(Login::root(), "first")).disconnect();
    cluster.await_healthy().await;
    let leader = cluster.leader(1).await;
    (cluster, leader, leader % 3 + 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_missed_a_session_has_its_client_connect_again() {
    let (mut cluster, other, stale) = start_with_sessions().await;
    let resuming = Login { is_persistent: true, ..Login::root().with_id("resuming") };
    let logins = [Login::root().with_id("clean"), resuming, Login::root().with_id("unrelated")];
    cluster.isolate(stale);
    for id in ["clean", "resuming"] {
        leave_subscribed(cluster.node(other), V5, &persistent(Login::root(), id), &["a"], 1);
    }

    // All get in without the mnode's leader.
    let [mut clean, mut resuming, mut unrelated] =
        logins.each_ref().map(|login| Client::connect(cluster.node(stale), V5, login));
    cluster.heal();
    assert_eq!(clean.next(), Reply::Disconnect(0x83));
    assert_eq!(resuming.next(), Reply::Disconnect(0x83));
    unrelated.ping();

    cluster.await_healthy().await;
    let node = cluster.node(stale);
    Client::connect(node, V5, &logins[0]).disconnect();
    assert!(!Client::connect(node, V5, &persistent(Login::root(), "clean")).is_session_present);
    assert!(Client::connect(node, V5, &logins[1]).is_session_present);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_missed_a_token_does_not_count_a_failed_login() {
    let (mut cluster, other, stale) = start_with_sessions().await;
    cluster.node(other).sql("CREATE DATABASE db VGROUPS 1 REPLICA 3");
    cluster.isolate(stale);
    cluster.node(other).sql("CREATE MQTT DEVICE 'pump' TOKEN 'new-token' INTO db.pumps");
    cluster.node(stale).await_log("cut off from the metadata");
    let address = cluster.node(stale).http_address().to_owned();
    let status = || http(&address, ROOT, "GET /api/v1/new-token/attributes", "").0;

    // More than the failed logins that block an address.
    for _ in 0..11 {
        assert_eq!(status(), 503);
    }
    cluster.heal();
    wait_for("the node knows the token", || async {
        let status = status();
        assert!(!matches!(status, 401 | 429), "{status}");
        status != 503
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_will_waits_until_its_node_knows_the_sessions() {
    let (mut cluster, other, stale) = start_with_sessions().await;
    let with_will = Login { will: Some(Publish::new("state", "gone")), ..Login::root() };
    let (dying, login) =
        (Client::connect(cluster.node(stale), V5, &with_will), persistent(Login::root(), "c"));
    cluster.isolate(stale);
    leave_subscribed(cluster.node(other), V5, &login, &["state"], 1);
    drop(dying);
    cluster.node(stale).await_log("an MQTT will waits");
    cluster.heal();
    assert_eq!(Client::connect(cluster.node(other), V5, &login).receive().text(), "gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_missed_an_unsubscribe_stores_the_subscription_that_it_grants() {
    // QoS 1 without retained messages, whose lookup would wait for the other nodes.
    const OPTIONS: u8 = 0x21;
    let (args, variables) = (LISTEN.map(str::to_owned).into(), vec![long_timeout()]);
    let mut cluster = Cluster::start_with(ClusterOptions { args, variables, ..Default::default() }).await;
    let other = cluster.leader(1).await;
    let (stale, login) = (other % 3 + 1, persistent(Login::root(), "c"));
    let mut earlier = Client::connect(cluster.node(stale), V5, &login);
    assert_eq!(earlier.subscribe("a", OPTIONS), 1);
    cluster.await_healthy().await;

    cluster.isolate(stale);
    let mut later = Client::connect(cluster.node(other), V5, &login);
    later.unsubscribe("a");
    later.disconnect();
    earlier.send_subscribe("a", OPTIONS, Vec::new());
    // The node reads the packet before it hears of its peers.
    tokio::time::sleep(Duration::from_millis(200)).await;
    cluster.heal();

    match earlier.next() {
        Reply::Suback(codes) => assert_eq!(codes, [1]),
        // It has heard of the later connection first, and has granted nothing.
        Reply::Disconnect(_) | Reply::Closed => return,
        reply => panic!("expected SUBACK: {reply:?}"),
    }
    drop(earlier);
    assert_eq!(connect(&cluster, other).publish("a", "kept"), Some(0));
    assert_eq!(Client::connect(cluster.node(other), V5, &login).receive().text(), "kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_get_the_messages_of_a_short_partition_and_are_closed_after_a_loss() {
    let mut cluster = start().await;
    let mut publisher = connect(&cluster, 1);
    assert_eq!(publisher.publish("first", "creates the database"), Some(0));
    let mut behind = subscriber(&cluster, 3, "news", 1);
    let mut lossy = subscriber(&cluster, 3, "last", 0);
    cluster.cut(1, 3);
    publisher.send_publish(&Publish { qos: 0, ..Publish::new("news", "delayed") });
    publisher.ping();
    cluster.heal();
    assert_eq!(behind.receive().text(), "delayed");

    // More than the relay's queue holds, while only the other nodes can store it.
    cluster.pause(3);
    let bulk = Publish::new("bulk", [0; 60_000]);
    let dropped = || super::metric(cluster.node(1), "mqtt_relay_dropped_total");
    let mut sent = 0;
    while sent < 100 || dropped() == 0.0 {
        (0..50).for_each(|_| _ = publisher.send_publish(&bulk));
        (0..50).for_each(|_| assert_matches!(publisher.next(), Reply::Puback { .. }));
        sent += 50;
    }
    cluster.resume(3);
    assert_matches!(behind.next(), Reply::Disconnect(_));
    // A message can grow too old for the relay while it waits behind the rest.
    wait_for("messages arrive again", || {
        assert_eq!(publisher.publish("last", "goes on"), Some(0));
        lossy.send(&[0xC0, 0]);
        std::future::ready(match lossy.next() {
            Reply::Publish(received) => received.text() == "goes on",
            Reply::Pingresp => false,
            other => panic!("the subscriber with QoS 0 got {other:?}"),
        })
    })
    .await;
}
