//! Positions and statistics that a vnode reports.

use model::Version;

/// Positions of a shard in its log; `docs/internals/positions.md` defines each. `retained <= checkpoint + 1`,
/// `checkpoint <= applied <= committed <= appended`, `durable <= appended`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VnodePositions {
    /// First version that consumers can still read.
    pub retained: Version,
    /// Last version that the checkpoint holds; `None` before the first checkpoint.
    pub checkpoint: Option<Version>,
    /// Last version that Raft has given up; `None` before the first checkpoint.
    pub floor: Option<Version>,
    /// Last version that is on disk for certain.
    pub durable: Option<Version>,
    /// Last version that scans and subscriptions show.
    pub applied: Version,
    /// Last version that is agreed upon.
    pub committed: Version,
    /// Last version in the log.
    pub appended: Version,
}

impl VnodePositions {
    /// Whether they stand in the order that `docs/internals/positions.md` draws.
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

    /// Version after the last one that consumers can read: what they call the end of the log.
    #[must_use]
    pub fn end(&self) -> Version {
        self.applied.next()
    }
}

/// How much a shard holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    /// Bytes of data files.
    pub file_bytes: u64,
    /// Rows in data files, those that are overwritten or deleted included.
    pub file_rows: u64,
    /// Bytes of the last cache.
    pub cache_bytes: usize,
    /// Tables whose last rows it holds.
    pub cached_tables: usize,
}

/// What a group has on one topic here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupOffsets {
    /// Committed offset: next version to deliver.
    pub committed: Option<Version>,
    /// Where `latest` was resolved, while there is no committed offset.
    pub start: Option<Version>,
    /// First version kept.
    pub log_first: Version,
    /// Version after the last one applied.
    pub log_end: Version,
}
