//! The last record that a replica may have acknowledged, kept apart from the log so that the log cannot shrink unnoticed.
//!
//! A replica whose log ends before that record has a *lost tail*. It votes as if it still had the record, and does not
//! campaign. This follows "Protocol-Aware Recovery for Consensus-Based Storage" (Alagappan et al., FAST 2018).

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use model::{Code, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use wal::disk::Access;
use wal::{Disk, DiskFile, Wal};

use crate::error::{of_io, of_wal};
use crate::format;
use crate::types::{LogId, log_id};

pub(crate) const DURABLE_END_FILE: &str = "durable-end";

pub(crate) struct DurableEnd {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Only a node of a cluster stores the file.
    is_in_cluster: bool,
    /// No record that this replica has acknowledged and lost has a higher id.
    lost_tail_end: Mutex<Option<LogId>>,
    /// The nodes that have had no log at some time since this replica found its lost tail. Whatever they have now came from
    /// another replica.
    missing_logs: Mutex<BTreeSet<u64>>,
    /// The content of the file. Locked while it is written.
    stored: Mutex<Option<LogId>>,
    /// Kept from a write until the next [`flush`](Self::flush), so that only a busy replica holds a descriptor.
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    /// Notified when the file needs a [`flush`](Self::flush).
    pub(crate) written: Notify,
}

impl DurableEnd {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf, is_in_cluster: bool) -> Self {
        Self {
            disk,
            path,
            is_in_cluster,
            lost_tail_end: Mutex::new(None),
            missing_logs: Mutex::default(),
            stored: Mutex::new(None),
            file: Mutex::new(None),
            written: Notify::new(),
        }
    }

    /// Reads the file. A damaged one counts as missing, because it only repeats what an intact log says. Blocks.
    pub(crate) fn load(&self) -> Result<Option<LogId>> {
        let content =
            wal::read_file(&*self.disk, &self.path).map_err(|e| of_io("cannot read raft state", e))?;
        let stored = match content.map(|bytes| format::decode_durable_end(&bytes)).transpose() {
            Err(error) if error.code() == Code::Damaged => {
                tracing::warn!(path = %self.path.display(), "damaged raft file is rebuilt from the log");
                None
            }
            decoded => decoded?,
        };
        *self.stored.lock() = stored;
        Ok(stored)
    }

    pub(crate) fn lost_tail_end(&self) -> Option<LogId> {
        *self.lost_tail_end.lock()
    }

    pub(crate) fn set_lost_tail(&self, upto: LogId) {
        *self.lost_tail_end.lock() = Some(upto);
    }

    /// Takes in that no lost record after `upto` is committed, or can be recovered.
    pub(crate) fn limit_lost_tail(&self, upto: Option<LogId>) {
        let mut lost_tail_end = self.lost_tail_end.lock();
        *lost_tail_end = (*lost_tail_end).min(upto);
    }

    pub(crate) fn note_missing_log(&self, node: u64) {
        if self.lost_tail_end().is_some() {
            self.missing_logs.lock().insert(node);
        }
    }

    pub(crate) fn is_log_missing(&self, node: u64) -> bool {
        self.missing_logs.lock().contains(&node)
    }

    /// Whether a candidate whose log ends with `last` has every committed record that this replica may have lost.
    pub(crate) fn is_covered_by(&self, last: Option<LogId>) -> bool {
        last >= self.lost_tail_end()
    }

    /// Clears a lost tail that the log has caught up with, and writes the file. An overwrite is fsynced at once only while
    /// the replica has a lost tail. After a failure the next call tries again. Blocks.
    pub(crate) fn update(&self, wal: &Wal) {
        if let Err(error) = self.try_update(wal) {
            tracing::debug!(path = %self.path.display(), %error, "cannot store the durable end of the log");
        }
    }

    fn try_update(&self, wal: &Wal) -> Result<()> {
        let mut stored = self.stored.lock();
        let may_store = stored.is_some() || self.is_in_cluster;
        if !may_store && self.lost_tail_end().is_none() {
            return Ok(());
        }
        let durable = last_durable(wal, *stored)?;
        self.lost_tail_end.lock().take_if(|lost_tail_end| Some(*lost_tail_end) <= durable);
        let lost_tail_end = self.lost_tail_end();
        let Some(end) = lost_tail_end.or(durable).filter(|end| may_store && Some(*end) != *stored) else {
            return Ok(());
        };
        let bytes = format::encode_durable_end(&end);
        let written = if stored.is_some() {
            self.overwrite(&bytes, lost_tail_end.is_some())
        } else {
            wal::write_file_atomic(&*self.disk, &self.path, &bytes)
        };
        written.map_err(|e| of_io("cannot write the raft durable-end file", e))?;
        *stored = Some(end);
        Ok(())
    }

    /// One sector, so it is atomic and needs no disk space.
    fn overwrite(&self, bytes: &[u8], must_sync: bool) -> io::Result<()> {
        let file = self.take_file()?;
        if file.write_at(&[IoSlice::new(bytes)], 0)? < bytes.len() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        if must_sync {
            return file.sync();
        }
        *self.file.lock() = Some(file);
        self.written.notify_one();
        Ok(())
    }

    fn take_file(&self) -> io::Result<Arc<dyn DiskFile>> {
        let kept = self.file.lock().take();
        kept.map_or_else(|| self.disk.open(&self.path, Access::Write), Ok)
    }

    /// Fsyncs the file, without holding up its updates. Blocks.
    pub(crate) fn flush(&self) {
        if self.stored.lock().is_none() {
            return;
        }
        if let Err(error) = self.take_file().and_then(|file| file.sync()) {
            tracing::debug!(path = %self.path.display(), %error, "cannot sync the durable end of the log");
        }
    }
}

/// The id of the last durable record. `earlier` is a previous result, which saves a read while the term is the same.
fn last_durable(wal: &Wal, earlier: Option<LogId>) -> Result<Option<LogId>> {
    let (Some(durable), Some(last)) = (wal.durable_next().prev(), wal.last()) else { return Ok(None) };
    let has_same_term = earlier.is_some_and(|id| id.leader_id.term == last.term && id.index <= durable.get());
    if last.version <= durable || has_same_term {
        return Ok(Some(log_id(last.version.min(durable), last.term)));
    }
    Ok(wal.handle().identity(durable).map_err(of_wal)?.map(|found| log_id(found.version, found.term)))
}
