//! Starts the parts of a server, and stops them in order.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::executor::Executor;
use engine::{Engine, Limits};
use futures::future::OptionFuture;
use gateway_influxql::ContinuousSupervisor;
use model::{Code, Error, Result};
use node::cluster::ClusterNode;
use node::local::LocalNode;
use node::local::data_dir::{DataDir, ScrubSettings};
use routing::SystemClock;
use services::{AlertSupervisor, ServiceSettings, Services, StreamSupervisor};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use wal::disk::DescriptorCache;

use super::config::{Config, Roles, is_loopback};
use super::credentials::Credentials;
use super::listeners::Listeners;
use super::node::Node;
use super::{allocator, cluster, descriptors, executor, kafka};

/// How long shutdown waits for calls in progress.
const DRAIN: Duration = Duration::from_secs(2);
/// The same on a node of a cluster.
const CLUSTER_DRAIN: Duration = Duration::from_millis(6_500);
/// The part of [`CLUSTER_DRAIN`] that MQTT connections may take before the leaderships are transferred.
const MQTT_DRAIN: Duration = Duration::from_secs(1);

/// A running server.
#[derive(Debug)]
pub(super) struct Server {
    node: Node,
    services: Arc<Services>,
    grpc: SocketAddr,
    http: Option<SocketAddr>,
    optional_ports: Vec<(&'static str, SocketAddr)>,
    serving: JoinHandle<Result<()>>,
    close_mqtt: watch::Sender<()>,
    cleanup: JoinHandle<()>,
    streams: StreamSupervisor,
    alerts: AlertSupervisor,
    continuous: ContinuousSupervisor,
    executor: Option<Executor>,
}

impl Server {
    /// Opens the data directory and starts listening. With a secret, the server is a node of a cluster.
    ///
    /// # Errors
    /// If either fails, or [`Code::InsecureListen`] for a non-loopback address while root has the default password
    /// and `insecure` is not set.
    pub async fn start(
        config: &Config,
        credentials: &Credentials,
        limits: &Limits,
        clock: Arc<SystemClock>,
    ) -> Result<Self> {
        let sql = config.sql_settings()?;
        // Bound first, so that a busy port leaves no data directory behind.
        let listeners = Listeners::bind(config, credentials).await?;
        let (grpc, http) = (listeners.grpc.address, listeners.http.as_ref().map(|listener| listener.address));
        let optional_ports = listeners.optional_ports();
        let (secret, peer_ca) = (credentials.secret.clone(), credentials.peer_ca.clone());
        let mut cluster = secret.map(|secret| cluster::options(config, secret, peer_ca, grpc)).transpose()?;
        if let Some(options) = &mut cluster {
            options.certificate_check = Some(credentials.certificate_check());
        }
        if let Some(options) = &mut cluster
            && !options.has_node_to_join()
            && DataDir::is_empty(&config.data_dir.value)
            && let Some(peer) = listeners.discover(options.secret.clone()).await?
        {
            tracing::warn!(
                peer,
                "the data directory is empty, but a cluster expects a node here; rejoining it"
            );
            options.join.push(peer);
        }
        let addresses =
            [Some(config.grpc.value), config.http.value, config.postgres.value, config.kafka.value]
                .into_iter()
                .flatten();
        let mut addresses = addresses.chain(config.executor.mqtt.addresses());
        let exposed = addresses.find(|address| !config.insecure.value && !is_loopback(*address));
        if let Some(address) = exposed
            && cluster.as_ref().is_none_or(|options| options.join.is_empty())
            && DataDir::is_new(&config.data_dir.value)
        {
            // A new directory would have the default password, so it is not even created.
            let error = Error::with(Code::InsecureListen, address);
            let hint = "if this node has lost its disk, add --join with the address of a peer; for a new cluster, \
                        start on loopback and change root's password, or pass --insecure";
            return Err(if cluster.is_some() { error.hint(hint) } else { error });
        }
        let data_dir = DataDir::open(&config.data_dir.value)?
            .with_unread_bytes(config.wal_unread_bytes.value)
            .with_tiering(config.tiering.open()?)
            .with_scrub(ScrubSettings {
                period_ms: config.scrub_period_ms.value,
                bytes_per_s: config.scrub_rate_bytes.value,
            });
        let disk =
            Arc::new(DescriptorCache::new(config.wal_read_mode.value.disk(), descriptors::cache_capacity()));
        let storage_bytes = limits.storage_bytes();
        let node = match cluster {
            Some(options) => Node::Cluster(Box::new(
                ClusterNode::open(data_dir, disk, clock, storage_bytes, options).await?,
            )),
            None => Node::Single(LocalNode::open(data_dir, disk, clock, storage_bytes).await?),
        };
        if let Some(address) = exposed
            && node.mnode()?.root_has_default_password().await?
        {
            node.close().await?;
            return Err(Error::with(Code::InsecureListen, address));
        }
        // After the last refusal, because the previous release cannot open the directory afterwards.
        if let Err(error) = node.mnode()?.raise_level_if_alone().await {
            tracing::warn!(%error, "cannot raise the cluster level; restart, or run FINALIZE UPGRADE");
        }
        // Recovery has freed its buffers. The threads that start next would take over that memory and keep it.
        allocator::release_freed();
        let settings = ServiceSettings {
            chain_compiler: ::executor::compiler(&config.executor.settings),
            mqtt: config.executor.mqtt.settings.store(),
            sql,
        };
        let services = Services::new(node.components(grpc), limits, settings)?;
        credentials.admit_executors(&services.engine);
        // A node of a cluster must first serve its peers.
        if node.cluster().is_none() {
            services.engine.finish_abandoned_blocks().await;
        }
        let peers = node.cluster().map(ClusterNode::peer_service);
        let kafka_address =
            listeners.kafka.as_ref().map(|listener| listener.registered_address(&services.engine));
        let (close_mqtt, mqtt_closing) = watch::channel(());
        let serving = tokio::spawn(listeners.serve(Arc::clone(&services), peers, mqtt_closing));
        if let Some(cluster) = node.cluster() {
            cluster.settle().await;
        }
        if let Some(address) = kafka_address.clone() {
            kafka::register(&services.engine, address).await;
        }
        let cleaner = Arc::clone(&services);
        let cleanup = tokio::spawn(async move {
            tokio::join!(
                cleaner.engine.warm_up(),
                cleaner.engine.keep_finishing_blocks(),
                cleaner.clean_up(),
                cleaner.rejected.keep_writing(),
                allocator::keep_releasing(),
                kafka::keep_registered(&cleaner.engine, kafka_address)
            );
        });
        let streams = StreamSupervisor::start(&services.engine);
        let alerts = AlertSupervisor::start(&services.rules);
        let continuous = ContinuousSupervisor::start(&services.engine);
        let mut server = Self {
            node,
            services,
            grpc,
            http,
            optional_ports,
            serving,
            close_mqtt,
            cleanup,
            streams,
            alerts,
            continuous,
            executor: None,
        };
        if config.roles.value == Roles::All {
            match executor::start(&server.services, &config.executor.settings) {
                Ok(executor) => server.executor = Some(executor),
                Err(error) => return server.stop().await.and(Err(error)),
            }
        }
        Ok(server)
    }

    /// The engine behind the listeners.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.services.engine
    }

    /// This node's replica of the mnode.
    ///
    /// # Errors
    /// While it installs a snapshot.
    pub fn mnode(&self) -> Result<mnode::Mnode> {
        self.node.mnode()
    }

    /// The address of the gRPC listener.
    #[must_use]
    pub fn grpc(&self) -> SocketAddr {
        self.grpc
    }

    /// The address of the HTTP listener, unless it is off.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    /// The addresses of the MQTT, PostgreSQL and Kafka listeners that are on, with their names in the ready line.
    #[must_use]
    pub fn optional_ports(&self) -> &[(&'static str, SocketAddr)] {
        &self.optional_ports
    }

    /// Stops the executor, the streams, the alerts and the continuous queries, transfers leaderships, stops accepting calls,
    /// waits up to [`DRAIN`] for those in progress, then flushes and closes the data. A node of a cluster first ends its MQTT
    /// connections.
    ///
    /// # Errors
    /// The first failure. Everything else is still closed.
    pub async fn stop(mut self) -> Result<()> {
        let mut drain = DRAIN;
        if self.node.cluster().is_some() {
            // Wills need a majority, which is soon gone if all nodes stop at once.
            let start = Instant::now();
            self.close_mqtt.send_replace(());
            // Connections that take longer get the rest of the drain.
            let _ = timeout(MQTT_DRAIN, self.close_mqtt.closed()).await;
            drain = CLUSTER_DRAIN.saturating_sub(start.elapsed());
        }
        // Before the rest, because it still commits offsets and records events.
        if let Some(executor) = self.executor.take() {
            executor.stop().await;
        }
        tokio::join!(self.streams.stop(), self.alerts.stop(), self.continuous.stop());
        self.cleanup.abort();
        if let Some(cluster) = self.node.cluster() {
            cluster.hand_over().await;
        }
        self.services.engine.begin_shutdown();
        if !self.serving.is_finished() && timeout(drain, &mut self.serving).await.is_err() {
            // Streams that clients hold open do not end by themselves.
            self.serving.abort();
        }
        self.services.rejected.flush().await;
        self.node.close().await
    }

    /// Returns if a listener fails, or the cluster has dropped this node.
    ///
    /// # Errors
    /// The reason.
    pub async fn failed(&mut self) -> Result<()> {
        tokio::select! {
            served = &mut self.serving => served.map_err(Error::internal)?,
            Some(error) = OptionFuture::from(self.node.cluster().map(ClusterNode::dropped)) => Err(error),
        }
    }
}
