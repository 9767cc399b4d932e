//! Limits the concurrency and speed of compaction across all vnodes of a server.
//!
//! Compaction uses CPU, memory and disk bandwidth but is not urgent. It normally gets half of the cores, and while
//! writes or queries run, each job pauses for as long as it worked. Buckets with a backlog of files are not
//! throttled and may use all cores. No bucket thus falls behind indefinitely, and a delay only reduces write
//! amplification.
//!
//! Moves between the tiers mostly wait for the network, so they have permits of their own, and are limited by bytes.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use metrics::Counter;
use model::{Error, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::foreground::ForegroundLoad;

/// Counter of the milliseconds for which compaction was throttled.
const THROTTLED_MS: &str = "tidemark_compaction_rested_ms_total";

/// A job with this many input files has a backlog: flushes are outpacing compaction.
const BACKLOG_FILES: usize = 12;
/// The longest single pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Files that move at once. An upload holds a part of 32 MiB in memory.
const MOVES_MAX: usize = 2;
/// The rate of one upload for each core while writes or queries run. Reading, hashing and encrypting take about 3 ms
/// per MiB, so all uploads then use under 3 % of the CPU.
const UPLOAD_BYTES_PER_S: u64 = 4 << 20;

/// Grants permits to the compaction jobs of all vnodes.
#[derive(Debug)]
pub struct CompactionScheduler {
    /// One permit per core, needed by every job.
    cores: Arc<Semaphore>,
    /// Half as many permits, also needed by jobs without a backlog.
    normal_slots: Arc<Semaphore>,
    moves: Arc<Semaphore>,
    upload_bytes_per_s: u64,
    foreground: Arc<ForegroundLoad>,
    throttled_ms: Counter,
}

/// Allows one job to run until it is dropped.
#[derive(Debug)]
pub struct CompactionPermit {
    _permits: (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>),
    has_backlog: bool,
    foreground: Arc<ForegroundLoad>,
    /// The value of [`ForegroundLoad::started`] at the last pause.
    seen: u64,
    throttled_ms: Counter,
}

/// Allows one file to move until it is dropped.
#[derive(Debug)]
pub struct MovePermit {
    _permit: OwnedSemaphorePermit,
    bytes_per_s: u64,
    foreground: Arc<ForegroundLoad>,
    /// The value of [`ForegroundLoad::started`] at the last pause.
    seen: u64,
}

impl Default for CompactionScheduler {
    fn default() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, usize::from))
    }
}

impl CompactionScheduler {
    fn new(cores: usize) -> Self {
        Self {
            cores: Arc::new(Semaphore::new(cores.max(1))),
            normal_slots: Arc::new(Semaphore::new(cores.div_ceil(2).max(1))),
            moves: Arc::new(Semaphore::new(MOVES_MAX)),
            upload_bytes_per_s: UPLOAD_BYTES_PER_S * cores.max(1) as u64,
            foreground: Arc::default(),
            throttled_ms: metrics::counter!(THROTTLED_MS),
        }
    }

    /// The writes and scans that compaction yields to.
    pub fn foreground(&self) -> &Arc<ForegroundLoad> {
        &self.foreground
    }

    /// Waits for a permit for a job with `files` inputs. Returns `None` only if a semaphore is closed, which never
    /// happens.
    #[inline(never)]
    pub fn acquire(&self, files: usize) -> BoxFuture<'_, Option<CompactionPermit>> {
        Box::pin(async move {
            let has_backlog = files >= BACKLOG_FILES;
            let normal_slots = match has_backlog {
                true => None,
                false => Some(Arc::clone(&self.normal_slots).acquire_owned().await.ok()?),
            };
            let core = Arc::clone(&self.cores).acquire_owned().await.ok()?;
            let (foreground, throttled_ms) = (Arc::clone(&self.foreground), self.throttled_ms.clone());
            let seen = foreground.started();
            Some(CompactionPermit {
                _permits: (core, normal_slots),
                has_backlog,
                foreground,
                seen,
                throttled_ms,
            })
        })
    }

    /// Waits for a permit to upload or download one file.
    #[inline(never)]
    pub fn acquire_move(&self) -> BoxFuture<'_, Result<MovePermit>> {
        Box::pin(async move {
            let permit = Arc::clone(&self.moves).acquire_owned().await.map_err(Error::internal)?;
            let (foreground, seen) = (Arc::clone(&self.foreground), self.foreground.started());
            Ok(MovePermit { _permit: permit, bytes_per_s: self.upload_bytes_per_s, foreground, seen })
        })
    }
}

impl MovePermit {
    /// How long to pause after `bytes` were uploaded.
    pub fn pause(&mut self, bytes: u64) -> Duration {
        let started = self.foreground.started();
        let is_idle = started == self.seen && self.foreground.is_idle();
        self.seen = started;
        if is_idle {
            Duration::ZERO
        } else {
            Duration::from_millis(bytes.saturating_mul(1_000) / self.bytes_per_s)
        }
    }
}

impl CompactionPermit {
    /// How long to pause after a batch that took `worked`.
    pub fn pause(&mut self, worked: Duration) -> Duration {
        let started = self.foreground.started();
        let is_idle = started == self.seen && self.foreground.is_idle();
        self.seen = started;
        let pause = if is_idle || self.has_backlog { Duration::ZERO } else { worked.min(PAUSE_MAX) };
        self.throttled_ms.increment(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
        pause
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const BATCH: Duration = Duration::from_millis(30);

    fn try_acquire(scheduler: &CompactionScheduler, files: usize) -> Option<CompactionPermit> {
        scheduler.acquire(files).now_or_never().flatten()
    }

    #[test]
    fn uses_half_the_cores_or_all_with_a_backlog() {
        let scheduler = CompactionScheduler::new(4);
        let normal = [try_acquire(&scheduler, 4).unwrap(), try_acquire(&scheduler, 2).unwrap()];
        assert!(try_acquire(&scheduler, 4).is_none());
        let backlogged =
            [try_acquire(&scheduler, BACKLOG_FILES).unwrap(), try_acquire(&scheduler, 32).unwrap()];
        assert!(try_acquire(&scheduler, 32).is_none(), "no more than there are cores");
        drop(normal);
        assert!(try_acquire(&scheduler, 4).is_some());
        drop(backlogged);
        assert!(try_acquire(&CompactionScheduler::new(1), 2).is_some());
    }

    #[test]
    fn uploads_take_no_core_and_are_limited_only_under_foreground_load() {
        let scheduler = CompactionScheduler::new(2);
        let try_move = || scheduler.acquire_move().now_or_never().map(Result::unwrap);
        let (mut first, _second) = (try_move().unwrap(), try_move().unwrap());
        assert!(try_move().is_none() && try_acquire(&scheduler, 2).is_some());
        assert_eq!(first.pause(32 << 20), Duration::ZERO);
        drop(scheduler.foreground().enter());
        assert_eq!([first.pause(32 << 20), first.pause(32 << 20)], [Duration::from_secs(4), Duration::ZERO]);
    }

    #[test]
    fn throttles_under_foreground_load_unless_backlogged() {
        let scheduler = CompactionScheduler::new(4);
        let (mut normal, mut backlogged) =
            (try_acquire(&scheduler, 4).unwrap(), try_acquire(&scheduler, 32).unwrap());
        assert_eq!(normal.pause(BATCH), Duration::ZERO, "nobody else is there");
        let scan = scheduler.foreground().enter();
        assert_eq!([normal.pause(BATCH), normal.pause(BATCH)], [BATCH; 2], "as long as it goes on");
        assert_eq!(normal.pause(PAUSE_MAX * 5), PAUSE_MAX);
        drop(scan);
        assert_eq!(normal.pause(BATCH), Duration::ZERO);
        drop(scheduler.foreground().enter());
        assert_eq!(
            [normal.pause(BATCH), normal.pause(BATCH)],
            [BATCH, Duration::ZERO],
            "one that came and went"
        );
        let _write = scheduler.foreground().enter();
        assert_eq!(backlogged.pause(BATCH), Duration::ZERO);
    }
}
