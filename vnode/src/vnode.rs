//! The shard as its server holds it: a thin asynchronous shell around the state machine, the proposer, the checkpoint
//! and the subscription reader.

use std::fmt;
use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{
    Clock, DatabaseInfo, Error, Origin, Result, StableInfo, TableInfo, TableUid, TopicId, Version, VgroupId,
};
use parking_lot::RwLock;
use query::source::{
    ScanRequest, Summary, SummedScan, TableChunks, TableListRequest, TimeRange, VnodeSource,
};
use raft::{Group, GroupOptions};
use tokio::sync::watch;
use wal::{Disk, Watermark};

use crate::background::{Compactor, LastCacheLoader, Maintenance};
use crate::blocking::blocking;
use crate::checkpoint::{Checkpoints, Loading};
use crate::flush_trigger::FlushTrigger;
use crate::options::VnodeOptions;
use crate::propose::{
    self, CommitRequest, DeleteOutcome, DeleteRequest, Flight, OwnerChange, Proposer, StableDdl, TableDdl,
    TopicDdl, WriteOutcome, WriteRequest,
};
use crate::record::MetaRecord;
use crate::replica::Replica;
use crate::scan::ScanPlanner;
use crate::state::{KeepVersion, VnodeState};
use crate::status::{GroupOffsets, VnodeCounts, VnodePositions};
use crate::store::{CompactionProgress, CompactionScope};
use crate::subscribe::{Behind, Findings, SubscribeRequest, Subscription, TopicCache};

/// The smallest reservation of WAL versions. Padding it after an unclean stop takes 64 KiB.
const RESERVED_VERSIONS: u64 = 1_024;

/// One shard.
pub struct Vnode {
    vgroup: VgroupId,
    pub(crate) replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    planner: ScanPlanner,
    pub(crate) topics: Arc<TopicCache>,
    pub(crate) findings: Arc<Findings>,
    pub(crate) maintenance: Arc<Maintenance>,
    pub(crate) compactor: Arc<Compactor>,
    pub(crate) cache_loader: Arc<LastCacheLoader>,
}

impl Vnode {
    /// Opens the shard in `options.dir`, or makes one there: reads the checkpoint and replays the rest of the log. Runs
    /// on a tokio runtime with timers enabled.
    ///
    /// # Errors
    /// I/O errors; [`Code::Damaged`](model::Code::Damaged) with the file and the cure if stored data is;
    /// [`Code::NewerFormat`](model::Code::NewerFormat) if a later release wrote it.
    pub async fn open(
        options: VnodeOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>> {
        let wal = options.database.options.wal;
        let loading = Loading::new(&options, &disk);
        let loaded = blocking(move || loading.load()).await?;
        let state = Arc::new(RwLock::new(loaded.state));
        let mut group_options = GroupOptions::new(options.vgroup.0, &options.dir).with_wal(&wal);
        group_options.wal.salt_seed = clock.now_ns().cast_unsigned() ^ u64::from(options.vgroup.0);
        group_options.wal.reserved_versions = RESERVED_VERSIONS;
        let opened =
            Group::open(group_options, disk, Arc::clone(&clock), Arc::clone(&state), loaded.checkpoint)
                .await?;
        let (group, report) = opened;
        if let Some(torn) = &report.torn {
            tracing::warn!(vgroup = %options.vgroup, ?torn, "cut a torn tail off the log");
        }
        if let Some(fault) = state.read().fault() {
            return Err(fault.clone());
        }
        let group = Arc::new(group);
        let (database, vgroup) = (options.database, options.vgroup);
        let flush_trigger = Arc::new(FlushTrigger::default());
        let proposer = Arc::new(Proposer::new(
            vgroup,
            database,
            Arc::clone(&group),
            Arc::clone(&state),
            Arc::clone(&clock),
            Arc::clone(&flush_trigger),
        ));
        let (memory, closing) = (options.memory, watch::Sender::new(false));
        let replica = Arc::new(Replica { vgroup, group, state, proposer, clock, memory, closing });
        let checkpoints = Arc::new(loaded.checkpoints);
        checkpoints.remove_orphans(&replica).await;
        let compactor = Compactor::start(Arc::clone(&replica), Arc::clone(&checkpoints));
        let cache_loader = LastCacheLoader::start(Arc::clone(&replica));
        let maintenance = Maintenance::start(
            Arc::clone(&replica),
            Arc::clone(&checkpoints),
            Arc::clone(&compactor),
            flush_trigger,
        );
        Ok(Arc::new(Self {
            vgroup,
            planner: ScanPlanner::new(Arc::clone(&replica), Arc::clone(&cache_loader)),
            replica,
            checkpoints,
            topics: Arc::default(),
            findings: Arc::new(Findings::new(vgroup)),
            maintenance,
            compactor,
            cache_loader,
        }))
    }

    /// Its number.
    #[must_use]
    pub const fn vgroup(&self) -> VgroupId {
        self.vgroup
    }

    /// Its database, with the options in force.
    #[must_use]
    pub fn database(&self) -> Arc<DatabaseInfo> {
        self.replica.database()
    }

    /// Takes over altered options: KEEP, BUFFER, CACHEMODEL, CACHESIZE and all of WAL_* count from now on.
    pub fn alter(&self, database: Arc<DatabaseInfo>) {
        self.replica.state.write().store.set_options(&database.options);
        self.replica.group.alter(&database.options.wal);
        self.replica.proposer.set_database(database);
        self.maintenance.wake();
    }

    // ------------------------------------------------------------------------------------------------ changes

    /// Writes rows; answers once they are applied and as durable as the database's WAL level says. All of the request
    /// is written, or nothing.
    ///
    /// # Errors
    /// As [`Vnode::begin_write`] and [`PendingWrite::finish`].
    pub async fn write(self: &Arc<Self>, request: WriteRequest) -> Result<WriteOutcome> {
        self.begin_write(request).await?.finish().await
    }

    /// Queues a write: from when this answers its place in the log is fixed, before whatever is queued later. Waits
    /// while memory is full.
    ///
    /// # Errors
    /// What is wrong with the rows; retryable codes where the shard is overloaded or its disk is full. Nothing is
    /// written then.
    pub async fn begin_write(self: &Arc<Self>, request: WriteRequest) -> Result<PendingWrite> {
        self.maintenance.wait_for_memory().await?;
        let _foreground = self.replica.memory.scheduler.foreground().enter();
        let (flight, affected_rows) = self.replica.proposer.write(request).await?;
        Ok(PendingWrite { vnode: Arc::clone(self), flight, affected_rows })
    }

    /// CREATE TABLE, DROP TABLE, ALTER TABLE of tables that live here. `None` where nothing was left to do.
    ///
    /// # Errors
    /// Those of each kind of [`TableDdl`].
    pub async fn define(&self, ddl: TableDdl, origin: Origin) -> Result<Option<Version>> {
        let must_sync = ddl.assigns_column_ids();
        let check = |state: &VnodeState, context: &propose::Context, overlay: &mut propose::Overlay| {
            let checked = match ddl {
                TableDdl::Create(tables) => propose::ddl::create_tables(state, context, overlay, tables),
                TableDdl::Drop(tables) => propose::ddl::drop_tables(state, tables),
                TableDdl::Alter { name, change } => propose::ddl::alter_table(state, &name, change),
            };
            Ok(checked?.map(|checked| checked.brought_by(origin)))
        };
        if must_sync {
            self.replica.proposer.durable(check).await
        } else {
            self.replica.proposer.exclusive(check).await
        }
    }

    /// DELETE. Counts the rows first, then narrows the range to them, as consumers of events see it.
    ///
    /// # Errors
    /// No such table.
    pub async fn delete(&self, request: DeleteRequest) -> Result<DeleteOutcome> {
        let plan = propose::delete::plan(&self.replica.state.read(), request.target)?;
        let found = self.planner.count_rows(&plan, request.range).await?;
        let range = found.range.unwrap_or(request.range);
        let version = self.replica.proposer.pipelined(|_, _, _| plan.checked(range, request.origin)).await?;
        let version = version.unwrap_or_else(|| self.replica.state.read().applied());
        Ok(DeleteOutcome { version, affected_rows: found.rows })
    }

    /// A change of a super table, told by the mnode. Idempotent: `None` if it was applied already.
    ///
    /// # Errors
    /// Of the log.
    pub async fn apply_stable(&self, ddl: StableDdl, origin: Origin) -> Result<Option<Version>> {
        let check = |state: &VnodeState, _: &propose::Context, _: &mut propose::Overlay| {
            let checked = propose::ddl::stable(state, ddl)?;
            Ok(checked.map(|checked| checked.brought_by(origin)))
        };
        self.replica.proposer.durable(check).await
    }

    /// Brings a super table up to its definition in the catalog, if the WAL has lost records of it. Does nothing otherwise.
    ///
    /// # Errors
    /// Of the log.
    pub async fn restore_stable(&self, stable: &StableInfo) -> Result<()> {
        let known = self.replica.state.read().stables.named(&stable.name).cloned();
        match known {
            Some(known) if known.uid == stable.uid && known.schema.version < stable.schema.version => {
                for change in propose::schema_diff::changes(&known.schema, &stable.schema) {
                    let record = MetaRecord::AlterStable { stable: stable.clone(), change };
                    self.replica.proposer.exclusive(|_, _, _| propose::ddl::meta(&record)).await?;
                }
                self.replica.proposer.sync().await
            }
            Some(known) if known.uid >= stable.uid => Ok(()),
            replaced => {
                if let Some(replaced) = replaced {
                    self.apply_stable(StableDdl::Drop { uid: replaced.uid }, Origin::Client).await?;
                }
                self.apply_stable(StableDdl::Create(stable.clone()), Origin::Client).await.map(drop)
            }
        }
    }

    /// A change of a topic, told by the mnode. Idempotent: `None` if it was applied already.
    ///
    /// # Errors
    /// Of the log.
    pub async fn apply_topic(&self, ddl: TopicDdl) -> Result<Option<Version>> {
        let (id, is_drop) = ddl.topic();
        let applied =
            self.replica.proposer.exclusive(|state, _, _| propose::control::topic(state, ddl)).await?;
        self.findings.topic_changed(id, is_drop, applied.is_some());
        self.replica.proposer.sync().await?;
        Ok(applied)
    }

    /// Switches the owner of this vgroup for a (topic, group), told by the mnode. From when this answers, reads and
    /// commits of the old owner are refused, reads under way included. Idempotent: `None` if the epoch is not news.
    ///
    /// # Errors
    /// Of the log.
    pub async fn set_owner(&self, change: OwnerChange) -> Result<Option<Version>> {
        self.replica.proposer.durable(|state, _, _| propose::control::owner(state, change)).await
    }

    /// Commits an offset; answers once it is as durable as the database's WAL level says. Success also where it is stored
    /// already or a later commit of the same consumer is.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`](model::Code::ConsumerMismatch) if the consumer does not own the vgroup under this
    /// epoch; [`Code::OffsetOutOfRange`](model::Code::OffsetOutOfRange) for an offset beyond the log's end.
    pub async fn commit(&self, request: CommitRequest) -> Result<()> {
        let CommitRequest { offset, keep, .. } = request;
        let commit =
            |state: &VnodeState, _: &propose::Context, quiet| propose::control::commit(state, request, quiet);
        let committed = self.replica.proposer.pipelined(commit).await?;
        // A retry that came late says nothing of what is needed now.
        if keep && committed.is_some() {
            self.maintenance.keep_from(offset);
        }
        Ok(())
    }

    /// Forgets a group's offset, owner and start on one topic. Idempotent.
    ///
    /// # Errors
    /// Of the log.
    pub async fn drop_group(&self, topic: TopicId, group: &str) -> Result<Option<Version>> {
        let drop = |state: &VnodeState, _: &propose::Context, _: &mut propose::Overlay| {
            propose::control::drop_group(state, topic, group)
        };
        let dropped = self.replica.proposer.durable(drop).await?;
        self.findings.forget_group(topic, group);
        Ok(dropped)
    }

    // ------------------------------------------------------------------------------------------------ look-ups

    /// A child or normal table that exists, its tags in the order of its super table's current schema.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<Arc<TableInfo>> {
        let state = self.replica.state.read();
        state.tables.named(name).map(|entry| state.table_info(&entry))
    }

    /// The name of a table that is `name` but for its case, for the error of one that is not there. Looks no further
    /// than the oldest hundred thousand.
    #[must_use]
    pub fn table_name_but_for_case(&self, name: &str) -> Option<String> {
        const LOOKED_AT_MAX: usize = 100_000;
        let state = self.replica.state.read();
        let mut names = state.tables.names().take(LOOKED_AT_MAX);
        names.find(|known| *known != name && known.eq_ignore_ascii_case(name)).map(str::to_owned)
    }

    /// The first of these names that a table has.
    pub fn first_taken<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
        let state = self.replica.state.read();
        names.into_iter().find(|name| state.tables.find(name).is_some())
    }

    /// Child and normal tables in uid order: `tables_max` of them from the first one that is not below `first`.
    #[must_use]
    pub fn tables_from(&self, first: TableUid, tables_max: usize) -> Vec<Arc<TableInfo>> {
        let state = self.replica.state.read();
        state.tables.live_from(first).take(tables_max).map(|entry| state.table_info(&entry)).collect()
    }

    /// Normal tables, in uid order.
    #[must_use]
    pub fn normal_tables(&self) -> Vec<Arc<TableInfo>> {
        self.replica.state.read().tables.normal().map(|entry| Arc::clone(&entry.info)).collect()
    }

    /// A super table as this shard has it.
    #[must_use]
    pub fn stable(&self, uid: TableUid) -> Option<Arc<StableInfo>> {
        self.replica.state.read().stables.get(uid).cloned()
    }

    /// All super tables, as this vnode has them.
    #[must_use]
    pub fn stables(&self) -> Vec<Arc<StableInfo>> {
        self.replica.state.read().stables.iter().cloned().collect()
    }

    /// All topics, with the version of the definition that this vnode has.
    #[must_use]
    pub fn topic_versions(&self) -> Vec<(TopicId, u32)> {
        self.replica.state.read().topics.iter().map(|topic| (topic.id, topic.definition_version)).collect()
    }

    /// Number of children of a super table.
    #[must_use]
    pub fn child_count(&self, stable: TableUid) -> usize {
        self.replica.state.read().tables.child_count(stable)
    }

    /// How much it holds.
    #[must_use]
    pub fn counts(&self) -> VnodeCounts {
        let state = self.replica.state.read();
        let manifest = state.store.manifest();
        let (cache_bytes, cached_tables) = state.store.last_cache_size();
        VnodeCounts {
            stables: state.stables.iter().count(),
            tables: state.tables.len(),
            normal_tables: state.tables.normal_count(),
            memtable_bytes: state.store.memtable_bytes() + state.store.frozen_bytes(),
            files: manifest.files.len(),
            file_bytes: manifest.files.iter().map(|file| file.bytes).sum(),
            file_rows: manifest.files.iter().map(|file| file.rows).sum(),
            cache_bytes,
            cached_tables,
        }
    }

    /// The keep version; `None` if no consumer has set one.
    #[must_use]
    pub fn keep_version(&self) -> Option<KeepVersion> {
        self.replica.state.read().keep_version()
    }

    /// Where it stands in its log.
    #[must_use]
    pub fn positions(&self) -> VnodePositions {
        let checkpoint = self.checkpoints.last();
        let group = self.replica.group.positions();
        VnodePositions {
            retained: group.first,
            checkpoint,
            floor: group.floor,
            durable: group.durable,
            applied: group.applied,
            committed: group.committed,
            appended: group.appended,
        }
    }

    /// The last version that scans and subscriptions show, with a wake-up when it moves.
    #[must_use]
    pub fn applied(&self) -> Arc<Watermark> {
        self.replica.group.applied()
    }

    /// What a group has on one topic here, and the range of the log.
    #[must_use]
    pub fn offsets(&self, topic: TopicId, group: &str) -> GroupOffsets {
        let (committed, start) = {
            let state = self.replica.state.read();
            let held = state.groups.get(topic, group);
            (held.and_then(|h| h.committed.as_ref()).map(|c| c.offset), held.and_then(|h| h.start))
        };
        let positions = self.positions();
        GroupOffsets { committed, start, log_first: positions.retained, log_end: positions.end() }
    }

    /// How far a group is behind that goes on at `position`.
    #[must_use]
    pub fn behind(&self, topic: TopicId, group: &str, position: Option<Version>) -> Behind {
        let key = (topic, group.to_owned());
        if !self.has_table_of(topic) {
            return self.findings.beside(&key, position);
        }
        let shown_end = self.replica.state.read().shown_end();
        let log = self.replica.group.log();
        self.findings.behind(&key, position, log.first_version(), shown_end, |range| log.count_records(range))
    }

    /// Whether the table that a topic reads is in this shard; also for topics that read all tables of some kind, or that
    /// are not known here.
    #[must_use]
    pub fn has_table_of(&self, topic: TopicId) -> bool {
        let state = self.replica.state.read();
        state.topics.get(topic).is_none_or(|definition| self.topics.has_table(definition, &state))
    }

    /// Names of the columns and tags that a topic reads and its table no longer has: they are NULL to it.
    #[must_use]
    pub fn dropped_columns_of(&self, topic: TopicId) -> Vec<String> {
        let state = self.replica.state.read();
        let found = state.topics.get(topic).map(|definition| self.topics.dropped_columns(definition, &state));
        found.unwrap_or_default()
    }

    /// Damage that a reader has come upon, for as long as the log reaches back to it. Consumers do not get past it; writes
    /// and scans, which live in memory and in data files, are not concerned.
    #[must_use]
    pub fn log_damage(&self) -> Option<Error> {
        self.findings.damage(self.replica.group.positions().first)
    }

    // -------------------------------------------------------------------------------------------- subscription

    /// Starts reading a topic for the owner of the vgroup. Resolves the position: the one given, else the committed
    /// offset, else what `reset` says, of which `latest` is remembered through the log.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`](model::Code::ConsumerMismatch) for a consumer that is not the owner under this epoch,
    /// [`Code::TopicNotExist`](model::Code::TopicNotExist), and
    /// [`Code::NoCommittedOffset`](model::Code::NoCommittedOffset) for `none` without an offset.
    pub async fn subscribe(self: &Arc<Self>, request: SubscribeRequest) -> Result<Subscription> {
        Subscription::open(
            Arc::clone(&self.replica),
            Arc::clone(&self.topics),
            Arc::clone(&self.findings),
            request,
        )
        .await
    }

    // ---------------------------------------------------------------------------------------------- maintenance

    /// Writes everything in memory to files, stores a checkpoint, closes the log's segment and deletes what is past its
    /// retention. Answers when that is done.
    ///
    /// # Errors
    /// Of the disk; nothing is lost then, and the next flush tries again.
    pub async fn flush(&self) -> Result<()> {
        self.maintenance.flush().await
    }

    /// COMPACT: flushes, then merges every bucket's files into one and leaves out what is deleted, of the buckets that
    /// have files within `time`. Answers when that is done, or at once after [`CompactionProgress::stop`] or a close.
    ///
    /// # Errors
    /// Of the disk, or `Damaged` with the file's name. What is merged by then stays.
    pub async fn compact(&self, time: TimeRange, progress: &Arc<CompactionProgress>) -> Result<()> {
        self.flush().await?;
        self.compactor.compact_scope(CompactionScope::All(time), progress).await
    }

    /// Closes segments that are due and deletes those past their retention, hides files past KEEP. Flushes where segments
    /// past their retention wait for nothing else: a log that grows faster than memory fills up, one of commits say. A
    /// timer does this by itself; here for tests and after options changed.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn tick(&self) -> Result<()> {
        self.maintenance.tick().await
    }

    /// TRIM DATABASE .. WAL: deletes the segments past their retention, also those that the keep version holds back.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn trim_wal(&self) -> Result<()> {
        self.checkpoints.trim_log(&self.replica).await
    }

    /// Closes in order: ends waiting readers, finishes what is in flight, flushes, makes the log durable. A second call
    /// does nothing more.
    ///
    /// # Errors
    /// Of the disk. It is closed all the same, and what was acknowledged is in the log.
    pub async fn close(&self) -> Result<()> {
        self.stop_tasks().await;
        let flushed = if self.replica.group.failure().is_none() { self.flush().await } else { Ok(()) };
        let closed = self.replica.group.close().await;
        flushed.and(closed)
    }

    /// Closes a shard whose files are about to be removed: as [`Vnode::close`], without writing anything more than what
    /// is in flight.
    pub async fn discard(&self) {
        self.replica.proposer.dropped();
        self.stop_tasks().await;
        self.checkpoints.close().await;
        self.replica.state.read().store.discard();
        if let Err(error) = self.replica.group.close().await {
            tracing::debug!(vgroup = %self.vgroup, %error, "a dropped shard did not close cleanly");
        }
    }

    async fn stop_tasks(&self) {
        self.replica.closing.send_replace(true);
        self.maintenance.stop().await;
        self.compactor.stop().await;
        self.cache_loader.stop().await;
    }
}

impl VnodeSource for Vnode {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let (snapshot, plan, _) = self.planner.plan_scan(request, false)?;
        Ok(snapshot.scan(plan))
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        let (snapshot, plan, last) = self.planner.plan_scan(request, summary.latest.is_some())?;
        Ok(snapshot.scan_summed(plan, summary, last))
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        self.planner.tables(request)
    }
}

/// A write that stands in the shard's queue.
pub struct PendingWrite {
    vnode: Arc<Vnode>,
    flight: Flight,
    affected_rows: u64,
}

impl PendingWrite {
    /// Waits until it is applied and as durable as the database's WAL level says.
    ///
    /// # Errors
    /// Of the log. After such an error it is unknown whether the rows are there; writing them again is safe.
    pub async fn finish(self) -> Result<WriteOutcome> {
        let version = self.flight.landed().await?;
        self.vnode.maintenance.check_memory();
        Ok(WriteOutcome { version, affected_rows: self.affected_rows })
    }
}

impl fmt::Debug for PendingWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingWrite").field("vgroup", &self.vnode.vgroup).finish_non_exhaustive()
    }
}

impl fmt::Debug for Vnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vnode").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}
