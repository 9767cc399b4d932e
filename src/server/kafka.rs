//! Binds the Kafka port, serves it, and registers its address in the catalog.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use futures::future::BoxFuture;
use gateway_kafka::Settings;
use mnode::KafkaAddress;
use model::{Backoff, Result};
use rand::RngExt as _;
use services::Services;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::accept::{self, Listener};
use super::config::{Advertised, Config};
use super::descriptors;
use super::tls::{Protocol, Tls};

/// How long the ready line waits for the registration, which needs a majority of the mnodes.
const REGISTRATION_WAIT: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The Kafka port, before the engine exists.
pub(super) struct KafkaListener {
    listener: Listener,
    tls: Option<watch::Receiver<TlsAcceptor>>,
    advertised: Option<Advertised>,
    connections_max: usize,
}

impl KafkaListener {
    /// `None` if the port is off.
    pub async fn bind(config: &Config, tls: Option<&Tls>) -> Result<Option<Self>> {
        let Some(address) = config.kafka.value else { return Ok(None) };
        Ok(Some(Self {
            listener: Listener::bind("kafka", address).await?,
            tls: tls.map(|tls| tls.acceptor(Protocol::Unnamed)),
            advertised: config.kafka_advertise.value.clone(),
            connections_max: config.kafka_connections_max.value.min(descriptors::connections()),
        }))
    }

    pub const fn address(&self) -> SocketAddr {
        self.listener.address
    }

    /// What the other nodes tell their clients. For a wildcard address, it has the host at which they reach this node.
    pub fn registered_address(&self, engine: &Engine) -> KafkaAddress {
        self.fixed_address().unwrap_or_else(|| {
            let endpoint = Advertised::parse(engine.endpoint()).ok().flatten();
            let host = endpoint.map_or_else(|| self.address().ip().to_string(), |endpoint| endpoint.host);
            KafkaAddress { host, port: self.address().port() }
        })
    }

    /// The future serves until the engine has shut down.
    pub fn serve(self, services: Arc<Services>) -> BoxFuture<'static, ()> {
        // All nodes of a cluster must name the same address for each.
        let is_cluster = services.engine.metadata().cluster_id().is_some();
        let address =
            if is_cluster { Some(self.registered_address(&services.engine)) } else { self.fixed_address() };
        let settings = Settings { connections_max: self.connections_max, address };
        gateway_kafka::serve(services, settings, self.tls, accept::incoming(self.listener.socket))
    }

    /// `None` for a wildcard address without `kafka_advertise`.
    fn fixed_address(&self) -> Option<KafkaAddress> {
        let (ip, port) = (self.address().ip(), self.address().port());
        match &self.advertised {
            Some(advertised) => {
                Some(KafkaAddress { host: advertised.host.clone(), port: advertised.port.unwrap_or(port) })
            }
            None => (!ip.is_unspecified()).then(|| KafkaAddress { host: ip.to_string(), port }),
        }
    }
}

/// Tries once, so that a client that connects after the ready line finds its partitions.
pub(super) async fn register(engine: &Engine, address: KafkaAddress) {
    // `keep_registered` retries, and logs the failure.
    let _ = timeout(REGISTRATION_WAIT, engine.advertise_kafka(Some(address))).await;
}

/// Keeps this node's address in the catalog, or removes it with `None`.
pub(super) async fn keep_registered(engine: &Engine, address: Option<KafkaAddress>) {
    let (mut cache, mut backoff) = (engine.cache().clone(), None);
    loop {
        cache.take_change();
        if let Err(error) = engine.advertise_kafka(address.clone()).await {
            let backoff = backoff.get_or_insert_with(|| {
                tracing::warn!(%error, "cannot register the Kafka address, retrying with backoff");
                Backoff::new(PAUSE_MIN..=PAUSE_MAX, rand::rng().random())
            });
            sleep(backoff.next_pause()).await;
            continue;
        }
        backoff = None;
        if cache.changed().await.is_err() {
            return;
        }
    }
}
