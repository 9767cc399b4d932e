//! Copies a replica into a directory that another dnode can open.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result, Version};
use wal::Disk;

use super::{Checkpoints, DATA_DIR, Header};
use crate::blocking::blocking;
use crate::replica::Replica;
use crate::store::io_error;

impl Checkpoints {
    /// Writes the checkpoint, its data files and the retained WAL to `into`. Flushes and retention wait meanwhile.
    /// Returns the checkpoint's header.
    pub(crate) async fn export(&self, replica: &Replica, into: &Path) -> Result<Arc<Header>> {
        if self.base().is_none() || self.is_behind_floor(replica) {
            self.flush(replica).await?;
        }
        let _retention = self.retention.lock().await;
        let _jobs = self.lock().await?;
        let base = self.base().ok_or_else(|| Error::with(Code::Conflict, "checkpoint is being rewritten"))?;
        let (disk, dir) = (Arc::clone(&replica.disk), into.to_owned());
        let links = replica.state.read().store.links(&base.manifest);
        blocking(move || reset_dir(&*disk, &dir).and_then(|()| links.create(&dir.join(DATA_DIR)))).await?;
        let (file, dir, header) = (self.file.clone(), into.to_owned(), Arc::clone(&base));
        blocking(move || file.copy_to(&dir, &base)).await.inspect_err(|error| self.note_damage(error))?;
        self.link_log(replica, into).await.map(|()| header)
    }

    /// Writes only the retained WAL and the Raft state to `into`.
    pub(crate) async fn export_log(&self, replica: &Replica, into: &Path) -> Result<()> {
        let _retention = self.retention.lock().await;
        let _jobs = self.lock().await?;
        let (disk, dir) = (Arc::clone(&replica.disk), into.to_owned());
        blocking(move || reset_dir(&*disk, &dir)).await?;
        self.link_log(replica, into).await
    }

    async fn link_log(&self, replica: &Replica, into: &Path) -> Result<()> {
        self.forget_removed_exports(replica).await?;
        let linked_below = replica.group.segment_ages().last().map_or(Version::ZERO, |segment| segment.next);
        self.exports.lock().push((into.to_owned(), linked_below));
        replica.group.export_log(into).await
    }

    /// The version after the WAL segments that an export still links. Deleting those frees no space.
    pub(super) async fn exported_below(&self, replica: &Replica) -> Result<Version> {
        self.forget_removed_exports(replica).await?;
        Ok(self.exports.lock().iter().map(|(_, below)| *below).max().unwrap_or(Version::ZERO))
    }

    async fn forget_removed_exports(&self, replica: &Replica) -> Result<()> {
        let mut removed = self.exports.lock().clone();
        let disk = Arc::clone(&replica.disk);
        let removed = blocking(move || {
            removed.retain(|(dir, _)| disk.list(dir).is_err());
            Ok(removed)
        })
        .await?;
        self.exports.lock().retain(|export| !removed.contains(export));
        Ok(())
    }
}

/// Creates an empty directory, deleting what an earlier attempt left there.
pub(super) fn reset_dir(disk: &dyn Disk, dir: &Path) -> Result<()> {
    let reset = disk.remove_dir_all(dir).and_then(|()| disk.create_dir_all(dir));
    reset.map_err(|e| io_error("create directory", dir, e))
}
