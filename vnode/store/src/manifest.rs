//! The manifest: the store's part of a checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{TableUid, Version};
use query::source::TimeRange;
use serde::{Deserialize, Serialize};

use crate::cold::RemoteFile;

/// The data files and the deletions not yet applied to them. A manifest is replaced atomically, and a file is
/// visible once a manifest lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Data files, oldest generation first.
    pub files: Vec<FileMeta>,
    /// DELETEs that at least one file predates.
    pub tombstones: Vec<Tombstone>,
    /// Dropped tables that still have rows in files, by owner, with the version of the drop.
    pub dropped: BTreeMap<TableUid, Arc<BTreeMap<TableUid, Version>>>,
    /// The generation of the next memtable. Generations of listed files are never reused.
    pub next_generation: u64,
}

impl Manifest {
    /// The manifest of a split's child: the tables in `moved`, listed by owner, are dropped at version `sealed_at`.
    pub fn without_tables(mut self, moved: &BTreeMap<TableUid, Vec<TableUid>>, sealed_at: Version) -> Self {
        let is_moved_normal_table =
            |owner: TableUid| moved.get(&owner).is_some_and(|tables| *tables == [owner]);
        self.files.retain(|file| !is_moved_normal_table(file.owner));
        let owners: BTreeSet<TableUid> = self.files.iter().map(|file| file.owner).collect();
        self.tombstones.retain(|tombstone| owners.contains(&tombstone.owner));
        self.dropped.retain(|owner, _| owners.contains(owner));
        // A compaction of the sealed parent may have recorded a later version. Deletions only apply to files with
        // an earlier version than their own, and no row has changed since the version before the seal.
        for file in &mut self.files {
            file.last_version = file.last_version.min(sealed_at.prev().unwrap_or_default());
        }
        for (owner, tables) in moved.iter().filter(|(owner, _)| owners.contains(owner)) {
            let dropped = Arc::make_mut(self.dropped.entry(*owner).or_default());
            dropped.extend(tables.iter().map(|table| (*table, sealed_at)));
        }
        self
    }
}

/// One Parquet file: rows of one super table (all its children of this vnode) or normal table, of one time bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMeta {
    /// Name within the data directory.
    pub name: String,
    /// The super table, or the normal table itself.
    pub owner: TableUid,
    /// Which bucket: timestamps divided by DURATION, rounded down.
    pub bucket: i64,
    /// The generation of the flushed memtable, or of the newest compaction input. Higher generations take
    /// precedence.
    pub generation: u64,
    /// Number of rows.
    pub rows: u64,
    /// Number of tables with rows in it.
    pub tables: u64,
    /// Lowest uid of a table in it.
    pub first_table: TableUid,
    /// Highest uid of a table in it.
    pub last_table: TableUid,
    /// Lowest WAL version that wrote a row.
    pub first_version: Version,
    /// The file reflects all writes and DELETEs of its rows up to this WAL version.
    pub last_version: Version,
    /// Earliest timestamp, in ticks.
    pub first_tick: i64,
    /// Latest timestamp, in ticks.
    pub last_tick_inclusive: i64,
    /// Whether some row does not supply all columns, so that `_set` has to be read where files overlap.
    pub partial: bool,
    /// Size in bytes.
    pub bytes: u64,
    /// CRC-32 of the whole file.
    pub checksum: u32,
    /// Size in bytes of the Parquet footer, its length and magic included.
    pub footer_bytes: u32,
    /// CRC-32 of the footer. Checked at startup, when verifying whole files would take too long.
    pub footer_checksum: u32,
    /// Set if the content is in the cold tier. The other fields still describe the whole file. Postcard skips it.
    #[serde(skip)]
    pub remote: Option<RemoteFile>,
}

impl FileMeta {
    /// The name of what the data directory has of it: the file itself, or its stub.
    #[must_use]
    pub fn local_name(&self) -> String {
        self.remote.map_or_else(|| self.name.clone(), |remote| remote.object.stub_name(&self.name))
    }

    /// The size of the file or stub in the data directory.
    #[must_use]
    pub fn local_bytes(&self) -> u64 {
        self.remote.map_or(self.bytes, |remote| remote.stub_bytes)
    }

    /// The size of its object; 0 for a local file.
    #[must_use]
    pub fn remote_bytes(&self) -> u64 {
        self.remote.map_or(0, |_| self.bytes)
    }

    /// The time range of the file's rows.
    #[must_use]
    pub const fn time(&self) -> TimeRange {
        TimeRange { first: self.first_tick, last_inclusive: self.last_tick_inclusive }
    }
}

/// The tables that a DELETE applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeleteScope {
    /// All tables of the owner.
    All,
    /// The listed tables, sorted by uid.
    Tables(Arc<[TableUid]>),
}

/// One DELETE: hides the rows that are older than it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// The super table or the normal table.
    pub owner: TableUid,
    /// Log version of the DELETE.
    pub version: Version,
    /// The affected tables.
    pub scope: DeleteScope,
    /// First hidden timestamp, in ticks.
    pub first_tick: i64,
    /// Last hidden timestamp.
    pub last_tick_inclusive: i64,
    /// Set by the expiry of some children. The files are rewritten however few rows they lose, because each later time
    /// bucket would add another tombstone.
    pub forces_compaction: bool,
}

impl Tombstone {
    /// Whether the file may contain rows that this tombstone deletes.
    pub(super) fn affects(&self, file: &FileMeta) -> bool {
        self.owner == file.owner
            && self.version > file.last_version
            && self.first_tick <= file.last_tick_inclusive
            && file.first_tick <= self.last_tick_inclusive
            && self.tables_within(file) > 0
    }

    /// The deleted time range.
    pub(super) const fn time(&self) -> TimeRange {
        TimeRange { first: self.first_tick, last_inclusive: self.last_tick_inclusive }
    }

    /// Number of affected tables within the file's uid range.
    pub(super) fn tables_within(&self, file: &FileMeta) -> u64 {
        match &self.scope {
            DeleteScope::All => file.tables,
            DeleteScope::Tables(tables) => {
                let from = tables.partition_point(|table| *table < file.first_table);
                let to = tables.partition_point(|table| *table <= file.last_table);
                to.saturating_sub(from) as u64
            }
        }
    }
}
