//! KEEP of super tables and tables. The mnode stores it with the options of the database, so that every port knows it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::TableUid;

/// The super tables and tables of a database that have their own KEEP. The values are not capped by the database's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableKeeps {
    /// The super tables that have one, or whose children do.
    pub stables: BTreeMap<TableUid, StableKeep>,
    /// Normal tables, by name.
    pub normal: BTreeMap<String, TableKeep>,
}

/// KEEP of a super table and of its children.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StableKeep {
    /// Applies to the children without their own.
    pub minutes: Option<u64>,
    /// By name.
    pub children: BTreeMap<String, TableKeep>,
}

/// KEEP of a child or normal table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableKeep {
    /// The entry can outlive its table. It hides and deletes nothing of a later table with the same name.
    pub uid: TableUid,
    /// The value.
    pub minutes: u64,
}

/// Sets or removes one KEEP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepChange {
    /// The super table or table.
    pub uid: TableUid,
    /// Its name.
    pub name: String,
    /// The super table itself, or that of a child. `None` for a normal table.
    pub stable: Option<TableUid>,
    /// 0 removes it.
    pub minutes: u64,
}

impl TableKeeps {
    /// The shortest KEEP: one day, as for a database.
    pub const MINUTES_MIN: u64 = 24 * 60;
    /// The most child and normal tables of a database with their own KEEP. Each scan of a super table visits its entries.
    pub const TABLES_MAX: usize = 10_000;

    /// Whether the database's KEEP applies to everything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.stables.is_empty() && self.normal.is_empty()
    }

    /// The number of child and normal tables with their own KEEP.
    #[must_use]
    pub fn table_count(&self) -> usize {
        self.normal.len() + self.stables.values().map(|stable| stable.children.len()).sum::<usize>()
    }

    /// A super table's own KEEP, in minutes.
    #[must_use]
    pub fn of_stable(&self, stable: TableUid) -> Option<u64> {
        self.stables.get(&stable)?.minutes
    }

    /// The own KEEP of a child of `stable`, or of a normal table, in minutes.
    #[must_use]
    pub fn of_table(&self, stable: Option<TableUid>, name: &str, uid: TableUid) -> Option<u64> {
        self.named(stable, name).filter(|keep| keep.uid == uid).map(|keep| keep.minutes)
    }

    /// The entry for a child of `stable`, or for a normal table.
    pub(crate) fn named(&self, stable: Option<TableUid>, name: &str) -> Option<&TableKeep> {
        match stable {
            Some(stable) => self.stables.get(&stable)?.children.get(name),
            None => self.normal.get(name),
        }
    }

    /// The changes that remove the entries of all child and normal tables called `name`.
    #[must_use]
    pub fn removals(&self, name: &str) -> Vec<KeepChange> {
        let removal = |stable: Option<TableUid>| {
            let uid = self.named(stable, name)?.uid;
            Some(KeepChange { uid, name: name.to_owned(), stable, minutes: 0 })
        };
        self.stables.keys().copied().map(Some).chain([None]).filter_map(removal).collect()
    }

    /// Makes a change. A removal spares the entry of another table with the same name.
    pub fn apply(&mut self, change: &KeepChange) {
        let Some(uid) = change.stable else {
            change.apply_to(&mut self.normal);
            return;
        };
        let stable = self.stables.entry(uid).or_default();
        if uid == change.uid {
            stable.minutes = (change.minutes > 0).then_some(change.minutes);
        } else {
            change.apply_to(&mut stable.children);
        }
        if stable.minutes.is_none() && stable.children.is_empty() {
            self.stables.remove(&uid);
        }
    }
}

impl KeepChange {
    fn apply_to(&self, tables: &mut BTreeMap<String, TableKeep>) {
        if self.minutes > 0 {
            tables.insert(self.name.clone(), TableKeep { uid: self.uid, minutes: self.minutes });
        } else if tables.get(&self.name).is_some_and(|keep| keep.uid == self.uid) {
            tables.remove(&self.name);
        }
    }
}
