//! Persistent sessions through crashes, failovers, splits and restores, and how they end.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use mqtt_protocol_core::mqtt::packet::{MessageExpiryInterval, ReceiveMaximum, SessionExpiryInterval};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::Version::{V5, V311};
use super::sessions::{assert_drained, connect, leave_subscribed, persistent, publish_numbers};
use super::{Client, LISTEN, Login, Publish, Reply, metric, start, start_with};
use crate::support::{self, Server, number, query, tidemark, wait_for};

const TABLES: &str = "SELECT COUNT(*) FROM information_schema.ins_tables WHERE stable_name = 'sessions'";
const VGROUP: &str = "SELECT vgroup_id FROM information_schema.ins_tables WHERE stable_name = 'sessions'";

fn publish(server: &Server, numbers: Range<u32>) {
    publish_numbers(&mut Client::connect(server, V5, &Login::root()), "a", numbers);
}

#[track_caller]
fn receive(client: &mut Client, numbers: Range<u32>) {
    for number in numbers {
        assert_eq!(client.receive().text(), number.to_string());
    }
}

fn with_expiry(id: &str, seconds: u32) -> Login {
    let properties = vec![SessionExpiryInterval::new(seconds).unwrap().into()];
    Login { properties, ..persistent(Login::root(), id) }
}

async fn await_tables(server: &Server, count: i64) {
    let connection = support::connect(server).await;
    wait_for("the tables of the sessions", || async { number(&connection, TABLES).await == count }).await;
    assert_eq!(query(&connection, "SHOW MQTT SESSIONS").await.iter().count() as i64, count);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_survives_a_crash_a_split_and_a_restore() {
    let mut server = start();
    let login = persistent(Login::root(), "c");
    leave_subscribed(&server, V311, &login, &["a"], 1);
    publish(&server, 0..400);
    server.kill();
    server.start_again();
    publish(&server, 400..700);
    let vgroup = number(&support::connect(&server).await, VGROUP).await;
    std::thread::scope(|scope| {
        scope.spawn(|| server.sql(&format!("SPLIT VGROUP {vgroup}")));
        publish(&server, 700..1_000);
    });
    let backups = server.scratch().join("backups");
    assert!(server.run("backup", &[backups.to_str().unwrap()]).status.success());

    // A connection goes on through a split.
    let mut client = connect(&server, V311, &login, true);
    receive(&mut client, 0..1_000);
    server.sql(&format!("SPLIT VGROUP {}", number(&support::connect(&server).await, VGROUP).await));
    assert_drained(&server, &mut client, "a");

    server.kill();
    std::fs::remove_dir_all(server.data_dir()).unwrap();
    let restore = tidemark().arg("restore").arg(backups).arg("--data-dir").arg(server.data_dir()).output();
    assert!(restore.as_ref().unwrap().status.success(), "{restore:?}");
    server.start_again();
    let mut client = connect(&server, V311, &login, true);
    receive(&mut client, 0..1_000);
    assert_drained(&server, &mut client, "a");
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_session_moves_between_nodes_and_survives_the_loss_of_its_owner() {
    let options = support::ClusterOptions { args: LISTEN.map(str::to_owned).into(), ..Default::default() };
    let mut cluster = support::Cluster::start_with(options).await;
    let login = persistent(Login::root(), "c");
    leave_subscribed(cluster.node(1), V5, &login, &["a"], 1);
    let vgroup = number(&cluster.connect().await, VGROUP).await;
    let owner = cluster.leader(vgroup as u32).await;
    let [one, other] = [owner % 3 + 1, (owner + 1) % 3 + 1];
    publish(cluster.node(owner), 0..500);

    // Of two connections, only the later can acknowledge.
    let mut narrow = login.clone();
    narrow.properties.push(ReceiveMaximum::new(1).unwrap().into());
    let mut earlier = connect(cluster.node(one), V5, &narrow, true);
    let first = earlier.receive_unacknowledged();
    let mut later = connect(cluster.node(other), V5, &narrow, true);
    earlier.acknowledge(&first);
    assert_eq!(earlier.next(), Reply::Disconnect(0x8E));
    let again = later.receive_unacknowledged();
    assert_eq!((again.id, again.text(), again.is_dup), (first.id, "0", true));

    // The retained message of a SUBSCRIBE waits in the queue too.
    let retained = Publish { retain: true, ..Publish::new("r", "kept") };
    assert_eq!(Client::connect(cluster.node(other), V5, &Login::root()).publish_with(&retained), Some(0));
    assert_eq!(later.subscribe("r", 1), 1);

    // Another user's session with that id is separate.
    cluster.node(one).sql("CREATE USER u PASS 'Secret_123'");
    connect(cluster.node(one), V5, &persistent(Login::user("u", "Secret_123"), "c"), false).disconnect();
    later.disconnect();

    // A connection on another node goes on through the failover, and so does a publisher.
    let mut client = connect(cluster.node(one), V5, &narrow, true);
    receive(&mut client, 0..10);
    let mut publisher = Client::connect(cluster.node(other), V5, &Login::root());
    cluster.kill(owner);
    publish_numbers(&mut publisher, "a", 500..1_000);
    receive(&mut client, 10..100);
    client.disconnect();

    let mut client = connect(cluster.node(other), V5, &login, true);
    receive(&mut client, 100..500);
    let kept = client.receive();
    assert_eq!((kept.text(), kept.retain), ("kept", true));
    receive(&mut client, 500..1_000);
    assert_drained(cluster.node(one), &mut client, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn clean_start_drop_and_expiry_discard_the_session_and_its_table() {
    let mut server = Server::start_with(&["--held-clock", LISTEN[0], LISTEN[1]]);
    let logins = [("clean", 3_600), ("dropped", 3_600), ("expired", 120), ("kept", 3_600)];
    let [clean, dropped, expired, kept] = logins.map(|(id, seconds)| with_expiry(id, seconds));
    for login in [&clean, &dropped, &expired, &kept] {
        leave_subscribed(&server, V5, login, &["a"], 1);
    }
    publish(&server, 0..3);
    await_tables(&server, 4).await;

    connect(&server, V311, &Login::root().with_id("clean"), false).disconnect();
    await_tables(&server, 3).await;
    let mut client = connect(&server, V5, &dropped, true);
    receive(&mut client, 0..3);
    server.sql("DROP MQTT SESSION 'dropped'");
    assert_eq!(client.next(), Reply::Disconnect(0x98));
    await_tables(&server, 2).await;
    server.advance(Duration::from_secs(121));
    await_tables(&server, 1).await;
    for login in [&clean, &dropped, &expired] {
        let mut client = connect(&server, V5, login, false);
        client.ping();
        client.disconnect_with_expiry(0);
    }

    // Time passes while the server is down, also for a session that was connected at the crash.
    server.kill();
    server.reconfigure(&LISTEN, None);
    server.start_again();
    leave_subscribed(&server, V5, &with_expiry("offline", 1), &["a"], 1);
    let _connected = connect(&server, V5, &with_expiry("connected", 1), false);
    server.kill();
    tokio::time::sleep(Duration::from_millis(1_600)).await;
    server.start_again();
    connect(&server, V5, &with_expiry("connected", 1), false).disconnect_with_expiry(0);
    await_tables(&server, 1).await;
    receive(&mut connect(&server, V5, &kept, true), 0..3);
}

#[test]
fn a_wrong_clock_ends_no_session_and_none_of_its_messages() {
    const YEAR_MS: i64 = 365 * 24 * 3_600_000;
    let server = Server::start_with(&["--held-clock", LISTEN[0], LISTEN[1]]);
    let logins = [V311, V5].map(|version| (version, persistent(Login::root(), &format!("{version:?}"))));
    let publish_expiring = |payload: &str, seconds: u32| {
        let properties = vec![MessageExpiryInterval::new(seconds).unwrap().into()];
        let message = Publish { properties, ..Publish::new("a", payload) };
        assert_eq!(Client::connect(&server, V5, &Login::root()).publish_with(&message), Some(0));
    };
    let resume_all = |numbers: Range<u32>| {
        for (version, login) in &logins {
            let mut client = connect(&server, *version, login, true);
            receive(&mut client, numbers.clone());
            client.disconnect();
        }
    };
    logins.iter().for_each(|(version, login)| leave_subscribed(&server, *version, login, &["a"], 1));
    publish(&server, 0..9);
    publish_expiring("9", 3_600);

    // The sessions, the rows of their queues and the last message all seem to be past their time.
    server.jump(YEAR_MS);
    resume_all(0..10);

    // A client leaves, and a message is queued, while the clock is behind.
    server.jump(-2 * YEAR_MS);
    let late = persistent(Login::root(), "late");
    leave_subscribed(&server, V5, &late, &["a"], 1);
    publish_expiring("10", 3_600);
    server.jump(YEAR_MS);
    receive(&mut connect(&server, V5, &late, true), 10..11);
    resume_all(10..11);

    // Time that really passes still counts for a message.
    publish_expiring("expired", 60);
    publish(&server, 11..12);
    server.advance(Duration::from_secs(61));
    resume_all(11..12);
}

#[test]
fn a_full_queue_drops_its_oldest_messages_and_accepts_the_publisher() {
    let server = start_with("session_queue_max = 100");
    let login = persistent(Login::root(), "c");
    leave_subscribed(&server, V311, &login, &["a"], 1);
    publish(&server, 0..250);
    assert_eq!(metric(&server, "mqtt_dropped_total{reason=\"session_queue_full\"}"), 150.0);
    server.await_log("session_queue_max");

    let mut client = connect(&server, V311, &login, true);
    receive(&mut client, 150..250);
    assert_drained(&server, &mut client, "a");
}

/// The size of the data files below `path`. Compaction may remove some meanwhile.
fn data_bytes(path: &Path) -> u64 {
    if path.extension().is_some_and(|extension| extension == "parquet") {
        return path.metadata().map_or(0, |metadata| metadata.len());
    }
    std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| data_bytes(&entry.path())).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn large_messages_are_shared_and_bounded_in_bytes_and_their_space_returns() {
    let mut server = start_with("session_queue_bytes_max = 700000\nstore_unmatched = false");
    server.sql("CREATE DATABASE _mqtt VGROUPS 1 PRECISION 'ns' DURATION 1d KEEP 7d");
    let logins = Vec::from_iter((0..6).map(|number| persistent(Login::root(), &format!("c{number}"))));
    logins.iter().for_each(|login| leave_subscribed(&server, V5, login, &["a"], 1));
    let mut noise = vec![0; 900_000];
    StdRng::seed_from_u64(1).fill_bytes(&mut noise);
    let mut publisher = Client::connect(&server, V5, &Login::root());
    noise.chunks(300_000).for_each(|payload| assert_eq!(publisher.publish("a", payload), Some(0)));
    assert_eq!(metric(&server, "mqtt_dropped_total{reason=\"session_queue_full\"}"), 6.0);
    server.sql("FLUSH DATABASE _mqtt");
    server.kill();
    let (directory, stored) = (server.data_dir(), data_bytes(&server.data_dir()));
    assert!((600_000..2_000_000).contains(&stored), "{stored}");

    server.start_again();
    for login in &logins {
        let mut client = connect(&server, V5, login, true);
        noise.chunks(300_000).skip(1).for_each(|payload| assert!(client.receive().payload == payload));
        client.disconnect();
    }
    wait_for("the space to return", || async { data_bytes(&directory) < 200_000 }).await;
}
