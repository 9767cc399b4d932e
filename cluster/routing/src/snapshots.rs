//! Snapshots of the mnode and of vgroups, for backups.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use model::backup::{File, Group};
use model::{ClockHistory, ClusterLevel, DatabaseInfo, Result};
use serde::{Deserialize, Serialize};

/// The newest format of data directories and snapshots. A cluster writes the format of its level.
pub const DATA_FORMAT: u32 = ClusterLevel::NEWEST.number();

/// The KEEP of `database` as a backup records it in [`Group::keep_minutes`].
#[must_use]
pub const fn keep_minutes(database: &DatabaseInfo) -> u64 {
    let [.., last] = database.options.keep_minutes;
    last
}

/// Takes snapshots on whichever node leads.
pub trait Snapshots: fmt::Debug + Send + Sync {
    /// A snapshot of the mnode or a vgroup, with everything that was acknowledged before the call.
    fn take(&self, group: u32) -> BoxFuture<'_, Result<Arc<dyn Snapshot>>>;
}

/// Files that do not change. They are released when this and the streams of its reads are dropped.
pub trait Snapshot: fmt::Debug + Send + Sync {
    /// What it holds.
    fn contents(&self) -> &SnapshotContents;

    /// In a snapshot of the mnode, the level that it has logged. No earlier snapshot of a vgroup needs a higher one.
    fn level(&self) -> ClusterLevel;

    /// Streams a range of a file. A read from offset 0 ends with an error if any part of the file is damaged.
    fn read(
        self: Arc<Self>,
        range: FileRange,
    ) -> BoxFuture<'static, Result<BoxStream<'static, Result<Bytes>>>>;
}

/// The description of a [`Snapshot`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapshotContents {
    /// Its WAL and checkpoint. The fields that come from the catalog are not set.
    pub group: Group,
    /// When its WAL was started, if it still has the first segment.
    pub log_started_ns: Option<i64>,
    /// Its files, with their paths in a data directory.
    pub files: Vec<File>,
    /// Only in a snapshot of the mnode.
    pub catalog: SnapshotCatalog,
    /// The clock of the node that took it.
    pub clock: ClockHistory,
}

/// What a snapshot of the mnode says about the server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SnapshotCatalog {
    /// When the server was created or restored.
    pub origin_ns: i64,
    /// Its databases, to list their vgroups. A peer sends them without `WAL_UNREAD_PERIOD` and the KEEP of tables; a
    /// restore reads the options from the snapshot's files.
    pub databases: Vec<Arc<DatabaseInfo>>,
}

/// A part of a file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FileRange {
    /// An index into the list of files.
    pub file: usize,
    /// The first byte.
    pub offset: u64,
    /// The number of bytes.
    pub len: u64,
}
