use crate::format::FILLER_BYTES_MAX;
use crate::format::segment::SegmentHeader;

/// Settings of one log. Only [`Rolling`] and retention, which is passed to [`Wal::retain`](crate::Wal::retain), can
/// change while the log is open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// A segment that would grow past this is closed first. A single larger record still gets its segment.
    pub segment_bytes_max: u64,
    /// A segment older than this is closed at the next append or [`Wal::roll_if_due`](crate::Wal::roll_if_due);
    /// 0 = never by age.
    pub roll_period_ns: i64,
    /// Distance of entries in the sparse index.
    pub index_bytes: u64,
    /// The read size of a sequential reader, after some smaller reads at its start. A large record is read alone.
    pub read_bytes: usize,
    /// The most plain bytes in one piece of a compressed segment. A seek decodes one piece.
    pub piece_bytes: usize,
    /// An append that extends the file also writes zeros up to the next multiple of this, which later appends overwrite. A
    /// power of two up to 64 KiB; 0 turns it off. A small segment has a smaller step.
    pub filler_bytes: u64,
    /// Seed for the segment salts. Use a different value for each opening. Tests use a fixed one.
    pub salt_seed: u64,
    /// The smallest number of versions that is reserved on disk at a time, so that none is assigned twice after a power
    /// loss (see [`Wal::pad`](crate::Wal::pad)). 0 turns this off, for logs whose versions are not visible before they
    /// are durable.
    pub reserved_versions: u64,
    /// An injected bug, to show that the tests detect it.
    #[doc(hidden)]
    pub planted: Option<Planted>,
}

/// Bugs that tests can inject.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Planted {
    /// Block checksums start from 0 instead of the segment's seed.
    UnseededCrc,
    /// Opening takes the end of a closed segment from its file, not from its successor.
    EndIgnored,
}

/// When a segment is closed. Can change while the log is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rolling {
    /// A segment that would grow past this is closed first. A single larger record still gets its segment.
    pub segment_bytes_max: u64,
    /// A segment older than this is closed at the next append or [`Wal::roll_if_due`](crate::Wal::roll_if_due);
    /// 0 = never by age.
    pub roll_period_ns: i64,
}

impl Options {
    /// The initial value for the checksums of a segment's blocks.
    pub(crate) fn seed(&self, header: &SegmentHeader) -> u32 {
        if self.planted == Some(Planted::UnseededCrc) { 0 } else { header.seed() }
    }

    /// Spare reserved versions for proposals in flight, so that their appends need not wait for the disk.
    pub(crate) const fn version_headroom(&self) -> u64 {
        self.reserved_versions / 4
    }

    pub(crate) fn rolling(&self) -> Rolling {
        Rolling { segment_bytes_max: self.segment_bytes_max, roll_period_ns: self.roll_period_ns }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes_max: 64 << 20,
            roll_period_ns: 0,
            index_bytes: 16 << 10,
            read_bytes: 256 << 10,
            piece_bytes: 128 << 10,
            filler_bytes: FILLER_BYTES_MAX as u64,
            salt_seed: 0,
            reserved_versions: 0,
            planted: None,
        }
    }
}
