//! Compresses the WAL segments that retention keeps for long. Each replica does so on its own, one segment at a time, and
//! is throttled like compaction.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Result};
use parking_lot::Mutex;
use raft::DueSegments;
use store::CompactionProgress;
use tokio::time::Instant;
use wal::CompressOutcome;

use super::compaction::Throttle;
use super::expiry::Expiry;
use crate::blocking::blocking_and_release;
use crate::replica::Replica;

/// No segment waits longer than this, whatever WAL_RETENTION_PERIOD is.
const AGE_MAX_S: i64 = 3_600;
/// The wait after opening, so that the replay of other vnodes and returning clients come first. Unit tests count WAL
/// bytes, so there the job waits until it is asked for.
const START_DELAY: Duration = Duration::from_secs(if cfg!(test) { 86_400 } else { 10 });
/// The wait after a failure, as on a full disk.
const RETRY_DELAY: Duration = Duration::from_mins(1);
/// About what a job's buffers and zstd contexts take.
const JOB_BYTES: usize = 2 << 20;

/// Runs the WAL compression of one vnode.
pub(super) struct WalCompressor {
    replica: Arc<Replica>,
    expiry: Arc<Expiry>,
    not_before: Mutex<Instant>,
    /// Held during a run, and during the wait after a failed one.
    running: Arc<tokio::sync::Mutex<()>>,
    /// Cancels the latest run.
    current: Mutex<Option<Arc<CompactionProgress>>>,
}

impl WalCompressor {
    pub(super) fn new(replica: Arc<Replica>, expiry: Arc<Expiry>) -> Arc<Self> {
        Arc::new(Self {
            replica,
            expiry,
            not_before: Mutex::new(Instant::now() + START_DELAY),
            running: Arc::default(),
            current: Mutex::default(),
        })
    }

    /// Starts a run in the background if a segment is due and none is running.
    pub(super) fn start(self: &Arc<Self>) {
        if Instant::now() < *self.not_before.lock() {
            return;
        }
        let Ok(running) = Arc::clone(&self.running).try_lock_owned() else { return };
        let Some(due) = self.due() else { return };
        let progress = Arc::<CompactionProgress>::default();
        *self.current.lock() = Some(Arc::clone(&progress));
        let (compressor, mut closing) = (Arc::clone(self), self.replica.closing.subscribe());
        tokio::spawn(async move {
            let done = compressor.run(due, &progress).await;
            let vgroup = compressor.replica.vgroup;
            // Once `stop` has the lock, this task must no longer hold the vnode's files.
            drop(compressor);
            if let Err(error) = done {
                tracing::warn!(%vgroup, %error, "cannot compress a WAL segment, will retry");
                let _ = tokio::time::timeout(RETRY_DELAY, closing.wait_for(|closing| *closing)).await;
            }
            drop(running);
        });
    }

    /// Ends the run at its next piece, which frees the disk space of its temporary file.
    pub(super) fn cancel(&self) {
        if let Some(progress) = self.current.lock().take() {
            progress.stop();
        }
    }

    /// Cancels the run and waits for it. The vnode must be closing, and its maintenance task must have ended.
    pub(super) async fn stop(&self) {
        self.cancel();
        drop(self.running.lock().await);
    }

    #[cfg(test)]
    pub(super) fn skip_start_delay(&self) {
        *self.not_before.lock() = Instant::now();
    }

    /// Runs the compression to its end, without waiting for the timer.
    #[cfg(test)]
    pub(super) async fn run_now(&self) -> Result<()> {
        let _running = self.running.lock().await;
        let Some(due) = self.due() else { return Ok(()) };
        self.run(due, &Arc::default()).await
    }

    fn due(&self) -> Option<DueSegments> {
        let replica = &self.replica;
        if !replica.group.has_closed_segment() {
            return None;
        }
        let period_s = replica.database().options.wal.retention_period_s;
        replica.group.compressible(if period_s < 0 { AGE_MAX_S } else { period_s.min(AGE_MAX_S) })
    }

    async fn run(&self, due: DueSegments, progress: &Arc<CompactionProgress>) -> Result<()> {
        // Segments often become due at the moment when they expire. Only those that are kept are worth the work.
        Box::pin(self.expiry.run()).await;
        let vgroup = self.replica.vgroup;
        while self.replica.group.has_compressible(due) {
            let compressed = self.compress_segment(due, progress).await;
            if compressed.is_err() {
                metrics::counter!("tidemark_wal_compression_failures_total").increment(1);
            }
            match compressed {
                Ok(Some(CompressOutcome { first, plain_bytes, bytes })) => {
                    self.replica.damaged_segments.forget(first);
                    tracing::info!(%vgroup, %first, plain_bytes, bytes, "WAL segment compressed");
                    metrics::counter!("tidemark_wal_compressed_segments_total").increment(1);
                }
                Ok(None) => break,
                Err(error) if error.code() == Code::Damaged => {
                    self.replica.note_log_error(&error);
                    tracing::error!(%vgroup, %error, "a damaged WAL segment is left uncompressed");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes a permit for each segment, so that compactions and other vnodes get their turn.
    async fn compress_segment(
        &self,
        due: DueSegments,
        progress: &Arc<CompactionProgress>,
    ) -> Result<Option<CompressOutcome>> {
        let Some(mut throttle) = Throttle::acquire(&self.replica.memory, 1, progress).await else {
            return Ok(None);
        };
        let (group, progress) = (Arc::clone(&self.replica.group), Arc::clone(progress));
        blocking_and_release(move || {
            group.compress_segment(due, &mut || {
                throttle.pause(JOB_BYTES);
                !progress.is_stopped()
            })
        })
        .await
    }
}
