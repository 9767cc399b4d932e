use std::sync::atomic::{AtomicUsize, Ordering};

use model::integration::SinkType;
use serde_json::json;
use tokio::net::TcpListener;

use super::*;
use crate::Settings;
use crate::config::{Config, Input};
use crate::item::testing::reading;
use crate::sink::SinkConfig;
use crate::sink::testing::{Authority, open_sink, sent};

/// A server that fails a group at its first item with an index in `fatal`, and has then answered none of the group.
#[derive(Default)]
struct Server {
    fatal: Vec<usize>,
    /// Whether such an item ends the connection, and not only the channel.
    disconnects: bool,
    /// It is unavailable once it has accepted this many connections.
    connections_max: AtomicUsize,
    connections: AtomicUsize,
    answered: Mutex<Vec<usize>>,
}

#[async_trait]
impl Client for Server {
    async fn attach(self: Arc<Self>, _: Box<dyn Stream>) -> Result<Box<dyn Connection>, Failure> {
        Ok(Box::new(self))
    }
}

#[async_trait]
impl Connection for Arc<Server> {
    async fn prepare(&mut self) -> Result<(), Failure> {
        if self.connections.fetch_add(1, Ordering::SeqCst) < self.connections_max.load(Ordering::SeqCst) {
            return Ok(());
        }
        Err(Failure::Unavailable { cause: "down\nfor now".to_owned(), hint: "wait" })
    }

    async fn inspect(&mut self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    async fn send(&mut self, items: &[(usize, &Item)], answers: &mut Answers<'_>) -> Result<(), Failure> {
        let indexes = Vec::from_iter(items.iter().map(|(index, _)| *index));
        if indexes.iter().any(|index| self.fatal.contains(index)) {
            let cause = "too large".to_owned();
            return Err(if self.disconnects { Failure::Lost(cause) } else { Failure::Rejected(cause) });
        }
        answers.delivered(&indexes);
        self.answered.lock().extend(indexes);
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), Failure> {
        Ok(())
    }
}

async fn start(server: &Arc<Server>) -> (PooledSink, TcpListener) {
    let (listener, settings) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Settings::default());
    let client = json!({"host": "127.0.0.1", "port": listener.local_addr().unwrap().port(), "stream": "s",
        "credentials": {"type": "basic", "password": "down"}});
    let configuration = model::integration::SecretJson(json!({"clientConfiguration": client}).to_string());
    let config = Config::parse(SinkType::Redis, &configuration, Input::default(), &settings).unwrap();
    let SinkConfig::Redis(config) = config.sink else { panic!("another sink") };
    let sink =
        PooledSink::new(Arc::<Server>::clone(server), Connector::new(&config.endpoint, &settings).unwrap());
    sink.start().await.unwrap();
    (sink, listener)
}

#[tokio::test]
async fn a_message_that_ends_the_connection_or_the_channel_fails_alone() {
    for disconnects in [false, true] {
        let fatal = vec![0, 17, 18, 39];
        let server =
            Arc::new(Server { fatal, disconnects, connections_max: 100.into(), ..Server::default() });
        let (sink, _listener) = start(&server).await;
        let results = sent(&sink, &vec![reading(None); 40]).await;
        let (delivered, failed): (Vec<_>, Vec<_>) = (0..40).partition(|index| results[*index].is_ok());
        assert_eq!((&failed, &delivered), (&server.fatal, &*server.answered.lock()));
        assert!(results[17].as_ref().unwrap_err().message().contains("too large"));
        assert!(sink.disconnected().unwrap().borrow().is_none());
    }
}

#[tokio::test]
async fn a_server_that_stays_away_is_an_outage_until_it_returns() {
    let server = Server { fatal: vec![1], disconnects: true, connections_max: 1.into(), ..Server::default() };
    let server = Arc::new(server);
    let (sink, _listener) = start(&server).await;
    let mut outage = sink.disconnected().unwrap();
    assert!(sent(&sink, &[reading(None), reading(None)]).await.iter().all(Result::is_err));
    let reason = outage.borrow().clone().unwrap();
    assert!(reason.message().contains("cause=down for now"), "{reason}");

    server.connections_max.store(usize::MAX, Ordering::SeqCst);
    outage.wait_for(Option::is_none).await.unwrap();
    assert!(sent(&sink, &[reading(None)]).await[0].is_ok());
}

#[tokio::test]
async fn the_address_guard_refuses_a_local_server() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut settings = Settings::default();
    settings.integrations.allow_local_network_hosts = false;
    let port = listener.local_addr().unwrap().port();
    let client = json!({"host": "127.0.0.1", "port": port, "stream": "s", "routingKey": "q"});
    for kind in [SinkType::Redis, SinkType::Rabbitmq] {
        let sink = open_sink(kind, &client, &settings).unwrap();
        sink.start().await.unwrap();
        let reason = sink.disconnected().unwrap().borrow().clone().unwrap();
        for error in [sink.check().await.unwrap_err(), reason] {
            assert!(error.message().contains("127.0.0.1 is a local address"), "{error}");
        }
    }
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err());
}

#[test]
fn invalid_keys_are_named() {
    use SinkType::{Rabbitmq, Redis};

    let (long, ca) = ("x".repeat(256), Authority::new("ca").pem());
    for (kind, mut client, text) in [
        (Redis, json!({}), "stream is required"),
        (Redis, json!({"stream": "s", "channel": "c"}), "channel cannot be set"),
        (Redis, json!({"stream": "s", "database": -1}), "database must be"),
        (Redis, json!({"stream": "s", "credentials": {"caCert": ca}}), "ssl must be true"),
        (Redis, json!({"stream": "s", "credentials": {"type": "bearer", "token": "t"}}), "cannot be bearer"),
        (Rabbitmq, json!({}), "routingKey is required"),
        (Rabbitmq, json!({"routingKey": long}), "routingKey must have at most 255"),
        (Rabbitmq, json!({"exchange": long}), "exchange must have at most 255"),
        (Rabbitmq, json!({"exchange": "${table}"}), "exchange cannot have placeholders"),
        (Rabbitmq, json!({"exchange": "e", "headers": {"CC": "q"}}), "headers.CC cannot be set"),
        (Rabbitmq, json!({"exchange": "e", "credentials": {"type": "basic"}}), "username is required"),
        (Rabbitmq, json!({"exchange": "e", "credentials": {"type": "basic", "username": "a\0b"}}), "no NUL"),
    ] {
        client["host"] = "127.0.0.1".into();
        let error = open_sink(kind, &client, &Settings::default()).err().unwrap();
        assert!(error.code() == Code::IntegrationConfig && error.message().contains(text), "{error}");
    }
}
