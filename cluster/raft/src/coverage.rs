//! Checks, without opening a group, that its log has the records that its checkpoint lacks.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result};
use wal::{Disk, DumpFilter, Version};

use crate::checkpoint::Checkpoint;
use crate::error::{of_io, of_wal};
use crate::floor::floor_next;
use crate::state_files::WAL_DIR;

/// Checks that the log of the group in `dir` begins no later than where `checkpoint` ends, and that the two together reach
/// the floor. This catches a missing or stale checkpoint. Damage inside the log is left to the replay. Blocks.
///
/// # Errors
/// [`Code::Damaged`] naming the missing versions, and I/O errors.
pub fn check_log_covers(disk: &Arc<dyn Disk>, dir: &Path, checkpoint: Option<&Checkpoint>) -> Result<()> {
    let applied = checkpoint.and_then(|checkpoint| checkpoint.applied);
    let next = applied.map_or(Version::ZERO, |applied| applied.version.next());
    let lacking = |what: String| {
        Err(Error::text(Code::Damaged, format!("recovery needs the log from version {next}, but {what}")))
    };
    let log = dir.join(WAL_DIR);
    let first = first_version(&**disk, &log)?;
    if let Some(first) = first.filter(|first| *first > next) {
        return lacking(format!("the log begins at version {first}"));
    }
    let floor = match floor_next(&**disk, dir) {
        // Opening or verifying the group reports a damaged floor file with its own remedy.
        Err(error) if error.code() == Code::Damaged => None,
        read => read?.prev(),
    };
    match floor.filter(|floor| *floor >= next) {
        Some(floor) if first.is_none() || !reaches(disk, &log, floor)? => {
            lacking(format!("the log ends before version {floor}"))
        }
        _ => Ok(()),
    }
}

/// The version in the name of the first segment.
fn first_version(disk: &dyn Disk, log: &Path) -> Result<Option<Version>> {
    let entries = match disk.list(log) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        listed => listed.map_err(|error| of_io(&format!("listing {}", log.display()), error))?,
    };
    Ok(entries.iter().filter_map(|entry| entry.name.strip_suffix(".log")?.parse().ok()).min().map(Version))
}

fn reaches(disk: &Arc<dyn Disk>, log: &Path, version: Version) -> Result<bool> {
    let filter = DumpFilter { from: Some(version), ..DumpFilter::default() };
    let record = wal::dump(disk, log, filter).and_then(|mut records| records.next().transpose());
    Ok(record.map_err(of_wal)?.is_some())
}
