//! Checks a vnode's checkpoint and data files without opening the vnode: also of a bare copy, and beside a server that uses them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Code, Error, Result, VgroupId};
use store::{FileMeta, verify_file};
use wal::Disk;

use crate::checkpoint::{CheckpointFile, DATA_DIR, Recovery, Writers, inspect};

/// How often a checkpoint is read again that a server may have been writing.
const TRIES: usize = 3;

/// One data file.
#[derive(Debug)]
pub struct FileReport {
    /// Its path, or that of its stub.
    pub file: PathBuf,
    /// What the checkpoint says of it.
    pub meta: FileMeta,
    /// What is wrong with it.
    pub fault: Option<Error>,
}

/// Reads every data file that the checkpoint of the vnode in `dir` names, and compares it with its checksum. Of a remote
/// file it reads only the stub. Empty where no checkpoint was stored yet. Writes nothing. Blocks for long.
///
/// # Errors
/// If a server would refuse or rebuild the checkpoint: `Damaged` with its name. I/O errors.
pub fn verify_files(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Vec<FileReport>> {
    let mut reports = Vec::new();
    for meta in named(disk, dir)? {
        let file = dir.join(DATA_DIR).join(meta.local_name());
        let fault = verify_file(disk, &dir.join(DATA_DIR), &meta).err();
        reports.push(FileReport { file, meta, fault });
    }
    if reports.iter().any(|report| report.fault.is_some()) {
        // A running server may have compacted or moved files in the meantime.
        let current = named(disk, dir)?;
        for report in &mut reports {
            report
                .fault
                .take_if(|_| current.iter().all(|meta| meta.local_name() != report.meta.local_name()));
        }
    }
    Ok(reports)
}

/// Checks that a start can recover the vnode in `dir`, from its checkpoint or from its log. Writes nothing. Blocks.
///
/// # Errors
/// What would take the vgroup offline.
pub fn check_recoverable(disk: &Arc<dyn Disk>, dir: &Path) -> Result<()> {
    inspect(&CheckpointFile::new(Arc::clone(disk), dir), disk, dir, vgroup_of(dir), Writers::Possible)
        .map(drop)
}

/// Whether the stopped vnode in `dir` has deleted its data files after a split. Writes nothing. Blocks.
///
/// # Errors
/// As [`check_recoverable`].
pub fn has_released_rows(disk: &Arc<dyn Disk>, dir: &Path) -> Result<bool> {
    let file = CheckpointFile::new(Arc::clone(disk), dir);
    Ok(match inspect(&file, disk, dir, vgroup_of(dir), Writers::Possible)? {
        Recovery::FromCheckpoint(contents) => {
            contents.split.seal.as_ref().is_some_and(|seal| seal.rows_released)
        }
        Recovery::FromLog | Recovery::Rebuild(_) => false,
    })
}

/// The files of the last checkpoint.
fn named(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Vec<FileMeta>> {
    let file = CheckpointFile::new(Arc::clone(disk), dir);
    let read = || match inspect(&file, disk, dir, vgroup_of(dir), Writers::Possible)? {
        Recovery::FromCheckpoint(contents) => Ok(contents.header.manifest.files),
        Recovery::FromLog => Ok(Vec::new()),
        Recovery::Rebuild(damage) => {
            Err(damage.hint("restart the server to rebuild the checkpoint from the WAL"))
        }
    };
    for _ in 1..TRIES {
        match read() {
            Err(error) if error.code() == Code::Damaged => {}
            other => return other,
        }
    }
    read()
}

/// The vgroup of a folder `vnode/N`. A bare copy may have any name.
fn vgroup_of(dir: &Path) -> Option<VgroupId> {
    let number = dir.file_name()?.to_str()?.parse().ok()?;
    dir.parent()?.ends_with("vnode").then_some(VgroupId(number))
}
