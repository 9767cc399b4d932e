//! Moves data files to the cold tier and back: on a timer, for SSMIGRATE and for COMPACT.
//!
//! A move first makes the stub or the downloaded file durable, then a manifest that lists it, and only then deletes what it
//! replaces. A crash in between leaves an orphan, which the next startup removes. While the mover waits for the cold store it
//! holds no lock that a flush or a compaction needs, and closing the vnode ends the wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, DatabaseOptions, Error, Result};
use parking_lot::Mutex;
use query::source::TimeRange;
use store::cold::{ColdTier, TierOptions};
use store::{BucketKey, CompactionProgress, CompactionScope, Moved, is_old};
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::compaction::Compactor;
use crate::blocking::blocking;
use crate::checkpoint::Checkpoints;
use crate::replica::Replica;
use crate::status::{Direction, Migrated};

/// The timer looks for due buckets at least this often.
const SURVEY_PERIOD_MAX: Duration = Duration::from_secs(30);
/// Unit tests choose when files move.
const START_DELAY: Duration = Duration::from_secs(if cfg!(test) { 1 << 30 } else { 0 });
/// The wait after a failure doubles up to the maximum.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
/// With the time that an attempt takes, it must be below the five minutes of the alerting rule `TidemarkColdStoreFailing`.
const RETRY_DELAY_MAX: Duration = Duration::from_mins(2);
/// The longest wait for the mnode to confirm SS_KEEPLOCAL.
const CONFIRM_MAX: Duration = Duration::from_secs(5);
/// How long TO LOCAL waits for the readers and exports that still have a stub. Lower in tests.
const RELEASE_MAX: Duration = Duration::from_millis(if cfg!(test) { 300 } else { 10_000 });
const RELEASE_POLL: Duration = Duration::from_millis(100);

/// Runs the moves of one vnode, one at a time.
pub(crate) struct Mover {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    compactor: Arc<Compactor>,
    tier: Option<Arc<ColdTier>>,
    /// Held during a run.
    running: Arc<tokio::sync::Mutex<()>>,
    timer: Mutex<Timer>,
}

/// The state of the runs that the timer starts.
#[derive(Default)]
struct Timer {
    /// A manifest has no times, so after a restart the quiet period begins again.
    arrivals: BTreeMap<BucketKey, Arrival>,
    not_before: Option<Instant>,
    /// Zero unless the last run failed.
    retry_delay: Duration,
    /// Cancels the latest run.
    current: Option<Arc<CompactionProgress>>,
}

/// When the newest file of a bucket was first seen.
#[derive(Clone, Copy)]
struct Arrival {
    generation: u64,
    seen_ns: i64,
}

/// What a run does.
enum Work {
    /// Moves those of the buckets that are past SS_KEEPLOCAL.
    Upload(Vec<BucketKey>),
    Download,
    Compact(Vec<BucketKey>),
}

impl Mover {
    pub(crate) fn new(
        replica: Arc<Replica>,
        checkpoints: Arc<Checkpoints>,
        compactor: Arc<Compactor>,
        tier: Option<Arc<ColdTier>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            replica,
            checkpoints,
            compactor,
            tier,
            running: Arc::default(),
            timer: Mutex::new(Timer { not_before: Some(Instant::now() + START_DELAY), ..Timer::default() }),
        })
    }

    /// Starts a run in the background if a bucket is due and none is running.
    pub(super) fn start(self: &Arc<Self>) {
        let Some(tier) = &self.tier else { return };
        let now = Instant::now();
        if self.timer.lock().not_before.is_some_and(|not_before| now < not_before) {
            return;
        }
        self.timer.lock().not_before = Some(now + SURVEY_PERIOD_MAX.min(tier.options().quiet / 2));
        drop(self.start_due(tier.options()));
    }

    /// Lets the next tick of the timer look for due buckets.
    #[cfg(test)]
    pub(crate) fn skip_delay(&self) {
        self.timer.lock().not_before = None;
    }

    /// One whole run, as the timer starts it.
    #[cfg(test)]
    pub(crate) async fn run_due(self: &Arc<Self>) -> Result<Migrated> {
        let Some(run) = self.start_due(self.tier()?.options()) else { return Ok(Migrated::default()) };
        run.await.map_err(raft::of_join)?
    }

    /// Waits for the run to end. The vnode must be closing, and its maintenance task and compactor must have stopped.
    pub(crate) async fn stop(&self) {
        drop(self.running.lock().await);
    }

    /// SSMIGRATE, over the files that the checkpoint covers. It stops when it is dropped.
    pub(crate) async fn migrate(self: &Arc<Self>, direction: Direction) -> Result<Migrated> {
        let stop = StopOnDrop(Arc::default());
        let running = self.preempt_timer_run().await;
        let work = match direction {
            Direction::ToLocal => Work::Download,
            Direction::ToCold => {
                let options = self.confirmed().await?;
                if options.ss_keep_local_minutes.is_none() {
                    return Ok(Migrated::default());
                }
                let buckets = self.movable_buckets(self.tier()?.options());
                let paused =
                    || Error::with(Code::ExpiryPaused, "moving files to the cold store is paused too");
                let now_ns = self.replica.clock.expiry_now_ns().ok_or_else(paused)?;
                let keys = buckets.into_iter().map(|(key, _)| key);
                Work::Upload(keys.filter(|key| is_old(&options, *key, now_ns)).collect())
            }
        };
        self.spawn(running, work, &stop.0, false).await.map_err(raft::of_join)?
    }

    /// The part of COMPACT that needs remote files. One bucket at a time comes back, is compacted and moves out again, so
    /// the disk need not hold them all. Returns early after [`CompactionProgress::stop`] or a close.
    pub(crate) async fn compact(
        self: &Arc<Self>,
        time: TimeRange,
        progress: &Arc<CompactionProgress>,
    ) -> Result<()> {
        let Some(checkpoint) = self.checkpoints.last() else { return Ok(()) };
        let buckets = self.replica.state.read().store.remote_compactions(checkpoint, time);
        if buckets.is_empty() {
            return Ok(());
        }
        let running = tokio::select! {
            biased;
            () = progress.stopped() => return Ok(()),
            running = self.preempt_timer_run() => running,
        };
        match self.spawn(running, Work::Compact(buckets), progress, false).await.map_err(raft::of_join)? {
            Err(error) if error.code() == Code::ShuttingDown => Ok(()),
            done => done.map(drop),
        }
    }

    /// Stops the timer's run, which can take hours, and takes the lock for the run of a statement.
    async fn preempt_timer_run(&self) -> OwnedMutexGuard<()> {
        let current = self.timer.lock().current.take();
        if let Some(progress) = current {
            progress.stop();
        }
        Arc::clone(&self.running).lock_owned().await
    }

    fn start_due(self: &Arc<Self>, tier: &TierOptions) -> Option<JoinHandle<Result<Migrated>>> {
        let due = self.due_buckets(tier).filter(|due| !due.is_empty())?;
        let running = Arc::clone(&self.running).try_lock_owned().ok()?;
        let progress = Arc::<CompactionProgress>::default();
        self.timer.lock().current = Some(Arc::clone(&progress));
        Some(self.spawn(running, Work::Upload(due), &progress, true))
    }

    /// The old and quiet buckets, by this node's copy of the options, that wait for no repair. `None` if nothing may move.
    fn due_buckets(&self, tier: &TierOptions) -> Option<Vec<BucketKey>> {
        let database = self.replica.database();
        database.options.ss_keep_local_minutes?;
        let now_ns = self.replica.clock.expiry_now_ns()?;
        let quiet_ns = i64::try_from(tier.quiet.as_nanos()).unwrap_or(i64::MAX);
        let mut buckets = self.movable_buckets(tier);
        let damaged = self.replica.state.read().store.damaged_buckets();
        buckets.retain(|(key, _)| !damaged.contains(key));
        let mut timer = self.timer.lock();
        let (known, mut due) = (std::mem::take(&mut timer.arrivals), Vec::new());
        for (key, generation) in buckets {
            let same = known.get(&key).filter(|arrival| arrival.generation == generation);
            let seen_ns = same.map_or(now_ns, |arrival| arrival.seen_ns.min(now_ns));
            timer.arrivals.insert(key, Arrival { generation, seen_ns });
            if now_ns.saturating_sub(seen_ns) >= quiet_ns && is_old(&database.options, key, now_ns) {
                due.push(key);
            }
        }
        Some(due)
    }

    /// The files of a sealed vnode are about to be its children's.
    fn movable_buckets(&self, tier: &TierOptions) -> Vec<(BucketKey, u64)> {
        let state = self.replica.state.read();
        let checkpoint = self.checkpoints.last().filter(|_| state.sealed_at().is_none());
        checkpoint
            .map_or_else(Vec::new, |checkpoint| state.store.movable_buckets(checkpoint, tier.file_bytes_min))
    }

    /// A run is a task of its own, because a save of the manifest must not be dropped halfway.
    fn spawn(
        self: &Arc<Self>,
        running: OwnedMutexGuard<()>,
        work: Work,
        progress: &Arc<CompactionProgress>,
        is_timed: bool,
    ) -> JoinHandle<Result<Migrated>> {
        let mut run =
            Run { mover: Arc::clone(self), progress: Arc::clone(progress), moved: Migrated::default() };
        tokio::spawn(async move {
            let done = run.perform(work).await;
            let done = done.map(|()| run.moved);
            if is_timed {
                run.mover.report(done.as_ref().err());
            }
            // Once `stop` has the lock, this task must no longer hold the vnode's files.
            drop(run);
            drop(running);
            done
        })
    }

    fn report(&self, error: Option<&Error>) {
        let mut timer = self.timer.lock();
        let Some(error) = error.filter(|error| error.code() != Code::ShuttingDown) else {
            timer.retry_delay = Duration::ZERO;
            return;
        };
        metrics::counter!("tidemark_tier_move_failures_total").increment(1);
        if timer.retry_delay.is_zero() {
            tracing::warn!(vgroup = %self.replica.vgroup, %error, "cannot move data files to the cold store, will retry");
        }
        timer.retry_delay = (timer.retry_delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        timer.not_before = Some(Instant::now() + timer.retry_delay);
    }

    /// The options, with every change that was acknowledged before the call. By an outdated copy, files would move out again
    /// after TO LOCAL has returned.
    async fn confirmed(&self) -> Result<DatabaseOptions> {
        let Some(authority) = &self.replica.authority else {
            return Ok(self.replica.database().options.clone());
        };
        let current = self.replica.until_closing(authority.current(self.replica.vgroup));
        let current = tokio::time::timeout(CONFIRM_MAX, current).await;
        let current = current.unwrap_or_else(|_| Err(Error::of(Code::Unreachable)));
        Ok(current
            .map_err(|error| error.about("cannot confirm SS_KEEPLOCAL with the mnode"))?
            .options
            .clone())
    }

    fn tier(&self) -> Result<&Arc<ColdTier>> {
        let missing =
            || Error::with(Code::TieringNotConfigured, format_args!("vgroup={}", self.replica.vgroup));
        self.tier.as_ref().ok_or_else(missing)
    }
}

struct StopOnDrop(Arc<CompactionProgress>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// One run. Once it is stopped or the vnode closes, its steps fail with [`Code::ShuttingDown`].
struct Run {
    mover: Arc<Mover>,
    progress: Arc<CompactionProgress>,
    moved: Migrated,
}

impl Run {
    fn perform(&mut self, work: Work) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let mut failure = None;
            match work {
                Work::Upload(buckets) => {
                    for key in buckets {
                        defer(&mut failure, self.upload_bucket(key).await)?;
                    }
                }
                Work::Compact(buckets) => {
                    for key in buckets {
                        defer(&mut failure, self.compact_bucket(key).await)?;
                    }
                }
                Work::Download => {
                    let was_retired = self.mover.replica.database().is_retired(self.mover.replica.vgroup);
                    let names = self.mover.replica.state.read().store.remote_files(None);
                    for name in names {
                        defer(&mut failure, self.move_file(&name, Direction::ToLocal).await)?;
                    }
                    // Compaction has skipped these files while they were remote.
                    self.mover.compactor.request();
                    if failure.is_none() {
                        self.await_release().await?;
                        self.check_no_split(was_retired)?;
                    }
                }
            }
            failure.map_or(Ok(()), Err)
        })
    }

    /// Compacts and uploads a bucket, if it is past SS_KEEPLOCAL.
    async fn upload_bucket(&mut self, key: BucketKey) -> Result<()> {
        let mover = Arc::clone(&self.mover);
        let options = self.until_stopped(Box::pin(mover.confirmed())).await?;
        if !mover.replica.clock.expiry_now_ns().is_some_and(|now_ns| is_old(&options, key, now_ns)) {
            return Ok(());
        }
        let fault = mover.replica.state.read().store.bucket_fault(key);
        if let Some(fault) = fault {
            return Err(fault.about("(its time bucket moves to the cold store only after a repair)"));
        }
        let bytes_min = mover.tier()?.options().file_bytes_min;
        let merged = self.merge(key, bytes_min).await;
        // On a full disk, only moving the files as they are makes room.
        if merged.as_ref().is_err_and(|error| error.code() != Code::NoDiskSpace) {
            return merged;
        }
        let Some(checkpoint) = mover.checkpoints.last() else { return Ok(()) };
        let names = mover.replica.state.read().store.movable_files(key, checkpoint, bytes_min);
        for name in &names {
            self.move_file(name, Direction::ToCold).await?;
        }
        if names.is_empty() { merged } else { Ok(()) }
    }

    async fn compact_bucket(&mut self, key: BucketKey) -> Result<()> {
        // While the clock is in doubt, no bucket would be uploaded again, so the downloads could fill the disk.
        let is_tiered = self.mover.replica.database().options.ss_keep_local_minutes.is_some();
        if is_tiered && self.mover.replica.clock.expiry_now_ns().is_none() {
            return Err(Error::with(Code::ExpiryPaused, "compaction of remote files is paused too"));
        }
        let names = self.mover.replica.state.read().store.remote_files(Some(key));
        for name in names {
            self.move_file(&name, Direction::ToLocal).await?;
        }
        self.merge(key, 0).await?;
        self.upload_bucket(key).await
    }

    fn merge(&self, key: BucketKey, bytes_min: u64) -> BoxFuture<'_, Result<()>> {
        Box::pin(
            self.mover.compactor.compact_scope(CompactionScope::Bucket { key, bytes_min }, &self.progress),
        )
    }

    /// Skips a file that has been compacted, dropped or expired.
    async fn move_file(&mut self, name: &str, direction: Direction) -> Result<()> {
        let Mover { replica, checkpoints, .. } = &*self.mover;
        // A download takes the name of the local file, which a manifest may list if a save has failed.
        let is_unsaved = || replica.state.read().store.is_move_unsaved(name);
        if is_unsaved() {
            checkpoints.remove_obsolete(replica).await?;
        }
        if is_unsaved() {
            return Err(Error::with(Code::Conflict, "the checkpoint is being rewritten"));
        }
        let Some(file) = replica.state.read().store.pin_file(name) else { return Ok(()) };
        let (source, bytes) = (Arc::clone(&file), file.meta.bytes);
        let transfer: BoxFuture<'_, Result<Moved>> = Box::pin(async move {
            let mut permit = replica.memory.scheduler.acquire_move().await?;
            match direction {
                Direction::ToCold => source.upload_paced(move |bytes| permit.pause(bytes)).await,
                Direction::ToLocal => {
                    make_room(replica, bytes).await?;
                    source.download().await
                }
            }
        });
        let moved = self.until_stopped(transfer).await?;
        if checkpoints.install_move(replica, file, moved).await? {
            tracing::info!(vgroup = %replica.vgroup, file = name, bytes, ?direction, "data file moved");
            self.moved = Migrated { files: self.moved.files + 1, bytes: self.moved.bytes + bytes };
        }
        Ok(())
    }

    /// Waits until nothing of this replica reads an object, so that the user may delete the bucket.
    async fn await_release(&self) -> Result<()> {
        let Mover { replica, checkpoints, .. } = &*self.mover;
        // A replica that has caught up keeps views for checks that ended long ago, and they hold its stubs.
        replica.state.write().checks.drop_waiting();
        let deadline = Instant::now() + RELEASE_MAX;
        loop {
            checkpoints.remove_obsolete(replica).await?;
            let is_read = replica.state.read().store.needs_objects();
            let holder = if is_read {
                "a query or a consumer's snapshot"
            } else if checkpoints.has_exported_stubs(replica).await? {
                "a backup or a copy for another replica"
            } else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                let text = format!(
                    "the files of vgroup={} are local, but {holder} still needs their objects",
                    replica.vgroup
                );
                return Err(Error::text(Code::Conflict, text)
                    .hint("keep the bucket, and run the statement again when that has ended"));
            }
            self.until_stopped(Box::pin(async {
                tokio::time::sleep(RELEASE_POLL).await;
                Ok(())
            }))
            .await?;
        }
    }

    /// Fails if the vgroup is sealed for a split, and was not yet retired when the statement began. Its children may have
    /// copies of the stubs, and the statement does not visit them.
    fn check_no_split(&self, was_retired: bool) -> Result<()> {
        let replica = &self.mover.replica;
        if was_retired || replica.state.read().sealed_at().is_none() {
            return Ok(());
        }
        let text = format!(
            "vgroup={} is being split, and the new vgroups may still need its objects in the cold store",
            replica.vgroup
        );
        Err(Error::text(Code::VgroupSplit, text)
            .hint("keep the bucket, and run the statement again after the split"))
    }

    async fn until_stopped<T>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.progress.stopped() => Err(Error::of(Code::ShuttingDown)),
            done = self.mover.replica.until_closing(work) => done,
        }
    }
}

/// Refuses a download that would fill the disk, because writes would then fail. The block cache gives way first.
async fn make_room(replica: &Replica, bytes: u64) -> Result<()> {
    let mut missing = replica.space.missing_for(bytes).await;
    let tier = replica.state.read().store.tier();
    if let Some(tier) = tier.filter(|_| missing > 0) {
        missing = blocking(move || Ok(missing.saturating_sub(tier.shrink_cache(missing)))).await?;
    }
    if missing == 0 {
        return Ok(());
    }
    let what =
        format!("cannot download a data file: vgroup={} bytes={bytes} missing={missing}", replica.vgroup);
    Err(Error::with(Code::NoDiskSpace, what)
        .hint("keep the bucket, free disk space, and run the statement again"))
}

/// Keeps the first error that concerns only one file, so that the others still move.
fn defer(failure: &mut Option<Error>, done: Result<()>) -> Result<()> {
    match done {
        Err(error) if matches!(error.code(), Code::Damaged | Code::ColdObjectLost | Code::Io) => {
            failure.get_or_insert(error);
            Ok(())
        }
        done => done,
    }
}
