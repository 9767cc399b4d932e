//! Deletes the rows that are past KEEP.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{TableUid, Version};

use super::Store;
use super::manifest::{DeleteScope, Tombstone};

impl Store {
    /// Whether all rows of some file are before `first_kept`.
    #[must_use]
    pub fn has_files_before(&self, first_kept: i64) -> bool {
        self.files.iter().any(|file| file.meta.last_tick_inclusive < first_kept)
    }

    /// Deletes the rows before `first_kept` that are older than `version`, like a DELETE from every table. The result
    /// does not depend on which of them are flushed: whole files are removed, and tombstones hide the other rows.
    pub fn expire(&mut self, version: Version, first_kept: i64) {
        let Some(last_tick_inclusive) = first_kept.checked_sub(1) else { return };
        self.advance_version(version);
        self.remove_files_before(first_kept);
        let mut owners = self.owners_with_rows_before(first_kept);
        // The copy for a repair may hold rows of the files that were just removed.
        owners.extend(self.repairing.map(|(owner, _)| owner));
        // The tombstones of a replayed record may already be in the manifest.
        for known in self.deletions.tombstones.iter().filter(|known| known.version == version) {
            owners.remove(&known.owner);
        }
        Arc::make_mut(&mut self.deletions).tombstones.extend(owners.into_iter().map(|owner| Tombstone {
            owner,
            version,
            scope: DeleteScope::All,
            first_tick: i64::MIN,
            last_tick_inclusive,
        }));
    }

    /// Removes only the files whose rows are all before `first_kept`. Two replicas would lose different rows.
    pub(crate) fn remove_files_before(&mut self, first_kept: i64) {
        self.last.expire(first_kept);
        self.retire(|meta| meta.last_tick_inclusive < first_kept);
    }

    fn owners_with_rows_before(&self, tick: i64) -> BTreeSet<TableUid> {
        let files = self.files.iter().map(|file| &file.meta);
        let mut owners: BTreeSet<_> =
            files.filter(|meta| meta.first_tick < tick).map(|meta| meta.owner).collect();
        for memtable in self.memtables() {
            let has_rows =
                |owner: &TableUid| memtable.summary(*owner).is_some_and(|rows| rows.time.first < tick);
            owners.extend(memtable.owners().into_iter().filter(has_rows));
        }
        owners
    }
}
