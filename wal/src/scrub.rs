//! Verifies single segments of a log that is in use, and remembers the damaged ones.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::Version;
use crate::disk::{Disk, find_bad_sector};
use crate::error::{Damage, Fault, Result, WalError};
use crate::find::{SegmentFile, find};
use crate::format::segment::{file_name, parse_file_name};
use crate::open::{list, open_header, segment_files};
use crate::verify::{SegmentState, verify_segment};

/// The names and sizes of the segments in `dir`, oldest first. Blocks.
///
/// # Errors
/// I/O errors.
pub fn segment_sizes(disk: &dyn Disk, dir: &Path) -> Result<Vec<(String, u64)>> {
    let files = list(disk, dir)?.into_iter().filter(|entry| parse_file_name(&entry.name).is_some());
    Ok(files.map(|entry| (entry.name, entry.len)).collect())
}

/// The segments of one log that are known to be damaged, by file name.
#[derive(Debug, Default)]
pub struct DamagedSegments(Mutex<BTreeMap<String, Damage>>);

impl DamagedSegments {
    /// Verifies the segment `name` in `dir`, and records whether it is damaged. One that is gone is not. Blocks.
    ///
    /// # Errors
    /// I/O errors other than a bad sector. They change no record.
    pub fn scrub(&self, disk: &Arc<dyn Disk>, dir: &Path, name: &str) -> Result<()> {
        let Some(first) = parse_file_name(name) else { return Ok(()) };
        if !is_intact(disk, dir, first) {
            // An append, a truncation or a deletion during a read can look like damage, but not twice like the same.
            let path = dir.join(name);
            if let Some(damage) = damage_or_bad_sector(disk, &path, first)?
                && damage_or_bad_sector(disk, &path, first)?.as_ref() == Some(&damage)
            {
                self.record(&damage);
                return Ok(());
            }
        }
        self.0.lock().remove(name);
        Ok(())
    }

    /// Records damage that a reader has found.
    pub fn record(&self, damage: &Damage) {
        let Some(name) = damage.file.file_name().and_then(|name| name.to_str()) else { return };
        if self.0.lock().insert(name.to_owned(), damage.clone()).is_none() {
            tracing::error!(%damage, "WAL segment is damaged");
        }
    }

    /// Forgets the segment at `first`, which was replaced by an intact file.
    pub fn forget(&self, first: Version) {
        self.0.lock().remove(&file_name(first));
    }

    /// The damage in a log that now begins at `first`. Retention deletes damaged segments like any other.
    #[must_use]
    pub fn retained(&self, first: Version) -> BTreeMap<String, Damage> {
        let mut known = self.0.lock();
        known.retain(|_, damage| damage.version >= first);
        known.clone()
    }
}

/// The usual case: an intact segment that the next file continues. It spares reading the headers of the whole log.
fn is_intact(disk: &Arc<dyn Disk>, dir: &Path, first: Version) -> bool {
    let check = || {
        let below = segment_files(&list(&**disk, dir).ok()?).into_iter().find(|next| *next > first)?;
        let found = SegmentFile {
            dir: dir.to_path_buf(),
            first,
            blank: false,
            superseded: false,
            is_last: false,
            next: Some(open_header(&**disk, dir, below).ok()?),
            below: Some(below),
        };
        verify_segment(disk, &found)
    };
    check().is_some_and(|report| !report.state.is_bad())
}

fn damage_or_bad_sector(disk: &Arc<dyn Disk>, path: &Path, first: Version) -> Result<Option<Damage>> {
    damage_of(disk, path).or_else(|error| {
        let offset = find_bad_sector(&**disk, path).ok_or(error)?;
        Ok(Some(Damage { file: path.to_owned(), offset, version: first, what: Fault::BadSector }))
    })
}

fn damage_of(disk: &Arc<dyn Disk>, path: &Path) -> Result<Option<Damage>> {
    let logs = match find(&**disk, path) {
        Err(WalError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => return Ok(None),
        logs => logs?,
    };
    let report = logs.iter().flat_map(|log| &log.segments).find_map(|found| verify_segment(disk, found));
    match report.map(|report| report.state) {
        Some(SegmentState::Bad(WalError::Damaged(damage))) => Ok(Some(damage)),
        Some(SegmentState::Bad(error)) => Err(error),
        _ => Ok(None),
    }
}
