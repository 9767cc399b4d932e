//! The listener at its limits: a full disk, slow subscribers, many connections and the configured maxima.

use std::assert_matches;
use std::time::Instant;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{Client, Login, Publish, Reply, Version, metric, start_with, stored_messages};
use crate::support::{PATIENCE, pause_since};

pub(super) fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_done() {
        assert!(started.elapsed() < PATIENCE, "timed out: {what}");
        std::thread::sleep(pause_since(started));
    }
}

/// M3
#[test]
fn a_full_disk_fails_publishes_until_there_is_room() {
    let server = start_with("timeout_ms = 5000");
    let [mut v3, mut v5, mut subscriber] = [Version::V311, Version::V5, Version::V5]
        .map(|version| Client::connect(&server, version, &Login::root()));
    // The log has one line a minute for each client, so a slow start must not use up that of `v5`.
    let is_stored = |payload: &str| {
        Client::connect(&server, Version::V5, &Login::root().with_id("other")).publish("a", payload)
            == Some(0)
    };
    wait_until("the first write", || is_stored("before"));
    subscriber.subscribe("a", 1);

    server.limit_file_bytes_now(Some(0));
    // A client would drop the message after a PUBACK, whatever its code.
    v5.send_publish(&Publish::new("a", "refused"));
    assert_matches!(v5.next(), Reply::Disconnect(0x83));
    // The device learns the code, and only the log names the file.
    let (number, _) = v5.reason.strip_prefix("error[0x").unwrap().split_once(']').unwrap();
    let code = model::Code::from_number(u16::from_str_radix(number, 16).unwrap()).unwrap();
    assert_eq!(v5.reason, format!("error[0x{number}]: {}", code.message()));
    let data_dir = server.data_dir().display().to_string();
    wait_until("the details are logged", || {
        server.log().lines().any(|line| line.contains("MQTT message refused") && line.contains(&data_dir))
    });
    assert_eq!(v3.publish("a", "refused"), None);

    server.limit_file_bytes_now(None);
    wait_until("a write succeeds", || is_stored("after"));
    assert_eq!(subscriber.receive().text(), "after");
    assert!(stored_messages(&server) >= 2);
}

/// M9
#[test]
fn subscribers_that_stop_reading_do_not_hold_up_1000_publishers() {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    let server = start_with("anonymous = true\noutbound_queue = 100");
    let connect = |version| Client::connect(&server, version, &Login::default());
    let (mut lossy, mut reliable) = (connect(Version::V311), connect(Version::V5));
    lossy.subscribe("t/#", 0);
    reliable.subscribe("t/#", 1);

    let before = server.resident_bytes();
    let mut publishers: Vec<_> = (0..1_000).map(|_| connect(Version::V311)).collect();
    let each = server.resident_bytes().saturating_sub(before) / 1_000;
    assert!(each < 20 << 10, "{each} bytes for an idle connection");
    assert_eq!(metric(&server, "mqtt_connections"), 1_002.0);

    let mut sent = 0;
    // Closing the QoS 1 subscriber drops one message, so the others were for the QoS 0 subscriber.
    wait_until("both queues are full", || {
        for (n, publisher) in publishers.iter_mut().enumerate() {
            publisher.send_publish(&Publish::new(&format!("t/{}", n % 10), [b'x'; 4_000]));
        }
        for publisher in &mut publishers {
            assert_matches!(publisher.next(), Reply::Puback { code: 0, .. });
        }
        sent += 1_000;
        metric(&server, r#"mqtt_closed_connections_total{reason="limit"}"#) == 1.0
            && metric(&server, r#"mqtt_dropped_total{reason="queue_full"}"#) > 10.0
    });
    assert_eq!(stored_messages(&server), sent);
    while reliable.next() != Reply::Closed {}
    lossy.send(&[0xC0, 0]);
    let received =
        std::iter::repeat_with(|| lossy.next()).take_while(|reply| matches!(reply, Reply::Publish(_)));
    assert!((1..sent).contains(&(received.count() as u64)));
    assert_eq!(metric(&server, "mqtt_connections"), 1_001.0);
}

#[test]
fn configured_limits_apply() {
    let server = start_with(
        "max_connections = 2\nsubscriptions_per_client = 1\nallow_root_wildcard = false\n\
         client_rate = '2:3600'\nack_bad_payload = true\nmax_client_id_bytes = 23",
    );
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE MQTT DEVICE 'd1' TOKEN 'token-of-d1' INTO d.s");
    let mut client = Client::connect(&server, Version::V5, &Login::root());
    assert_eq!(["#", "a", "a", "b"].map(|filter| client.subscribe(filter, 0)), [0x87, 0, 0, 0x97]);
    assert_eq!([(); 3].map(|()| client.publish("t", "m")), [Some(0), Some(0), Some(0x97)]);
    assert_eq!(stored_messages(&server), 2);

    let mut device = Client::connect(&server, Version::V311, &Login::token("token-of-d1"));
    assert_eq!(device.publish("v2/t", "not JSON"), Some(0));
    let refusal = |version, login: &Login| Client::try_connect(server.mqtt_address(), version, login).err();
    assert_eq!(refusal(Version::V5, &Login::root()), Some(0x97));
    assert_eq!(refusal(Version::V311, &Login::root()), Some(0x03));

    device.disconnect();
    let long_id = Login::root().with_id(&"x".repeat(24));
    wait_until("the slot is free", || refusal(Version::V5, &long_id) == Some(0x85));
    client.disconnect();
}

#[test]
fn ten_failed_logins_block_the_address() {
    let server = start_with("ip_limits = true");
    let mut connected = Client::connect(&server, Version::V5, &Login::root());
    let refusal = |login: &Login| Client::try_connect(server.mqtt_address(), Version::V5, login).err();
    std::thread::scope(|scope| {
        (0..9).for_each(|_| _ = scope.spawn(|| assert_eq!(refusal(&Login::token("wrong")), Some(0x86))));
    });
    assert_eq!(refusal(&Login::root()), None);
    assert_eq!(refusal(&Login::token("wrong")), Some(0x86));
    assert_eq!(refusal(&Login::root()), Some(0x8A));
    connected.ping();
}
