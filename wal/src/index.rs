//! The in-memory sparse index of a segment: start positions for readers, and the offsets of schema blocks.

use std::collections::BTreeMap;

use crate::cursor::Block;
use crate::format::index::{IndexEntry, IndexFile};
use crate::{SchemaKey, Version};

#[derive(Debug, Clone, Default)]
pub(crate) struct Index {
    entries: Vec<IndexEntry>,
    schemas: BTreeMap<SchemaKey, u64>,
    /// The first block at or after this offset gets the next entry.
    due: u64,
}

impl Index {
    /// Adds the next block.
    pub(crate) fn add(&mut self, block: &Block, index_bytes: u64) {
        if let Some(key) = block.schema_key() {
            self.schemas.entry(key).or_insert(block.offset);
        }
        if block.offset >= self.due {
            let (version, time_ns) = (block.header.version, block.header.time_ns);
            self.entries.push(IndexEntry { version, offset: block.offset, time_ns });
            self.due = block.offset.saturating_add(index_bytes);
        }
    }

    /// Removes all entries at or after `end`.
    pub(crate) fn truncate(&mut self, end: u64) {
        self.entries.retain(|entry| entry.offset < end);
        self.schemas.retain(|_, offset| *offset < end);
        self.due = end;
    }

    /// The last entry at or before `version`, and the entry after it.
    pub(crate) fn floor(&self, version: Version) -> Option<(IndexEntry, Option<IndexEntry>)> {
        let after = self.entries.partition_point(|entry| entry.version <= version);
        let floor = after.checked_sub(1).and_then(|at| self.entries.get(at)).copied()?;
        Some((floor, self.entries.get(after).copied()))
    }

    /// The last entry that is older than `time_ns`.
    pub(crate) fn before_time(&self, time_ns: i64) -> Option<IndexEntry> {
        let after = self.entries.partition_point(|entry| entry.time_ns < time_ns);
        after.checked_sub(1).and_then(|at| self.entries.get(at)).copied()
    }

    /// The first entry after `offset`.
    pub(crate) fn after_offset(&self, offset: u64) -> Option<IndexEntry> {
        self.entries.get(self.entries.partition_point(|entry| entry.offset <= offset)).copied()
    }

    pub(crate) fn schema_offset(&self, key: SchemaKey) -> Option<u64> {
        self.schemas.get(&key).copied()
    }

    /// Approximate memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<IndexEntry>()
            + self.schemas.len() * (size_of::<SchemaKey>() + size_of::<u64>())
    }

    pub(crate) fn schema_keys(&self) -> Vec<SchemaKey> {
        self.schemas.keys().copied().collect()
    }

    /// The schemas with their file offsets, in file order.
    pub(crate) fn schemas_by_offset(&self) -> Vec<(u64, SchemaKey)> {
        let mut schemas: Vec<_> = self.schemas.iter().map(|(key, offset)| (*offset, *key)).collect();
        schemas.sort_unstable();
        schemas
    }

    pub(crate) fn to_file(&self, salt: u64, end: u64) -> IndexFile {
        let schemas = self.schemas.iter().map(|(key, offset)| (*key, *offset)).collect();
        IndexFile { salt, end, entries: self.entries.clone(), schemas }
    }

    pub(crate) fn from_file(file: IndexFile) -> Self {
        Self { entries: file.entries, schemas: file.schemas.into_iter().collect(), due: file.end }
    }
}
