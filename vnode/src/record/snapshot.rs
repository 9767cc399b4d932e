//! The Offset records of snapshot mode, and positions inside a snapshot.

use bytes::Bytes;
use model::{Code, ConsumerId, Epoch, Error, Result, TableUid, TopicId, Version};
use serde::{Deserialize, Serialize};

use super::small;

/// A change of one group's snapshot. It has no effect unless the consumer owns the vgroup in this epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRecord {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// The consumer that made the change.
    pub consumer: ConsumerId,
    /// Its fencing epoch.
    pub epoch: Epoch,
    /// The commit's sequence number, or `None` if a reader made the change.
    pub sequence: Option<u64>,
    /// The change.
    pub step: SnapshotStep,
}

/// What a [`SnapshotRecord`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotStep {
    /// Replaces the group's position by the start of a snapshot at this record's version.
    Begin,
    /// Stores a position in the snapshot of `version`. [`SnapshotCursor::End`] finishes the snapshot.
    Commit {
        /// The version of the snapshot's `Begin`.
        version: Version,
        /// The position.
        cursor: SnapshotCursor,
    },
    /// Discards the snapshot, and leaves the group without a position.
    Forget,
    /// The group has caught up, so retention no longer waits for it.
    ReleaseHold,
    /// Finishes the snapshot of `version`, which had no message, for a group that has never committed.
    EndEmpty {
        /// The version of the snapshot's `Begin`.
        version: Version,
    },
}

/// The last item of a snapshot that was delivered. Items come in the order of these variants, and then by uid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotCursor {
    /// Nothing yet.
    Start,
    /// The definition of this super table.
    Stable(TableUid),
    /// The definition of this child or normal table.
    Table(TableUid),
    /// This row.
    Row(RowPosition),
    /// Everything.
    End,
    /// Takes the place of `Row` for a super table with remote files, which is read one period after the other. All its rows
    /// before the period were delivered, and those within it up to this one.
    RowInPeriod {
        /// The row.
        row: RowPosition,
        /// The first tick of the period.
        first: i64,
        /// Its last tick.
        last_inclusive: i64,
    },
}

/// Identifies a stored row. The fields are in sort order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RowPosition {
    /// The super table, or the normal table.
    pub owner: TableUid,
    /// The child or normal table.
    pub table: TableUid,
    /// The primary timestamp.
    pub tick: i64,
    /// The second part of a composite key as [`proto::keys::RowKeys`] gives it: zero and empty if there is none.
    pub key: (i64, String),
}

impl SnapshotCursor {
    /// The bytes that clients and checkpoints hold. Never empty.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        // Postcard can write all of these types.
        small::encode(self).unwrap_or_default()
    }

    /// Decodes the result of [`to_bytes`](Self::to_bytes).
    ///
    /// # Errors
    /// [`Code::BadRequest`] for any other bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        small::decode(bytes).map_err(|_| {
            Error::with(Code::BadRequest, "invalid snapshot cursor")
                .hint("send the cursor of a received message unchanged")
        })
    }
}
