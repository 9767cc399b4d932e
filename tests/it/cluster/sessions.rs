//! Persistent MQTT sessions that subscribe to one new topic after another, and a publisher on each node.
//!
//! Each SUBACK makes every publisher send one message to that topic, so a node that has missed the subscription gets one.

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use client::Connection;

use super::history::Event;
use super::workload::Shared;
use crate::mqtt::{Client, Login, Reply, Version, persistent};
use crate::support::{PATIENCE, Variable, query, wait_for};

/// Bounds the load.
const SUBSCRIBE_PAUSE: Duration = Duration::from_secs(1);
const POLL_PAUSE: Duration = Duration::from_millis(50);
const TOPICS_PER_SESSION: u32 = 8;
/// Its message is the last in every queue.
const END: &str = "end";

/// The settings of the nodes. Logins hash no password. Messages get no row, whose write would stop a node that is cut off.
pub fn variables() -> Vec<Variable> {
    vec![
        ("TIDEMARK_EXECUTOR_MQTT_ANONYMOUS", "true".into()),
        ("TIDEMARK_EXECUTOR_MQTT_ANONYMOUS_SESSIONS", "true".into()),
        ("TIDEMARK_EXECUTOR_MQTT_STORE_UNMATCHED", "false".into()),
    ]
}

/// Dropping it tells the clients to stop.
pub struct Sessions {
    clients: Arc<Clients>,
    threads: Vec<JoinHandle<()>>,
}

struct Clients {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    /// The last topic that got a SUBACK. Topics are numbered from 1.
    subscribed: AtomicU32,
    /// The number of SUBACKs, which selects the session.
    granted: AtomicU32,
    has_published: AtomicBool,
    stop: AtomicBool,
}

impl Sessions {
    /// Returns once a message is acknowledged.
    pub async fn start(connection: &Connection, addresses: Vec<SocketAddr>, shared: &Arc<Shared>) -> Self {
        // The server would create four vgroups.
        query(connection, "CREATE DATABASE _mqtt VGROUPS 1 REPLICA 3 PRECISION 'ns' DURATION 1d KEEP 7d")
            .await;
        let clients = Arc::new(Clients {
            shared: Arc::clone(shared),
            addresses,
            subscribed: AtomicU32::new(0),
            granted: AtomicU32::new(0),
            has_published: AtomicBool::new(false),
            stop: AtomicBool::new(false),
        });
        let subscriber = Arc::clone(&clients);
        let mut threads = vec![spawn(move || subscriber.run_subscriber())];
        for dnode in 1..=clients.addresses.len() as u32 {
            let publisher = Arc::clone(&clients);
            threads.push(spawn(move || publisher.run_publisher(dnode)));
        }
        let sessions = Self { clients, threads };
        let has_published = &sessions.clients.has_published;
        wait_for("an MQTT message is acknowledged", || async { has_published.load(Ordering::Relaxed) }).await;
        sessions
    }

    /// Stops the clients, and reads the queue of each session to its end.
    pub async fn stop(mut self) {
        let (clients, threads) = (Arc::clone(&self.clients), std::mem::take(&mut self.threads));
        drop(self);
        let finish = move || {
            threads.into_iter().for_each(|thread| thread.join().expect("an MQTT client does not panic"));
            clients.drain();
        };
        tokio::task::spawn_blocking(finish).await.unwrap();
    }
}

impl Drop for Sessions {
    fn drop(&mut self) {
        self.clients.stop.store(true, Ordering::Relaxed);
    }
}

impl Clients {
    /// A topic gets one attempt, on the next node. The session leaves after the SUBACK.
    fn run_subscriber(&self) {
        let mut topic = 0;
        while !self.stop.load(Ordering::Relaxed) {
            topic += 1;
            let session = self.newest_session();
            if let Some(client) = self.subscribe(topic, session, &topic.to_string()) {
                self.shared.push(Event::Subscribed { session, topic });
                self.subscribed.store(topic, Ordering::Release);
                self.granted.fetch_add(1, Ordering::Relaxed);
                client.disconnect();
                sleep(SUBSCRIBE_PAUSE);
            }
            sleep(POLL_PAUSE);
        }
    }

    fn newest_session(&self) -> u32 {
        self.granted.load(Ordering::Relaxed) / TOPICS_PER_SESSION
    }

    fn run_publisher(&self, dnode: u32) {
        let (mut client, mut last): (Option<Client>, u32) = (None, 0);
        while !self.stop.load(Ordering::Relaxed) {
            sleep(POLL_PAUSE);
            let topic = self.subscribed.load(Ordering::Acquire);
            if std::mem::replace(&mut last, topic) == topic {
                continue;
            }
            client = client.or_else(|| self.connect(dnode - 1, &Login::default()));
            let began = self.shared.event_count();
            let code = client.as_mut().and_then(|it| it.publish(&topic.to_string(), dnode.to_string()));
            if code == Some(0) {
                self.shared.push(Event::Published { message: (topic, dnode), began });
                self.has_published.store(true, Ordering::Relaxed);
            } else {
                client = None;
            }
        }
    }

    fn drain(&self) {
        let sessions = 0..=self.newest_session();
        for session in sessions.clone() {
            on_some_node("a subscription", |turn| self.subscribe(turn, session, END).map(Client::disconnect));
        }
        on_some_node("the last message", |turn| {
            let code = self.connect(turn, &Login::default())?.publish(END, "")?;
            (code == 0).then_some(())
        });
        for session in sessions {
            on_some_node("the end of a queue", |turn| {
                let mut client = self.resume(turn, session)?;
                matches!(self.receive(&mut client, session), Reply::Publish(_)).then_some(())
            });
        }
    }

    /// `None` unless the subscription is granted.
    fn subscribe(&self, turn: u32, session: u32, filter: &str) -> Option<Client> {
        let mut client = self.resume(turn, session)?;
        client.send_subscribe(filter, 1, Vec::new());
        (self.receive(&mut client, session) == Reply::Suback(vec![1])).then_some(client)
    }

    /// Records and acknowledges the messages of the publishers, and returns the first other reply.
    fn receive(&self, client: &mut Client, session: u32) -> Reply {
        loop {
            match client.next() {
                Reply::Publish(received) if received.topic != END => {
                    let message = (received.topic.parse().unwrap(), received.text().parse().unwrap());
                    self.shared.push(Event::Received { session, message });
                    client.acknowledge(&received);
                }
                other => return other,
            }
        }
    }

    fn resume(&self, turn: u32, session: u32) -> Option<Client> {
        self.connect(turn, &persistent(Login::default(), &format!("s{session}")))
    }

    /// Connects to the node whose turn it is. `None` if that is down or refuses.
    fn connect(&self, turn: u32, login: &Login) -> Option<Client> {
        let socket = TcpStream::connect(self.addresses[turn as usize % self.addresses.len()]).ok()?;
        socket.set_read_timeout(Some(PATIENCE)).ok()?;
        socket.set_nodelay(true).ok()?;
        let mut client = Client::over(socket, Version::V5);
        client.send_connect(login);
        matches!(client.next(), Reply::Connack { code: 0, .. }).then_some(client)
    }
}

/// Repeats `attempt` with one turn after another until it succeeds.
fn on_some_node(what: &str, attempt: impl Fn(u32) -> Option<()>) {
    let (started, mut turn) = (Instant::now(), 0);
    while attempt(turn).is_none() {
        assert!(started.elapsed() < PATIENCE, "no node serves {what}");
        sleep(POLL_PAUSE);
        turn += 1;
    }
}
