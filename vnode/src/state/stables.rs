//! Super tables, and every schema that rows in the log or in files may still have.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use model::{SchemaVersion, StableInfo, TableSchema, TableUid, Value, Version};

use super::Schemas;
use crate::record::{SchemaChange, SchemaStep};

/// A super table, also for as long as the log still has records of it after it was dropped.
#[derive(Clone, Debug)]
pub struct StableEntry {
    /// As it is now, or was last.
    pub info: Arc<StableInfo>,
    /// Schema version at which the list of tags last changed: children whose tags are in the order of this version or
    /// a later one need no rearranging.
    pub tags_since: SchemaVersion,
    /// When it was dropped.
    pub dropped_at: Option<Version>,
}

/// Super tables and schemas.
#[derive(Debug, Default)]
pub struct Stables {
    by_uid: BTreeMap<TableUid, StableEntry>,
    by_name: HashMap<String, TableUid>,
    /// Also those of normal tables.
    pub(crate) schemas: Schemas,
}

impl Stables {
    /// A super table that exists.
    #[must_use]
    pub fn get(&self, uid: TableUid) -> Option<&Arc<StableInfo>> {
        self.by_uid.get(&uid).filter(|entry| entry.dropped_at.is_none()).map(|entry| &entry.info)
    }

    /// A super table that exists or is still in the log.
    #[must_use]
    pub fn entry(&self, uid: TableUid) -> Option<&StableEntry> {
        self.by_uid.get(&uid)
    }

    /// The super table called `name`.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Arc<StableInfo>> {
        self.by_name.get(name).and_then(|uid| self.get(*uid))
    }

    /// All that exist, in uid order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<StableInfo>> {
        self.by_uid.values().filter(|entry| entry.dropped_at.is_none()).map(|entry| &entry.info)
    }

    /// Super tables that exist or are still in the log, in uid order from `first` on.
    pub(crate) fn entries_from(&self, first: TableUid) -> impl Iterator<Item = &StableEntry> {
        self.by_uid.range(first..).map(|(_, entry)| entry)
    }

    /// Every super table that exists or is still in the log.
    pub(crate) fn uids(&self) -> impl Iterator<Item = TableUid> {
        self.by_uid.keys().copied()
    }

    /// Adds an entry from a checkpoint.
    pub(crate) fn restore(&mut self, uid: TableUid, entry: StableEntry) {
        if entry.dropped_at.is_none() {
            self.by_name.insert(entry.info.name.clone(), uid);
        }
        self.by_uid.insert(uid, entry);
    }

    /// CREATE, and ALTER with the whole definition. The caller keeps the schema.
    pub(super) fn put(&mut self, info: StableInfo) {
        let tags_since = match self.by_uid.get(&info.uid) {
            Some(old) if same_tags(&old.info.schema, &info.schema) => old.tags_since,
            _ => info.schema.version,
        };
        self.restore(info.uid, StableEntry { info: Arc::new(info), tags_since, dropped_at: None });
    }

    /// Changes one column or tag.
    pub(super) fn advance(&mut self, uid: TableUid, step: &SchemaStep) {
        let Some(entry) = self.by_uid.get_mut(&uid) else { return };
        self.schemas.advance(uid, &mut Arc::make_mut(&mut entry.info).schema, step);
        if matches!(step.change, SchemaChange::AddTag { .. } | SchemaChange::DropTag { .. }) {
            entry.tags_since = entry.info.schema.version;
        }
    }

    pub(super) fn drop(&mut self, uid: TableUid, version: Version) {
        let Some(entry) = self.by_uid.get_mut(&uid).filter(|entry| entry.dropped_at.is_none()) else {
            return;
        };
        entry.dropped_at = Some(version);
        if self.by_name.get(&entry.info.name) == Some(&uid) {
            self.by_name.remove(&entry.info.name);
        }
    }

    /// Forgets what only records before `first` needed. Returns the super tables that were removed.
    pub(super) fn prune(&mut self, first: Version) -> Vec<TableUid> {
        let gone: Vec<_> = self
            .by_uid
            .iter()
            .filter(|(_, e)| e.dropped_at.is_some_and(|at| at < first))
            .map(|(uid, _)| *uid)
            .collect();
        for uid in &gone {
            self.by_uid.remove(uid);
            self.schemas.forget(*uid);
        }
        gone
    }

    /// `tags`, which are in the order of the schema `from`, in the order of the schema `to`: new tags are NULL.
    #[must_use]
    pub fn arrange(
        &self,
        stable: TableUid,
        tags: &Arc<[Value]>,
        from: SchemaVersion,
        to: SchemaVersion,
    ) -> Arc<[Value]> {
        if self.entry(stable).is_none_or(|entry| from.min(to) >= entry.tags_since) {
            return Arc::clone(tags);
        }
        let (Some(from), Some(to)) = (self.schemas.tags(stable, from), self.schemas.tags(stable, to)) else {
            return Arc::clone(tags);
        };
        let value = |id| tags.get(from.binary_search_by_key(&id, |old| old.id).ok()?);
        to.iter().map(|tag| value(tag.id).cloned().unwrap_or_default()).collect()
    }
}

fn same_tags(one: &TableSchema, other: &TableSchema) -> bool {
    one.tags.iter().map(|tag| tag.id).eq(other.tags.iter().map(|tag| tag.id))
}
