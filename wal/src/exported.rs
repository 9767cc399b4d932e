//! Describes and verifies the result of [`Wal::export`](crate::Wal::export), for a backup.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use crate::content::Content;
use crate::disk::Disk;
use crate::error::{Damage, Fault, Result, WalError};
use crate::find::{OpenSegment, SegmentFile, find};
use crate::format::segment::file_name;
use crate::open::open_header;
use crate::verify::{SegmentState, verify_segment};
use crate::{LastRecord, Version};

/// An exported log, which has no writer.
#[derive(Debug)]
pub struct ExportedLog {
    /// The version of its first record.
    pub first: Version,
    /// The version after its last record.
    pub next: Version,
    /// Its last record, even if retention has deleted it.
    pub last: Option<LastRecord>,
    /// When the log was started, if it still has its first segment.
    pub started_ns: Option<i64>,
    /// All segments but the last.
    pub closed: Vec<ClosedSegment>,
}

/// A segment that never changes again.
#[derive(Clone, Debug)]
pub struct ClosedSegment {
    /// The file name.
    pub name: String,
    /// The bytes that belong to the log. The file may be longer.
    pub len: u64,
    /// Its salt, length and last checksum, and if it is compressed its size and the checksum of its piece table. The
    /// checksums are chained, so these identify its bytes.
    pub identity: String,
    found: SegmentFile,
}

impl ExportedLog {
    /// Reads the segment headers and verifies the last segment. Blocks.
    ///
    /// # Errors
    /// I/O errors and damage.
    pub fn open(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let missing = || WalError::io("open log", dir)(ErrorKind::NotFound.into());
        let log = find(&**disk, dir)?.into_iter().next().ok_or_else(missing)?;
        if let Some(fault) = log.begin_fault.or(log.end_fault) {
            return Err(fault);
        }
        let (Some(oldest), Some((newest, closed))) = (log.segments.first(), log.segments.split_last()) else {
            return Err(missing());
        };
        verify(disk, newest)?;
        let tail = OpenSegment::new(disk, newest)?.scan()?;
        let header = open_header(&**disk, dir, oldest.first)?;
        let describe = |found: &SegmentFile| {
            let (content, header) = Content::open(&**disk, &found.path(), found.first)?;
            let end = found.next.and_then(|next| next.prev).ok_or_else(missing)?;
            let plain = format!("{}-{:016x}-{}-{:08x}", found.first, header.salt, end.end, end.last_crc);
            let (len, identity) = match content.compressed() {
                Some(compressed) => {
                    let len = content.file_bytes().map_err(WalError::io("read segment", &found.path()))?;
                    let len = len.min(compressed.file_bytes());
                    (len, format!("{plain}-{len}-{:08x}", compressed.table_crc))
                }
                None => (end.end, plain),
            };
            Ok(ClosedSegment { name: file_name(found.first), len, identity, found: found.clone() })
        };
        Ok(Self {
            first: oldest.first,
            next: tail.next,
            last: tail.last,
            started_ns: header.prev.is_none().then_some(header.created_ns),
            closed: closed.iter().map(describe).collect::<Result<_>>()?,
        })
    }
}

impl ClosedSegment {
    /// Compares every record with its checksums. Blocks.
    ///
    /// # Errors
    /// I/O errors and damage.
    pub fn verify(&self, disk: &Arc<dyn Disk>) -> Result<()> {
        verify(disk, &self.found)
    }
}

fn verify(disk: &Arc<dyn Disk>, found: &SegmentFile) -> Result<()> {
    match verify_segment(disk, found).map(|report| report.state) {
        // A backup that has every record is better than none.
        Some(SegmentState::Bad(WalError::Damaged(Damage { what: Fault::Redundancy, .. }))) => Ok(()),
        Some(SegmentState::Bad(error)) => Err(error),
        Some(_) => Ok(()),
        None => Err(WalError::io("open segment", &found.path())(ErrorKind::NotFound.into())),
    }
}
