//! A table with its history.

use std::sync::Arc;

use model::{SchemaVersion, TableInfo, TableKind, TableUid, Value, Version};
use serde::{Deserialize, Serialize};

/// A table, also for as long as the log still has records of it after it was dropped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableEntry {
    /// As it is now, or was last. Tags are in the order of `tags_schema`.
    pub info: Arc<TableInfo>,
    /// Schema version of the super table whose order the tags are in.
    pub tags_schema: SchemaVersion,
    /// The version that set the current tags.
    pub since: Version,
    /// The earlier tags, oldest first.
    pub older: Vec<OlderTags>,
    /// When it was dropped.
    pub dropped_at: Option<Version>,
}

/// Tags that a table had once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OlderTags {
    /// From this version on, until the next.
    pub since: Version,
    /// Values.
    pub tags: Arc<[Value]>,
    /// Schema version whose order they are in.
    pub tags_schema: SchemaVersion,
}

/// A table as it was at some version.
#[derive(Clone, Debug)]
pub struct TableAt {
    /// Never changes.
    pub name: Arc<str>,
    /// The super table, `None` for a normal table. Never changes.
    pub stable: Option<TableUid>,
    /// At that version.
    pub tags: TagsAt,
    /// When it was dropped, before that version or after it.
    pub dropped_at: Option<Version>,
}

/// Tags as they were at some version.
#[derive(Clone, Debug)]
pub struct TagsAt {
    /// Values; empty for a normal table.
    pub values: Arc<[Value]>,
    /// Schema version whose order they are in.
    pub schema: SchemaVersion,
}

impl TableEntry {
    /// The super table, `None` for a normal table.
    #[must_use]
    pub fn stable(&self) -> Option<TableUid> {
        match &self.info.kind {
            TableKind::Child { stable, .. } => Some(*stable),
            TableKind::Normal { .. } => None,
        }
    }

    /// The super table, or the table itself.
    #[must_use]
    pub fn owner(&self) -> TableUid {
        self.stable().unwrap_or(self.info.uid)
    }

    /// Whether it exists, and has not been dropped.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        self.dropped_at.is_none()
    }

    /// Its tags at `version`; `None` before it was made. A table that was dropped by then is shown as it was last. Identity,
    /// name and super table never change.
    #[must_use]
    pub fn tags_at(&self, version: Version) -> Option<TagsAt> {
        if version < self.info.created_at {
            return None;
        }
        if version < self.since
            && let Some(older) = self.older.iter().rev().find(|older| older.since <= version)
        {
            return Some(TagsAt { values: Arc::clone(&older.tags), schema: older.tags_schema });
        }
        Some(self.tags())
    }

    /// Its tags as they are now, or were last.
    #[must_use]
    pub fn tags(&self) -> TagsAt {
        let values = match &self.info.kind {
            TableKind::Child { tags, .. } => Arc::clone(tags),
            TableKind::Normal { .. } => Arc::default(),
        };
        TagsAt { values, schema: self.tags_schema }
    }

    /// SET TAG.
    pub(super) fn set_tags(&mut self, tags: Arc<[Value]>, tags_schema: SchemaVersion, version: Version) {
        if let TableKind::Child { tags: current, .. } = &mut Arc::make_mut(&mut self.info).kind {
            let old = std::mem::replace(current, tags);
            self.older.push(OlderTags { since: self.since, tags: old, tags_schema: self.tags_schema });
            self.tags_schema = tags_schema;
            self.since = version;
        }
    }

    /// Forgets tags that only records before `first` needed. Returns whether there were any.
    pub(super) fn prune(&mut self, first: Version) -> bool {
        // An entry is no longer needed if the next one begins at or before `first`.
        let held = self.older.len();
        let mut next = self.since;
        let mut keep = held;
        for (at, older) in self.older.iter().enumerate().rev() {
            if next <= first {
                break;
            }
            keep = at;
            next = older.since;
        }
        self.older.drain(..keep);
        keep > 0
    }
}
