//! An MQTT source is stopped and moved, and its broker loses the session in between. `SEED=N` replays one seed.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, EventKind, Orders, Phase, Report};
use model::integration::{Integration, IntegrationId, SecretJson, SinkType};
use model::rules::{CallId, Reply, Request};
use model::source::Inbound;
use model::source_pack::{Outcome, Pack, SessionCall, WalEpoch};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::{Context, Lifecycle, Monitor, inbound};
use crate::events::Events;
use crate::source::Lease;
use crate::stop::Stop;
use crate::{Host, Settings};

const ID: IntegrationId = IntegrationId([3; 16]);
/// The text of an event that the test queues behind those of a run.
const MARK: &str = "end of the run";

#[derive(Debug, Default)]
struct Server {
    sessions: Mutex<Vec<String>>,
    errors: Mutex<Vec<String>>,
    marked: Notify,
}

#[async_trait]
impl Host for Server {
    async fn source_session(&self, call: SessionCall) -> Result<bool> {
        let mut sessions = self.sessions.lock();
        let is_known = sessions.contains(&call.name);
        sessions.extend(call.has_subscribed.then_some(call.name));
        Ok(is_known)
    }

    async fn record(&self, events: Vec<Event>) -> Result<()> {
        for event in events {
            match event.kind {
                EventKind::Error { error } if error == MARK => self.marked.notify_one(),
                EventKind::Error { error } => self.errors.lock().push(error),
                _ => {}
            }
        }
        Ok(())
    }

    async fn sync(&self, _: Report) -> Result<Orders> {
        Err(Error::of(Code::Unreachable))
    }

    async fn retry_dead_letters(&self, _: RetryCall) -> Result<RetryPage> {
        Err(Error::of(Code::Unreachable))
    }

    async fn call(&self, _: Vec<Request>, _: Vec<CallId>) -> Result<Vec<Result<Reply>>> {
        Err(Error::of(Code::Unreachable))
    }

    async fn ingest(&self, _: Pack) -> Result<Vec<Outcome>> {
        Err(Error::of(Code::Unreachable))
    }

    async fn make_durable(&self, _: IntegrationId) -> Result<WalEpoch> {
        Err(Error::of(Code::Unreachable))
    }

    fn consumer(&self, _: client::ConsumerSettings) -> Result<client::Consumer> {
        Err(Error::of(Code::Unreachable))
    }
}

fn new_executor(server: &Arc<Server>) -> Arc<Context> {
    let (host, settings) = (Arc::clone(server) as Arc<dyn Host>, Settings::default());
    let (events, write_events) = Events::new(Arc::clone(&host), &settings).unwrap();
    tokio::spawn(write_events);
    Arc::new(Context {
        host,
        settings,
        events,
        phase_changed: Notify::new(),
        mqtt_sessions: Mutex::default(),
    })
}

fn source(port: u16) -> Integration {
    let keys =
        serde_json::json!({"clientConfiguration": {"host": "127.0.0.1", "port": port, "filters": "a"}});
    Integration {
        id: ID,
        name: "plant".to_owned(),
        sink: SinkType::Mqtt,
        owner: "root".to_owned(),
        created_ms: 0,
        disabled_ms: None,
        revision: 1,
        topics: Vec::new(),
        filters: Vec::new(),
        is_spread: false,
        start: Vec::new(),
        is_backlog_dropped: false,
        configuration: SecretJson(keys.to_string()),
        additional_info: String::new(),
        inbound: Some(Inbound::default()),
    }
}

/// Reads a short packet, and returns its first byte.
async fn read_packet(socket: &mut TcpStream) -> u8 {
    let (first, length) = (socket.read_u8().await.unwrap(), socket.read_u8().await.unwrap());
    let mut body = vec![0_u8; usize::from(length)];
    socket.read_exact(&mut body).await.unwrap();
    first
}

/// One run of the source.
#[derive(Clone, Copy, Debug)]
struct Run {
    is_on_new_executor: bool,
    is_session_present: bool,
    /// Otherwise it ends when the broker has its filter, before SUBACK.
    becomes_active: bool,
}

impl Run {
    async fn play(self, context: &Arc<Context>, listener: &TcpListener) {
        let (_stop_sender, stop) = watch::channel(None);
        let end = Instant::now() + Duration::from_hours(1);
        let (_lease_sender, lease) = watch::channel(Lease { end, shares: Vec::new() });
        let lifecycle = Lifecycle {
            context: Arc::clone(context),
            integration: source(listener.local_addr().unwrap().port()),
            monitor: Arc::new(Monitor::new(Arc::clone(context), ID)),
            workers: Handle::current(),
            lease,
            stop: Stop(stop),
        };
        let broker = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            assert_eq!(read_packet(&mut socket).await, 0x10, "CONNECT");
            socket.write_all(&[0x20, 2, u8::from(self.is_session_present), 0]).await.unwrap();
            assert_eq!(read_packet(&mut socket).await, 0x82, "SUBSCRIBE");
            if self.becomes_active {
                socket.write_all(&[0x90, 3, 0, 1, 1]).await.unwrap();
                while lifecycle.monitor.phase() != Phase::Active {
                    context.phase_changed.notified().await;
                }
            }
        };
        let options = Inbound::default();
        tokio::select! {
            ended = Box::pin(inbound::read(&lifecycle, &options)) => panic!("{ended:?}"),
            played = timeout(Duration::from_mins(1), broker) => played.unwrap(),
        }
    }
}

#[tokio::test]
async fn each_lost_session_is_reported_once_across_stops_and_moves() {
    let variable = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    for seed in variable("SEED").map_or(0..variable("SEEDS").unwrap_or(16), |seed| seed..seed + 1) {
        let (mut rng, listener) =
            (StdRng::seed_from_u64(seed), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let server = Arc::new(Server::default());
        let (mut context, mut runs) = (new_executor(&server), Vec::<Run>::new());
        for _ in 0..6 {
            let previous = runs.last().copied();
            let run = Run {
                is_on_new_executor: rng.random_bool(0.5),
                is_session_present: previous.is_some() && rng.random_bool(0.4),
                becomes_active: rng.random_bool(0.6),
            };
            runs.push(run);
            if run.is_on_new_executor {
                context = new_executor(&server);
            }
            run.play(&context, &listener).await;
            context.events.push(ID, EventKind::Error { error: MARK.to_owned() });
            timeout(Duration::from_mins(1), server.marked.notified()).await.unwrap();

            let errors = std::mem::take(&mut *server.errors.lock());
            let reports = errors.iter().filter(|error| error.contains("0x710b")).count();
            let is_lost = previous.is_some() && !run.is_session_present;
            assert_eq!(reports, usize::from(is_lost), "seed={seed} {runs:?} {errors:?}");
        }
    }
}
