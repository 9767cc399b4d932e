//! Opens and closes the contents of a data directory that belongs to no cluster.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use mnode::{Database, Mnode, MnodeOptions, VnodeControl as _};
use model::{Clock, ClusterLevel, Code, Error, Result, VgroupId};
use parking_lot::Mutex;
use routing::{Components, SystemClock};
use tokio::sync::watch;
use tokio::task::JoinSet;
use wal::Disk;

use super::clock_file::ClockKeeper;
use super::data_dir::DataDir;
use super::disk_watch::DiskWatch;
use super::identity::Identity;
use super::leaders::LocalLeaders;
use super::mnode_client::LocalMnode;
use super::report::{Reporter, SingleNode};
use super::snapshots::LocalSnapshots;
use super::vnodes::Vnodes;
use super::{space_watch, sweep};

/// The running mnode and vnodes of one data directory.
#[derive(Debug)]
pub struct LocalNode {
    mnode: Mnode,
    vnodes: Arc<Vnodes>,
    view: Arc<SingleNode>,
    clock: Arc<SystemClock>,
    clock_keeper: ClockKeeper,
    stopping: watch::Sender<bool>,
    tasks: Mutex<JoinSet<()>>,
    /// Monitors the disk until the node is dropped.
    _disk_monitor: JoinSet<()>,
}

impl LocalNode {
    /// Opens the mnode, then every vnode. A vnode that fails to open only takes its vgroup offline.
    /// `storage_bytes` is the memory budget of all vnodes together. Call [`Mnode::raise_level_if_alone`] next.
    ///
    /// # Errors
    /// If the metadata cannot be opened or does not match the vgroup directories.
    #[inline(never)]
    pub fn open(
        data_dir: DataDir,
        disk: Arc<dyn Disk>,
        clock: Arc<SystemClock>,
        storage_bytes: usize,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            // Without a probe, because no other node could take over. An idle node still stores its clock.
            let (disk_watch, mut disk_monitor) = (DiskWatch::new(disk), JoinSet::new());
            disk_monitor.spawn(Arc::clone(&disk_watch).monitor(None));
            let disk = disk_watch.disk();
            check_alone(&*disk, &data_dir)?;
            data_dir.check_mnode()?;
            data_dir.raise_format(ClusterLevel::PREVIOUS).await?;
            let clock_keeper = ClockKeeper::start(&clock, &disk, &data_dir).await;
            let options = MnodeOptions { ticking: !clock.is_held(), ..MnodeOptions::new(data_dir.mnode()) };
            let dyn_clock: Arc<dyn Clock> = Arc::<SystemClock>::clone(&clock);
            let vnodes = Arc::new(Vnodes::new(
                data_dir,
                Arc::clone(&disk),
                Arc::clone(&dyn_clock),
                storage_bytes,
                None,
            )?);
            let reporter = Reporter::new(Arc::clone(&vnodes), Arc::clone(&clock));
            let disk = Arc::clone(vnodes.disk());
            let mnode = Mnode::open(options, disk, dyn_clock, Arc::<Vnodes>::clone(&vnodes)).await?;
            vnodes.follow_readers(&mnode);
            let level = mnode.watch_metadata().borrow().level();
            vnodes.data_dir().raise_format(level).await?;
            // Before any vnode opens: it would delete data by the KEEP and retention of stale metadata.
            vnodes.check_directories(|vgroup| mnode.knows_vgroup(vgroup))?;
            let catalog = mnode.catalog();
            let mut openings = Vec::new();
            for database in catalog.databases() {
                for vgroup in database.info.log_vgroups() {
                    openings.push(open_vnode(&vnodes, &mnode, database, vgroup));
                }
            }
            // Recovery keeps one core busy for each vnode.
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            futures::stream::iter(openings).buffer_unordered(cores).collect::<()>().await;
            // Resumes DDL that a crash interrupted, and starts the consumers' timeouts.
            mnode.start().await;
            let view = Arc::new(SingleNode { reporter, mnode: mnode.clone(), disk_watch });
            let ((stopping, stop), mut tasks) = (watch::channel(false), JoinSet::new());
            let (scrubber, scrubbed) = (Arc::clone(&view.reporter.scrubber), mnode.clone());
            tasks.spawn(scrubber.run(Box::new(move || Some(scrubbed.clone())), stop.clone()));
            tasks.spawn(sweep::alone::run(Arc::clone(&view.reporter.sweeper), mnode.clone(), stop.clone()));
            tasks.spawn(space_watch::run(Arc::downgrade(&vnodes), stop));
            Ok(Self {
                mnode,
                vnodes,
                view,
                clock,
                clock_keeper,
                stopping,
                tasks: Mutex::new(tasks),
                _disk_monitor: disk_monitor,
            })
        })
    }

    /// The components of an engine that serves everything from this node.
    #[must_use]
    pub fn components(&self, endpoint: String) -> Components {
        Components {
            mnode: Arc::new(LocalMnode(self.mnode.clone())),
            router: Arc::<Vnodes>::clone(&self.vnodes),
            cluster: Arc::<SingleNode>::clone(&self.view),
            leaders: Arc::new(LocalLeaders::new(Arc::clone(&self.vnodes))),
            snapshots: Arc::new(LocalSnapshots {
                mnode: Some(self.mnode.clone()),
                vnodes: Arc::clone(&self.vnodes),
            }),
            dnodes: None,
            clock: Arc::clone(&self.clock),
            storage_memory: Arc::clone(self.vnodes.memory()),
            spill_dir: self.vnodes.data_dir().spill_dir(),
            endpoint,
            mqtt_relay: Arc::default(),
        }
    }

    /// The mnode itself, for startup checks and for tests that drive its timer.
    #[must_use]
    pub const fn mnode(&self) -> &Mnode {
        &self.mnode
    }

    /// Stops the mnode, then flushes and syncs every vnode.
    ///
    /// # Errors
    /// The first failure. Everything else is still closed.
    #[inline(never)]
    pub fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.stopping.send_replace(true);
            self.vnodes.close_tier();
            let mut tasks = std::mem::take(&mut *self.tasks.lock());
            while tasks.join_next().await.is_some() {}
            let mnode = self.mnode.close().await;
            let vnodes = self.vnodes.close().await;
            self.clock_keeper.close().await;
            mnode.and(vnodes)
        })
    }
}

/// Refuses a directory of a cluster, unless it is the first node and no other is left.
fn check_alone(disk: &dyn Disk, data_dir: &DataDir) -> Result<()> {
    match Identity::read(disk, &data_dir.identity())? {
        Some(identity) if !identity.peers.is_empty() || identity.dnode != model::DnodeId::FIRST => {
            let text = format!(
                "the data directory belongs to a cluster, but no secret is set: dnode={}",
                identity.dnode
            );
            Err(Error::text(Code::ClusterMismatch, text)
                .hint("set TIDEMARK_CLUSTER_SECRET or cluster_secret_file"))
        }
        _ => Ok(()),
    }
}

/// A vnode that fails to open is logged and stays offline.
async fn open_vnode(vnodes: &Vnodes, mnode: &Mnode, database: &Database, vgroup: VgroupId) {
    let vnode = match vnodes.reopen(&database.info, vgroup).await {
        Ok(vnode) => vnode,
        Err(error) => return vnodes.set_lost(vgroup, error),
    };
    mnode.compare_definitions(database, &vnode.stables(), &vnode.topic_versions());
    vnodes.catch_up(mnode, database, &vnode).await;
    vnodes.publish(vnode);
    if database.info.is_retired(vgroup)
        && let Err(error) = vnodes.alter_vnode(&database.info, vgroup).await
    {
        tracing::warn!(%vgroup, %error, "cannot free the data files of a split vgroup");
    }
}
