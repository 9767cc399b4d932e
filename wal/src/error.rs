use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use crate::Version;

/// Result of a log operation.
pub type Result<T, E = WalError> = std::result::Result<T, E>;

/// An error of the log. An I/O error is always [`WalError::Io`], and is never reported as damage or as the end of the
/// log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WalError {
    /// An I/O operation failed. The log's content is unchanged. A failed append seals the segment, and the next append
    /// starts a new one.
    #[error("failed to {op} file={}", file.display())]
    Io {
        /// The operation, as a verb phrase.
        op: &'static str,
        /// The file or directory concerned.
        file: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Stored data is corrupt. Nothing was changed; `wal verify` shows the extent.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// A newer release wrote this file.
    #[error("log has a newer format file={} format={found} newest_known={known}; open it with the release that wrote it", file.display())]
    NewerFormat {
        /// The segment.
        file: PathBuf,
        /// Its format version.
        found: u32,
        /// The newest format this build reads.
        known: u32,
    },
    /// An intact record of a kind that this build does not know.
    #[error("unknown record kind file={} offset={offset} version={version} kind={kind} format={format}", file.display())]
    UnknownKind {
        /// The segment.
        file: PathBuf,
        /// Where the record's header starts.
        offset: u64,
        /// The record's version.
        version: Version,
        /// The kind's number.
        kind: u8,
        /// Format version of the segment.
        format: u32,
    },
    /// Versions are appended without gaps.
    #[error("appended version is out of sequence expected={expected} got={got}")]
    Gap {
        /// The version that must come next.
        expected: Version,
        /// The version that the caller gave.
        got: Version,
    },
    /// Receive times must not decrease, except at a [clock step](crate::ClockStep) before a batch.
    #[error(
        "record is older than the previous one version={version} time_ns={time_ns} previous_ns={previous_ns}"
    )]
    TimeFalls {
        /// The version that the record would have had.
        version: Version,
        /// Its time.
        time_ns: i64,
        /// The time of the record before it.
        previous_ns: i64,
    },
    /// A body, or the whole batch, is larger than the format can hold.
    #[error("record is too large version={version} bytes={bytes} bytes_max={bytes_max}")]
    TooLarge {
        /// The version that the record would have had.
        version: Version,
        /// Its body's size.
        bytes: usize,
        /// The largest body allowed.
        bytes_max: usize,
    },
    /// Retention has deleted this version.
    #[error("version is no longer in the log version={version} first={first}")]
    Purged {
        /// The requested version.
        version: Version,
        /// The first remaining version.
        first: Version,
    },
    /// An fsync failed, so the page cache may differ from the disk. The log is read-only until
    /// [`Wal::heal`](crate::Wal::heal) has rewritten the unsynced records.
    #[error("log is read-only after a failed fsync dir={}", dir.display())]
    Poisoned {
        /// The log's directory.
        dir: PathBuf,
    },
}

impl WalError {
    pub(crate) fn io(op: &'static str, file: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { op, file: file.to_path_buf(), source }
    }

    /// Whether the disk, a quota or a file-size limit is exhausted: the write may succeed later.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Io { source, .. } if crate::disk::is_out_of_space(source))
    }

    /// Whether stored data is corrupt or unsupported, so that a retry cannot help.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(_) | Self::NewerFormat { .. } | Self::UnknownKind { .. })
    }
}

/// The position and type of corruption in a log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("log is damaged: {what} file={} offset={offset} version={version}", file.display())]
pub struct Damage {
    /// The segment.
    pub file: PathBuf,
    /// Byte offset of the header concerned. In a compressed segment, it counts the plain bytes.
    pub offset: u64,
    /// The version that is expected there.
    pub version: Version,
    /// What is wrong.
    pub what: Fault,
}

/// What is wrong with a block or a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The segment header is malformed, or fails its checksum.
    SegmentHeader,
    /// The segment header and the file name have different first versions.
    SegmentName,
    /// The segment does not continue the previous one: a segment is missing or was replaced.
    SegmentLink,
    /// A segment is missing, and neither retention nor a reset removed it.
    Missing,
    /// The `retained` file is malformed, or fails its checksum.
    Retained,
    /// The segment that the `end` file names is missing or blank.
    LastSegment,
    /// The `end` file fails its checksum.
    EndMarker,
    /// The file ends before its records do.
    Truncated,
    /// A record header is missing at the expected offset.
    Magic,
    /// A record header fails its checksum.
    HeaderCrc,
    /// An intact header does not chain to the previous one.
    Chain,
    /// An intact header has an unexpected version.
    Version,
    /// A body fails its checksum.
    BodyCrc,
    /// A piece of a compressed segment fails its checksum, or cannot be decoded.
    Piece {
        /// Where the piece starts in the file.
        file_offset: u64,
    },
    /// A header, a table entry or the index of a compressed segment is damaged. Every record can still be read.
    Redundancy,
    /// The disk keeps failing to read a part of the file. Only a scrub concludes this.
    BadSector,
}

/// Why the bytes of a segment cannot be read. The caller knows the file and the position.
#[derive(Debug)]
pub(crate) enum ReadError {
    Io(io::Error),
    Invalid(Fault),
}

impl From<io::Error> for ReadError {
    fn from(e: io::Error) -> Self {
        Self::Io(e)
    }
}

impl ReadError {
    /// The error of `op` on `file`, at `offset`, where `version` was expected.
    pub(crate) fn at(self, op: &'static str, file: &Path, offset: u64, version: Version) -> WalError {
        match self {
            Self::Io(source) => WalError::io(op, file)(source),
            Self::Invalid(what) => Damage { file: file.to_path_buf(), offset, version, what }.into(),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SegmentHeader => "segment header is not valid",
            Self::SegmentName => "segment header and file name disagree",
            Self::SegmentLink => "segment does not follow the previous segment",
            Self::Missing => "segment is missing",
            Self::Retained => "retention marker is not valid",
            Self::LastSegment => "last segment is missing or empty",
            Self::EndMarker => "end marker is not valid",
            Self::Truncated => "file is truncated",
            Self::Magic => "record header is missing",
            Self::HeaderCrc => "record header checksum mismatch",
            Self::Chain => "record does not follow the previous record",
            Self::Version => "record has an unexpected version",
            Self::BodyCrc => "record body checksum mismatch",
            Self::BadSector => "the disk cannot read a part of the file",
            Self::Redundancy => {
                "compressed header, table or index is not valid, but all records are readable"
            }
            Self::Piece { file_offset } => {
                return write!(f, "compressed piece at byte {file_offset} is not valid");
            }
        })
    }
}
