//! The state on disk: one file, one transaction a checkpoint. A restart reads it and replays the log behind it.
//!
//! What a checkpoint holds belongs to one version: everything is taken while nothing is being applied, and stored
//! together with the names of the data files that hold the rows up to that version.

mod file;
mod flush;
mod format;
mod inspect;
mod load;
mod memory_file;
mod snapshot;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Code, Error, Result, Version};
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

pub(crate) use file::CheckpointFile;
pub(crate) use inspect::{Recovery, inspect};
pub(crate) use load::{DATA_DIR, Loading};
pub(crate) use snapshot::{Header, Snapshot};

use crate::store::FlushJob;
use crate::vnode::blocking;

/// Name of the file in a shard's directory.
pub(crate) const FILE: &str = "checkpoint.redb";

/// Stores checkpoints, one after the other.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    file: CheckpointFile,
    /// Header of the file if it can be updated in place. `None` if the file is missing, damaged or of an earlier format:
    /// the next checkpoint then replaces it.
    base: Mutex<Option<Arc<Header>>>,
    last: Mutex<Option<Version>>,
    /// Held through a flush. Memtables that were frozen but could not be written wait in it for the next.
    flushing: tokio::sync::Mutex<Vec<FlushJob>>,
    /// The shard's folder is about to be removed.
    is_over: AtomicBool,
}

impl Checkpoints {
    fn new(file: CheckpointFile, base: Option<Header>, last: Option<Version>) -> Self {
        Self {
            file,
            base: Mutex::new(base.map(Arc::new)),
            last: Mutex::new(last),
            flushing: tokio::sync::Mutex::default(),
            is_over: AtomicBool::new(false),
        }
    }

    /// From when this answers on nothing is written any more.
    pub(crate) async fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        let _last = self.flushing.lock().await;
    }

    /// The turn to write. Who writes to files that the stored checkpoint names, or in its place, has it.
    async fn turn(&self) -> Result<MutexGuard<'_, Vec<FlushJob>>> {
        let turn = self.flushing.lock().await;
        match self.is_over.load(Ordering::Acquire) {
            true => Err(Error::of(Code::DatabaseDropping)),
            false => Ok(turn),
        }
    }

    fn base(&self) -> Option<Arc<Header>> {
        self.base.lock().clone()
    }

    /// Writes a checkpoint. `snapshot` must be complete if there is no base. The caller has the turn.
    async fn save(&self, header: Header, snapshot: Snapshot) -> Result<Arc<Header>> {
        let (file, base) = (self.file.clone(), self.base());
        let saved = blocking(move || {
            match base {
                Some(base) => file.update(&base, &header, &snapshot)?,
                None => file.replace(&header, &snapshot)?,
            }
            Ok(Arc::new(header))
        })
        .await;
        match &saved {
            Ok(header) => *self.base.lock() = Some(Arc::clone(header)),
            Err(error) if error.code() == Code::Damaged => {
                tracing::error!(%error, "checkpoint is unusable and will be rewritten from memory");
                *self.base.lock() = None;
                *self.last.lock() = None;
            }
            Err(_) => {}
        }
        saved
    }

    /// Last version that the stored checkpoint holds.
    pub(crate) fn last(&self) -> Option<Version> {
        *self.last.lock()
    }
}
