//! The async shell: one log, one state, one driver task.

mod admission;
mod checkpoint;
mod cluster;
mod consumers;
mod continuous;
mod ddl;
mod driver;
mod empty_groups;
mod executors;
mod extend;
#[cfg(test)]
mod failover_tests;
mod history;
mod jobs;
mod kafka_generations;
mod leadership;
mod leases;
mod machine;
mod missed_drops;
mod mqtt_sessions;
mod notify;
mod once;
mod parents;
mod password;
mod pending_ddl;
mod probes;
mod refusals;
mod restore;
mod running_probes;
mod saved_copies;
mod scrub;
mod service_readers;
mod show;
mod snapshot_file;
mod stale;
mod stored;
mod streams;
mod sweep_token;
mod term_registry;
#[cfg(test)]
mod tests;
mod type_guards;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Clock, ClusterLevel, Code, DatabaseId, DnodeId, Error, Result, SharedLevel, VgroupId};
use parking_lot::{Mutex, RwLock};
use raft::{Fsync, Group, GroupOptions, Proposal, Replication, Status};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use wal::{Disk, Watermark};

use crate::state::settings::REBALANCE_INTERVAL_S;
use crate::state::{Catalog, ChangeId, ClusterCommand, Command, Metadata, MnodeState};
use crate::vnode_control::{OwnerChange, VnodeControl};

pub use consumers::Listening;
pub use ddl::DdlOutcome;
pub use kafka_generations::StoredKafkaGroup;
pub use leases::{KafkaLease, KafkaMember, KafkaMembers, KafkaTerm};
pub use missed_drops::MissedDrops;
pub use password::{DEFAULT_PASSWORD, PasswordCost};
pub use pending_ddl::PendingDdl;
pub use restore::MnodeRestore;
pub use service_readers::ServiceReaders;
pub use show::{ConsumerRow, SettingRow, SubscriptionRow, TopicRow};
pub use stored::stored_state;

use leases::Leases;
use machine::{Machine, Outcome};
use notify::Notices;
use password::Hasher;
use running_probes::Probes;
use term_registry::TermRegistry;

/// The metadata group's number among the Raft groups; vgroups are 2 and up.
const GROUP: u32 = 1;

/// Settings of the metadata group.
#[derive(Clone, Debug)]
pub struct MnodeOptions {
    /// Where log and snapshot lie. Made if missing.
    pub dir: PathBuf,
    /// What an answer survives. Metadata is small and precious: fsync before every answer, unless a test says otherwise.
    pub fsync: Fsync,
    /// What hashing a password costs.
    pub password_cost: PasswordCost,
    /// Records in the log after which the state is written to the snapshot file and the log given up to there.
    pub checkpoint_records: u64,
    /// Whether the driver ticks by itself. Tests call [`Mnode::tick`].
    pub ticking: bool,
    /// Start of the log's generator of segment salts; another one for each opening.
    pub salt_seed: u64,
    /// The network to the other replicas. By default there are none.
    pub replication: Replication,
    /// Raised to the level of the state, before anything else learns of that level.
    pub level: SharedLevel,
}

impl MnodeOptions {
    /// The defaults in `dir`.
    #[must_use]
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            fsync: Fsync::BeforeAck,
            password_cost: PasswordCost::default(),
            checkpoint_records: 4_096,
            ticking: true,
            salt_seed: 0,
            replication: Replication::default(),
            level: SharedLevel::new(ClusterLevel::PREVIOUS),
        }
    }
}

/// This node's replica of the metadata group. Cheap to clone; [`close`](Self::close) ends it for all clones.
///
/// Only the leader takes changes and coordinates consumers; other replicas answer [`Code::NotLeader`]. Reads answer from
/// this replica, so call [`read_barrier`](Self::read_barrier) first where the answer must be current.
#[derive(Clone)]
pub struct Mnode {
    inner: Arc<Inner>,
    /// Set by [`identified`](Self::identified).
    change: Option<ChangeId>,
}

struct Inner {
    options: MnodeOptions,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    vnodes: Arc<dyn VnodeControl>,
    group: Group<Machine>,
    machine: Arc<RwLock<Machine>>,
    notices: Arc<Notices>,
    hasher: Hasher,
    probes: Probes,
    leases: Leases,
    checkpointed: AtomicU64,
    /// Held during a checkpoint or an export.
    checkpointing: tokio::sync::Mutex<()>,
    /// What scrubs have found in the log.
    damaged_segments: wal::DamagedSegments,
    /// Held while a dnode's address changes, which can take two records.
    registering: tokio::sync::Mutex<()>,
    /// Held for reading by each join, and for writing by FINALIZE UPGRADE.
    joins: tokio::sync::RwLock<()>,
    /// Checks of consumers made so far.
    checks: AtomicU64,
    /// Why this node's last attempt at a move failed, by the move's id.
    move_failures: Mutex<BTreeMap<u64, String>>,
    stale_databases: Mutex<BTreeSet<DatabaseId>>,
    registry: Mutex<Option<Arc<TermRegistry>>>,
    stop: watch::Sender<bool>,
    driver: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Mnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mnode").field("dir", &self.inner.options.dir).finish_non_exhaustive()
    }
}

impl Mnode {
    /// Reads snapshot and log, and makes user `root` with [`DEFAULT_PASSWORD`] at the first start. Calls no vnode yet:
    /// open the vnodes that [`catalog`](Self::catalog) lists, then [`start`](Self::start). A lone voter leads when this
    /// returns, and any other replica follows.
    ///
    /// # Errors
    /// I/O errors; 0x6F01 damaged, 0x6F02 written by a later release.
    #[inline(never)]
    pub fn open(
        options: MnodeOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        vnodes: Arc<dyn VnodeControl>,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let snapshot = checkpoint::read(&options, &disk).await?;
            let (state, start) = snapshot.map_or_else(Default::default, |s| (s.state, Some(s.checkpoint)));
            let checkpointed = AtomicU64::new(state.applied().0);
            let notices = Arc::new(Notices::new(options.replication.network.is_some()));
            let machine =
                Arc::new(RwLock::new(Machine::new(state, Arc::clone(&notices), options.level.clone())));
            let mut group_options = GroupOptions::new(GROUP, &options.dir);
            group_options.fsync = options.fsync;
            // The driver acts on applied state, and vnodes must never receive an intent or an epoch that a power loss
            // can undo.
            group_options.sync_before_apply = options.fsync == Fsync::BeforeAck;
            group_options.wal.salt_seed = options.salt_seed;
            group_options.replication = options.replication.clone();
            let (group, _) = Group::open(
                group_options,
                Arc::clone(&disk),
                Arc::clone(&clock),
                Arc::clone(&machine),
                start,
            )
            .await?;
            if let Some(error) = machine.write().failed.take() {
                return Err(error);
            }
            let hasher = Hasher::new(options.password_cost);
            let inner = Arc::new(Inner {
                options,
                disk,
                clock,
                vnodes,
                group,
                machine,
                notices,
                hasher,
                probes: Probes::default(),
                leases: Leases::default(),
                checkpointed,
                checkpointing: tokio::sync::Mutex::default(),
                damaged_segments: wal::DamagedSegments::default(),
                registering: tokio::sync::Mutex::default(),
                joins: tokio::sync::RwLock::default(),
                checks: AtomicU64::new(0),
                move_failures: Mutex::default(),
                stale_databases: Mutex::default(),
                registry: Mutex::default(),
                stop: watch::Sender::new(false),
                driver: Mutex::default(),
            });
            if inner.lead().is_ok() {
                inner.bootstrap().await?;
            }
            Ok(Self { inner, change: None })
        })
    }

    /// Starts the background task. Whenever this replica leads, it finishes interrupted statements and hand-overs and
    /// checks the consumers. Otherwise it only writes checkpoints. Once is enough.
    #[inline(never)]
    pub fn start(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut driver = self.inner.driver.lock();
            if driver.is_none() {
                if self.inner.lead().is_ok() {
                    // So that the first assignment after a restart already leaves out damaged vnodes.
                    self.inner.probe_all();
                }
                *driver =
                    Some(tokio::spawn(leadership::run(Arc::clone(&self.inner), self.inner.stop.subscribe())));
            }
        })
    }

    /// Stops the driver, writes the snapshot, closes the log. Statements that wait get 0x0131 or end as they do.
    ///
    /// # Errors
    /// I/O errors of snapshot or log. It is closed all the same.
    #[inline(never)]
    pub fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.inner.stop.send_replace(true);
            let driver = self.inner.driver.lock().take();
            if let Some(driver) = driver {
                driver.await.map_err(|e| Error::internal(format_args!("metadata driver: {e}")))?;
            }
            self.inner.probes.cancel();
            let checkpoint = self.inner.checkpoint().await;
            self.inner.group.close().await.and(checkpoint)
        })
    }

    /// This replica's role and the group's members.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.inner.group.status()
    }

    /// Damage in the WAL that has stopped this replica, or that a scrub has found.
    #[must_use]
    pub fn damage(&self) -> Option<Error> {
        let failure = self.inner.group.failure().filter(|error| error.code() == Code::Damaged);
        failure.or_else(|| self.segment_damage())
    }

    /// Where this replica stands in the log.
    #[must_use]
    pub fn positions(&self) -> raft::Positions {
        self.inner.group.positions()
    }

    /// The last version that this replica has applied.
    #[must_use]
    pub fn applied(&self) -> Arc<Watermark> {
        self.inner.group.applied()
    }

    /// Confirms that this replica leads and has applied every acknowledged change. Free for a lone voter.
    ///
    /// # Errors
    /// [`Code::NotLeader`].
    #[inline(never)]
    pub fn read_barrier(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.inner.read_barrier())
    }

    /// Hands leadership to `to`, or to the best reachable voter.
    ///
    /// # Errors
    /// As [`Group::transfer_leader`].
    #[inline(never)]
    pub fn transfer_leader(&self, to: Option<DnodeId>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.inner.group.transfer_leader(to).await })
    }

    /// Writes a complete replica directory to `into`. `lost_state` says that the receiver has lost its log or vote.
    ///
    /// # Errors
    /// [`Code::NotLeader`]; I/O errors.
    #[inline(never)]
    pub fn export<'a>(&'a self, into: &'a Path, lost_state: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.inner.export(into, lost_state))
    }

    /// Databases, super tables and topics at this moment: a reference count, no copy.
    #[must_use]
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(self.inner.machine.read().state.catalog())
    }

    /// See [`MnodeState::has_supported_level`].
    #[must_use]
    pub fn has_supported_level(&self) -> bool {
        self.inner.read(MnodeState::has_supported_level)
    }

    /// Whether a database has this vgroup, or one that is being made or dropped.
    #[must_use]
    pub fn knows_vgroup(&self, vgroup: VgroupId) -> bool {
        self.inner.read(|state| state.knows_vgroup(vgroup))
    }

    /// The owner in force of `vgroup` for each consumer group that has one.
    #[must_use]
    pub fn owners_of(&self, vgroup: VgroupId) -> Vec<OwnerChange> {
        self.inner.read(|state| {
            let owners = state.groups().filter_map(|(key, group)| {
                let owner =
                    group.owners.get(&vgroup).filter(|owner| owner.settled && owner.consumer.is_some())?;
                Some(OwnerChange {
                    topic: key.topic,
                    group: key.group.clone(),
                    epoch: owner.epoch,
                    owner: owner.consumer,
                    start: None,
                })
            });
            owners.collect()
        })
    }

    /// The latest catalog, users and settings, updated with each change.
    #[must_use]
    pub fn watch_metadata(&self) -> watch::Receiver<Arc<Metadata>> {
        self.inner.machine.read().metadata.subscribe()
    }

    /// One check of consumers, as the driver makes every `mqRebalanceInterval` seconds. For tests on virtual time.
    ///
    /// # Errors
    /// Of the log.
    #[inline(never)]
    pub fn tick(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.inner.tick(self.inner.lead()?).await })
    }

    /// Time between two checks of consumers: `mqRebalanceInterval`.
    #[must_use]
    pub fn check_interval(&self) -> Duration {
        self.inner.check_interval()
    }

    /// Returns once no statement and no hand-over is under way and none is due. For tests.
    ///
    /// # Errors
    /// 0x0131 when closed.
    #[inline(never)]
    pub fn settled(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.inner.settled())
    }
}

impl Inner {
    /// Looks at the state. Keep it short: applying waits for it.
    fn read<T>(&self, look: impl FnOnce(&MnodeState) -> T) -> T {
        look(&self.machine.read().state)
    }

    /// Checks a command, has the log agree on it, and says what came of it.
    async fn submit(&self, command: &Command) -> Result<Outcome> {
        self.submit_in(self.lead()?, command).await
    }

    /// As [`submit`](Self::submit), for a command that was decided in `term` and is void in any other.
    async fn submit_in(&self, term: u64, command: &Command) -> Result<Outcome> {
        let check =
            || self.read(|state| state.check(command).and_then(|()| admission::check(state, command)));
        if check().is_err() {
            self.read_barrier().await?;
            check()?;
        }
        self.log_supported_level(term).await?;
        self.log(term, command).await
    }

    /// Raises a missing or older level to the previous one, at which this release applies its own records.
    async fn log_supported_level(&self, term: u64) -> Result<()> {
        if !self.read(MnodeState::has_supported_level) {
            let level = ClusterLevel::PREVIOUS;
            self.log(term, &Command::Cluster(ClusterCommand::RaiseLevel { level })).await?;
        }
        Ok(())
    }

    async fn log(&self, term: u64, command: &Command) -> Result<Outcome> {
        let version = self.group.enqueue_in(term, self.proposal(command)?).await?.await?;
        let mut outcome = self.machine.write().take_outcome(version)?;
        outcome.refused.take().map_or(Ok(Outcome { term, ..outcome }), Err)
    }

    /// Every record is made here, so none has a field that a replica of the previous release would drop.
    fn proposal(&self, command: &Command) -> Result<Proposal> {
        command.check_level(self.read(MnodeState::level))?;
        Ok(Proposal {
            kind: wal::Kind::Command,
            flags: 0,
            time_ns: self.clock.now_ns(),
            body: Bytes::from(command.encode()),
            schemas: Vec::new(),
            writers: Some(1),
        })
    }

    /// Logs what every state must have: a level, and the user `root`.
    async fn bootstrap(&self) -> Result<()> {
        // A full disk must not keep the node from starting. The next record tries again.
        if let Err(error) = self.log_supported_level(self.lead()?).await {
            tracing::warn!(%error, "cannot log the cluster level");
        }
        if self.read(|state| state.users().next().is_some()) {
            return Ok(());
        }
        let root_hash = password::hash_default_password()?;
        self.submit(&Command::Bootstrap { root_hash }).await.map(|_| ())
    }

    fn check_interval(&self) -> Duration {
        let interval_s = self.read(|state| state.setting(REBALANCE_INTERVAL_S));
        Duration::from_secs(u64::try_from(interval_s).unwrap_or(1).max(1))
    }

    fn is_stopping(&self) -> Result<()> {
        if *self.stop.borrow() { Err(Error::of(Code::ShuttingDown)) } else { Ok(()) }
    }

    fn records_since_checkpoint(&self) -> u64 {
        self.read(MnodeState::applied).0.saturating_sub(self.checkpointed.load(Ordering::Acquire))
    }
}
