//! Decides whether a vnode can recover from its checkpoint. Startup and `tidemark verify` share this decision.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result, VgroupId};
use store::check_manifest_is_current;
use wal::Disk;

use super::tables::Contents;
use super::{CheckpointFile, DATA_DIR, Header, Writers};

/// Where recovery starts.
#[derive(Debug)]
pub(crate) enum Recovery {
    /// The checkpoint is intact and the log continues it.
    FromCheckpoint(Box<Contents>),
    /// There is no checkpoint, and the log is complete.
    FromLog,
    /// The checkpoint is damaged or stale, and the log is complete.
    Rebuild(Error),
}

/// Inspects the vnode in `dir`. `vgroup` is unknown for a bare copy of the folder. Writes nothing; blocks.
///
/// # Errors
/// [`Code::Damaged`] if neither the checkpoint nor the log can restore the state; a newer format; I/O errors.
pub(crate) fn inspect(
    file: &CheckpointFile,
    disk: &Arc<dyn Disk>,
    dir: &Path,
    vgroup: Option<VgroupId>,
    writers: Writers,
) -> Result<Recovery> {
    inspect_contents(file.read(writers), file, disk, dir, vgroup)
}

/// Like [`inspect`], with what was `read` from the file.
pub(super) fn inspect_contents(
    read: Result<Option<Contents>>,
    file: &CheckpointFile,
    disk: &Arc<dyn Disk>,
    dir: &Path,
    vgroup: Option<VgroupId>,
) -> Result<Recovery> {
    let checked = read.and_then(|contents| {
        if let Some(Contents { header, .. }) = &contents {
            check_owner(file, header, vgroup)?;
            check_current(disk, dir, header).map_err(|error| file.named(&error))?;
        }
        Ok(contents)
    });
    let damage = match checked {
        Ok(Some(contents)) => return Ok(Recovery::FromCheckpoint(Box::new(contents))),
        Ok(None) => None,
        Err(error) if error.code() == Code::Damaged => Some(error),
        Err(error) => return Err(error),
    };
    match raft::check_log_covers(disk, dir, None) {
        Err(error) if error.code() == Code::Damaged => {
            let damage =
                damage.unwrap_or_else(|| file.named(&Error::text(Code::Damaged, "missing or empty")));
            let text = format!("{}; it cannot be rebuilt: {}", damage.message(), error.message());
            Err(Error::text(Code::Damaged, text).hint(
                "a replicated vgroup repairs itself; otherwise restore the data directory from a backup",
            ))
        }
        checked => checked.map(|()| damage.map_or(Recovery::FromLog, Recovery::Rebuild)),
    }
}

fn check_owner(file: &CheckpointFile, header: &Header, vgroup: Option<VgroupId>) -> Result<()> {
    let Some(wanted) = vgroup.filter(|wanted| *wanted != header.vgroup) else { return Ok(()) };
    let error = Error::text(
        Code::InvalidConfig,
        format!("belongs to another vgroup: vgroup={} wanted={wanted}", header.vgroup),
    );
    Err(file
        .named(&error)
        .hint("move the directory back to its own vgroup, or restore this one from a backup"))
}

/// Checksums do not reveal an older copy of the file, or an older commit in it. The log and the data files do.
fn check_current(disk: &Arc<dyn Disk>, dir: &Path, header: &Header) -> Result<()> {
    raft::check_log_covers(disk, dir, Some(&header.raft))
        .and_then(|()| check_manifest_is_current(&**disk, &dir.join(DATA_DIR), &header.manifest))
        .map_err(|error| match error.code() {
            Code::Damaged => Error::text(Code::Damaged, format!("stale: {}", error.message())),
            _ => error,
        })
}
