//! When the log is fsynced, and who is answered then. Appends go on while the disk works, so whatever is written
//! meanwhile is served by the next fsync, all of it by one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::Error;
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::Notify;
use wal::{Version, Wal};

use crate::entry::Proposed;
use crate::options::Fsync;
use crate::type_config::TypeConfig;

/// How much may lie in the page cache only, whatever [`Fsync`] says. A segment is fsynced when it is closed, while
/// appends wait; this leaves little for that fsync to do.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;

pub(crate) struct Syncer {
    when: Mutex<Fsync>,
    /// Applied, not yet durable; in order of versions.
    waiting: Mutex<VecDeque<(Version, Arc<Proposed>)>>,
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

impl Syncer {
    pub(crate) fn new(when: Fsync) -> Self {
        Self {
            when: Mutex::new(when),
            waiting: Mutex::default(),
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
        self.work.notify_one();
        self.hurry.notify_one();
    }

    fn when(&self) -> Fsync {
        if self.is_replicated() { Fsync::BeforeAck } else { *self.when.lock() }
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

    /// Records of `bytes` have been written. Called before they are applied, so that the disk works meanwhile.
    pub(crate) fn written(&self, bytes: u64) {
        let unsynced_bytes = self.unsynced_bytes.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        if self.when() != Fsync::Never || unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.work.notify_one();
        }
        if unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.hurry.notify_one();
        }
    }

    /// Waits for a period to end, or for something that does not wait for it.
    async fn wait_out(&self, period_ms: u32) {
        let when = Fsync::Every { period_ms };
        let waits = || {
            let little = self.unsynced_bytes.load(Ordering::Relaxed) < UNSYNCED_BYTES_MAX;
            little && self.when() == when && !self.stopped.load(Ordering::Acquire)
        };
        let reason = async {
            while waits() {
                self.hurry.notified().await;
            }
        };
        let _ = tokio::time::timeout(Duration::from_millis(period_ms.into()), reason).await; // its end is a reason too
    }

    /// Answers a proposal that is applied at `version`, at once or when it is as durable as an answer promises.
    /// `failure` returns why the group is read-only.
    pub(crate) fn applied(
        &self,
        wal: &Wal,
        version: Version,
        proposed: Arc<Proposed>,
        failure: impl FnOnce() -> Option<Error>,
    ) {
        // A replicated record is durable on a quorum by the time it is applied.
        if !self.is_replicated() && self.when() == Fsync::BeforeAck {
            let mut waiting = self.waiting.lock();
            // Under the lock: whoever publishes durability serves this queue afterwards.
            if wal.durable_next() <= version {
                if wal.is_poisoned() {
                    let unknown = || Error::with(model::Code::Io, "log is read-only after a failed fsync");
                    proposed.answer(Err(failure().unwrap_or_else(unknown)));
                    return;
                }
                waiting.push_back((version, proposed));
                drop(waiting);
                self.work.notify_one();
                return;
            }
        }
        proposed.answer(Ok(version));
    }

    /// Whether Raft waits for an fsync.
    pub(crate) fn has_pending_flush(&self) -> bool {
        !self.flushes.lock().is_empty()
    }

    /// Answers those whose records have become durable.
    pub(crate) fn serve(&self, wal: &Wal) {
        let mut waiting = self.waiting.lock();
        let durable_next = wal.durable_next();
        while let Some((version, proposed)) = waiting.pop_front_if(|(version, _)| *version < durable_next) {
            proposed.answer(Ok(version));
        }
        drop(waiting);
        let mut flushes = self.flushes.lock();
        let durable_next = wal.durable_next();
        while let Some((_, callback)) = flushes.pop_front_if(|(last, _)| *last < durable_next) {
            callback.io_completed(Ok(()));
        }
    }

    /// Tells all who wait that their records may be lost.
    pub(crate) fn refuse(&self, error: &Error) {
        for (_, proposed) in self.waiting.lock().drain(..) {
            proposed.answer(Err(error.clone()));
        }
        for (_, callback) in self.flushes.lock().drain(..) {
            callback.io_completed(Err(std::io::Error::other(error.clone())));
        }
    }

    /// Waits until an fsync is due, as [`Fsync`] says. Returns false after [`Syncer::stop`].
    pub(crate) async fn wait_until_due(&self) -> bool {
        self.work.notified().await;
        if let Fsync::Every { period_ms } = self.when() {
            self.wait_out(period_ms).await;
        }
        if self.stopped.load(Ordering::Acquire) {
            return false;
        }
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        true
    }

    /// Ends the task that fsyncs.
    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.work.notify_one();
        self.hurry.notify_one();
    }
}
