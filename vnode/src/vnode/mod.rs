//! The public handle of a vnode: an async facade over the state machine, proposer, background tasks and
//! subscriptions.

mod backlogs;
mod check;
mod discard;
mod drop_losses;
mod matching;
mod numbered;
mod orders;
mod repair;
mod replication;
mod retention;
mod row_offsets;
mod scrub;
mod split;
mod statements;
mod streams;
mod tag_digests;
mod tiering;
mod type_checks;

pub use backlogs::{Backlog, BacklogRequest};
pub use repair::{BucketCopy, BucketRepair, BucketRequest};

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use futures::future::BoxFuture;
use model::{
    Clock, ColumnId, DatabaseInfo, Error, Result, StableInfo, TableInfo, TableUid, TopicId, Version, VgroupId,
};
use parking_lot::{Mutex, RwLock};
use query::opaque::Opaque;
use query::source::{
    ScanRequest, Summary, SummedScan, TableBatches, TableChunks, TableListRequest, TimeRange, VnodeSource,
};
use raft::{Group, GroupOptions};
use store::{CompactionProgress, CompactionScope, FileMeta};
use tokio::sync::watch;
use wal::{Disk, Watermark};

use crate::background::{Compactor, Expiry, LastCacheLoader, Maintenance, Mover};
use crate::blocking::blocking;
use crate::blocking::uncancellable;
use crate::checkpoint::{Checkpoints, Loading, holds_unread};
use crate::held_space::HeldSpace;
use crate::holds::Holds;
use crate::options::{VnodeOptions, WalHold};
use crate::power_loss::PowerLoss;
use crate::propose::{
    self, AcceptedWrite, CommitRequest, Proposer, SnapshotCommit, SyncRequest, TimesRequest, WriteOutcome,
    WriteRequest,
};
use crate::record::{SnapshotCursor, WriteId};
use crate::replica::{Replica, Services};
use crate::scan::ScanPlanner;
use crate::served_rows::ServedRows;
use crate::state::{GroupState, KeepVersion, Subject, VnodeState, WriteStatus};
use crate::status::{GroupOffsets, SnapshotOffsets, VnodeCounts, VnodePositions};
use crate::subscribe::{
    Behind, ReadTracker, Since, SubscribeRequest, Subscription, TopicCache, UnreadSearch, find_since,
};

/// The smallest reservation of WAL versions. Padding it after an unclean stop takes 64 KiB.
const RESERVED_VERSIONS: u64 = 1_024;

/// `next` is where the WAL ended before it was padded.
fn find_power_loss(
    vgroup: VgroupId,
    log: &wal::WalReader,
    next: Version,
    served: &ServedRows,
    opened_ns: i64,
) -> Option<PowerLoss> {
    // At every WAL level, streams read rows before their fsync.
    let padding = log.padding_at(next.max(log.first_version()))?;
    // Without a page cache id, no power loss is assumed. Most unclean stops are crashes of the process alone, and making
    // streams recompute would add the rows that they had ignored.
    if served.lacks_cache_id() {
        tracing::warn!(
            %vgroup,
            "cannot tell a crash from a power failure on this system; if the power has failed, streams may keep results of \
             lost rows until they are created again with FILL_HISTORY 1"
        );
    }
    served.has_lost_cache().then_some(PowerLoss { version: padding.start, opened_ns })
}

/// One replica of a partition of a database. Only the leader accepts changes; any other replica answers
/// [`Code::NotLeader`](model::Code::NotLeader). Lookups and scans read the local state, so call
/// [`read_barrier`](Self::read_barrier) first.
pub struct Vnode {
    vgroup: VgroupId,
    dir: std::path::PathBuf,
    // Opaque, because nearly every future of the node holds a vnode.
    pub(crate) replica: Opaque<Arc<Replica>>,
    checkpoints: Opaque<Arc<Checkpoints>>,
    pub(crate) planner: Opaque<ScanPlanner>,
    pub(crate) topics: Opaque<Arc<TopicCache>>,
    pub(crate) tracker: Arc<ReadTracker>,
    pub(crate) maintenance: Opaque<Arc<Maintenance>>,
    expiry: Opaque<Arc<Expiry>>,
    pub(crate) holds: Opaque<Arc<Holds>>,
    pub(crate) compactor: Opaque<Arc<Compactor>>,
    pub(crate) mover: Opaque<Arc<Mover>>,
    pub(crate) cache_loader: Opaque<Arc<LastCacheLoader>>,
}

impl Vnode {
    /// Opens or creates the vnode in `options.dir`: reads the checkpoint and replays the WAL after it. Requires a
    /// tokio runtime with timers.
    ///
    /// # Errors
    /// I/O errors; [`Code::Damaged`](model::Code::Damaged) if stored data is corrupt;
    /// [`Code::NewerFormat`](model::Code::NewerFormat) if a later release wrote it.
    #[inline(never)]
    pub fn open(
        options: VnodeOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> BoxFuture<'static, Result<Arc<Self>>> {
        Box::pin(async move {
            let wal = options.database.options.wal;
            let loading = Loading::new(&options, &disk);
            let mut loaded = blocking(move || loading.load()).await?;
            let (served, earlier_loss) = {
                let (disk, dir, now_ns) = (Arc::clone(&disk), options.dir.clone(), clock.now_ns());
                blocking(move || {
                    let earlier_loss = PowerLoss::load(&*disk, &dir);
                    ServedRows::load(disk, &dir, now_ns).map(|served| (served, earlier_loss))
                })
                .await?
            };
            loaded.state.served_bound = served.bound();
            // Files may have expired without a record since the checkpoint.
            if loaded.checkpoint.is_some() && !loaded.state.stores_expired {
                loaded.state.assume_unrecorded_expiry(&options.database.options, clock.now_ns());
            }
            let state = Arc::new(RwLock::new(loaded.state));
            let mut group_options = GroupOptions::new(options.vgroup.0, &options.dir).with_wal(&wal);
            group_options.wal.salt_seed = clock.now_ns().cast_unsigned() ^ u64::from(options.vgroup.0);
            group_options.wal.reserved_versions = RESERVED_VERSIONS;
            group_options.replication = options.replication;
            let space = options.space;
            group_options.room = Some(Arc::<HeldSpace>::clone(&space));
            let opened = Group::open(
                group_options,
                Arc::clone(&disk),
                Arc::clone(&clock),
                Arc::clone(&state),
                loaded.checkpoint,
            )
            .await?;
            let (group, report) = opened;
            if let Some(torn) = &report.torn {
                tracing::warn!(vgroup = %options.vgroup, ?torn, "truncated the end of the WAL");
            }
            if let Some(fault) = state.read().fault() {
                return Err(fault.clone());
            }
            state.write().checks.enable();
            let new_loss =
                find_power_loss(options.vgroup, &group.log(), report.next, &served, clock.now_ns());
            let group = Arc::new(group);
            let (database, vgroup) = (options.database, options.vgroup);
            let flush_trigger = Arc::clone(&state.read().flush_trigger);
            let proposer = Arc::new(Proposer::new(
                vgroup,
                database,
                Arc::clone(&group),
                Arc::clone(&state),
                Arc::clone(&clock),
                Arc::clone(&flush_trigger),
            ));
            let (memory, authority, closing) =
                (options.memory, options.current_options, watch::Sender::new(false));
            let services = Services { source: options.readers, alert_feeds: Mutex::default() };
            let replica = Arc::new(Replica {
                vgroup,
                group,
                state,
                proposer,
                disk,
                clock,
                memory,
                space,
                authority,
                services,
                served,
                power_loss: new_loss.or(earlier_loss),
                damaged_segments: wal::DamagedSegments::default(),
                closing,
            });
            // Before `served-limit` gets the new cache id, which hides the failure from the next opening.
            if let Some(loss) = new_loss
                && let Err(error) = loss.store(&replica.disk, &options.dir).await
            {
                tracing::warn!(%vgroup, %error, "cannot record the power failure; let all streams catch up before the next restart");
            }
            replica.maintain_served_rows().await;
            let checkpoints = Arc::new(loaded.checkpoints);
            checkpoints.remove_orphans(&replica).await;
            let compactor = Compactor::start(Arc::clone(&replica), Arc::clone(&checkpoints));
            let cache_loader = LastCacheLoader::start(Arc::clone(&replica));
            let (topics, tracker) = (Arc::<TopicCache>::default(), Arc::new(ReadTracker::new(vgroup)));
            topics.set_options(&replica.database().options);
            let unread = UnreadSearch {
                replica: Arc::clone(&replica),
                topics: Arc::clone(&topics),
                tracker: Arc::clone(&tracker),
            };
            let holds = Holds::new(Arc::clone(&checkpoints), unread.clone());
            let expiry =
                Expiry::new(Arc::clone(&replica), Arc::clone(&checkpoints), unread, Arc::clone(&holds));
            let tier = replica.state.read().store.tier();
            let mover =
                Mover::new(Arc::clone(&replica), Arc::clone(&checkpoints), Arc::clone(&compactor), tier);
            let maintenance = Maintenance::start(
                Arc::clone(&replica),
                Arc::clone(&checkpoints),
                Arc::clone(&compactor),
                Arc::clone(&expiry),
                Arc::clone(&mover),
                flush_trigger,
            );
            // Segments that have expired meanwhile can be released for a write only after an expiry has confirmed their
            // age.
            if holds_unread(&wal) && replica.group.has_closed_segment() {
                maintenance.wake();
            }
            Ok(Arc::new(Self {
                vgroup,
                dir: options.dir,
                planner: Opaque::new(ScanPlanner::new(Arc::clone(&replica), Arc::clone(&cache_loader))),
                replica: Opaque::new(replica),
                checkpoints: Opaque::new(checkpoints),
                topics: Opaque::new(topics),
                tracker,
                maintenance: Opaque::new(maintenance),
                expiry: Opaque::new(expiry),
                holds: Opaque::new(holds),
                compactor: Opaque::new(compactor),
                mover: Opaque::new(mover),
                cache_loader: Opaque::new(cache_loader),
            }))
        })
    }

    /// The vgroup that this vnode belongs to.
    #[must_use]
    pub const fn vgroup(&self) -> VgroupId {
        self.vgroup
    }

    /// The database, with its current options.
    #[must_use]
    pub fn database(&self) -> Arc<DatabaseInfo> {
        self.replica.database()
    }

    /// Applies changes to KEEP, also that of tables, to retention policies, and to BUFFER, CACHEMODEL, CACHESIZE,
    /// SS_KEEPLOCAL and the WAL_* options.
    pub fn alter(&self, database: Arc<DatabaseInfo>) {
        self.replica.state.write().store.set_options(&database.options);
        self.replica.group.alter(&database.options.wal);
        self.topics.set_options(&database.options);
        self.replica.proposer.set_database(database);
        self.maintenance.wake();
    }

    // ------------------------------------------------------------------------------------------------ changes

    /// Writes rows atomically. Returns once they are applied and as durable as the database's WAL level requires.
    ///
    /// # Errors
    /// See [`Vnode::begin_write`] and [`PendingWrite::finish`].
    pub async fn write(self: &Arc<Self>, request: WriteRequest) -> Result<WriteOutcome> {
        self.begin_write(request).await?.finish().await
    }

    /// Queues a write. Once this returns, the write precedes all later requests in the WAL. Waits while memory is
    /// full.
    ///
    /// # Errors
    /// Invalid rows, or a retryable error if the vnode is overloaded or the disk is full. Nothing is written.
    pub async fn begin_write(&self, request: impl Borrow<WriteRequest> + Send) -> Result<PendingWrite> {
        self.queue_write(None, None, request.borrow()).await
    }

    /// Like [`Vnode::begin_write`], but only in `term`. Once a write fails for lack of leadership, all later writes of
    /// its term fail too, so a caller can resend its pipelined writes without reordering them.
    ///
    /// If a write with this `id` is applied, here or in the parent of a split, nothing is appended. The outcome has the
    /// version of that write and counts the rows of `request`. A producer must send its writes in order of sequence.
    ///
    /// # Errors
    /// Also [`Code::NotLeader`](model::Code::NotLeader) if `term` is not the [serving term](Self::serving_term).
    /// A write that is not applied is refused once a later one of its producer is.
    pub async fn begin_write_in(
        &self,
        term: u64,
        id: WriteId,
        request: impl Borrow<WriteRequest> + Send,
    ) -> Result<PendingWrite> {
        self.queue_write(Some(term), Some(id), request.borrow()).await
    }

    /// Whether neither this write nor a later one of its producer is applied.
    #[must_use]
    pub fn is_new_write(&self, id: WriteId) -> bool {
        self.replica.state.read().producers.status(id) == WriteStatus::New
    }

    #[inline(never)]
    fn queue_write<'a>(
        &'a self,
        term: Option<u64>,
        id: Option<WriteId>,
        request: &'a WriteRequest,
    ) -> BoxFuture<'a, Result<PendingWrite>> {
        Box::pin(async move {
            self.serving_term()?;
            // Refusing an applied write for lack of memory would make its client send a second copy.
            if id.is_none_or(|id| self.is_new_write(id)) {
                self.maintenance.wait_for_memory().await?;
            }
            let _foreground = self.replica.memory.scheduler.foreground().enter();
            let accepted = self.replica.proposer.write(term, id, request).await?;
            Ok(PendingWrite { vgroup: self.vgroup, accepted, affected_rows: request.rows() })
        })
    }

    /// Generates timestamps for rows that will be written later, as for the [generated](WriteRequest::generated) blocks
    /// of a write. Returns the ticks of all requests in order. A repeated call only leaves a gap.
    ///
    /// # Errors
    /// [`Code::VgroupSplit`](model::Code::VgroupSplit); WAL errors.
    #[inline(never)]
    pub fn reserve_times(&self, requests: Vec<TimesRequest>) -> BoxFuture<'_, Result<Vec<i64>>> {
        Box::pin(self.replica.proposer.reserve_times(requests))
    }

    /// Commits an offset, as durably as the database's WAL level requires. Also succeeds if this commit, or a later
    /// one by the same consumer, is already stored.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`](model::Code::ConsumerMismatch) if the consumer does not own the vgroup in this
    /// epoch; [`Code::OffsetOutOfRange`](model::Code::OffsetOutOfRange) if the offset is past the end of the WAL.
    #[inline(never)]
    pub fn commit(&self, request: CommitRequest) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let CommitRequest { offset, keep, ack, .. } = request;
            if request.snapshot == Some(SnapshotCommit::Begin) {
                let begin = |state: &VnodeState, _: &propose::Context, _: &mut propose::Overlay| {
                    propose::control::commit(state, request, true)
                };
                let begun = self.replica.proposer.durable(begin).await?;
                if let Some(version) = begun.filter(|_| keep) {
                    self.maintenance.keep_from(version);
                }
                return Ok(());
            }
            let commit = |state: &VnodeState, _: &propose::Context, is_idle| {
                Ok(propose::control::commit(state, request, is_idle)?.map(|checked| checked.with_ack(ack)))
            };
            // A late retry must not move the keep version.
            if self.replica.proposer.pipelined(commit).await?.is_none() {
                return self.replica.proposer.acknowledge_unchanged(ack).await;
            }
            if keep {
                self.maintenance.keep_from(offset);
            }
            Ok(())
        })
    }

    /// Makes every applied change durable, at every WAL level. Returns false if some from `request.since` on may be lost,
    /// because the vgroup has had an unclean stop since. A clean stop and a change of leader sync everything first.
    ///
    /// # Errors
    /// [`Code::NotLeader`](model::Code::NotLeader); WAL errors.
    #[inline(never)]
    pub fn sync(&self, request: SyncRequest) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let group = &self.replica.group;
            // On a full disk, the padding may not be written yet.
            group.make_writable().await?;
            self.read_barrier().await?;
            let end = group.durable(request.writers).await?.next();
            Ok(group.log().count_records(request.since..end) == end.0.saturating_sub(request.since.0))
        })
    }

    // ------------------------------------------------------------------------------------------------ look-ups

    /// Looks up a child or normal table. Its tags follow the super table's current schema.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<Arc<TableInfo>> {
        let state = self.replica.state.read();
        state.tables.named(name).map(|entry| state.table_info(&entry))
    }

    /// Returns `found`, the result of looking up or listing tables, unless it may lack one.
    ///
    /// # Errors
    /// An internal error, once a known table could not be read.
    pub fn complete<T>(&self, found: T) -> Result<T> {
        self.replica.state.read().tables.check().map(|()| found)
    }

    /// Finds a table whose name differs from `name` only in case, for error hints. Checks only the oldest 100,000
    /// tables.
    #[must_use]
    pub fn table_name_but_for_case(&self, name: &str) -> Option<String> {
        const LOOKED_AT_MAX: usize = 100_000;
        let state = self.replica.state.read();
        let mut names = state.tables.names().take(LOOKED_AT_MAX);
        names.find(|known| *known != name && known.eq_ignore_ascii_case(name)).map(str::to_owned)
    }

    /// Up to `tables_max` child and normal tables in uid order, starting at `first`.
    #[must_use]
    pub fn tables_from(&self, first: TableUid, tables_max: usize) -> Vec<Arc<TableInfo>> {
        let state = self.replica.state.read();
        state.tables.live_from(first).take(tables_max).map(|entry| state.table_info(&entry)).collect()
    }

    /// Up to `tables_max` normal tables in uid order, starting at `first`. It does not pass over the child tables.
    #[must_use]
    pub fn normal_tables_from(&self, first: TableUid, tables_max: usize) -> Vec<Arc<TableInfo>> {
        let state = self.replica.state.read();
        let entries = state.tables.normal_from(first).filter_map(|uid| state.tables.get(uid));
        entries.take(tables_max).map(|entry| Arc::clone(&entry.info)).collect()
    }

    /// Normal tables, in uid order.
    #[must_use]
    pub fn normal_tables(&self) -> Vec<Arc<TableInfo>> {
        self.replica.state.read().tables.normal().map(|entry| Arc::clone(&entry.info)).collect()
    }

    /// A super table as this vnode has it.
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

    /// Table counts and storage sizes.
    #[must_use]
    pub fn counts(&self) -> VnodeCounts {
        let wal_bytes = self.replica.group.log_bytes();
        let state = self.replica.state.read();
        let (cache_bytes, cached_tables) = state.store.last_cache_size();
        VnodeCounts {
            stables: state.stables.iter().count(),
            tables: state.tables.len(),
            normal_tables: state.tables.normal_count(),
            memtable_bytes: state.store.memtable_bytes() + state.store.frozen_bytes(),
            files: state.store.file_metas().len(),
            file_bytes: state.store.file_metas().map(FileMeta::local_bytes).sum(),
            file_rows: state.store.file_metas().map(|file| file.rows).sum(),
            cache_bytes,
            cached_tables,
            wal_bytes,
            remote_files: state.store.file_metas().filter(|file| file.remote.is_some()).count(),
            remote_bytes: state.store.file_metas().map(FileMeta::remote_bytes).sum(),
        }
    }

    /// The data files that queries currently read.
    #[must_use]
    pub fn data_files(&self) -> Vec<FileMeta> {
        self.replica.state.read().store.manifest().files
    }

    /// Starts a flush in the background if there are rows in memory, or new deletions that may free disk space.
    pub fn request_flush(&self) {
        self.maintenance.request_flush();
    }

    /// Whether this replica has data files that are past KEEP by a trusted clock.
    #[must_use]
    pub fn has_expired_files(&self) -> bool {
        self.expiry.has_expired_file()
    }

    /// What this replica keeps from WAL retention, for the others.
    ///
    /// # Errors
    /// If the records that it has yet to apply cannot be read.
    pub fn wal_hold(&self) -> BoxFuture<'_, Result<WalHold>> {
        Box::pin(async move {
            let hold = self.replica.wal_hold().await?;
            Ok(WalHold { unread: hold.unread.into_iter().chain(self.holds.unread_from()).min(), ..hold })
        })
    }

    /// The keep version; `None` if no consumer has set one.
    #[must_use]
    pub fn keep_version(&self) -> Option<KeepVersion> {
        self.replica.state.read().keep_version()
    }

    /// The current WAL positions.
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

    /// The last version visible to scans and subscriptions, which callers can wait on.
    #[must_use]
    pub fn applied(&self) -> Arc<Watermark> {
        self.replica.group.applied()
    }

    /// A group's offsets for one topic, and the range of the WAL. The committed offset is moved past deleted records that
    /// held nothing for the group, because clients take an offset before the WAL for a loss. In the child of a split,
    /// a group that has committed in the parent has the origin as its offset.
    #[must_use]
    pub fn offsets(&self, topic: TopicId, group: &str) -> GroupOffsets {
        let retained = self.positions().retained;
        let (committed, start, snapshot) = {
            let state = self.replica.state.read();
            let group_state = state.groups.get(topic, group);
            let snapshot = group_state.and_then(|h| h.snapshot.as_ref()).map(|snapshot| SnapshotOffsets {
                version: snapshot.version,
                is_unread: snapshot.cursor == SnapshotCursor::Start,
                stables_digest: state.stables_digest(snapshot),
            });
            // A hold that was inherited may belong to a snapshot of the parent, which is no progress yet.
            let has_offset = |h: &&GroupState| {
                h.committed.is_some() || (!h.is_new(state.split.origin) && h.hold_ns.is_none())
            };
            let committed = group_state.filter(has_offset).filter(|_| snapshot.is_none());
            let committed = committed.and_then(GroupState::resume_point).map(|offset| {
                let unread = state.skip_hidden(topic, group, offset, retained);
                if state.would_hide_restore(topic, offset, unread) { offset } else { unread }
            });
            // Clients count their commits from 1.
            let last = group_state.and_then(|h| h.committed.as_ref());
            let row_start =
                committed.filter(|_| last.is_some_and(|last| last.sequence == 0 && last.rows.is_some()));
            (committed, group_state.and_then(|h| h.start).or(row_start), snapshot)
        };
        let log_end = self.positions().end();
        GroupOffsets { committed, start, log_first: retained, log_end, snapshot }
    }

    /// The lowest offset from which retention has deleted no message of the topic.
    #[must_use]
    pub fn intact_from(&self, topic: TopicId) -> Version {
        let first = self.replica.group.log().first_version();
        self.replica.state.read().intact_from(Subject::Topic(topic), first)
    }

    /// Finds the first record that was received at or after `time_ns`.
    ///
    /// # Errors
    /// If the WAL cannot be read.
    #[inline(never)]
    pub fn since(&self, time_ns: i64) -> BoxFuture<'_, Result<Since>> {
        Box::pin(async move {
            let replica = Arc::clone(&self.replica);
            blocking(move || find_since(&replica, time_ns)).await
        })
    }

    /// The lag of a group that resumes at `position`, as far as it is known without reading the WAL.
    #[must_use]
    pub fn behind(&self, topic: TopicId, group: &str, position: Option<Version>) -> Behind {
        let key = (topic, group.to_owned());
        if !self.has_table_of(topic) {
            return self.tracker.behind_without_table(&key, position);
        }
        self.refresh_tracker();
        let shown_end = self.shown_end();
        let log = self.replica.group.log();
        let first = log.first_version();
        // The versions before the origin are those of a split's parent.
        let origin = self.replica.state.read().split.origin.unwrap_or_default();
        let position = position.map(|at| self.replica.skip_hidden(topic, group, at.max(origin), first));
        self.tracker.behind(&key, position, first, shown_end, |range| log.count_records(range))
    }

    /// Whether this vnode has the table that a topic reads. Also true for topics over many tables and for unknown
    /// topics.
    #[must_use]
    pub fn has_table_of(&self, topic: TopicId) -> bool {
        let state = self.replica.state.read();
        state.topics.get(topic).is_none_or(|definition| self.topics.has_table(definition, &state))
    }

    /// Names of dropped columns and tags that a topic still refers to. The topic reads them as NULL.
    #[must_use]
    pub fn dropped_columns_of(&self, topic: TopicId) -> Vec<String> {
        let state = self.replica.state.read();
        let found = state.topics.get(topic).map(|definition| self.topics.dropped_columns(definition, &state));
        found.unwrap_or_default()
    }

    /// How often the expressions of a topic have failed on this replica, since it was opened or the topic was reloaded.
    #[must_use]
    pub fn failures_of(&self, topic: TopicId) -> query::topic::Failures {
        let state = self.replica.state.read();
        state.topics.get(topic).map(|definition| self.topics.failures(definition)).unwrap_or_default()
    }

    /// The columns of a query topic, if MODIFY COLUMN has changed a type since it was defined.
    #[must_use]
    pub fn retyped_columns_of(&self, topic: TopicId) -> Option<Vec<(String, model::DataType)>> {
        let state = self.replica.state.read();
        self.topics.retyped_columns(state.topics.get(topic)?, &state)
    }

    /// WAL corruption that a reader or a scrub found, until retention deletes it. It blocks consumers, but not writes or
    /// scans, which use memtables and data files.
    #[must_use]
    pub fn log_damage(&self) -> Option<Error> {
        let of_segment = || self.segment_damage(|fault| fault != wal::Fault::Redundancy);
        self.tracker.damage(self.replica.group.positions().first).or_else(of_segment)
    }

    // -------------------------------------------------------------------------------------------- subscription

    /// Starts reading a topic as the vgroup's owner. Starts at the given position, or else the committed offset, or
    /// else according to `reset`. A resolved `latest` is recorded in the WAL.
    ///
    /// # Errors
    /// [`Code::ConsumerMismatch`](model::Code::ConsumerMismatch) if the consumer is not the owner in this epoch;
    /// [`Code::TopicNotExist`](model::Code::TopicNotExist);
    /// [`Code::NoCommittedOffset`](model::Code::NoCommittedOffset) for `none` without an offset.
    #[inline(never)]
    pub fn subscribe(self: &Arc<Self>, request: SubscribeRequest) -> BoxFuture<'_, Result<Subscription>> {
        Box::pin(async move {
            Subscription::open(
                Arc::clone(&self.replica),
                Arc::clone(&self.topics),
                Arc::clone(&self.tracker),
                request,
            )
            .await
        })
    }

    // ---------------------------------------------------------------------------------------------- maintenance

    /// Flushes the memtables, saves a checkpoint, rolls the WAL segment and applies retention.
    ///
    /// # Errors
    /// I/O errors. Nothing is lost, and the next flush retries.
    #[inline(never)]
    pub fn flush(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (maintenance, expiry) = (Arc::clone(&self.maintenance), Arc::clone(&self.expiry));
            uncancellable(async move {
                let flushed = maintenance.flush().await;
                expiry.run().await;
                flushed
            })
            .await
        })
    }

    /// Flushes, then compacts each bucket that overlaps `time` into one file without deleted rows. Returns early
    /// after [`CompactionProgress::stop`].
    ///
    /// # Errors
    /// I/O errors, `Damaged` with the file name, or those of the cold store. Finished buckets stay compacted.
    /// [`Code::ExpiryPaused`](model::Code::ExpiryPaused) if remote files could not move out again.
    /// [`Code::ShuttingDown`](model::Code::ShuttingDown) if a close may have ended it early.
    #[inline(never)]
    pub fn compact<'a>(
        &'a self,
        time: TimeRange,
        progress: &'a Arc<CompactionProgress>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.flush().await?;
            self.compactor.compact_scope(CompactionScope::All(time), progress).await?;
            self.mover.compact(time, progress).await?;
            self.check_open()
        })
    }

    /// Rolls and deletes WAL segments that are due and, on the leader, deletes the time buckets that are past KEEP.
    /// Flushes if expired segments are waiting for a checkpoint, as when commits grow the WAL without filling the
    /// memtable. A timer does the same; call it in tests or after changing options.
    ///
    /// # Errors
    /// I/O errors. If something is due: the options cannot be confirmed, or
    /// [`Code::ExpiryPaused`](model::Code::ExpiryPaused) for a file.
    #[inline(never)]
    pub fn tick(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (maintenance, expiry) = (Arc::clone(&self.maintenance), Arc::clone(&self.expiry));
            uncancellable(async move {
                let ticked = maintenance.tick().await;
                ticked.and(expiry.trim().await)
            })
            .await
        })
    }

    /// TRIM DATABASE .. WAL: deletes expired segments, including those that the keep version or a reader retains.
    ///
    /// # Errors
    /// I/O errors; the options cannot be confirmed; [`Code::ExpiryPaused`](model::Code::ExpiryPaused).
    #[inline(never)]
    pub fn trim_wal(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let expiry = Arc::clone(&self.expiry);
            uncancellable(async move { expiry.trim_log().await }).await
        })
    }

    /// Ends waiting readers, finishes in-flight requests, flushes and syncs the WAL. Idempotent.
    ///
    /// # Errors
    /// I/O errors. The vnode is closed regardless, and acknowledged writes are in the WAL.
    #[inline(never)]
    pub fn close(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.replica.served.release().await;
            self.stop_tasks().await;
            self.replica.proposer.finish().await;
            let flushed = if self.replica.group.failure().is_none() { self.flush().await } else { Ok(()) };
            let closed = self.replica.group.close().await;
            flushed.and(closed)
        })
    }

    /// Like [`Vnode::close`], but without a flush. For a vnode whose files are about to be deleted.
    #[inline(never)]
    pub fn discard(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.replica.proposer.mark_dropped();
            self.stop_tasks().await;
            self.checkpoints.close().await;
            self.replica.state.read().store.discard();
            if let Err(error) = self.replica.group.close().await {
                tracing::debug!(vgroup = %self.vgroup, %error, "a dropped vnode did not close cleanly");
            }
        })
    }

    fn refresh_tracker(&self) {
        if let Ok(term) = self.serving_term() {
            self.tracker.enter_term(term);
        }
    }

    async fn stop_tasks(&self) {
        self.replica.closing.send_replace(true);
        self.maintenance.stop().await;
        self.compactor.stop().await;
        self.mover.stop().await;
        self.cache_loader.stop().await;
        self.replica.served.stop().await;
    }
}

impl VnodeSource for Vnode {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        self.planner.scan(request)
    }

    fn scan_by_trusted_clock(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        self.planner.scan_by_trusted_clock(request)
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        self.planner.scan_summed(request, summary)
    }

    fn size(&self, relation: TableUid) -> Option<query::source::RelationSize> {
        Some(self.planner.size(relation).share(1))
    }

    fn newest_rows(&self) -> Vec<query::source::NewestRows> {
        let snapshot = self.replica.state.read().store.snapshot();
        snapshot.newest_rows()
    }

    fn split(&self, stable: TableUid, parts_max: usize) -> Option<Vec<Arc<dyn VnodeSource>>> {
        let count = self.planner.size(stable).parts(parts_max);
        (count > 1).then(|| crate::scan::split(&self.planner, count))
    }

    fn frozen(&self, request: ScanRequest, tag_ids: &[ColumnId]) -> Result<Option<Arc<dyn VnodeSource>>> {
        crate::scan::freeze(&self.planner, request, tag_ids)
    }

    fn pinned(&self) -> Option<Arc<dyn VnodeSource>> {
        Some(Arc::new(crate::scan::PinnedVnode::new((*self.planner).clone())))
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        self.planner.tables(request)
    }

    fn table_batches(&self, request: &ScanRequest) -> Result<Option<TableBatches>> {
        self.planner.table_batches(request)
    }
}

/// A queued write.
pub struct PendingWrite {
    vgroup: VgroupId,
    accepted: AcceptedWrite,
    affected_rows: u64,
}

impl PendingWrite {
    /// Waits until the write is applied and as durable as the database's WAL level requires.
    ///
    /// # Errors
    /// WAL errors. The rows may or may not have been written; retrying is safe.
    pub async fn finish(self) -> Result<WriteOutcome> {
        let version = self.accepted.outcome().await?;
        Ok(WriteOutcome { version, affected_rows: self.affected_rows })
    }
}

impl fmt::Debug for PendingWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingWrite").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}

impl fmt::Debug for Vnode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vnode").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}
