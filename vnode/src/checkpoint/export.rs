//! Copies a replica into a directory that another dnode can open.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result, Version};
use store::cold::ObjectName;
use store::{FileMeta, io_error};
use wal::Disk;

use super::{Checkpoints, DATA_DIR, Header, Writers};
use crate::blocking::blocking;
use crate::replica::Replica;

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

    /// Whether an export that still exists has a remote file.
    pub(crate) async fn has_exported_stubs(&self, replica: &Replica) -> Result<bool> {
        let (disk, exports) = (Arc::clone(&replica.disk), self.exports.lock().clone());
        blocking(move || {
            exports.iter().try_fold(false, |found, (dir, _)| Ok(found || has_stubs(&*disk, dir)?))
        })
        .await
    }

    /// The remote files of the export in `dir`.
    pub(crate) async fn exported_remote_files(&self, replica: &Replica, dir: &Path) -> Result<Vec<FileMeta>> {
        let (disk, file, dir) = (Arc::clone(&replica.disk), self.file.in_dir(dir), dir.to_owned());
        blocking(move || {
            if !has_stubs(&*disk, &dir)? {
                return Ok(Vec::new());
            }
            let missing = || file.named(&Error::text(Code::Conflict, "missing or empty"));
            let mut files = file.read(Writers::Excluded)?.ok_or_else(missing)?.header.manifest.files;
            files.retain(|file| file.remote.is_some());
            Ok(files)
        })
        .await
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

/// Whether the replica's directory `dir` exists and has a stub. Blocks.
fn has_stubs(disk: &dyn Disk, dir: &Path) -> Result<bool> {
    let data = dir.join(DATA_DIR);
    match disk.list(&data) {
        Ok(entries) => Ok(entries.iter().any(|entry| ObjectName::from_stub_name(&entry.name).is_some())),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
        Err(e) => Err(io_error("list data directory", &data, e)),
    }
}

/// Creates an empty directory, deleting what an earlier attempt left there.
pub(super) fn reset_dir(disk: &dyn Disk, dir: &Path) -> Result<()> {
    let reset = disk.remove_dir_all(dir).and_then(|()| disk.create_dir_all(dir));
    reset.map_err(|e| io_error("create directory", dir, e))
}
