//! Maps the undecoded text of a series to its child table, so that known series need no tag parsing, sorting or MD5.
//!
//! DDL does not remove entries. An entry is ignored once its super table has changed or a vgroup was split. It has
//! no tags to create the table with, so after DROP TABLE the vnode refuses the write, and the retry replaces the entry.
//!
//! A hashed name stands for one series. Any other table can be created again for another series, or get other tags, and
//! the vnode would still accept the write. Another node or a TTL can do that unnoticed, so such an entry keeps a
//! digest of its table, and each chunk compares it with a new [`Lookup`].

use std::fmt;
use std::hash::{BuildHasher as _, DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use hashbrown::DefaultHashBuilder;
use model::{DatabaseInfo, Error, Result, SchemaVersion, StableInfo, TableInfo, TableKind, TableUid, Value};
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
    /// Of the table as it was found. `None` if its name is the hash of the series.
    pub digest: Option<u64>,
    pub stable: TableUid,
    pub schema_version: SchemaVersion,
}

/// The table of a cached series, which must be looked up again before the series is written.
#[derive(Debug)]
pub struct Lookup(pub(super) Arc<Target>);

impl Lookup {
    /// The name of the table.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.table.name
    }

    /// Whether the lookup has found the same table with the same tags.
    #[must_use]
    pub fn is_unchanged(&self, found: Option<&TableInfo>) -> bool {
        self.0.digest == found.map(digest)
    }
}

/// Hashes the uid and the tags. A copy could be large, because a table has all tags of its super table.
pub(super) fn digest(table: &TableInfo) -> u64 {
    let mut hasher = DefaultHasher::new();
    table.uid.0.hash(&mut hasher);
    if let TableKind::Child { tags, .. } = &table.kind {
        for (position, tag) in tags.iter().enumerate() {
            match tag {
                Value::Null => {}
                Value::Bool(value) => (position, value).hash(&mut hasher),
                Value::Int(value) | Value::Timestamp(value) => (position, value).hash(&mut hasher),
                Value::UInt(value) => (position, value).hash(&mut hasher),
                Value::Float(value) => (position, value.to_bits()).hash(&mut hasher),
                Value::Double(value) => (position, value.to_bits()).hash(&mut hasher),
                Value::Text(value) => (position, value).hash(&mut hasher),
                Value::Bytes(value) => (position, value).hash(&mut hasher),
            }
        }
    }
    hasher.finish()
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
}

impl SeriesCache {
    /// An empty cache that grows to about `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let (items, hasher) = (bytes_max / (2 * ENTRY_BYTES), DefaultHashBuilder::default());
        let entries = Cache::with(items, bytes_max as u64, EntryBytes, hasher, DefaultLifecycle::default());
        Self { entries, name_hasher: DefaultHashBuilder::default() }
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
        digest: Option<u64>,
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
            digest,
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
