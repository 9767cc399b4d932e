//! Runs compaction after flushes and for COMPACT. Each vnode runs one job at a time on a blocking thread. Writes,
//! flushes and reads continue meanwhile, and the server's compaction scheduler throttles the job in their favour.

use std::sync::{Arc, Weak};

use model::{Code, Result, Version};
use parking_lot::Mutex;
use store::{BucketKey, Charge, CompactionPermit, CompactionProgress, CompactionScope, VnodeMemory};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::task::{Task, next_wakeup};
use crate::blocking::{blocking, blocking_and_release};
use crate::checkpoint::Checkpoints;
use crate::replica::Replica;

/// Jobs share one save of the manifest until their inputs take this much. A save costs more with each file and table of
/// the vnode, and soon more than a small job.
const UNSAVED_INPUT_BYTES_MAX: u64 = 16 << 20;
/// From this many files on, the timer leaves saving the manifest to a running compaction. Lower in tests.
const MANY_FILES: usize = if cfg!(test) { 32 } else { 1_000 };

/// Runs the compactions of one vnode.
pub(crate) struct Compactor {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    wake: Arc<Notify>,
    /// Held for the duration of a compaction.
    exclusive: tokio::sync::Mutex<()>,
    /// Progress of the running compaction.
    current: Mutex<Option<Arc<CompactionProgress>>>,
    task: Task,
}

/// The result of one compaction job.
#[derive(Clone, Copy, Debug)]
struct Compacted {
    bucket_key: BucketKey,
    /// False if the job was stopped or did not fit, or its inputs were removed in the meantime.
    merged: bool,
}

impl Compactor {
    /// Starts the task for automatic compaction.
    pub(crate) fn start(replica: Arc<Replica>, checkpoints: Arc<Checkpoints>) -> Arc<Self> {
        let closing = replica.closing.subscribe();
        let compactor = Arc::new(Self {
            replica,
            checkpoints,
            wake: Arc::default(),
            exclusive: tokio::sync::Mutex::default(),
            current: Mutex::default(),
            task: Task::default(),
        });
        compactor.task.spawn(run(Arc::downgrade(&compactor), Arc::clone(&compactor.wake), closing));
        compactor.request();
        compactor
    }

    /// Asks the task to look for files that are worth compacting.
    pub(crate) fn request(&self) {
        self.wake.notify_one();
    }

    /// Whether a compaction is running, and a save of the manifest would cost much and free little. The compaction saves it
    /// when its inputs are large, and at its end.
    pub(crate) fn defers_manifest(&self) -> bool {
        let state = self.replica.state.read();
        state.store.file_metas().len() >= MANY_FILES
            && state.store.obsolete_bytes() < UNSAVED_INPUT_BYTES_MAX
            && self.exclusive.try_lock().is_err()
    }

    /// Cancels the running compaction and waits for it. The vnode must be closing, so that no other one starts.
    pub(crate) async fn stop(&self) {
        if let Some(progress) = &*self.current.lock() {
            progress.stop();
        }
        self.task.join().await;
        let _guard = self.exclusive.lock().await;
    }

    /// Compacts `scope` after any running compaction of this vnode has finished.
    pub(crate) async fn compact_scope(
        &self,
        scope: CompactionScope,
        progress: &Arc<CompactionProgress>,
    ) -> Result<()> {
        let _guard = self.exclusive.lock().await;
        *self.current.lock() = Some(Arc::clone(progress));
        let mut has_merged = false;
        let mut done = self.run_jobs(scope, progress, &mut has_merged).await;
        if has_merged {
            // The manifest is also saved after a failure, because deleting the inputs makes room on a full disk.
            let saved = self.checkpoints.remove_obsolete(&self.replica).await;
            done = done.and(saved);
        }
        let has_remote_files = self.replica.state.read().store.has_remote_files();
        if has_remote_files && let Some(checkpoint) = self.checkpoints.last() {
            self.replica.state.write().store.merge_expiries(checkpoint);
        }
        *self.current.lock() = None;
        done
    }

    /// Runs the automatic compaction. If that finds the disk full, the rows that are deleted may still make room.
    pub(crate) async fn compact_automatically(&self) -> Result<()> {
        let done = self.compact_scope(CompactionScope::Automatic, &Arc::default()).await;
        if done.as_ref().is_err_and(|error| error.code() == Code::NoDiskSpace) {
            self.compact_scope(CompactionScope::Deleted, &Arc::default()).await?;
        }
        done
    }

    /// Sets `has_merged` once a job is installed. The caller must then save the manifest.
    async fn run_jobs(
        &self,
        scope: CompactionScope,
        progress: &Arc<CompactionProgress>,
        has_merged: &mut bool,
    ) -> Result<()> {
        // All jobs use one checkpoint. Files flushed later are left for the next run, so this one terminates.
        let Some(checkpoint) = self.checkpoints.last() else { return Ok(()) };
        progress.begin(self.replica.state.read().store.compaction_size(checkpoint, scope));
        let mut from: Option<BucketKey> = None;
        while !progress.is_stopped() && !*self.replica.closing.borrow() {
            let done = self.run_next_job(checkpoint, scope, from, progress).await?;
            if from.is_some() && done.is_none_or(|done| Some(done.bucket_key) != from) {
                progress.bucket_done();
            }
            let Some(done) = done else { break };
            *has_merged |= done.merged;
            let (owner, bucket) = done.bucket_key;
            from = Some(if done.merged { done.bucket_key } else { (owner, bucket.saturating_add(1)) });
        }
        Ok(())
    }

    /// Runs the next job at or after `from`, over files that `checkpoint` covers. That may be the latest checkpoint or
    /// an earlier one. Returns `None` if no job is left.
    async fn run_next_job(
        &self,
        checkpoint: Version,
        scope: CompactionScope,
        from: Option<BucketKey>,
        progress: &Arc<CompactionProgress>,
    ) -> Result<Option<Compacted>> {
        let replica = &self.replica;
        let Some(files) = replica.state.read().store.compaction_files(checkpoint, scope, from) else {
            return Ok(None);
        };
        let Some(mut throttle) = Throttle::acquire(&replica.memory, files, progress).await else {
            return Ok(None);
        };
        let job = replica.state.write().store.compaction(checkpoint, scope, from);
        let Some((job, bucket_key)) =
            job.and_then(|job| job.bucket_key().map(|bucket_key| (job, bucket_key)))
        else {
            return Ok(None);
        };
        let (files, rows) = (job.files(), job.rows());
        let (schemas, progress) = (replica.schemas(), Arc::clone(progress));
        let started = tokio::time::Instant::now();
        let is_small = job.is_small();
        let work = move || job.run(&schemas, &progress, |held_bytes| throttle.pause(held_bytes));
        // Small jobs keep the freed memory. Otherwise each of thousands would have to fault its buffers in again.
        let outcome = if is_small { blocking(work).await } else { blocking_and_release(work).await };
        let outcome =
            outcome.inspect_err(|_| metrics::counter!("tidemark_compaction_failures_total").increment(1));
        let outcome = match outcome {
            // Go on with the next bucket, where the output may be small enough to fit.
            Err(error) if scope == CompactionScope::Deleted && error.code() == Code::NoDiskSpace => None,
            outcome => outcome?,
        };
        let Some(outcome) = outcome else { return Ok(Some(Compacted { bucket_key, merged: false })) };
        // On a full disk, the next job needs the space.
        let freed_bytes_min = if scope == CompactionScope::Deleted { 0 } else { UNSAVED_INPUT_BYTES_MAX };
        let merged = self.checkpoints.install_compaction(replica, outcome, freed_bytes_min).await?;
        if merged {
            let (owner, bucket) = bucket_key;
            tracing::info!(vgroup = %replica.vgroup, %owner, bucket, files, rows, "data files compacted");
            metrics::histogram!("tidemark_compaction_duration_seconds").record(started.elapsed());
        }
        Ok(Some(Compacted { bucket_key, merged }))
    }
}

async fn run(compactor: Weak<Compactor>, wake: Arc<Notify>, mut closing: watch::Receiver<bool>) {
    while let Some(compactor) = next_wakeup(&compactor, &wake, &mut closing).await {
        // Boxed, so that an idle vnode does not hold the state of a compaction.
        if let Err(error) = Box::pin(compactor.compact_automatically()).await {
            tracing::warn!(vgroup = %compactor.replica.vgroup, %error, "compaction failed, retrying after the next flush");
        }
    }
}

/// Throttles one job. Holds its permit and its memory charge until dropped.
pub(super) struct Throttle {
    permit: CompactionPermit,
    charge: Charge,
    progress: Arc<CompactionProgress>,
    runtime: Handle,
    /// The end of the last pause.
    since: Instant,
}

impl Throttle {
    /// Waits for a permit for a job with `files` inputs; `None` if it is cancelled first.
    pub(super) async fn acquire(
        memory: &VnodeMemory,
        files: usize,
        progress: &Arc<CompactionProgress>,
    ) -> Option<Self> {
        let permit = tokio::select! {
            biased;
            () = progress.stopped() => None,
            permit = memory.scheduler.acquire(files) => permit,
        }?;
        let (charge, runtime) = (memory.compaction_charge(), Handle::current());
        Some(Self { permit, charge, progress: Arc::clone(progress), runtime, since: Instant::now() })
    }

    /// Called after each batch. Records the memory in use and blocks for the pause that the scheduler asks for.
    pub(super) fn pause(&mut self, held_bytes: usize) {
        self.charge.set(held_bytes);
        let pause = self.permit.pause(self.since.elapsed());
        if !pause.is_zero() {
            let stopped = self.progress.stopped();
            let _ = self.runtime.block_on(async { tokio::time::timeout(pause, stopped).await });
        }
        self.since = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use query::source::TimeRange;

    use super::*;
    use crate::DropTable;
    use crate::tests::{clock, crash, on_a_small_disk, open, rows, scan, with_meter};

    const OLD_MS: i64 = -100 * 86_400_000;

    #[tokio::test]
    async fn small_jobs_share_a_save_of_the_manifest_and_a_crash_only_undoes_them() {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let on_disk = || std::fs::read_dir(dir.path().join("data")).unwrap().count();
        let all = CompactionScope::All(TimeRange::ALL);
        let vnode = open(dir.path(), &time).await;
        with_meter(&vnode).await;
        // Too few files for an automatic compaction.
        for tick in 0..2 {
            vnode.write(rows(&[("a", tick, 1)], Some(1))).await.unwrap();
            vnode.flush().await.unwrap();
        }
        // The timer would save the manifest.
        vnode.replica.closing.send_replace(true);
        vnode.maintenance.stop().await;
        let checkpoint = vnode.compactor.checkpoints.last().unwrap();
        let job = vnode.replica.state.write().store.compaction(checkpoint, all, None).unwrap();
        let outcome =
            job.run(&vnode.replica.schemas(), &CompactionProgress::default(), |_| {}).unwrap().unwrap();
        drop(job);
        let installed = vnode
            .compactor
            .checkpoints
            .install_compaction(&vnode.replica, outcome, UNSAVED_INPUT_BYTES_MAX)
            .await;
        assert!(installed.unwrap());
        assert_eq!((vnode.counts().files, on_disk()), (1, 3));
        crash(vnode).await;

        let vnode = open(dir.path(), &time).await;
        assert_eq!((vnode.counts().files, scan(&vnode).await.len()), (2, 2));
        vnode.compact(TimeRange::ALL, &Arc::default()).await.unwrap();
        assert_eq!((vnode.counts().files, on_disk()), (1, 1));
        vnode.close().await.unwrap();
    }

    #[tokio::test]
    async fn with_many_files_the_timer_leaves_the_manifest_to_a_running_compaction() {
        let (dir, time) = (tempfile::tempdir().unwrap(), clock());
        let vnode = open(dir.path(), &time).await;
        with_meter(&vnode).await;
        let running = vnode.compactor.exclusive.lock().await;
        for tick in 0..2_i64 {
            let batch: Vec<_> = (0..20_i64).rev().map(|bucket| ("a", bucket * OLD_MS + tick, 1)).collect();
            vnode.write(rows(&batch, Some(1))).await.unwrap();
            vnode.flush().await.unwrap();
        }
        let (checkpoints, all) = (&vnode.compactor.checkpoints, CompactionScope::All(TimeRange::ALL));
        let job =
            vnode.replica.state.write().store.compaction(checkpoints.last().unwrap(), all, None).unwrap();
        assert!(job.is_small());
        let outcome =
            job.run(&vnode.replica.schemas(), &CompactionProgress::default(), |_| {}).unwrap().unwrap();
        drop(job);
        assert!(
            checkpoints.install_compaction(&vnode.replica, outcome, UNSAVED_INPUT_BYTES_MAX).await.unwrap()
        );
        vnode.maintenance.tick().await.unwrap();
        assert!(vnode.replica.state.read().store.has_obsolete());

        drop(running);
        vnode.compactor.compact_automatically().await.unwrap();
        assert!(!vnode.replica.state.read().store.has_obsolete());
        vnode.close().await.unwrap();
    }

    #[tokio::test]
    async fn a_dropped_child_table_makes_room_on_a_full_disk() {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk) = on_a_small_disk(dir.path()).await;
        // The rest of the older file does not fit. Nothing is left of the newer one.
        vnode.write(rows(&[("a", OLD_MS, 1), ("b", OLD_MS, 2), ("b", 0, 3)], Some(1))).await.unwrap();
        vnode.flush().await.unwrap();
        let paused = vnode.compactor.exclusive.lock().await;
        vnode.drop_tables(vec![DropTable { name: "b".into(), if_exists: false }]).await.unwrap();
        let mut flushes = vnode.replica.memory.flushes.subscribe();
        vnode.request_flush();
        flushes.changed().await.unwrap();
        assert_eq!(vnode.counts().files, 2);

        disk.set_capacity(Some(0));
        drop(paused);
        assert_eq!(vnode.compactor.compact_automatically().await.unwrap_err().code(), Code::NoDiskSpace);
        assert_eq!(vnode.counts().files, 1);
        disk.set_capacity(None);
        vnode.close().await.unwrap();
    }
}
