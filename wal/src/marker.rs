//! Reads and stores the `end` file, and detects a missing last segment with it.

use std::path::{Path, PathBuf};

use crate::Version;
use crate::disk::{Disk, read_file, write_file_atomic};
use crate::error::{Damage, Fault, Result, WalError};
use crate::format::marker::{EndMarker, FILE_NAME};
use crate::format::segment::{SegmentHeader, file_name};
use crate::format::{BadHeader, FORMAT_VERSION};

pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join(FILE_NAME)
}

impl EndMarker {
    /// The default if there is no file: a new log, or one from a data directory of format 1.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Self> {
        let file = path(dir);
        let content = read_file(disk, &file).map_err(WalError::io("read", &file))?;
        let Some(content) = content else { return Ok(Self::default()) };
        Self::decode(&content).map_err(|bad| match bad {
            BadHeader::Newer(found) => WalError::NewerFormat { file, found, known: FORMAT_VERSION },
            BadHeader::Damaged => {
                Damage { file, offset: 0, version: Version::ZERO, what: Fault::EndMarker }.into()
            }
        })
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn store(&self, disk: &dyn Disk, dir: &Path) -> Result<()> {
        let path = path(dir);
        write_file_atomic(disk, &path, &self.encode()).map_err(WalError::io("write end marker", &path))
    }

    /// Whether `headers` include the marked segment or one that was created after it.
    pub(crate) fn is_reached_by<'a>(&self, headers: impl IntoIterator<Item = &'a SegmentHeader>) -> bool {
        headers.into_iter().map(|header| header.sequence).max().unwrap_or(0) >= self.sequence
    }

    /// Refuses a log whose last segment is missing or blank.
    pub(crate) fn check(&self, dir: &Path, headers: &[SegmentHeader]) -> Result<()> {
        if self.is_reached_by(headers) {
            return Ok(());
        }
        let file = dir.join(file_name(self.segment));
        Err(Damage { file, offset: 0, version: self.segment, what: Fault::LastSegment }.into())
    }
}
