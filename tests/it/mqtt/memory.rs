//! The node's memory for clients, under unfinished packets, slow subscribers and resuming sessions.

use std::assert_matches;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use mqtt_protocol_core::mqtt::packet::ReceiveMaximum;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

use super::Version::V5;
use super::limits::wait_until;
use super::sessions::leave_subscribed;
use super::{Client, LISTEN, Login, Publish, Reply, metric, persistent, stored_messages};
use crate::support::Server;

const MIB: usize = 1 << 20;
/// A quarter of the server's `memory_bytes`.
const BUDGET_BYTES: usize = 32 * MIB;
/// What the process may take in the extended test.
const CAP_BYTES: u64 = 512 << 20;

fn start() -> Server {
    Server::start_with(&[LISTEN[0], LISTEN[1], "--memory-bytes", &(4 * BUDGET_BYTES).to_string()])
}

fn connect(server: &Server) -> Client {
    Client::connect(server, V5, &Login::root())
}

fn used_bytes(server: &Server) -> usize {
    metric(server, "client_memory_bytes") as usize
}

fn evictions(server: &Server) -> f64 {
    metric(server, r#"client_memory_evictions_total{listener="mqtt"}"#)
}

/// A client that sends only this much of a PUBLISH of 1 MiB.
fn stall(server: &Server, sent_bytes: usize) -> Client {
    let mut client = connect(server);
    let packet = client.publish_packet(&Publish::new("s", vec![0; MIB - 10]), 1);
    assert_eq!(packet.len(), MIB);
    client.send(&packet[..sent_bytes]);
    client
}

#[test]
fn clients_share_one_budget_and_stalled_ones_make_room() {
    let server = start();
    assert_eq!(metric(&server, "client_memory_limit_bytes") as usize, BUDGET_BYTES);
    let (mut publisher, session) = (connect(&server), persistent(Login::root(), "session"));
    leave_subscribed(&server, V5, &session, &["a"], 1);
    let with_small = persistent(Login::root(), "small");
    leave_subscribed(&server, V5, &with_small, &["b"], 1);

    // Eight subscribers leave three of four messages in their queues, which count once.
    let one_at_a_time = Login { properties: vec![ReceiveMaximum::new(1).unwrap().into()], ..Login::root() };
    let mut subscribers = [(); 8].map(|()| Client::connect(&server, V5, &one_at_a_time));
    subscribers.iter_mut().for_each(|subscriber| assert_eq!(subscriber.subscribe("a", 1), 1));
    (0..4_u8).for_each(|n| assert_eq!(publisher.publish("a", vec![n; 200_000]), Some(0)));
    let firsts = subscribers.each_mut().map(Client::receive_unacknowledged);
    wait_until("the queues are counted", || (600_000..900_000).contains(&used_bytes(&server)));
    for (subscriber, first) in subscribers.iter_mut().zip(&firsts) {
        subscriber.acknowledge(first);
        (1..4_u8).for_each(|n| assert!(subscriber.receive().payload == vec![n; 200_000]));
    }
    wait_until("the queues are released", || used_bytes(&server) == 0);

    // Unfinished packets fill the budget, and small messages and backlogs pass without closing any.
    let mut stalled = vec![stall(&server, 1_000)];
    wait_until("the first packet is counted", || used_bytes(&server) == MIB);
    stalled.extend((1..BUDGET_BYTES / MIB).map(|_| stall(&server, 1_000)));
    wait_until("the budget is full", || used_bytes(&server) == BUDGET_BYTES);
    assert_eq!(publisher.publish("a", "small"), Some(0));
    assert_eq!(subscribers[0].receive().text(), "small");
    assert_eq!(publisher.publish("b", "queued"), Some(0));
    assert_eq!(Client::connect(&server, V5, &with_small).receive().text(), "queued");
    assert_eq!(evictions(&server), 0.0);

    // A large message waits for longer than its keep alive, and a session waits for its backlog.
    let mut resumed = Client::connect(&server, V5, &session);
    let mut paused = Client::open(server.mqtt_address(), V5);
    let packet = paused.publish_packet(&Publish::new("a", vec![9; 40_000]), 1);
    paused.send_connect(&Login { keep_alive_sec: 1, ..Login::root() });
    paused.send(&packet);
    assert_matches!(paused.next(), Reply::Connack { code: 0, .. });
    assert_eq!(paused.next(), Reply::Puback { id: 1, code: 0 });
    let lengths = [(); 6].map(|()| resumed.receive().payload.len());
    assert_eq!(lengths, [200_000, 200_000, 200_000, 200_000, 5, 40_000]);
    assert_eq!(subscribers[0].receive().payload.len(), 40_000);

    assert_eq!(stalled[0].next(), Reply::Disconnect(0x97));
    assert!(stalled[0].reason.contains("memory_bytes"), "{}", stalled[0].reason);
    server.await_log("the memory for clients is full");
    assert!(evictions(&server) >= 1.0);
    drop((stalled, subscribers));
    wait_until("all is released", || used_bytes(&server) == 0);
}

#[test]
fn only_a_subscribe_with_large_retained_messages_waits_for_room() {
    let server = start();
    let mut publisher = connect(&server);
    for (topic, bytes) in [("small", 10), ("large/1", 40_000), ("large/2", 40_000)] {
        let message = Publish { retain: true, ..Publish::new(topic, vec![1; bytes]) };
        assert_eq!(publisher.publish_with(&message), Some(0));
    }
    wait_until("the messages are released", || used_bytes(&server) == 0);
    let _stalled = Vec::from_iter((0..BUDGET_BYTES / MIB).map(|_| stall(&server, 1_000)));
    wait_until("the budget is full", || used_bytes(&server) == BUDGET_BYTES);
    assert_eq!(publisher.subscribe("small", 1), 1);
    assert_eq!((publisher.receive().payload.len(), evictions(&server)), (10, 0.0));

    // They outnumber the turns, and one has a session.
    let logins = [Login::root(), persistent(Login::root(), "session"), Login::root(), Login::root()];
    let mut subscribers = logins.map(|login| Client::connect(&server, V5, &login));
    subscribers.iter_mut().for_each(|subscriber| subscriber.send_subscribe("large/+", 1, Vec::new()));
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.next(), Reply::Suback(vec![1]));
        assert!(evictions(&server) >= 1.0);
        assert_eq!([(); 2].map(|()| subscriber.receive().topic), ["large/1", "large/2"]);
    }
}

#[test]
#[ignore = "extended suite: sends gigabytes through thousands of connections"]
fn extended_five_loads_fit_under_a_memory_cap() {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).unwrap();
    under_cap("1,500 unfinished packets", |server| {
        thread::scope(|scope| {
            let stalled = Vec::from_iter((0..1_500).map(|_| scope.spawn(|| stall(server, MIB - 1))));
            wait_until("stalled clients are closed", || evictions(server) > 0.0);
            assert_eq!(connect(server).publish("a", "small"), Some(0));
            publish(server, "a", 0..1, 1_000_000);
            let _open = Vec::from_iter(stalled.into_iter().map(|thread| thread.join().unwrap()));
            wait_until("nobody waits", || metric(server, "client_memory_waiters") == 0.0);
        });
    });
    under_cap("600 packets at once", |server| {
        thread::scope(|scope| {
            (0..600).for_each(|n| _ = scope.spawn(move || publish(server, "a", n..n + 1, 1_000_000)));
        });
        assert!(stored_messages(server) >= 600);
    });
    under_cap("12 subscribers that stop reading", |server| {
        let mut subscribers = [(); 12].map(|()| connect(server));
        for (n, subscriber) in subscribers.iter_mut().enumerate() {
            assert_eq!(subscriber.subscribe(&format!("t/{n}"), 1), 1);
        }
        (0..12 * 60).for_each(|n| publish(server, &format!("t/{}", n % 12), n..n + 1, 900_000));
        wait_until("they are closed", || evictions(server) >= 11.0);
    });
    under_cap("an offline session with 600 messages", |server| {
        let login = persistent(Login::root(), "offline");
        leave_subscribed(server, V5, &login, &["a"], 1);
        publish(server, "a", 0..600, 1_000_000);
        let received = receive_through(server, &login, 599).len();
        let dropped = metric(server, r#"mqtt_dropped_total{reason="session_queue_full"}"#) as usize;
        assert!(received + dropped >= 600, "received={received} dropped={dropped}");
    });
    under_cap("100 sessions that resume", |server| {
        let logins = Vec::from_iter((0..100).map(|n| persistent(Login::root(), &format!("s{n}"))));
        logins.iter().for_each(|login| leave_subscribed(server, V5, login, &["a"], 1));
        publish(server, "a", 0..20, 500_000);
        thread::scope(|scope| {
            for login in &logins {
                scope.spawn(move || assert_eq!(receive_through(server, login, 19).len(), 20));
            }
        });
    });
}

/// Publishes messages that start with their numbers. Like a device, it connects again if it is closed.
fn publish(server: &Server, topic: &str, numbers: std::ops::Range<u32>, bytes: usize) {
    for number in numbers {
        let mut payload = number.to_be_bytes().to_vec();
        payload.resize(bytes, b'x');
        assert!((0..20).any(|_| connect(server).publish(topic, &payload) == Some(0)), "message {number}");
    }
}

/// The numbers that a session gets up to `last`, over as many connections as it takes.
fn receive_through(server: &Server, login: &Login, last: u32) -> BTreeSet<u32> {
    let mut numbers = BTreeSet::new();
    for _ in 0..100 {
        let mut client = Client::connect(server, V5, login);
        while let Reply::Publish(received) = client.next() {
            client.acknowledge(&received);
            numbers.insert(u32::from_be_bytes(*received.payload.first_chunk().unwrap()));
            if numbers.contains(&last) {
                return numbers;
            }
        }
    }
    panic!("the session is closed again and again");
}

/// Runs `load` against a new server that may take [`CAP_BYTES`], and prints its peak of resident memory.
fn under_cap(name: &str, load: impl FnOnce(&Server)) {
    // Declared first, because it can be removed only after the server has ended.
    let cgroup = Cgroup::create();
    let server = start();
    let is_in_cgroup = cgroup.as_ref().is_some_and(|cgroup| cgroup.add(server.pid()));
    if !is_in_cgroup {
        limit_data(&server);
    }
    let peak = thread::scope(|scope| {
        let ((running, ended), server) = (sync_channel::<()>(0), &server);
        let sampler = scope.spawn(move || {
            let mut peak = 0;
            while ended.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
                peak = server.resident_bytes().max(peak);
            }
            peak
        });
        load(server);
        drop(running);
        sampler.join().unwrap()
    });
    let cap = if is_in_cgroup { "a cgroup" } else { "RLIMIT_DATA" };
    eprintln!("{name}: peak RSS of {} MiB under {cap}", peak >> 20);
    assert!(peak < CAP_BYTES, "{name}");
    assert_eq!(connect(&server).publish("after", "alive"), Some(0), "{name}");
}

/// The limit counts the address space that the allocator has reserved, so it is set on top of that.
fn limit_data(server: &Server) {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmData:")).unwrap();
    let reserved = line.trim().strip_suffix(" kB").unwrap().parse::<u64>().unwrap() << 10;
    let (pid, limit) = (Pid::from_raw(server.pid() as i32).unwrap(), Some(reserved + CAP_BYTES));
    prlimit(Some(pid), Resource::Data, Rlimit { current: limit, maximum: limit }).unwrap();
}

/// A child of the test's own cgroup, with a memory limit.
struct Cgroup(PathBuf);

impl Cgroup {
    fn create() -> Option<Self> {
        let own = std::fs::read_to_string("/proc/self/cgroup").ok()?;
        let (root, path, file) = match own.lines().find_map(|line| line.split_once(":memory:/")) {
            Some((_, path)) => ("/sys/fs/cgroup/memory", path, "memory.limit_in_bytes"),
            None => ("/sys/fs/cgroup", own.lines().find_map(|line| line.strip_prefix("0::/"))?, "memory.max"),
        };
        let dir = Path::new(root).join(path).join(format!("tidemark-test-{}", std::process::id()));
        std::fs::create_dir(&dir).ok()?;
        let cgroup = Self(dir);
        let file = cgroup.0.join(file);
        (file.exists() && std::fs::write(&file, CAP_BYTES.to_string()).is_ok()).then_some(cgroup)
    }

    fn add(&self, pid: u32) -> bool {
        std::fs::write(self.0.join("cgroup.procs"), pid.to_string()).is_ok()
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.0);
    }
}
