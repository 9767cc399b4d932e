//! A server in this process, with the names that the shared files import from `tests/it/support`.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use gateway_http::Mount;
use gateway_mqtt::{MqttServer, MqttSettings, MqttTransport};
use services::AlertSupervisor;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tonic::service::Routes;

use crate::common::volume::Volume;
use crate::fixture::Fixture;

/// A bound on a hang, not a measurement.
pub const PATIENCE: Duration = Duration::from_mins(1);
pub const POLL_INTERVAL: Duration = Duration::from_millis(5);

const CONNECTIONS_MAX: usize = 64;
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The addresses of a node with its services, its alerts and four protocol adapters.
pub struct Server {
    grpc: String,
    http: String,
    mqtt: String,
    postgres: String,
}

impl Server {
    /// Starts a server on `volume`, whose root is `dir`, and closes it after `clients`. They may block, because they run
    /// on this thread and the server does not.
    pub fn run<T>(dir: TempDir, volume: &Volume, clients: impl AsyncFnOnce(&Self) -> T) -> T {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        runtime.block_on(Box::pin(async {
            let listeners = [listen().await, listen().await, listen().await, listen().await];
            let [grpc, http, mqtt, postgres] =
                listeners.each_ref().map(|listener| listener.local_addr().unwrap().to_string());
            let disk = Arc::new(volume.clone());
            let node = Fixture::open(dir, disk, |components| components.endpoint.clone_from(&grpc)).await;
            node.engine.finish_abandoned_blocks().await;
            serve(&node, listeners);
            let mut alerts = AlertSupervisor::start(&node.services.rules);

            let output = clients(&Self { grpc, http, mqtt, postgres }).await;

            alerts.stop().await;
            node.engine.begin_shutdown();
            node._node.close().await.unwrap();
            output
        }))
    }

    pub fn address(&self) -> &str {
        &self.grpc
    }

    pub fn http_address(&self) -> &str {
        &self.http
    }

    pub fn mqtt_address(&self) -> &str {
        &self.mqtt
    }

    pub fn listener(&self, name: &str) -> Option<&str> {
        (name == "postgres").then_some(self.postgres.as_str())
    }

    /// For the message of a failure.
    pub fn log(&self) -> &'static str {
        "set POWER_LOSS_LOG=info to see the server's log"
    }
}

async fn listen() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap()
}

fn incoming(listener: TcpListener) -> BoxStream<'static, TcpStream> {
    let sockets = futures::stream::unfold(listener, |listener| async move {
        let (socket, _) = listener.accept().await.unwrap();
        socket.set_nodelay(true).unwrap();
        Some((socket, listener))
    });
    sockets.boxed()
}

/// The tasks end with the runtime.
fn serve(node: &Fixture, [grpc, http, mqtt, postgres]: [TcpListener; 4]) {
    let services = &node.services;
    let define: grpc::DefineInflux = |_, _, _| unreachable!("the history has no InfluxQL");
    tokio::spawn(grpc::serve(Arc::clone(services), Routes::default(), define, None, None, incoming(grpc)));

    let settings = gateway_api::Settings {
        body_bytes_max: REQUEST_BYTES_MAX,
        connections_max: CONNECTIONS_MAX,
        timeout: PATIENCE,
        allowed_origins: Vec::new(),
        is_loopback: true,
        public_metrics: false,
        influxql_msgpack: false,
    };
    let mount = Mount { routes: Default::default(), background: Box::pin(std::future::pending::<()>()) };
    let with_peers = incoming(http).map(|socket| {
        let peer = socket.peer_addr().unwrap();
        (socket, peer)
    });
    tokio::spawn(gateway_api::serve(Arc::clone(services), settings, mount, None, with_peers.boxed()));

    services.mqtt.relay().add_listener(mqtt.local_addr().unwrap());
    let transport = MqttTransport { tls: None, is_websocket: false, allowed_origins: Vec::new() };
    tokio::spawn(MqttServer::new(services, MqttSettings::default()).serve(mqtt, transport));
    let services = Arc::clone(services);
    tokio::spawn(async move { services.clean_up().await });

    let settings = gateway_postgres::Settings {
        connections_max: CONNECTIONS_MAX,
        statement_bytes_max: REQUEST_BYTES_MAX,
    };
    tokio::spawn(gateway_postgres::serve(Arc::clone(&node.engine), settings, None, incoming(postgres)));
}
