//! Binds the server's ports and serves them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::OptionFuture;
use model::{Code, Error, Result};
use node::cluster::{ClusterSecret, Discovery, PeerGuard, PeerService};
use services::Services;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::accept::Listener;
use super::config::{Config, is_loopback};
use super::credentials::Credentials;
use super::kafka::KafkaListener;
use super::mqtt::MqttListeners;
use super::postgres::PostgresListener;
use super::tls::Protocol;
use super::{accept, descriptors};

/// The ports, before the engine exists.
pub(super) struct Listeners {
    pub grpc: Listener,
    pub http: Option<Listener>,
    pub kafka: Option<KafkaListener>,
    mqtt: MqttListeners,
    /// Why the HTTP port refuses device tokens, if it does.
    devices_refusal: Option<Error>,
    postgres: Option<PostgresListener>,
    grpc_tls: Option<watch::Receiver<TlsAcceptor>>,
    http_tls: Option<watch::Receiver<TlsAcceptor>>,
    settings: gateway_api::Settings,
}

impl Listeners {
    /// A default HTTP address that is taken is not an error, so that servers need to differ only in `grpc`.
    pub async fn bind(config: &Config, credentials: &Credentials) -> Result<Self> {
        let tls = credentials.tls.as_ref();
        let grpc = Listener::bind("grpc", config.grpc.value).await?;
        let mut http = None;
        if let Some(address) = config.http.value {
            match Listener::bind("http", address).await {
                Ok(listener) => http = Some(listener),
                Err(error) if config.is_http_default() => {
                    tracing::warn!("HTTP stays off: {}; {}", error.message(), error.help());
                }
                Err(error) => return Err(error),
            }
        }
        let mqtt = MqttListeners::bind(config, tls).await?;
        let postgres = PostgresListener::bind(config, tls).await?;
        let kafka = KafkaListener::bind(config, tls).await?;
        if http.is_some() {
            // Before the data directory opens, because its components look up their gauges once.
            gateway_api::install_metrics()?;
            credentials.export();
        }
        let [grpc_tls, http_tls] =
            [Protocol::Grpc, Protocol::Http].map(|protocol| tls.map(|tls| tls.acceptor(protocol)));
        let devices_refusal = http.as_ref().and_then(|http| config.executor.mqtt.http_refusal(http.address));
        Ok(Self {
            grpc,
            http,
            kafka,
            mqtt,
            devices_refusal,
            postgres,
            grpc_tls,
            http_tls,
            settings: http_settings(config),
        })
    }

    /// The addresses that the ready line has only if they are configured, with their names there.
    pub fn optional_ports(&self) -> Vec<(&'static str, SocketAddr)> {
        let postgres = self.postgres.as_ref().map(|listener| ("postgres", listener.address()));
        let kafka = self.kafka.as_ref().map(|listener| ("kafka", listener.address()));
        self.mqtt.addresses().into_iter().chain(postgres).chain(kafka).collect()
    }

    /// Listens briefly for a cluster that expects one of its nodes here, and returns the address of the peer that called.
    pub async fn discover(&self, secret: ClusterSecret) -> Result<Option<String>> {
        let tls = self.grpc_tls.clone();
        grpc::discover(Discovery::new(secret), tls, accept::incoming(&self.grpc.socket)).await
    }

    /// The future serves until the engine has shut down or a listener fails.
    pub fn serve(
        self,
        services: Arc<Services>,
        peers: Option<(PeerService, PeerGuard)>,
        close_mqtt: watch::Receiver<()>,
    ) -> impl Future<Output = Result<()>> {
        let devices = gateway_mqtt::http_routes(self.mqtt.settings.clone(), self.devices_refusal);
        let mqtt = self.mqtt.start(&services, close_mqtt).map(Ok);
        let postgres = self.postgres.map(|listener| listener.serve(Arc::clone(&services.engine)));
        let postgres = OptionFuture::from(postgres).map(Ok);
        let kafka = match self.kafka {
            Some(listener) => listener.serve(Arc::clone(&services)),
            None => gateway_kafka::coordinate(&services),
        };
        let kafka = kafka.map(Ok);
        let (grpc_tls, http_tls) = (self.grpc_tls, self.http_tls);
        let flight = gateway_flight::flight_routes(Arc::clone(&services.engine));
        let grpc = grpc::serve(
            Arc::clone(&services),
            flight,
            gateway_influxql::define,
            peers,
            grpc_tls,
            accept::incoming(self.grpc.socket),
        );
        let http = async move {
            if let Some(listener) = self.http {
                let mut mount = console::mount(Arc::clone(&services.engine));
                mount.routes = mount.routes.merge(devices).merge(gateway_influxql::routes());
                gateway_api::serve(
                    services,
                    self.settings,
                    mount,
                    http_tls,
                    accept::incoming_with_peers(listener.socket),
                )
                .await;
            }
            Ok(())
        };
        async { tokio::try_join!(grpc, http, mqtt, postgres, kafka).map(drop) }
    }
}

/// The HTTP port of a process that only runs an executor.
pub(super) struct MetricsListener {
    listener: Listener,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    settings: gateway_api::Settings,
}

impl MetricsListener {
    /// `None` unless an address was chosen, so that the default one stays free for a dnode on the same machine.
    pub async fn bind(config: &Config, credentials: &Credentials) -> Result<Option<Self>> {
        let Some(address) = config.http.value.filter(|_| !config.is_http_default()) else { return Ok(None) };
        if !is_loopback(address) && !config.public_metrics.value {
            return Err(Error::with(
                Code::InvalidConfig,
                format!("an executor cannot check credentials on http={address}"),
            )
            .hint("use a loopback address, or add --public-metrics"));
        }
        let listener = Listener::bind("http", address).await?;
        gateway_api::install_metrics()?;
        credentials.export();
        let tls = credentials.tls.as_ref().map(|tls| tls.acceptor(Protocol::Http));
        Ok(Some(Self { listener, tls, settings: http_settings(config) }))
    }

    pub const fn address(&self) -> SocketAddr {
        self.listener.address
    }

    /// Serves until the future is dropped.
    pub async fn serve(self) {
        gateway_api::serve_metrics(
            self.settings,
            self.tls,
            accept::incoming_with_peers(self.listener.socket),
        )
        .await;
    }
}

fn http_settings(config: &Config) -> gateway_api::Settings {
    gateway_api::Settings {
        body_bytes_max: config.http_body_bytes_max.value,
        connections_max: config.http_connections_max.value.min(descriptors::connections()),
        timeout: Duration::from_millis(config.http_timeout_ms.value),
        allowed_origins: config.http_allowed_origins.value.clone(),
        is_loopback: config.http.value.is_some_and(is_loopback),
        public_metrics: config.public_metrics.value,
        influxql_msgpack: config.influxql_msgpack.value,
    }
}
