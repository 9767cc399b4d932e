//! Deletes the rows that are past KEEP.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{TableUid, Version};
use query::source::TimeRange;

use super::Store;
use super::manifest::{DeleteScope, Tombstone};
use crate::time_range::before;

impl Store {
    /// Whether all rows of some file are before `first_kept`.
    #[must_use]
    pub fn has_files_before(&self, first_kept: i64) -> bool {
        self.files.iter().any(|file| file.meta.last_tick_inclusive < first_kept)
    }

    /// Deletes the rows before `first_kept` that are older than `version`, like a DELETE from every table. The result
    /// does not depend on which of them are flushed: whole files are removed, and tombstones hide the other rows.
    pub fn expire(&mut self, version: Version, first_kept: i64) {
        if first_kept > i64::MIN {
            self.remove_files_before(first_kept);
            self.hide_rows_before(version, |_| first_kept);
        }
    }

    /// As [`expire`](Self::expire), with a cut-off for each of some owners.
    pub fn expire_owners(&mut self, version: Version, first_kept: &BTreeMap<TableUid, i64>) {
        self.remove_files_of(first_kept);
        self.hide_rows_before(version, |owner| first_kept.get(&owner).copied().unwrap_or(i64::MIN));
    }

    /// Deletes the rows of some children, whose files also hold rows that stay. `tables` must be sorted.
    pub fn expire_children(
        &mut self,
        version: Version,
        owner: TableUid,
        tables: Vec<TableUid>,
        time: TimeRange,
    ) {
        self.advance_version(version);
        self.add_tombstone(Tombstone {
            owner,
            version,
            scope: DeleteScope::Tables(tables.into()),
            first_tick: time.first,
            last_tick_inclusive: time.last_inclusive,
            forces_compaction: true,
        });
    }

    /// Whether compaction needs a later checkpoint to remove expired rows.
    pub fn has_expiry_after(&self, checkpoint: Version) -> bool {
        self.deletions.tombstones.iter().any(|t| t.forces_compaction && t.version > checkpoint)
    }

    /// Removes only the files whose rows are all before `first_kept`. Two replicas would lose different rows.
    pub fn remove_files_before(&mut self, first_kept: i64) {
        self.last.expire(first_kept);
        self.retire(|meta| meta.last_tick_inclusive < first_kept);
    }

    /// As [`remove_files_before`](Self::remove_files_before), with a cut-off for each of some owners.
    pub fn remove_files_of(&mut self, first_kept: &BTreeMap<TableUid, i64>) {
        for (owner, tick) in first_kept {
            self.last.delete(*owner, &DeleteScope::All, before(*tick));
        }
        self.retire(|meta| first_kept.get(&meta.owner).is_some_and(|tick| meta.last_tick_inclusive < *tick));
    }

    /// Adds a tombstone for each owner that still has rows before its cut-off.
    fn hide_rows_before(&mut self, version: Version, first_kept: impl Fn(TableUid) -> i64) {
        self.advance_version(version);
        let mut owners = self.owners_with_rows_before(&first_kept);
        // The copy for a repair may hold rows of the files that were just removed.
        owners.extend(self.repairing.map(|(owner, _)| owner));
        // The tombstones of a replayed record may already be in the manifest.
        for known in &self.deletions.tombstones {
            if known.version == version && known.scope == DeleteScope::All {
                owners.remove(&known.owner);
            }
        }
        let tombstone = |owner: TableUid| {
            Some(Tombstone {
                owner,
                version,
                scope: DeleteScope::All,
                first_tick: i64::MIN,
                last_tick_inclusive: first_kept(owner).checked_sub(1)?,
                forces_compaction: false,
            })
        };
        Arc::make_mut(&mut self.deletions).tombstones.extend(owners.into_iter().filter_map(tombstone));
    }

    fn owners_with_rows_before(&self, first_kept: &impl Fn(TableUid) -> i64) -> BTreeSet<TableUid> {
        let files = self.files.iter().map(|file| &file.meta);
        let mut owners: BTreeSet<_> =
            files.filter(|meta| meta.first_tick < first_kept(meta.owner)).map(|meta| meta.owner).collect();
        for memtable in self.memtables() {
            let has_rows = |owner: &TableUid| {
                memtable.summary(*owner).is_some_and(|rows| rows.time.first < first_kept(*owner))
            };
            owners.extend(memtable.owners().into_iter().filter(has_rows));
        }
        owners
    }
}
