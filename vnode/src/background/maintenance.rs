//! What a shard does by itself: flushing when memory or the disk fills up, log retention on a timer, and slowing writers
//! down where flushing does not keep up.

use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use model::{Code, Error, Result, Version, VgroupId};
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::compaction::Compactor;
use super::keep_version::PendingKeepVersion;
use super::task::Task;
use crate::checkpoint::Checkpoints;
use crate::flush_trigger::FlushTrigger;
use crate::replica::Replica;
use crate::store::Registration;

/// Upper bound between two looks at retention and roll period.
const TICK: Duration = Duration::from_secs(2);
/// Into how many parts of a tick shards are spread. Those of one part wake together: a thousand idle shards whose timers
/// end one by one cost twice the CPU, for switching to a thread and back each time.
const SLOTS: u32 = 10;
/// How long a write waits for memory before it is refused.
const WRITE_STALL_MAX: Duration = Duration::from_secs(10);
/// Writers wait once memtables take this many times the budget: one is filled while another is written.
const BUFFERS_MAX: usize = 2;

/// Runs the flushes and retention of one vnode.
pub(crate) struct Maintenance {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    compactor: Arc<Compactor>,
    trigger: Arc<FlushTrigger>,
    pending_keep: Arc<PendingKeepVersion>,
    task: Task,
    _registration: Registration,
}

impl Maintenance {
    pub(crate) fn start(
        replica: Arc<Replica>,
        checkpoints: Arc<Checkpoints>,
        compactor: Arc<Compactor>,
        trigger: Arc<FlushTrigger>,
    ) -> Arc<Self> {
        let pending_keep = Arc::new(PendingKeepVersion::default());
        let maintenance = Arc::new(Self {
            _registration: replica.memory.register(),
            replica,
            checkpoints,
            compactor,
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

    /// Waits for the task to end. The vnode must be closing.
    pub(crate) async fn stop(&self) {
        self.wake();
        self.task.join().await;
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

    /// Applies retention, and flushes if a checkpoint is due.
    pub(crate) async fn tick(&self) -> Result<()> {
        self.pending_keep.persist(&self.replica).await;
        // Retention runs first because it frees disk space for the flush.
        let ticked = self.checkpoints.tick(&self.replica).await;
        if self.checkpoints.is_due(&self.replica) { self.flush().await } else { ticked }
    }

    /// Requests a flush if the memtable exceeds BUFFER or the server is short of memory.
    pub(crate) fn check_memory(&self) {
        let used = self.replica.state.read().store.memtable_bytes();
        if used > self.buffer_bytes() || self.replica.memory.should_flush(used) {
            self.trigger.request();
        }
    }

    /// Stalls a write while memtables are over their limit.
    pub(crate) async fn wait_for_memory(&self) -> Result<()> {
        let memory = &self.replica.memory;
        let is_full = || {
            let state = self.replica.state.read();
            let used = state.store.memtable_bytes().saturating_add(state.store.frozen_bytes());
            used > self.buffer_bytes().saturating_mul(BUFFERS_MAX) || memory.is_full()
        };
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

    fn buffer_bytes(&self) -> usize {
        usize::try_from(u64::from(self.replica.database().options.buffer_mib) << 20).unwrap_or(usize::MAX)
    }
}

/// The ticks of a shard, which fall on the same instants as those of the other shards in its slot.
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

/// Runs until the shard closes or is gone.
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
        // Often, where a consumer commits each message: the rest of a tick would let a busy log rest each time.
        if only_keep_version {
            pending_keep.persist(&service.replica).await;
            continue;
        }
        let disk_was_full = trigger.take_disk_full();
        // Others may be in need of the memory of a shard that nobody writes to.
        service.check_memory();
        let done = if trigger.is_requested() { service.flush().await } else { service.tick().await };
        if let Err(error) = &done {
            tracing::warn!(vgroup = %service.replica.vgroup, %error, "maintenance of a shard failed, will be tried again");
            trigger.note_failure(error);
        }
        // A full disk stays full for a while, also where a flush succeeds and frees nothing: writers ask for another
        // with each write that is refused.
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

    /// The log takes space in steps of this.
    const RESERVE_BYTES: u64 = 1 << 20;

    /// All in one open segment and a small memtable: neither retention nor BUFFER asks for a flush.
    #[tokio::test]
    async fn write_to_a_full_disk_requests_a_flush() {
        let dir = tempfile::tempdir().unwrap();
        let (vnode, disk) = on_a_small_disk(dir.path()).await;
        // Less than the log takes ahead twice.
        disk.set_capacity(Some(RESERVE_BYTES * 3 / 2));
        let mut flushes = vnode.replica.memory.flushes.subscribe();
        let mut accepted = 0;
        let refused = loop {
            // Of values that do not compress well.
            let value = |tick: i64| i32::try_from(tick * 7_919_313 % 9_999_991).unwrap();
            let batch: Vec<_> = (accepted..accepted + 1_000).map(|tick| ("a", tick, value(tick))).collect();
            match vnode.write(rows(&batch, Some(1))).await {
                Ok(_) => accepted += 1_000,
                Err(error) => break error,
            }
        };
        assert_eq!(refused.code(), Code::NoDiskSpace, "after {accepted} rows");
        flushes.changed().await.unwrap();
        // Where that found no room either, it is tried again, also if nobody writes.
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
