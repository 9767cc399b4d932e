//! The request for changes, and its result.

use std::sync::Arc;

use model::{TableUid, Version};
use query::source::TimeRange;
use serde::{Deserialize, Serialize};

use super::Spacing;

/// This many listed gaps take about as much memory as one change.
const GAPS_PER_CHANGE: usize = 8;

/// Asks for the changes of one relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesRequest {
    /// The super table or normal table to follow.
    pub relation: TableUid,
    /// Restricts a super table to one child.
    pub child: Option<TableUid>,
    /// The first version to read. The child of a split starts no earlier than its origin.
    pub from: Version,
    /// The rows of a table are reported as separate ranges where two timestamps are further apart than this.
    /// A very large record may be divided less finely.
    pub gap_ticks: i64,
}

/// The result of one read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeBatch {
    /// The records that changed the relation, in version order.
    pub records: Vec<ChangeRecord>,
    /// The next version to read. It passes `end` if the WAL ends with commits or other internal records.
    pub next: Version,
    /// The version after the last Data, Meta or Delete record.
    pub end: Version,
    /// Retention or truncation has removed records that the reader had not returned, or had returned as valid.
    pub lost: bool,
    /// The vgroup is sealed for a split, so `end` is final.
    pub sealed: bool,
    /// The receive time of the last record read, whichever table it changed. Later records are not older.
    pub read_until_ns: i64,
}

impl ChangeBatch {
    /// Whether the reader had returned every change at the time of the read.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.next >= self.end
    }
}

/// The changes of one WAL record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRecord {
    /// The record's version.
    pub version: Version,
    /// Its receive time, in nanoseconds since the epoch.
    pub received_ns: i64,
    /// Never empty.
    pub changes: Vec<Change>,
}

impl ChangeRecord {
    /// Its size for the limits of batches and buffers, in changes.
    #[must_use]
    pub fn weight(&self) -> usize {
        let weight = |change: &Change| match change {
            Change::Rows { spacing: Spacing::Gaps(gaps), .. } => 1 + gaps.len() / GAPS_PER_CHANGE,
            _ => 1,
        };
        self.changes.iter().map(weight).sum()
    }
}

/// One change of the relation. A table's name is the one it had at that version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Rows were inserted or updated. Both ends of `time` are timestamps of written rows.
    Rows {
        /// The child or normal table.
        table: Arc<str>,
        /// The first and last timestamp.
        time: TimeRange,
        /// The timestamps between them.
        spacing: Spacing,
    },
    /// Rows were deleted.
    Deleted {
        /// The child or normal table; `None` for all children of the super table.
        table: Option<Arc<str>>,
        /// Narrowed to the rows that existed. If none did, it is the statement's range and may be unbounded.
        time: TimeRange,
    },
    /// The tags of a child changed, or a child or normal table was dropped.
    Table {
        /// The table.
        name: Arc<str>,
        /// Whether it was dropped.
        dropped: bool,
    },
    /// The relation was altered, or the super table was dropped.
    Schema,
    /// A statement created a child table. One that a write creates appears only with its rows.
    Created(Arc<str>),
    /// The server has generated the timestamps of this many [`Change::Rows`], which follow.
    Generated(usize),
    /// The names of the tags that have changed in the [`Change::Table`]s which follow in this record.
    Tags(Vec<String>),
    /// The WAL may have lost unsynced records here. A reader may have used them before it went back to an earlier position.
    /// The record has no other change, and its time is that of the restart.
    PowerLoss,
}
