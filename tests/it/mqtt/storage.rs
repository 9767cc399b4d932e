//! The store behind the listener: durability, a full queue and the limit on topics.

use std::assert_matches;
use std::collections::BTreeSet;

use super::Version::{V5, V311};
use super::limits::wait_until;
use super::telemetry::{publish_all, rejected, rows};
use super::{Client, Login, Publish, Reply, metric, start, start_with, stored_messages};
use crate::support::Server;

fn root(server: &Server) -> Client {
    Client::connect(server, V5, &Login::root())
}

/// M2
#[test]
fn acknowledged_messages_are_fsynced_and_survive_a_kill() {
    let mut server = start();
    assert_eq!(root(&server).publish("first", "creates the database"), Some(0));
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE MQTT DEVICE 'a' TOKEN 'token-of-a' INTO d.s");
    let logged = "SELECT `payload` FROM _mqtt.messages WHERE `topic` = 'free' ORDER BY ts";
    for (version, login, topic, query) in [
        (V311, Login::token("token-of-a"), "v2/t", "SELECT CAST(n AS INT) FROM d.a ORDER BY ts"),
        (V5, Login::root(), "free", logged),
    ] {
        let mut client = Client::connect(&server, version, &login);
        let payload = |n: usize| if topic == "free" { n.to_string() } else { format!(r#"{{"n":{n}}}"#) };
        // A kill keeps the page cache, so only this count tells the levels apart.
        let fsyncs = metric(&server, "wal_fsync_duration_seconds_count");
        (0..50).for_each(|n| assert_eq!(client.publish(topic, payload(n)), Some(0)));
        assert!(metric(&server, "wal_fsync_duration_seconds_count") >= fsyncs + 50.0, "{topic}");

        (50..900).for_each(|n| _ = client.send_publish(&Publish::new(topic, payload(n))));
        (50..100).for_each(|_| assert_matches!(client.next(), Reply::Puback { code: 0, .. }));
        server.kill();
        let late = std::iter::repeat_with(|| client.next());
        let acknowledged =
            100 + late.take_while(|reply| matches!(reply, Reply::Puback { code: 0, .. })).count();
        server.start_again();
        let stored = rows(&server, query);
        assert!(stored.len() >= acknowledged, "{topic}: {} of {acknowledged} rows", stored.len());
        let hex = |n: usize| hex::encode_upper(n.to_string());
        let shown = |n: usize| if topic == "free" { format!("\\x{}", hex(n)) } else { n.to_string() };
        assert_eq!(stored, Vec::from_iter((0..stored.len()).map(shown)), "{topic}");
    }
}

#[test]
fn publishers_wait_while_the_queue_is_full() {
    const CLIENTS: u64 = 16;
    const MESSAGES: usize = 80;
    let server = start_with("timeout_ms = 600000");
    assert_eq!(root(&server).publish("bulk", "creates the database"), Some(0));
    server.sql("ALTER DATABASE _mqtt WAL_LEVEL 2 WAL_FSYNC_PERIOD 0");
    let connect = |n| Client::connect(&server, [V311, V5][n as usize % 2], &Login::root());
    let mut clients = Vec::from_iter((0..CLIENTS).map(connect));
    let mut sent = 1;
    // Each round sends more than twice the queue's size to one vgroup.
    for round in 0.. {
        if metric(&server, "mqtt_queue_waits_total") > 0.0 {
            break;
        }
        assert!(round < 5, "the queue never filled");
        std::thread::scope(|scope| {
            for client in &mut clients {
                let messages = vec![Publish::new("bulk", vec![b'x'; 60_000]); MESSAGES];
                scope.spawn(|| assert_eq!(publish_all(client, messages), [0; MESSAGES], "{}", client.reason));
            }
        });
        sent += CLIENTS * MESSAGES as u64;
    }
    assert_eq!(stored_messages(&server), sent);
    clients.iter_mut().for_each(Client::ping);
}

const SYNCED_MAPPING: &str = "CREATE DATABASE d VGROUPS 1 PRECISION 'ns' WAL_LEVEL 2 WAL_FSYNC_PERIOD 0; \
     CREATE MQTT MAPPING m FOR 'a' INTO d.s TABLE 't' COLUMNS (*)";
const DUP: u8 = 8;

#[test]
fn a_message_that_times_out_and_is_resent_is_stored_once() {
    resend_until_acknowledged(&Login { is_persistent: true, ..Login::default().with_id("c") });
}

#[test]
fn a_slow_message_of_a_clean_session_is_stored_once() {
    resend_until_acknowledged(&Login::default());
}

fn resend_until_acknowledged(login: &Login) {
    // Anonymous, because opening a stored session would time out too.
    let server = start_with("anonymous = true\ntimeout_ms = 1");
    server.sql(SYNCED_MAPPING);
    for n in 1..=5 {
        // The spaces make it slow to decode.
        let payload = format!(r#"{{"n":{n}{}}}"#, " ".repeat(50_000));
        let mut dup = 0;
        wait_until("the message is acknowledged", || {
            let Ok(mut client) = Client::try_connect(server.mqtt_address(), V311, login) else {
                return false;
            };
            let mut packet = client.publish_packet(&Publish::new("a", &payload), 1);
            packet[0] |= std::mem::replace(&mut dup, DUP);
            client.send(&packet);
            client.next() == Reply::Puback { id: 1, code: 0 }
        });
    }
    assert_eq!(rows(&server, "SELECT COUNT(*) FROM d.t"), ["5"]);
}

#[test]
fn equal_messages_with_dup_are_all_stored_after_clean_starts() {
    let server = start();
    server.sql(SYNCED_MAPPING);
    let publish = Publish::new("a", r#"{"n":1}"#);
    assert_eq!(publish_all(&mut root(&server), [publish.clone()]), [0]);
    for (count, version) in (2..).zip([V311, V311, V5, V5]) {
        let mut client = Client::connect(&server, version, &Login::root().with_id("c"));
        let mut packet = client.publish_packet(&publish, 1);
        packet[0] |= DUP;
        client.send(&packet);
        drop(client);
        let expected = [u32::to_string(&count)];
        wait_until("the message is stored", || rows(&server, "SELECT COUNT(*) FROM d.t") == expected);
    }
}

#[test]
fn new_topics_are_refused_at_the_limit_and_known_ones_are_not() {
    let mut server = start_with("topics_max = 3");
    let publish = |client: &mut Client, topics: &[&str]| {
        publish_all(client, topics.iter().map(|topic| Publish::new(topic, "m")))
    };
    let mut client = root(&server);
    assert_eq!(publish(&mut client, &["a", "b", "a", "c", "d", "b", "e"]), [0, 0, 0, 0, 0x97, 0, 0x97]);
    for part in ["0x7147", "topics_max=3", "raise topics_max"] {
        assert!(client.reason.contains(part), "{}", client.reason);
    }
    // A retained message needs a table of its own.
    assert_eq!(client.publish_with(&Publish { retain: true, ..Publish::new("a", "m") }), Some(0x97));
    assert_eq!(stored_messages(&server), 5);

    server.kill();
    server.start_again();
    let mut client = root(&server);
    assert_eq!(publish(&mut client, &["d", "a", "b"]), [0x97, 0, 0]);
    let tables = rows(&server, "SELECT tbname FROM _mqtt.messages WHERE `topic` = 'c'");
    server.sql(&format!("DROP TABLE _mqtt.{}", tables[0]));
    wait_until("the dropped table has made room", || client.publish("d", "m") == Some(0));
    assert_eq!(publish(&mut client, &["c", "e", "d"]), [0x97, 0x97, 0]);
    let topics = BTreeSet::from_iter(rows(&server, "SELECT `topic` FROM _mqtt.messages"));
    assert_eq!(Vec::from_iter(topics), ["a", "b", "d"]);
}

#[test]
fn a_client_without_reason_codes_is_not_blocked_at_a_limit() {
    let server = start_with("topics_max = 4\nretained_max = 1");
    let retained = |topic| Publish { retain: true, ..Publish::new(topic, "m") };
    let mut subscriber = root(&server);
    subscriber.subscribe("#", 1);
    // The table of a session is not a topic's.
    let session = Login { is_persistent: true, ..Login::root().with_id("bridge") };
    let mut bridge = Client::connect(&server, V311, &session);
    assert_eq!(publish_all(&mut bridge, ["a", "b"].map(retained)), [0; 2]);
    assert_eq!(publish_all(&mut bridge, ["c", "d", "a"].map(|topic| Publish::new(topic, "m"))), [0; 3]);
    assert_eq!([(); 5].map(|()| subscriber.receive().topic), ["a", "b", "c", "d", "a"]);
    assert_eq!(rows(&server, "SELECT `topic` FROM _mqtt.messages ORDER BY `topic`"), ["a", "a", "b", "c"]);
    assert_eq!(rejected(&server), [r#"b,"",m"#, r#"d,"",m"#]);
    assert_eq!(metric(&server, r#"mqtt_refused_messages_total{reason="limit"}"#), 2.0);
    for limit in ["retained_max=1", "topics_max=4"] {
        server.await_log(limit);
    }

    let mut client = root(&server);
    assert_eq!(publish_all(&mut client, [retained("b"), Publish::new("d", "m")]), [0x97; 2]);
    client.subscribe("#", 1);
    assert_eq!(client.receive().topic, "a");
    [client, subscriber].iter_mut().for_each(Client::ping);
}
