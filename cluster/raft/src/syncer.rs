//! When the log is fsynced, and who is answered then. Appends go on while the disk works, so whatever is written
//! meanwhile is served by the next fsync, all of it by one.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::{Code, Error, Result};
use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use wal::{Version, Wal};

use crate::gathering::Gathering;
use crate::options::Fsync;
use crate::type_config::TypeConfig;

/// How much may lie in the page cache only, whatever [`Fsync`] says. A segment is fsynced when it is closed, while
/// appends wait; this leaves little for that fsync to do.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;
/// An fsync of this much waits for no more writers, because its duration depends mostly on its size.
const GATHERED_BYTES_MAX: u64 = 512 << 10;

pub(crate) struct Syncer {
    when: Mutex<Fsync>,
    waiting: Mutex<Waiting>,
    /// Notified when the next fsync need not wait for more writers.
    gathered: Condvar,
    /// Whether the group has other members. Raft then waits for every fsync, whatever `when` says.
    replicated: AtomicBool,
    /// Appends that Raft waits for, by their last version.
    flushes: Mutex<VecDeque<(Version, IOFlushed<TypeConfig>)>>,
    work: Notify,
    /// Ends a period before its time, if there is a reason.
    hurry: Notify,
    stopped: AtomicBool,
    /// Written since the last fsync was asked for.
    unsynced_bytes: AtomicU64,
}

#[derive(Default)]
struct Waiting {
    waiters: Vec<Waiter>,
    gathering: Gathering,
}

/// Waits until the record at `version` is durable.
pub(crate) struct Waiter {
    pub(crate) version: Version,
    /// See [`Proposal::writers`](crate::Proposal::writers).
    pub(crate) writers: u32,
    pub(crate) answer: oneshot::Sender<Result<Version>>,
}

impl Waiter {
    pub(crate) fn succeed(self) {
        let _ = self.answer.send(Ok(self.version)); // The caller may have left.
    }

    fn fail(self, error: Error) {
        let _ = self.answer.send(Err(error));
    }
}

impl Syncer {
    pub(crate) fn new(when: Fsync) -> Self {
        Self {
            when: Mutex::new(when),
            waiting: Mutex::default(),
            gathered: Condvar::new(),
            replicated: AtomicBool::new(false),
            flushes: Mutex::default(),
            work: Notify::new(),
            hurry: Notify::new(),
            stopped: AtomicBool::new(false),
            unsynced_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn set_when(&self, when: Fsync) {
        *self.when.lock() = when;
        self.hurry.notify_one();
    }

    /// Whether an acknowledgement needs an fsync first.
    pub(crate) fn syncs_before_ack(&self) -> bool {
        *self.when.lock() == Fsync::BeforeAck
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.replicated.load(Ordering::Acquire)
    }

    pub(crate) fn set_replicated(&self, replicated: bool) {
        self.replicated.store(replicated, Ordering::Release);
        self.hurry.notify_one();
    }

    /// Reports an append that ends at `last` to Raft: after its fsync if the group is replicated, otherwise at once.
    pub(crate) fn report_flush(&self, last: Version, callback: IOFlushed<TypeConfig>) {
        if self.is_replicated() {
            self.flushes.lock().push_back((last, callback));
            self.work.notify_one();
        } else {
            callback.io_completed(Ok(()));
        }
    }

    /// Records of `bytes` have been written.
    pub(crate) fn written(&self, bytes: u64) {
        let before = self.unsynced_bytes.fetch_add(bytes, Ordering::AcqRel);
        if before == 0 || self.is_replicated() {
            self.work.notify_one();
        }
        if before.saturating_add(bytes) >= UNSYNCED_BYTES_MAX {
            self.hurry.notify_one();
        }
    }

    /// Answers `waiter` once its applied record is durable. `failure` returns why the group is read-only.
    pub(crate) fn enlist(&self, wal: &Wal, waiter: Waiter, failure: impl FnOnce() -> Option<Error>) {
        // A replicated record is durable on a quorum by the time it is applied.
        if self.is_replicated() {
            return waiter.succeed();
        }
        let mut waiting = self.waiting.lock();
        waiting.gathering.arrived(waiter.writers);
        // Under the lock: whoever publishes durability serves the waiters afterwards.
        if waiter.version < wal.durable_next() {
            waiter.succeed();
        } else if wal.is_poisoned() {
            let unknown = || Error::with(Code::Io, "log is read-only after a failed fsync");
            waiter.fail(failure().unwrap_or_else(unknown));
        } else {
            waiting.waiters.push(waiter);
        }
        let (is_due, is_gathered) = (!waiting.waiters.is_empty(), self.gathering_left(&waiting).is_none());
        drop(waiting);
        if is_gathered {
            self.gathered.notify_one();
        }
        if !is_due {
            return;
        }
        self.work.notify_one();
        self.hurry.notify_one();
    }

    /// Whether Raft waits for an fsync.
    pub(crate) fn has_pending_flush(&self) -> bool {
        !self.flushes.lock().is_empty()
    }

    /// Answers those whose records have become durable, by an fsync that took `duration`.
    pub(crate) fn serve(&self, wal: &Wal, duration: Duration) {
        let mut waiting = self.waiting.lock();
        let (durable_next, mut writers) = (wal.durable_next(), 0_u32);
        for waiter in waiting.waiters.extract_if(.., |waiter| waiter.version < durable_next) {
            writers = writers.saturating_add(waiter.writers);
            waiter.succeed();
        }
        waiting.gathering.answered(writers, duration, Instant::now());
        drop(waiting);
        let mut flushes = self.flushes.lock();
        let durable_next = wal.durable_next();
        while let Some((_, callback)) = flushes.pop_front_if(|(last, _)| *last < durable_next) {
            callback.io_completed(Ok(()));
        }
    }

    /// Tells all who wait that their records may be lost.
    pub(crate) fn refuse(&self, error: &Error) {
        self.waiting.lock().waiters.drain(..).for_each(|waiter| waiter.fail(error.clone()));
        for (_, callback) in self.flushes.lock().drain(..) {
            callback.io_completed(Err(std::io::Error::other(error.clone())));
        }
    }

    /// Waits until an fsync is due. Returns false after [`Syncer::stop`].
    pub(crate) async fn wait_until_due(&self) -> bool {
        loop {
            self.work.notified().await;
            if self.is_urgent() {
                break;
            }
            if self.unsynced_bytes.load(Ordering::Acquire) > 0 {
                self.wait_out_period().await;
                break;
            }
        }
        !self.stopped.load(Ordering::Acquire)
    }

    fn is_urgent(&self) -> bool {
        self.is_replicated()
            || self.stopped.load(Ordering::Acquire)
            || self.unsynced_bytes.load(Ordering::Acquire) >= UNSYNCED_BYTES_MAX
            || !self.waiting.lock().waiters.is_empty()
    }

    /// Ends early if an fsync becomes urgent, or the period is altered.
    async fn wait_out_period(&self) {
        let when = *self.when.lock();
        let reason = async {
            while !self.is_urgent() && *self.when.lock() == when {
                self.hurry.notified().await;
            }
        };
        let _ = tokio::time::timeout(when.background_period(), reason).await; // its end is a reason too
    }

    /// Call it right before the fsync that is due. Blocks while [`Gathering`] expects more writers, because tokio's timer is
    /// too coarse for that.
    pub(crate) fn gather(&self) {
        let mut waiting = self.waiting.lock();
        while let Some(left) = self.gathering_left(&waiting)
            && !self.gathered.wait_for(&mut waiting, left).timed_out()
        {}
        self.unsynced_bytes.store(0, Ordering::Release);
    }

    fn gathering_left(&self, waiting: &Waiting) -> Option<Duration> {
        let is_small = self.unsynced_bytes.load(Ordering::Acquire) < GATHERED_BYTES_MAX;
        let has_writers = waiting.waiters.iter().any(|waiter| waiter.writers > 0);
        waiting.gathering.remaining(has_writers, Instant::now()).filter(|_| is_small)
    }

    /// Ends the task that fsyncs.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.work.notify_one();
        self.hurry.notify_one();
    }
}
