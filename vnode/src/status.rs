//! Positions and statistics that a vnode reports.

use model::Version;
use serde::{Deserialize, Serialize};

/// Positions of a vnode in its log; `docs/internals/positions.md` defines each. `retained <= checkpoint + 1`,
/// `checkpoint <= applied <= committed <= appended`, `durable <= appended`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodePositions {
    /// First version that consumers can still read.
    pub retained: Version,
    /// Last version that the checkpoint holds; `None` before the first checkpoint.
    pub checkpoint: Option<Version>,
    /// Last version purged from Raft's view of the log; `None` before the first checkpoint.
    pub floor: Option<Version>,
    /// Last version that is synced to disk.
    pub durable: Option<Version>,
    /// Last version visible to scans and subscriptions.
    pub applied: Version,
    /// Last version committed by Raft.
    pub committed: Version,
    /// Last version in the log.
    pub appended: Version,
}

impl VnodePositions {
    /// Whether the positions satisfy their ordering invariants.
    #[must_use]
    pub fn check(&self) -> bool {
        let checkpoint = self.checkpoint.unwrap_or_default();
        self.floor <= self.checkpoint
            && self.retained <= checkpoint.next()
            && checkpoint <= self.applied
            && self.applied <= self.committed
            && self.committed <= self.appended
            && self.durable.is_none_or(|durable| durable <= self.appended)
    }

    /// The log end offset: the version after the last one that consumers can read.
    #[must_use]
    pub fn end(&self) -> Version {
        self.applied.next()
    }
}

/// Table counts and storage sizes of a vnode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodeCounts {
    /// Super tables.
    pub stables: usize,
    /// Child and normal tables.
    pub tables: usize,
    /// Normal tables alone.
    pub normal_tables: usize,
    /// Bytes of rows in memory.
    pub memtable_bytes: usize,
    /// Data files.
    pub files: usize,
    /// Bytes of data files on the local disk, where a remote file has only its stub.
    pub file_bytes: u64,
    /// Rows in data files, including overwritten and deleted ones.
    pub file_rows: u64,
    /// Bytes of the last cache.
    pub cache_bytes: usize,
    /// Tables in the last cache.
    pub cached_tables: usize,
    /// Bytes of the retained WAL.
    pub wal_bytes: u64,
    /// Those of `files` that are in the cold store. Postcard skips it.
    #[serde(skip)]
    pub remote_files: usize,
    /// Their bytes in the cold store. Postcard skips it.
    #[serde(skip)]
    pub remote_bytes: u64,
}

/// Where SSMIGRATE moves data files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// The files that are past SS_KEEPLOCAL go to the cold store.
    ToCold,
    /// All remote files come back.
    ToLocal,
}

/// The data files that SSMIGRATE has moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migrated {
    /// Their number.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
}

/// A consumer group's offsets for one topic on one vnode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffsets {
    /// Committed offset: next version to deliver.
    pub committed: Option<Version>,
    /// Where the group starts, while no consumer has committed. The start of a Kafka group is its offset too.
    pub start: Option<Version>,
    /// First version kept.
    pub log_first: Version,
    /// Version after the last one applied.
    pub log_end: Version,
    /// The group's unfinished snapshot. `committed` is `None` until it is finished.
    pub snapshot: Option<SnapshotOffsets>,
}

/// Where a consumer group resumes, as a row number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowOffset {
    /// The number of the next row to deliver.
    pub row: u64,
    /// The text that was committed with it. Empty if the group has committed a version.
    pub metadata: String,
}

/// The committed position of a group in its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotOffsets {
    /// Where the WAL follows.
    pub version: Version,
    /// Whether none of its messages is committed.
    pub is_unread: bool,
    /// A hash of the super tables and their schema versions at `version`.
    pub stables_digest: u64,
}
