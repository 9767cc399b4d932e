//! Serializes writes to the checkpoint file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Code, Error, Result, Version};
use parking_lot::Mutex;
use store::FlushJob;
use store::cold::{ObjectName, RemoteContent};
use tokio::sync::MutexGuard;

use super::grace::Grace;
use super::held_mark::HeldMark;
use super::{CheckpointFile, Header, Snapshot};
use crate::blocking::blocking_and_release;

/// Writes checkpoints, one at a time.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    pub(super) file: CheckpointFile,
    /// Header of the file if it can be updated in place. `None` if the file is missing, damaged or of an earlier format:
    /// the next checkpoint then replaces it.
    base: Mutex<Option<Arc<Header>>>,
    pub(super) last: Mutex<Option<Version>>,
    /// Held during a flush. Holds the frozen memtables that failed to flush, for the next attempt.
    flushing: tokio::sync::Mutex<Vec<FlushJob>>,
    /// Held while WAL segments are deleted or exported. Taken before `flushing`.
    pub(super) retention: tokio::sync::Mutex<()>,
    /// The directories of exports that may still exist, each with the version after the WAL segments that it links.
    pub(super) exports: Mutex<Vec<(PathBuf, Version)>>,
    /// The remote files that backups are reading. Opening one reads its whole stub.
    pub(super) backup_reads: Mutex<BTreeMap<ObjectName, RemoteContent>>,
    pub(super) grace: Grace,
    pub(super) held: HeldMark,
    /// The vnode's folder is about to be removed.
    is_closed: AtomicBool,
}

impl Checkpoints {
    pub(super) fn new(file: CheckpointFile, base: Option<Header>, last: Option<Version>) -> Self {
        Self {
            grace: file.grace(),
            held: file.held_mark(),
            file,
            base: Mutex::new(base.map(Arc::new)),
            last: Mutex::new(last),
            flushing: tokio::sync::Mutex::default(),
            retention: tokio::sync::Mutex::default(),
            exports: Mutex::default(),
            backup_reads: Mutex::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Waits for the running write and rejects all later ones.
    pub(crate) async fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        let _last = self.flushing.lock().await;
    }

    /// Takes the lock that is required to change the checkpoint or its set of data files.
    pub(super) async fn lock(&self) -> Result<MutexGuard<'_, Vec<FlushJob>>> {
        let lock = self.flushing.lock().await;
        match self.is_closed.load(Ordering::Acquire) {
            true => Err(Error::of(Code::DatabaseDropping)),
            false => Ok(lock),
        }
    }

    pub(super) fn base(&self) -> Option<Arc<Header>> {
        self.base.lock().clone()
    }

    /// Writes a checkpoint. `snapshot` must be complete if there is no base. The caller holds the lock.
    pub(super) async fn save(&self, header: Header, snapshot: Snapshot) -> Result<Arc<Header>> {
        let (file, base) = (self.file.clone(), self.base());
        let saved = blocking_and_release(move || {
            match base {
                Some(base) => file.update(&base, &header, &snapshot)?,
                None => file.replace(&header, &snapshot)?,
            }
            Ok(Arc::new(header))
        })
        .await;
        match &saved {
            Ok(header) => *self.base.lock() = Some(Arc::clone(header)),
            Err(error) => self.note_damage(error),
        }
        saved
    }

    /// Verifies the file, at full speed because flushes wait. If it is damaged, the next checkpoint replaces it.
    pub(crate) async fn verify(&self) -> Result<()> {
        let _jobs = self.lock().await?;
        let (file, Some(base)) = (self.file.clone(), self.base()) else { return Ok(()) };
        blocking_and_release(move || file.verify(&base)).await.inspect_err(|error| self.note_damage(error))
    }

    /// If `error` says that the file is damaged, makes the next checkpoint replace it. The caller holds the lock.
    pub(super) fn note_damage(&self, error: &Error) {
        if error.code() == Code::Damaged {
            tracing::error!(%error, "checkpoint is unusable and will be rewritten from memory");
            *self.base.lock() = None;
            *self.last.lock() = None;
        }
    }

    /// Last version that the stored checkpoint holds.
    pub(crate) fn last(&self) -> Option<Version> {
        *self.last.lock()
    }
}
