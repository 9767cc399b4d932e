//! Maps the undecoded text of a series to its child table, so that known series need no tag parsing, sorting or MD5.
//!
//! DDL does not remove entries. An entry is ignored once its super table has changed or a vgroup was split. It has
//! no tags to create the table with, so after DROP TABLE the vnode refuses the write, and the retry replaces the entry.
//!
//! A table whose name is not a hash can be created again with other tags, and the vnode would then accept the write.
//! The entries of such tables are therefore also ignored after any DROP TABLE on this node.

use std::fmt;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hashbrown::DefaultHashBuilder;
use model::{DatabaseInfo, Error, Result, SchemaVersion, StableInfo, TableUid};
use proto::write::TableName;
use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

/// The memory of an entry apart from its key and names.
const ENTRY_BYTES: usize = 256;

/// A child table and its placement.
#[derive(Debug)]
pub(super) struct Target {
    pub table: Arc<TableName>,
    pub name_hash: u64,
    /// An index into the database's vgroups.
    pub vgroup_index: usize,
    /// How many vgroups the database had. Every split adds one, so this identifies the layout.
    pub vgroup_count: usize,
    /// As the series spells it.
    pub measurement: Box<str>,
    /// Whether the super table has another name. It loses the series once a table has the exact name.
    pub is_folded: bool,
    /// Whether the table was found by its tags. They can change, so each chunk compares them again.
    pub is_by_tags: bool,
    /// [`SeriesCache::drops`] before the table was looked up. `None` if its name is a hash.
    pub drops: Option<u64>,
    pub stable: TableUid,
    pub schema_version: SchemaVersion,
}

#[derive(Clone)]
struct EntryBytes;

impl Weighter<Vec<u8>, Arc<Target>> for EntryBytes {
    fn weight(&self, key: &Vec<u8>, target: &Arc<Target>) -> u64 {
        (ENTRY_BYTES + key.len() + target.table.name.len() + target.measurement.len()) as u64
    }
}

/// The child tables of recently written series.
pub struct SeriesCache {
    entries: Cache<Vec<u8>, Arc<Target>, EntryBytes, DefaultHashBuilder>,
    name_hasher: DefaultHashBuilder,
    drops: AtomicU64,
}

impl SeriesCache {
    /// An empty cache that grows to about `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let (items, hasher) = (bytes_max / (2 * ENTRY_BYTES), DefaultHashBuilder::default());
        let entries = Cache::with(items, bytes_max as u64, EntryBytes, hasher, DefaultLifecycle::default());
        Self { entries, name_hasher: DefaultHashBuilder::default(), drops: AtomicU64::new(0) }
    }

    /// Call this after DROP TABLE. Each series whose table has no hashed name is then looked up once more.
    pub fn tables_dropped(&self) {
        self.drops.fetch_add(1, Ordering::Release);
    }

    /// How often tables were dropped.
    pub(super) fn drops(&self) -> u64 {
        self.drops.load(Ordering::Acquire)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Arc<Target>> {
        self.entries.get(key)
    }

    pub(super) fn insert(&self, key: Vec<u8>, target: Arc<Target>) {
        self.entries.insert(key, target);
    }

    pub(super) fn remove(&self, key: &[u8]) {
        self.entries.remove(key);
    }

    /// Makes a target whose `name_hash` is comparable with those of cached ones.
    pub(super) fn target(
        &self,
        database: &DatabaseInfo,
        stable: &StableInfo,
        folded_from: Option<Box<str>>,
        table: TableName,
        is_by_tags: bool,
        drops: Option<u64>,
    ) -> Result<Arc<Target>> {
        Ok(Arc::new(Target {
            name_hash: self.name_hasher.hash_one(&table.name),
            vgroup_count: database.vgroups.len(),
            vgroup_index: database
                .vgroup_index(&table.name)
                .ok_or_else(|| Error::internal("the database has no vgroups"))?,
            table: Arc::new(table),
            is_folded: folded_from.is_some(),
            measurement: folded_from.unwrap_or_else(|| stable.name.as_str().into()),
            is_by_tags,
            drops,
            stable: stable.uid,
            schema_version: stable.schema.version,
        }))
    }
}

impl fmt::Debug for SeriesCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeriesCache").field("entries", &self.entries.len()).finish()
    }
}
