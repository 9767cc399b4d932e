//! Removes old backups, and the objects that no remaining backup uses.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;

use futures::future::BoxFuture;
use model::{Code, Result};

use crate::format::{MANIFESTS, OBJECTS, Object};
use crate::repository::{Repository, if_intact};
use crate::store::{Lock, LockMode};

/// The most that S3 deletes in one request. The lock is checked before each batch.
const DELETE_BATCH: usize = 1_000;

/// What [`Repository::prune`] removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The number of backups.
    pub backups: usize,
    /// The size of the objects.
    pub bytes: u64,
}

impl Repository {
    /// Keeps the newest `keep` backups, and for what the newest one lacks, the last backup that has that vgroup and the last
    /// that has its whole database. Returns `None`, and removes nothing, while another process writes a backup.
    /// Files that Tidemark did not write stay. What failed runs have left goes too, unless the newest backup is partial.
    ///
    /// # Errors
    /// [`Code::BackupDamaged`] if a manifest to keep cannot be read, because its objects are then unknown.
    #[inline(never)]
    pub fn prune(&self, keep: NonZeroUsize) -> BoxFuture<'_, Result<Option<Pruned>>> {
        Box::pin(async move {
            let Some(lock) = self.store.try_lock(LockMode::Exclusive).await? else { return Ok(None) };
            let pruned = self.prune_locked(keep, &*lock).await;
            let released = lock.release().await;
            pruned.and_then(|pruned| released.map(|()| Some(pruned)))
        })
    }

    async fn prune_locked(&self, keep: NonZeroUsize, lock: &dyn Lock) -> Result<Pruned> {
        let (mut old, mut used) = (Vec::new(), BTreeSet::new());
        // What the newest backup lacks, until an older one has it.
        let (mut vgroups, mut databases) = (BTreeSet::<u32>::new(), BTreeSet::<String>::new());
        let mut is_partial = false;
        for (age, id) in self.ids().await?.into_iter().rev().enumerate() {
            let lacking = vgroups.len() + databases.len();
            if age >= keep.get() && lacking == 0 {
                old.push(id);
                continue;
            }
            let backup = self.load(id).await.map_err(|error| match error.code() {
                Code::BackupDamaged => {
                    error.hint("no backup was removed; delete this manifest to give up its backup")
                }
                _ => error,
            })?;
            let listing = backup.listing();
            if age == 0 {
                is_partial = !listing.missing.is_empty();
                vgroups.extend(listing.missing.iter().map(|missing| missing.vgroup));
                databases.extend(listing.missing.iter().map(|missing| missing.database.clone()));
            }
            vgroups.retain(|vgroup| listing.group(*vgroup).is_none());
            databases.retain(|name| !listing.has_database(name));
            if age < keep.get() || vgroups.len() + databases.len() < lacking {
                used.extend(backup.0.objects.into_iter().flatten());
            } else {
                old.push(id);
            }
        }
        old.reverse();

        // The next backup resumes a missing vgroup from objects that no manifest names, so only those of old backups may go.
        let mut released = BTreeSet::new();
        if is_partial {
            for id in &old {
                if let Some(backup) = if_intact(self.load(*id).await)? {
                    released.extend(backup.0.objects.into_iter().flatten());
                }
            }
        }
        let is_unused =
            |object: &Object| !used.contains(object) && (!is_partial || released.contains(object));

        // No manifest may outlive its objects, even after a power loss.
        self.store.delete(old.iter().map(|id| id.path()).collect()).await?;
        self.store.sync(MANIFESTS).await?;

        let entries = self.store.list(OBJECTS).await?.into_iter();
        let unused: Vec<_> =
            entries.filter_map(|entry| Object::parse(&entry.name).filter(is_unused).zip(entry.len)).collect();
        for batch in unused.chunks(DELETE_BATCH) {
            lock.check().await?;
            self.store.delete(batch.iter().map(|(object, _)| object.path()).collect()).await?;
        }
        Ok(Pruned { backups: old.len(), bytes: unused.iter().map(|(_, len)| len).sum() })
    }
}
