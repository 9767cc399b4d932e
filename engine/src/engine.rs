//! The server's core: joins catalogue, shards and query engine, and runs statements.

use std::sync::Arc;
use std::time::Duration;

use mnode::{Mnode, MnodeOptions};
use model::{Clock, Origin, Result, TableUid, TopicId};
use query::engine::EngineSettings;
use rand::TryRngCore as _;
use rand::rngs::OsRng;
use tokio::sync::watch;
use vnode::VnodeMemory;
use wal::Disk;

use crate::clock::SystemClock;
use crate::execution::result_queue::{ResultReceiver, ResultSender, result_queue};
use crate::execution::runtime::Queries;
use crate::local::data_dir::DataDir;
use crate::local::vnodes::Vnodes;
use crate::session::{Session, Sessions};
use crate::statement::maintenance::Compacts;
use crate::subscription::streams::Streams;

/// What the server may spend.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Memory for rows, caches and queries together, in bytes.
    pub memory_bytes: usize,
    /// What queries may take of it, and of the cores.
    pub queries: EngineSettings,
    /// A result of which the client takes nothing for so long ends.
    pub result_idle_timeout: Duration,
    /// Threads that queries may use for disk reads. Each can hold a file descriptor.
    pub blocking_threads: usize,
}

/// A running database without its sockets.
#[derive(Debug)]
pub struct Engine {
    pub(crate) mnode: Mnode,
    pub(crate) vnodes: Arc<Vnodes>,
    pub(crate) queries: Queries,
    pub(crate) limits: Limits,
    pub(crate) sessions: Sessions,
    pub(crate) compacts: Compacts,
    /// Shared by writes of lines, held alone while one makes what its lines lack: rows that were made ready for a table
    /// would not fit one that changes meanwhile.
    pub(crate) lines: tokio::sync::RwLock<()>,
    pub(crate) clock: Arc<SystemClock>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) shutdown: watch::Sender<bool>,
    _data_dir: Arc<DataDir>,
}

impl Engine {
    /// Opens everything below the data directory: the metadata group, then every shard. Answers once all of it serves.
    ///
    /// # Errors
    /// Where the metadata group cannot be opened. A damaged shard is no reason not to start: its vgroup is offline.
    pub async fn open(
        data_dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<SystemClock>,
        limits: &Limits,
    ) -> Result<Arc<Self>> {
        data_dir.check_mnode()?;
        let data_dir = Arc::new(data_dir);
        let dyn_clock: Arc<dyn Clock> = Arc::<SystemClock>::clone(&clock);
        let memory = VnodeMemory::new(limits.memory_bytes.saturating_sub(limits.queries.memory_bytes));
        let vnodes = Vnodes::new(Arc::clone(&data_dir), Arc::clone(&disk), Arc::clone(&dyn_clock), memory);
        let vnodes = Arc::new(vnodes);
        let shards: Arc<dyn mnode::Shards> = Arc::<Vnodes>::clone(&vnodes);
        let options = MnodeOptions { ticking: !clock.is_held(), ..MnodeOptions::new(data_dir.mnode()) };
        let mnode = Mnode::open(options, disk, dyn_clock, shards).await?;
        // Before any vnode opens: it would delete data by the KEEP and retention of stale metadata.
        vnodes.refuse_strangers(|vgroup| mnode.knows_vgroup(vgroup))?;
        let catalog = mnode.catalog();
        for database in catalog.databases() {
            vnodes.open_database(&database.info).await;
        }
        for database in catalog.databases() {
            vnodes.catch_up(&mnode, database).await;
        }
        // From here on statements that a crash cut short are finished, and consumers are watched.
        mnode.start().await;
        let queries = Queries::new(&limits.queries, limits.blocking_threads)?;
        let (sessions, compacts) = (Sessions::default(), Compacts::default());
        let lines = tokio::sync::RwLock::default();
        Ok(Arc::new(Self {
            mnode,
            vnodes,
            queries,
            limits: *limits,
            sessions,
            compacts,
            lines,
            clock,
            streams: Arc::default(),
            shutdown: watch::Sender::new(false),
            _data_dir: data_dir,
        }))
    }

    /// Stops in order: no more decisions, then every shard flushed and synced.
    ///
    /// # Errors
    /// The first failure; everything else is closed all the same.
    pub async fn close(&self) -> Result<()> {
        let mnode = self.mnode.close().await;
        let vnodes = self.vnodes.close().await;
        mnode.and(vnodes)
    }

    /// Ends the consume streams and wakes [`Self::shutting_down`]. Requests in progress go on.
    pub fn begin_shutdown(&self) {
        self.shutdown.send_replace(true);
    }

    /// Returns once shutdown has begun.
    pub async fn shutting_down(&self) {
        // Cannot fail while `self` holds the sender.
        let _ = self.shutdown.subscribe().wait_for(|begun| *begun).await;
    }

    /// The metadata group.
    pub fn mnode(&self) -> &Mnode {
        &self.mnode
    }

    /// The shards.
    pub fn vnodes(&self) -> &Vnodes {
        &self.vnodes
    }

    /// Whether the table that a topic reads is in any shard, as far as shards can be asked; also for topics that read all
    /// tables of some kind.
    pub fn has_table_of(&self, topic: TopicId) -> bool {
        let catalog = self.mnode.catalog();
        let mut vgroups = catalog.topic_vgroups(topic).iter();
        vgroups.any(|vgroup| self.vnodes.get(*vgroup).map_or(true, |vnode| vnode.has_table_of(topic)))
    }

    /// A queue for the encoded messages of one result. It enforces the idle timeout and the memory budget.
    pub fn result_queue<T>(&self) -> (ResultSender<T>, ResultReceiver<T>) {
        result_queue(Arc::clone(&self.clock), self.limits.result_idle_timeout)
    }

    /// The server's clock.
    pub fn clock(&self) -> &Arc<SystemClock> {
        &self.clock
    }

    /// Checks a password and opens a session.
    ///
    /// # Errors
    /// [`Code::AuthFailure`], [`Code::UserDisabled`].
    pub async fn log_in(&self, user: &str, password: &str, origin: Origin) -> Result<String> {
        let user = self.mnode.authenticate(user, password).await?;
        Ok(self.sessions.open(&user.name, origin, &mut OsRng.unwrap_err()))
    }

    /// The session of a call.
    ///
    /// # Errors
    /// [`Code::AuthFailure`].
    pub fn session(&self, token: &str) -> Result<Session> {
        self.sessions.of(token)
    }

    /// Names that a shell may complete, as far as the session may know them: databases, and the tables and columns of the current one.
    pub fn completions(&self, session: &Session, database: &str) -> Vec<String> {
        const NAMES_MAX: usize = 10_000;
        let seen = self.mnode.databases(&session.user);
        let mut names: Vec<String> = seen.iter().map(|(database, _)| database.info.name.clone()).collect();
        let current = seen.iter().find(|(found, access)| found.info.name == database && access.read);
        if let Some((found, _)) = current {
            for stable in found.stables.values() {
                names.push(stable.name.clone());
                names.extend(stable.schema.columns.iter().chain(&stable.schema.tags).map(|c| c.name.clone()));
            }
            let vnodes = found.info.vgroups.iter().filter_map(|&vgroup| self.shard(vgroup).ok());
            for vnode in vnodes {
                let tables = vnode.tables_from(TableUid::default(), NAMES_MAX);
                names.extend(tables.iter().map(|table| table.name.clone()));
            }
        }
        names.sort_unstable();
        names.dedup();
        names.truncate(NAMES_MAX);
        names
    }
}
