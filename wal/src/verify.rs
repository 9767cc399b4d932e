//! Checks log files for `wal verify`. It only reads, so it can run while a server has the log open.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Version;
use crate::disk::{Access, Disk};
use crate::error::{Damage, Fault, Result, WalError};
use crate::find::{OpenSegment, SegmentFile, find};
use crate::open::check_link;
use crate::scan::check_torn_tail;
use crate::suspect::find_suspects;

/// The result of verifying one segment.
#[derive(Debug)]
pub struct SegmentReport {
    /// The file.
    pub file: PathBuf,
    /// Version of its first record, from the file name.
    pub first: Version,
    /// Version after its last intact record.
    pub next: Version,
    /// Intact records.
    pub records: u64,
    /// Plain bytes up to the end of the last intact record.
    pub bytes: u64,
    /// Size of the file.
    pub file_bytes: u64,
    /// Whether the file is compressed.
    pub is_compressed: bool,
    /// Whether it is intact.
    pub state: SegmentState,
}

/// The condition of a segment.
#[derive(Debug)]
#[non_exhaustive]
pub enum SegmentState {
    /// Everything up to its logical end is intact.
    Intact,
    /// A trailing segment without content. The next opening removes it.
    Blank,
    /// Removed from the log by a truncation or a reset. The next opening deletes the file.
    Superseded,
    /// The last segment ends in an incomplete write, from a crash or an append in progress. The next opening discards
    /// it.
    TornTail {
        /// Size of the incomplete write.
        bytes: u64,
    },
    /// The last segment ends in a record that was written in full and is damaged. It may have been acknowledged. The next
    /// opening discards it.
    DamagedTail {
        /// Size of that record and what follows it.
        bytes: u64,
    },
    /// Damaged or unreadable.
    Bad(WalError),
}

impl SegmentState {
    /// Whether this is damage that opening does not discard.
    #[must_use]
    pub fn is_bad(&self) -> bool {
        matches!(self, Self::Bad(_))
    }
}

/// Verifies every record of a segment, of a log's directory, or of all logs in a directory tree.
///
/// # Errors
/// I/O errors from listing directories. Errors of a segment are in its report.
pub fn verify(disk: &Arc<dyn Disk>, path: &Path) -> Result<Vec<SegmentReport>> {
    let mut reports = Vec::new();
    for log in find(&**disk, path)? {
        reports.extend(log.begin_fault.map(missing));
        reports.extend(log.segments.iter().filter_map(|found| verify_segment(disk, found)));
        if let Some(fault) = log.end_fault.map(missing) {
            // The segment may be there and blank, which is harmless only if it never had a record.
            reports.retain(|report| report.file != fault.file);
            reports.push(fault);
        }
    }
    Ok(reports)
}

/// The report for a missing segment.
fn missing(fault: WalError) -> SegmentReport {
    let (file, first) = match &fault {
        WalError::Damaged(damage) => (damage.file.clone(), damage.version),
        WalError::NewerFormat { file, .. } | WalError::Io { file, .. } => (file.clone(), Version::default()),
        _ => (PathBuf::new(), Version::default()),
    };
    SegmentReport {
        file,
        first,
        next: first,
        records: 0,
        bytes: 0,
        file_bytes: 0,
        is_compressed: false,
        state: SegmentState::Bad(fault),
    }
}

/// Returns `None` if retention has deleted the segment meanwhile.
pub(crate) fn verify_segment(disk: &Arc<dyn Disk>, found: &SegmentFile) -> Option<SegmentReport> {
    let mut report = SegmentReport {
        file: found.path(),
        first: found.first,
        next: found.first,
        records: 0,
        bytes: 0,
        file_bytes: 0,
        is_compressed: false,
        state: SegmentState::Intact,
    };
    match check(disk, found, &mut report) {
        Ok(state) => report.state = state,
        Err(WalError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => return None,
        Err(e) => report.state = SegmentState::Bad(e),
    }
    Some(report)
}

fn check(disk: &Arc<dyn Disk>, found: &SegmentFile, report: &mut SegmentReport) -> Result<SegmentState> {
    let path = found.path();
    let file = disk.open(&path, Access::Read).map_err(WalError::io("open segment", &path))?;
    report.file_bytes = file.len().map_err(WalError::io("read segment", &path))?;
    if found.superseded {
        return Ok(SegmentState::Superseded);
    }
    if found.blank {
        return Ok(SegmentState::Blank);
    }
    let opened = OpenSegment::new(disk, found)?;
    report.is_compressed = opened.content.compressed().is_some();
    report.file_bytes = opened.content.file_bytes().map_err(WalError::io("read segment", &path))?;
    let scanned = opened.scan()?;
    report.next = scanned.next;
    report.records = scanned.records;
    report.bytes = scanned.end.offset;
    let at = |what| Damage { file: path.clone(), offset: scanned.end.offset, version: scanned.next, what };
    let state = match (scanned.stopped, found.next) {
        (None, Some(next)) => {
            if next.prev.is_some_and(|prev| prev.first == found.first && prev.end > scanned.end.offset) {
                return Err(at(Fault::Truncated).into());
            }
            let segment = &opened.segment;
            check_link(&**disk, &found.dir, &segment.header, segment.seed, &next)?;
            Ok(SegmentState::Intact)
        }
        (Some(fault), None) if found.is_last => {
            let trailing = check_torn_tail(&opened.segment, &scanned, fault, opened.limit)?;
            if trailing.is_filler {
                return Ok(SegmentState::Intact);
            }
            let bytes = opened.limit - scanned.end.offset;
            let suspects = find_suspects(&opened.segment, scanned.end.offset, scanned.next, opened.limit)?;
            let is_damaged = suspects.is_some_and(|suspects| suspects.is_damaged);
            Ok(if is_damaged {
                SegmentState::DamagedTail { bytes }
            } else {
                SegmentState::TornTail { bytes }
            })
        }
        (None, None) if found.is_last => Ok(SegmentState::Intact),
        (_, None) if found.below == Some(scanned.next) => Ok(SegmentState::Intact),
        (fault, _) => Err(WalError::from(at(fault.unwrap_or(Fault::Truncated)))),
    }?;
    if !opened.content.is_redundancy_intact().map_err(WalError::io("read segment", &path))? {
        return Err(Damage { file: path, offset: 0, version: found.first, what: Fault::Redundancy }.into());
    }
    Ok(state)
}
