//! Starts and stops a node of a cluster.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use mnode::{Mnode, MnodeOptions};
use model::cold::ColdCollect as _;
use model::{Clock, ClusterLevel, Code, DnodeId, Error, Result, SharedLevel};
use parking_lot::Mutex;
use raft::{Network, Replication};
use rand::RngExt as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use routing::relay::MqttRelay;
use routing::{Components, MNODE_GROUP, SystemClock};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Endpoint;
use wal::Disk;

use super::address_conflict::{advise_join, await_conflict, check_no_conflict, is_founded, mark_founded};
use super::backup::ClusterSnapshots;
use super::connection::{ChannelFactory, Connector, Dialer};
use super::control::{ClusterControl, ControlService};
use super::credentials::{ClusterSecret, PeerGuard};
use super::cut_off::renew_write_lease;
use super::follow::MnodeOpener;
use super::freshness::watch_freshness;
use super::host::Host;
use super::join::{Attempt, JoinService, Registered, Registration, refuse_older_level, register};
use super::leaders::ClusterLeaders;
use super::links::Links;
use super::mnode::{ClusterMnode, MnodeService};
use super::mnode_slot::MnodeSlot;
use super::options::ConfirmedOptions;
use super::peers::Peers;
use super::prober::find_routes;
use super::query::QueryPeers;
use super::reconcile::Reconciler;
use super::refusals::{CertificateCheck, CertificateDiagnosis, Refusals};
use super::registrar::Registrar;
use super::server::{Dispatcher, PeerService};
use super::sweep::SweepService;
use super::vnode::{ClusterRouter, VnodeService};
use super::wire::{PeerHandler, Service};
use crate::local::clock_file::ClockKeeper;
use crate::local::data_dir::DataDir;
use crate::local::disk_watch::DiskWatch;
use crate::local::identity::Identity;
use crate::local::report::Reporter;
use crate::local::scratch::blocking;
use crate::local::space_watch;
use crate::local::vnodes::{Member, Vnodes};
use crate::local::write_lease::WriteLease;

/// How long a node without metadata waits for the cluster, whose other nodes may be starting too.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const JOIN_PAUSE: Duration = Duration::from_millis(200);
/// How long the startup waits for a quorum and for the replicas to open.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it then waits for the peers to count this node as online, which takes two of their heartbeats.
const ONLINE_TIMEOUT: Duration = Duration::from_secs(2);
const ONLINE_PAUSE: Duration = Duration::from_millis(10);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// How a node finds and trusts its peers.
#[derive(Clone)]
pub struct ClusterOptions {
    /// The same on every node.
    pub secret: ClusterSecret,
    /// The `HOST:PORT` at which peers and clients reach this node.
    pub endpoint: String,
    /// Addresses of other nodes. Without any, an empty data directory starts a new cluster.
    pub join: Vec<String>,
    /// Turns addresses into endpoints.
    pub dialer: Dialer,
    /// Recognizes the certificates that the dialer's TLS refuses.
    pub certificate_diagnosis: Option<CertificateDiagnosis>,
    /// Checks the certificate that this node presents.
    pub certificate_check: Option<CertificateCheck>,
    /// Makes the connections. The simulation replaces TCP here.
    pub channels: ChannelFactory,
    /// Overrides [`MnodeOptions::checkpoint_records`], so that a short run can need metadata snapshots.
    pub mnode_checkpoint_records: Option<u64>,
    /// The name of the server's time zone. The same on every node.
    pub zone: String,
}

/// A running node of a cluster.
#[derive(Debug)]
pub struct ClusterNode {
    host: Host,
    dispatcher: Dispatcher,
    guard: PeerGuard,
    mqtt_relay: Arc<MqttRelay>,
    leaders: Arc<ClusterLeaders>,
    endpoint: String,
    clock: Arc<SystemClock>,
    clock_keeper: ClockKeeper,
    /// Whether a peer answered at startup, or there is none.
    expects_quorum: bool,
    dropped: watch::Receiver<Option<Error>>,
    stopping: watch::Sender<bool>,
    tasks: Mutex<JoinSet<()>>,
    /// Tasks that can be aborted at any point. They run until the groups are closed.
    monitors: Mutex<JoinSet<()>>,
}

impl ClusterNode {
    /// Joins the cluster if the directory is new, and opens the metadata. The vnodes open in the background.
    /// `storage_bytes` is the memory budget of all vnodes together. Call [`Mnode::raise_level_if_alone`] next.
    ///
    /// # Errors
    /// [`Code::ClusterMismatch`] for a wrong secret or a directory of another cluster, [`Code::Unreachable`] if a new
    /// node cannot join, and the errors of opening the metadata.
    #[inline(never)]
    pub fn open(
        data_dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<SystemClock>,
        storage_bytes: usize,
        options: ClusterOptions,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let ClusterOptions {
                secret,
                endpoint,
                mut join,
                dialer,
                certificate_diagnosis,
                certificate_check,
                channels,
                mnode_checkpoint_records,
                zone,
            } = options;
            join.retain(|address| *address != endpoint);
            let level = SharedLevel::new(ClusterLevel::PREVIOUS);
            let refusals = Arc::new(Refusals::new(certificate_diagnosis, certificate_check));
            let connector = Connector {
                secret,
                dialer,
                channels,
                refusals,
                origin: endpoint.clone(),
                level: level.clone(),
            };
            let disk_watch = DiskWatch::new(disk);
            let disk = disk_watch.disk();
            let identity = identify(&*disk, &data_dir, &connector, &endpoint, &zone, &join).await?;
            let (started_empty, lacks_join) = (is_founded(&*disk, &data_dir)?, join.is_empty());
            let links = Arc::new(Links::new(&identity, connector));
            let registrar = Registrar::new(Arc::clone(&links), endpoint.clone(), zone.clone(), join);
            // Before this node sends Raft messages: a copy of another node's directory is refused here.
            let expects_quorum = registrar.announce().await?;
            // After the refusals above, which leave an older directory to its release.
            data_dir.raise_format(ClusterLevel::PREVIOUS).await?;
            let clock_keeper = ClockKeeper::start(&clock, &disk, &data_dir).await;
            // Later, a frozen file system would block a runtime thread here. After a failure, the first use tries again.
            drop(data_dir.scratch_parent(&*disk));
            let network = Network::start(links.id, Arc::<Links>::clone(&links), random_id());
            network.compare_clocks(Arc::<SystemClock>::clone(&clock));
            network.set_peers(links.identity().peers.into_keys().cold_collect());
            let (mut monitors, routed) = (JoinSet::new(), Arc::clone(&links));
            monitors.spawn(async move { find_routes(&routed).await });
            monitors.spawn(Arc::clone(&disk_watch).probe(data_dir.lock_file()));
            monitors.spawn(disk_watch.monitor(Some(Arc::clone(&network))));

            let dyn_clock: Arc<dyn Clock> = Arc::<SystemClock>::clone(&clock);
            let replication = Replication { network: Some(Arc::clone(&network)), initial_voters: Vec::new() };
            let defaults = MnodeOptions::new(data_dir.mnode());
            let options = MnodeOptions {
                ticking: !clock.is_held(),
                replication,
                level: level.clone(),
                checkpoint_records: mnode_checkpoint_records.unwrap_or(defaults.checkpoint_records),
                ..defaults
            };
            let confirmed = Arc::new(ConfirmedOptions::default());
            let write_lease = Arc::new(WriteLease::new());
            let member = Some(Member {
                network: Arc::clone(&network),
                options: Arc::<ConfirmedOptions>::clone(&confirmed),
                write_lease: Arc::clone(&write_lease),
            });
            let vnodes =
                Arc::new(Vnodes::new(data_dir, disk, Arc::clone(&dyn_clock), storage_bytes, member)?);
            let control = Arc::new(ClusterControl::default());
            let reporter = Reporter::new(Arc::clone(&vnodes), Arc::clone(&clock));
            let opener = MnodeOpener { options, vnodes: Arc::clone(&vnodes), clock: dyn_clock, control };
            let mnode = open_metadata(&opener, &links, &registrar, &network).await?;
            vnodes.data_dir().raise_format(level.get()).await?;

            let metadata = watch::Sender::new(Arc::clone(&mnode.watch_metadata().borrow()));
            let mqtt_sessions = watch::Sender::new(Arc::clone(&mnode.watch_mqtt_sessions().borrow()));
            let peers = Arc::new(Peers {
                links,
                network,
                mnode: MnodeSlot::default(),
                metadata,
                mqtt_sessions,
                is_behind: AtomicBool::new(false),
            });
            peers.mnode.replace(Some(mnode.clone()));
            confirmed.0.get_or_init(|| Arc::downgrade(&peers));
            let watched = Arc::clone(&peers);
            monitors.spawn(async move { watch_freshness(&watched).await });
            let heard = Arc::clone(&peers);
            monitors.spawn(async move { renew_write_lease(&heard, &write_lease).await });
            if lacks_join {
                let advised = Arc::clone(&peers);
                monitors.spawn(async move { advise_join(&advised).await });
            }
            let (set_opened, opened) = watch::channel(false);
            let host = Host::new(peers, vnodes, reporter, opened);
            opener.control.0.get_or_init(|| host.clone());

            let joins =
                Arc::new(JoinService { peers: Arc::clone(&host.peers), endpoint: endpoint.clone(), zone });
            let mqtt_relay =
                Arc::new(MqttRelay::in_cluster(Arc::<Peers>::clone(&host.peers), &endpoint, random_id()));
            let leaders = Arc::new(ClusterLeaders::new(Arc::clone(&host.peers), Arc::clone(&host.vnodes)));
            let sweeps = Arc::new(SweepService {
                peers: Arc::clone(&host.peers),
                sweeper: Arc::clone(&host.reporter.sweeper),
                opened: host.opened.clone(),
            });
            sweeps.sweeper.set_marker_source(Arc::<SweepService>::downgrade(&sweeps));
            let dispatcher = dispatcher(&host, &joins, &mqtt_relay, &leaders, &sweeps);
            let (stopping, stop) = watch::channel(false);
            let (set_dropped, dropped) = watch::channel(None);
            let (set_current, mut current) = watch::channel(false);
            let stopped =
                |mut stop: watch::Receiver<bool>| async move { drop(stop.wait_for(|stop| *stop).await) };
            let mut tasks = JoinSet::new();
            let (following, until) = (host.clone(), stopped(stop.clone()));
            tasks.spawn(async move { opener.follow(&following, until).await });
            let links = &host.peers.links;
            let guard = PeerGuard::new(links.connector.secret.clone(), links.cluster, links.id, level);
            let foreign_callers = guard.foreign_callers();
            let (vnodes, until) = (Arc::clone(&host.vnodes), stopped(stop.clone()));
            tasks.spawn(async move {
                let dropped = registrar.run(&joins, &vnodes, &set_current);
                let conflict = await_conflict(foreign_callers, &joins.peers, &vnodes);
                tokio::select! {
                    error = dropped => drop(set_dropped.send_replace(Some(error))),
                    error = conflict, if started_empty => drop(set_dropped.send_replace(Some(error))),
                    () = until => {}
                }
            });
            tasks.spawn(space_watch::run(Arc::downgrade(&host.vnodes), stop.clone()));
            let scrubbed = Arc::clone(&host.peers);
            let scrubber = Arc::clone(&host.reporter.scrubber);
            tasks.spawn(scrubber.run(Box::new(move || scrubbed.mnode.get().ok()), stop.clone()));
            let (metadata, until) = (host.peers.metadata.subscribe(), stop.clone());
            tasks.spawn(async move { sweeps.sweeper.run(&*sweeps, metadata, until).await });
            let reconciler = Reconciler::new(host.clone(), stop);
            tasks.spawn(async move {
                if current.wait_for(|current| *current).await.is_ok() {
                    reconciler.run(&set_opened).await;
                }
            });
            mnode.start().await;
            Ok(Self {
                host,
                dispatcher,
                guard,
                mqtt_relay,
                leaders,
                endpoint,
                clock,
                clock_keeper,
                expects_quorum,
                dropped,
                stopping,
                tasks: Mutex::new(tasks),
                monitors: Mutex::new(monitors),
            })
        })
    }

    /// The components of an engine that serves the whole cluster from this node.
    #[must_use]
    pub fn components(&self) -> Components {
        let Host { peers, vnodes, .. } = &self.host;
        Components {
            mnode: Arc::new(ClusterMnode::new(Arc::clone(peers), peers.mnode.clone())),
            router: Arc::new(ClusterRouter::new(Arc::clone(peers), Arc::clone(vnodes))),
            cluster: Arc::new(self.host.clone()),
            leaders: Arc::<ClusterLeaders>::clone(&self.leaders),
            snapshots: Arc::new(ClusterSnapshots::new(Arc::clone(peers), Arc::clone(vnodes))),
            dnodes: Some(Arc::new(QueryPeers::new(Arc::clone(peers), Arc::clone(vnodes)))),
            clock: Arc::clone(&self.clock),
            storage_memory: Arc::clone(vnodes.memory()),
            spill_dir: vnodes.data_dir().spill_dir(),
            endpoint: self.endpoint.clone(),
            mqtt_relay: Arc::clone(&self.mqtt_relay),
        }
    }

    /// The gRPC service for peers, and its guard, for other services that only peers may call.
    #[must_use]
    pub fn peer_service(&self) -> (PeerService, PeerGuard) {
        (PeerService::new(self.dispatcher.clone(), self.guard.clone()), self.guard.clone())
    }

    /// This node's replica of the mnode.
    ///
    /// # Errors
    /// [`Code::NotLeader`] while it installs a snapshot.
    pub fn mnode(&self) -> Result<Mnode> {
        self.host.peers.mnode.get()
    }

    /// This node's replica of a vgroup, whether or not it leads.
    ///
    /// # Errors
    /// [`Code::NotLeader`] if none is open here.
    pub fn vnode(&self, vgroup: model::VgroupId) -> Result<Arc<vnode::Vnode>> {
        self.host.vnodes.get(vgroup)
    }

    /// Waits for a short while until this node has current metadata, has opened its replicas, and is online for its
    /// peers. They must be able to call it by now. The first node of a stopped cluster does not wait.
    #[inline(never)]
    pub fn settle(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut opened = self.host.opened.clone();
            let settled = async { drop(opened.wait_for(|opened| *opened).await) };
            if !self.expects_quorum || timeout(SETTLE_TIMEOUT, settled).await.is_err() {
                if self.host.peers.network.leader_of(MNODE_GROUP).is_some() {
                    tracing::warn!("this node is still fetching the metadata or opening its vgroups");
                } else {
                    tracing::warn!(
                        "this node opens its vgroups once the mnode has a leader; for that, more than half of the \
                         nodes in SHOW MNODES must be running and connected, and have disk space"
                    );
                }
                return;
            }
            // The mnode's leader places replicas only on the nodes that have answered its heartbeats.
            let network = &self.host.peers.network;
            let online = async {
                while network.leader_of(MNODE_GROUP).is_none() || !network.is_seen_by_peers() {
                    sleep(ONLINE_PAUSE).await;
                }
            };
            if timeout(ONLINE_TIMEOUT, online).await.is_err() {
                tracing::info!("some peers may not count this node as online yet");
            }
        })
    }

    /// Returns if the cluster has dropped this node or refuses its settings, or if this node started empty, is alone,
    /// and another cluster claims its address.
    #[inline(never)]
    pub fn dropped(&self) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            let dropped =
                self.dropped.clone().wait_for(Option::is_some).await.ok().and_then(|error| error.clone());
            match dropped {
                Some(error) => error,
                None => std::future::pending().await,
            }
        })
    }

    /// Transfers the leadership of every group that has other voters. Peers must still be able to call this node.
    #[inline(never)]
    pub fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let id = self.host.peers.id();
            let may_transfer = |status: &raft::Status| status.leader == Some(id) && status.voters.len() > 1;
            let vnodes = self.host.vnodes.online();
            let leading = vnodes.iter().filter(|vnode| may_transfer(&vnode.status().borrow()));
            let vnodes = join_all(leading.map(|vnode| vnode.transfer_leader(None)));
            let mnode = async {
                let mnode = self.mnode()?;
                let leads = may_transfer(&mnode.status().borrow());
                if leads { mnode.transfer_leader(None).await } else { Ok(()) }
            };
            match timeout(HAND_OVER_TIMEOUT, futures::future::join(vnodes, mnode)).await {
                Ok((vnodes, mnode)) if mnode.is_ok() && vnodes.iter().all(Result::is_ok) => {}
                _ => tracing::warn!("could not transfer every leadership before stopping"),
            }
        })
    }

    /// Stops the mnode replica, then flushes and syncs every vnode.
    ///
    /// # Errors
    /// The first failure. Everything else is still closed.
    #[inline(never)]
    pub fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.stopping.send_replace(true);
            self.host.vnodes.close_tier();
            let mut tasks = std::mem::take(&mut *self.tasks.lock());
            while tasks.join_next().await.is_some() {}
            let mnode = match self.host.peers.mnode.replace(None) {
                Some(mnode) => mnode.close().await,
                None => Ok(()),
            };
            let vnodes = self.host.vnodes.close().await;
            self.host.peers.network.stop();
            let mut monitors = std::mem::take(&mut *self.monitors.lock());
            monitors.shutdown().await;
            self.clock_keeper.close().await;
            mnode.and(vnodes)
        })
    }
}

fn dispatcher(
    host: &Host,
    joins: &Arc<JoinService>,
    mqtt_relay: &Arc<MqttRelay>,
    leaders: &Arc<ClusterLeaders>,
    sweeps: &Arc<SweepService>,
) -> Dispatcher {
    let Host { peers, vnodes, .. } = host;
    let handlers: [(Service, Arc<dyn PeerHandler>); _] = [
        (Service::Join, Arc::<JoinService>::clone(joins)),
        (Service::Host, Arc::new(host.clone())),
        (Service::Control, Arc::new(ControlService(host.clone()))),
        (Service::Vnode, Arc::new(VnodeService::new(Arc::clone(vnodes)))),
        (Service::Mnode, Arc::new(MnodeService::new(Arc::clone(peers), peers.mnode.clone()))),
        (Service::Backup, Arc::new(ClusterSnapshots::new(Arc::clone(peers), Arc::clone(vnodes)))),
        (Service::Mqtt, Arc::<MqttRelay>::clone(mqtt_relay)),
        (Service::Leader, Arc::<ClusterLeaders>::clone(leaders)),
        (Service::Sweep, Arc::<SweepService>::clone(sweeps)),
    ];
    Dispatcher { peers: Arc::clone(peers), handlers: handlers.into() }
}

/// The directory's identity. A directory without one joins the cluster, or starts one as its first node.
fn identify<'a>(
    disk: &'a dyn Disk,
    data_dir: &'a DataDir,
    connector: &'a Connector,
    endpoint: &'a str,
    zone: &'a str,
    join: &'a [String],
) -> BoxFuture<'a, Result<Identity>> {
    Box::pin(async move {
        if let Some(identity) = Identity::read(disk, &data_dir.identity())? {
            check_no_conflict(disk, data_dir)?;
            if data_dir.format() < ClusterLevel::PREVIOUS.number() || !data_dir.has_mnode_log() {
                let endpoints = Vec::from_iter(identity.peers.values().cloned());
                refuse_older_level(connector, Some(identity.cluster), &endpoints).await?;
            }
            return Ok(identity);
        }
        let has_data = data_dir.mnode().exists() || !data_dir.vnodes()?.is_empty();
        let identity = if join.is_empty() {
            data_dir.check_mnode()?;
            check_never_joined(data_dir)?;
            if !has_data {
                mark_founded(disk, data_dir)?;
            }
            tracing::info!(
                "starting a new cluster, because there is no --join and the directory belongs to none"
            );
            Identity { cluster: random_id(), dnode: DnodeId::FIRST, peers: [].into() }
        } else if has_data {
            let hint = "join with an empty --data-dir; to grow this database, start it without --join and let the \
                        others join it";
            return Err(Error::with(Code::ClusterMismatch, "its data directory holds a database of its own")
                .hint(hint));
        } else {
            let registration =
                Registration { dnode: None, endpoint: endpoint.to_owned(), zone: zone.to_owned() };
            let attempt = || async {
                refuse_older_level(connector, None, join).await?;
                match register(connector, None, &registration, join.to_vec()).await {
                    Attempt::Registered(registered) => Ok(registered),
                    Attempt::NoLeader { cause: error, .. } | Attempt::Refused(error) => Err(error),
                }
            };
            let Registered { cluster, dnode, mut endpoints, .. } = retrying(attempt).await?;
            tracing::info!(%dnode, cluster, "joined the cluster");
            endpoints.remove(&dnode);
            Identity { cluster, dnode, peers: endpoints }
        };
        identity.write(disk, &data_dir.identity()).map(|()| identity)
    })
}

/// Refuses the metadata of a cluster without its `NODE` file. The directory might be that of any of its nodes.
fn check_never_joined(data_dir: &DataDir) -> Result<()> {
    let state =
        mnode::stored_state(&(Arc::new(wal::StdDisk) as Arc<dyn Disk>), &data_dir.mnode()).ok().flatten();
    if state.is_some_and(|state| state.cluster_id().is_some()) {
        return Err(Error::with(Code::Damaged, format_args!("path={} is missing", data_dir.identity().display()))
            .hint("restore it; or, if the vgroups have other replicas, empty the data directory and start with --join"));
    }
    Ok(())
}

/// Opens the mnode replica. One that is missing or damaged is downloaded if the cluster has other nodes.
fn open_metadata<'a>(
    opener: &'a MnodeOpener,
    links: &'a Links,
    registrar: &'a Registrar,
    network: &'a Network,
) -> BoxFuture<'a, Result<Mnode>> {
    Box::pin(async move {
        let (data_dir, identity) = (opener.vnodes.data_dir(), links.identity());
        if identity.peers.is_empty() {
            data_dir.check_mnode()?;
            let mnode = opener.open().await?;
            let metadata = Arc::clone(&mnode.watch_metadata().borrow());
            if metadata.cluster_id().is_none() {
                opener.vnodes.check_directories(|vgroup| mnode.knows_vgroup(vgroup))?;
                mnode.init_cluster(identity.cluster, registrar.endpoint()).await?;
            }
            return Ok(mnode);
        }
        let mut damage = None;
        if data_dir.has_mnode_log() {
            match opener.open().await {
                Err(error) if error.code() == Code::Damaged => {
                    tracing::error!(%error, "the metadata replica is damaged, restoring it from the leader");
                    damage = Some(error);
                }
                opened => return opened,
            }
        }
        let download = || async {
            let staged = async { opener.download(links, registrar.find_leader().await?, true).await }.await;
            if staged.is_err() && !data_dir.has_mnode_log() {
                network.report_missing_log(MNODE_GROUP).await;
            }
            staged
        };
        let staged = retrying(download).await.map_err(|error| match damage {
            Some(damage) => {
                damage.hint(format!("no other node could supply the metadata: {}", error.message()))
            }
            None => error,
        })?;
        let dir = data_dir.mnode();
        blocking(move || staged.install(&dir)).await?;
        opener.open().await
    })
}

/// Positive also as the BIGINT of SHOW CLUSTER.
fn random_id() -> u64 {
    UnwrapErr(SysRng).random_range(1..=i64::MAX).cast_unsigned()
}

/// Repeats `attempt` for up to [`JOIN_TIMEOUT`] while its errors are temporary.
async fn retrying<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let (deadline, mut is_first) = (Instant::now() + JOIN_TIMEOUT, true);
    loop {
        match attempt().await {
            Err(error) if error.may_retry() && Instant::now() < deadline => {
                if std::mem::take(&mut is_first) {
                    tracing::warn!(%error, "waiting up to {} s for the cluster", JOIN_TIMEOUT.as_secs());
                }
                sleep(JOIN_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

impl ClusterOptions {
    /// The options of a node that reaches its peers over TCP.
    #[must_use]
    pub fn new(secret: ClusterSecret, endpoint: String, join: Vec<String>, dialer: Dialer) -> Self {
        let channels: ChannelFactory = Arc::new(Endpoint::connect_lazy);
        Self {
            secret,
            endpoint,
            join,
            dialer,
            certificate_diagnosis: None,
            certificate_check: None,
            channels,
            mnode_checkpoint_records: None,
            zone: "UTC".to_owned(),
        }
    }

    /// Whether `join` names a node other than this one.
    #[must_use]
    pub fn has_node_to_join(&self) -> bool {
        self.join.iter().any(|address| *address != self.endpoint)
    }
}

impl fmt::Debug for ClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterOptions").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}
