//! What changed since the last checkpoint, so that a checkpoint of a million tables writes only those few.

use std::collections::BTreeSet;

use model::{SchemaVersion, TableUid, TopicId};

use super::GroupKey;

/// Keys of what changed; whether it still exists is looked up when it is written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dirty {
    pub(crate) tables: BTreeSet<TableUid>,
    pub(crate) stables: BTreeSet<TableUid>,
    pub(crate) schemas: BTreeSet<(TableUid, SchemaVersion)>,
    /// Owners whose entry and schemas are forgotten.
    pub(crate) gone: BTreeSet<TableUid>,
    pub(crate) groups: BTreeSet<GroupKey>,
    pub(crate) topics: BTreeSet<TopicId>,
}

impl Dirty {
    pub(super) fn table(&mut self, uid: TableUid) {
        self.tables.insert(uid);
    }

    pub(super) fn stable(&mut self, uid: TableUid) {
        self.stables.insert(uid);
    }

    pub(super) fn schema(&mut self, owner: TableUid, version: SchemaVersion) {
        self.schemas.insert((owner, version));
    }

    pub(super) fn owner_gone(&mut self, uid: TableUid) {
        self.gone.insert(uid);
    }
}
