//! Flushes when memory or the disk fills up, starts expiry, WAL compression and moves on a timer, and stalls
//! writers when flushing falls behind.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use model::{Code, Error, Result, Version, VgroupId};
use store::Registration;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::compaction::Compactor;
use super::compression::WalCompressor;
use super::expiry::Expiry;
use super::keep_version::PendingKeepVersion;
use super::mover::Mover;
use super::task::Task;
use crate::blocking::blocking;
use crate::checkpoint::Checkpoints;
use crate::flush_trigger::FlushTrigger;
use crate::replica::Replica;

/// The longest interval between checks of retention and segment roll periods.
const TICK: Duration = Duration::from_secs(2);
/// Vnodes are spread over this many slots per tick, and those in one slot wake together. With separate timers, a
/// thousand idle vnodes use twice the CPU because of thread switches.
const SLOTS: u32 = 10;
/// How long a write waits for memory before it is refused.
const WRITE_STALL_MAX: Duration = Duration::from_secs(10);

/// Runs the flushes and retention of one vnode.
pub(crate) struct Maintenance {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    compactor: Arc<Compactor>,
    expiry: Arc<Expiry>,
    compressor: Arc<WalCompressor>,
    mover: Arc<Mover>,
    trigger: Arc<FlushTrigger>,
    pending_keep: Arc<PendingKeepVersion>,
    /// Whether the vgroup is retired, so that its rows are deleted once no snapshot needs them.
    is_retired: AtomicBool,
    task: Task,
    _registration: Registration,
}

impl Maintenance {
    pub(crate) fn start(
        replica: Arc<Replica>,
        checkpoints: Arc<Checkpoints>,
        compactor: Arc<Compactor>,
        expiry: Arc<Expiry>,
        mover: Arc<Mover>,
        trigger: Arc<FlushTrigger>,
    ) -> Arc<Self> {
        let pending_keep = Arc::new(PendingKeepVersion::default());
        let maintenance = Arc::new(Self {
            _registration: replica.memory.register(),
            is_retired: AtomicBool::new(replica.database().is_retired(replica.vgroup)),
            compressor: WalCompressor::new(Arc::clone(&replica), Arc::clone(&expiry)),
            replica,
            checkpoints,
            compactor,
            expiry,
            mover,
            trigger: Arc::clone(&trigger),
            pending_keep: Arc::clone(&pending_keep),
            task: Task::default(),
        });
        maintenance.task.spawn(run(Arc::downgrade(&maintenance), trigger, pending_keep));
        maintenance
    }

    /// Makes the task run now instead of at its next tick.
    pub(crate) fn wake(&self) {
        self.trigger.wake();
    }

    /// Makes the task flush if there are rows in memory, or deletions that compaction has yet to learn of.
    pub(crate) fn request_flush(&self) {
        let checkpoint = self.checkpoints.last().unwrap_or_default();
        let state = self.replica.state.read();
        if state.store.memtable_rows() > 0
            || state.store.frozen_bytes() > 0
            || state.store.has_deletions_after(checkpoint)
        {
            self.trigger.request();
        }
    }

    /// Waits for the task to end. The vnode must be closing.
    pub(crate) async fn stop(&self) {
        self.wake();
        self.task.join().await;
        self.compressor.stop().await;
        self.expiry.stop().await;
    }

    /// Queues a new keep version for the WAL.
    pub(crate) fn keep_from(&self, version: Version) {
        self.pending_keep.set(version);
    }

    /// Flushes, then wakes stalled writers and the compactor.
    pub(crate) async fn flush(&self) -> Result<()> {
        self.pending_keep.persist(&self.replica).await;
        let flushed = self.checkpoints.flush(&self.replica).await;
        self.trigger.reset();
        self.replica.memory.flushes.send_modify(|count| *count += 1);
        self.compactor.request();
        flushed
    }

    /// Deletes the data files of a retired vgroup, now or with the first tick after its last snapshot.
    pub(crate) async fn release_rows(&self) -> Result<()> {
        self.checkpoints.release_rows(&self.replica).await?;
        self.is_retired.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Applies the WAL's size limit, deletes obsolete files, and flushes if a checkpoint is due.
    pub(crate) async fn tick(&self) -> Result<()> {
        self.pending_keep.persist(&self.replica).await;
        // Retention runs first because it frees disk space for the flush.
        let ticked = if self.compactor.defers_manifest() {
            self.checkpoints.tick_wal(&self.replica).await
        } else {
            self.checkpoints.tick(&self.replica).await
        };
        self.replica.maintain_served_rows().await;
        if self.is_retired.load(Ordering::Relaxed) && self.replica.state.read().sealed_at().is_some() {
            self.checkpoints.release_rows(&self.replica).await?;
        }
        if self.checkpoints.is_due(&self.replica) { self.flush().await } else { ticked }
    }

    /// Closes data files if the open ones take too much memory.
    async fn close_idle_files(&self) -> Result<()> {
        let idle = self.replica.state.read().store.idle_files();
        let Some(files) = idle else { return Ok(()) };
        blocking(move || {
            files.close();
            Ok(())
        })
        .await
    }

    /// Compresses the WAL segments that are due, as the timer does.
    #[cfg(test)]
    pub(crate) async fn compress_log(&self) -> Result<()> {
        self.compressor.run_now().await
    }

    /// Lets the timer compress WAL segments from now on.
    #[cfg(test)]
    pub(crate) fn start_compressing(&self) {
        self.compressor.skip_start_delay();
        self.wake();
    }

    /// Stalls a write while memtables are over their limit.
    pub(crate) async fn wait_for_memory(&self) -> Result<()> {
        let memory = &self.replica.memory;
        let is_full = || self.replica.state.read().store.is_full();
        if !is_full() {
            return Ok(());
        }
        let mut flushes = memory.flushes.subscribe();
        let freed = async {
            while is_full() {
                self.trigger.request();
                let _ = flushes.changed().await;
            }
        };
        tokio::time::timeout(WRITE_STALL_MAX, freed).await.map_err(|_| Error::of(Code::Overloaded))
    }
}

/// A timer that is aligned with those of the other vnodes in the same slot.
fn ticks(vgroup: VgroupId) -> Interval {
    static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
    let slot = TICK / SLOTS * (vgroup.0 % SLOTS);
    let first = next_multiple(EPOCH.elapsed(), slot);
    let mut ticks = tokio::time::interval_at(*EPOCH + first, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// The first of `offset`, `offset + TICK`, `offset + 2 TICK` .. that is not before `now`.
fn next_multiple(now: Duration, offset: Duration) -> Duration {
    let passed = now.saturating_sub(offset).as_nanos().div_ceil(TICK.as_nanos());
    offset + TICK * u32::try_from(passed).unwrap_or(u32::MAX)
}

/// Runs until the vnode is closed or dropped. The work is boxed, so that an idle vnode does not hold its state.
async fn run(service: Weak<Maintenance>, trigger: Arc<FlushTrigger>, pending_keep: Arc<PendingKeepVersion>) {
    let Some(mut ticks) = service.upgrade().map(|service| ticks(service.replica.vgroup)) else { return };
    loop {
        let only_keep_version = tokio::select! {
            biased;
            () = trigger.woken() => false,
            () = pending_keep.changed() => true,
            _ = ticks.tick() => false,
        };
        let Some(service) = service.upgrade() else { return };
        if *service.replica.closing.borrow() {
            return;
        }
        // This is frequent if a consumer commits every message. A full tick would stall a busy WAL each time.
        if only_keep_version {
            Box::pin(pending_keep.persist(&service.replica)).await;
            continue;
        }
        let disk_was_full = trigger.take_disk_full();
        if disk_was_full {
            service.compressor.cancel();
        }
        // An idle vnode may hold memory that others need.
        service.replica.state.read().check_memory();
        if service.replica.state.read().checks.is_waiting() {
            service.replica.state.write().checks.sweep(Instant::now());
        }
        let done = if trigger.is_requested() {
            Box::pin(service.flush()).await
        } else {
            Box::pin(service.tick()).await
        };
        let closed = Box::pin(service.close_idle_files()).await;
        let done = done.and(closed);
        service.expiry.start();
        service.mover.start();
        if !disk_was_full {
            service.compressor.start();
        }
        if let Err(error) = &done {
            tracing::warn!(vgroup = %service.replica.vgroup, %error, "flush or retention failed, will retry");
            trigger.note_failure(error);
        }
        // Back off. The disk may stay full even after a successful flush, and every rejected write requests another
        // one.
        if done.is_err() || disk_was_full {
            let mut closing = service.replica.closing.subscribe();
            drop(service);
            let _ = tokio::time::timeout(TICK, closing.wait_for(|closing| *closing)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{on_a_small_disk, rows};

    /// The WAL's preallocation step.
    const RESERVE_BYTES: u64 = 1 << 20;

    /// With one open segment and a small memtable, neither retention nor BUFFER triggers a flush.
    #[tokio::test]
    async fn write_to_a_full_disk_requests_a_flush() {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk) = on_a_small_disk(dir.path()).await;
        // Too small for a second preallocation.
        disk.set_capacity(Some(RESERVE_BYTES * 3 / 2));
        let mut flushes = vnode.replica.memory.flushes.subscribe();
        let mut accepted = 0;
        let refused = loop {
            // Values that compress poorly.
            let value = |tick: i64| i32::try_from(tick * 7_919_313 % 9_999_991).unwrap();
            let batch: Vec<_> = (accepted..accepted + 1_000).map(|tick| ("a", tick, value(tick))).collect();
            match vnode.write(rows(&batch, Some(1))).await {
                Ok(_) => accepted += 1_000,
                Err(error) => break error,
            }
        };
        assert_eq!(refused.code(), Code::NoDiskSpace, "after {accepted} rows");
        flushes.changed().await.unwrap();
        // If the flush also ran out of space, it is retried without further writes.
        disk.set_capacity(None);
        while vnode.positions().checkpoint.is_none() {
            flushes.changed().await.unwrap();
        }
        vnode.write(rows(&[("a", accepted, 1)], Some(1))).await.unwrap();
        vnode.close().await.unwrap();
    }

    #[test]
    fn ticks_of_a_slot_are_aligned() {
        let (ms, next) = (Duration::from_millis, next_multiple);
        assert_eq!(next(ms(0), ms(0)), ms(0));
        assert_eq!(next(ms(1), ms(0)), TICK);
        assert_eq!(next(TICK, ms(0)), TICK);
        assert_eq!(next(ms(1), ms(200)), ms(200));
        assert_eq!(next(ms(200), ms(200)), ms(200));
        assert_eq!(next(ms(201), ms(200)), TICK + ms(200));
        for now in (0..10_000).step_by(77).map(ms) {
            let tick = next(now, ms(400));
            assert!(tick >= now && tick < now + TICK);
            assert!((tick - ms(400)).as_nanos().is_multiple_of(TICK.as_nanos()));
        }
    }
}
