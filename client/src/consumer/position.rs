//! Positions in a vgroup's WAL and in its snapshot.

/// A position that can be committed or resumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// -1 means the start of the WAL.
    pub(crate) offset: i64,
    /// Empty outside a snapshot.
    pub(crate) cursor: Vec<u8>,
}

impl Position {
    pub(crate) const fn in_wal(offset: i64) -> Self {
        Self { offset, cursor: Vec::new() }
    }
}

/// The positions before and after a snapshot message.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotSpan {
    /// `None` for the consumer's first message of the vgroup, which follows the committed offset.
    pub(crate) before: Option<Position>,
    /// The cursor after the message.
    pub(crate) cursor: Vec<u8>,
}

/// A vgroup's progress in its snapshot.
#[derive(Debug, Default)]
pub(super) struct SnapshotProgress {
    /// The cursor of `VgroupState::position`.
    pub(super) cursor: Vec<u8>,
    /// Whether reading starts with a snapshot; `None` until the server has reported it.
    pub(super) is_first: Option<bool>,
    /// Set while the latest message is from the snapshot.
    pub(super) latest: Option<SnapshotSpan>,
}

/// The versions in a WAL: `first..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogRange {
    pub(crate) first: u64,
    pub(crate) end: u64,
    /// The lowest offset from which no message was deleted, if that is below `first`.
    pub(crate) intact_from: Option<u64>,
}

/// Where a write time lies in the WAL of one vgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimeOffset {
    /// The vgroup.
    pub vgroup: u32,
    /// The first version that the server received at or after the time, or the end of the WAL if there is none.
    pub offset: i64,
    /// Whether records that the server received at or after the time may be missing: retention has deleted them, or they
    /// are in the parent of a split that is not assigned.
    pub is_trimmed: bool,
}
