//! Lets the write path request a flush from the maintenance task.

use std::sync::atomic::{AtomicBool, Ordering};

use model::{Code, Error};
use tokio::sync::Notify;

/// Wakes the maintenance task and tells it why.
#[derive(Debug, Default)]
pub(crate) struct FlushTrigger {
    wake: Notify,
    requested: AtomicBool,
    /// An operation ran out of disk space since the task last checked.
    disk_full: AtomicBool,
}

impl FlushTrigger {
    /// Wakes the task without requesting a flush.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Requests a flush, unless one is already pending.
    pub(crate) fn request(&self) {
        if !self.requested.swap(true, Ordering::AcqRel) {
            self.wake();
        }
    }

    /// Requests a flush if the disk is full, because the WAL that a flush covers can be deleted.
    pub(crate) fn note_failure(&self, error: &Error) {
        if error.code() == Code::NoDiskSpace {
            self.disk_full.store(true, Ordering::Release);
            self.request();
        }
    }

    pub(crate) fn take_disk_full(&self) -> bool {
        self.disk_full.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Acquire)
    }

    /// Clears the request after a flush attempt.
    pub(crate) fn reset(&self) {
        self.requested.store(false, Ordering::Release);
    }
}
