//! Takes a backup: objects first, then the manifest that makes them a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use model::backup::{Listing, Missing, directory_of};
use model::{Code, Error, Result};

use crate::copy::{Source, Transfer};
use crate::format::{BackupId, FORMAT, HEADER, Header, Manifest, OBJECTS, Object, PARTIAL_FORMAT};
use crate::repository::{Backup, Progress, Repository, if_intact};
use crate::store::{Lock, LockMode, random};

/// How long a backup waits for another process to finish pruning.
const LOCK_ATTEMPTS: u32 = 60;
const LOCK_RETRY_PERIOD: Duration = Duration::from_millis(500);

/// Which files a backup reads from the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Those that the previous backup lacks.
    Incremental,
    /// All. They are compared with the stored objects, so the backup uses no damaged one.
    Full,
}

/// The result of [`Repository::back_up`].
#[derive(Debug)]
pub struct Created {
    /// The new backup.
    pub backup: Backup,
    /// The size of the objects that it added and uses.
    pub written_bytes: u64,
    /// Why its lock could not be removed. The backup is complete, but nothing can be pruned until the lock expires.
    pub lock_error: Option<Error>,
}

impl Repository {
    /// Adds a backup, and creates the repository if the destination is missing or empty. `begin` takes the server's
    /// snapshot. It runs after the backup has got its number, so a higher number means a later snapshot.
    ///
    /// A failure or a crash at any point leaves the earlier backups as they are. A backup that lacks vgroups is a success
    /// here, so check [`Listing::missing`].
    ///
    /// # Errors
    /// [`Code::BackupDestination`] if the destination holds other files or the backups of another server,
    /// [`Code::BackupLocked`], [`Code::Io`], or the error of the source.
    pub fn back_up<'a, S: Source + 'a>(
        &'a self,
        begin: impl Future<Output = Result<S>> + Send + 'a,
        mode: Mode,
        progress: &'a dyn Progress,
    ) -> BoxFuture<'a, Result<Created>> {
        let begin = begin.map_ok(|source| Box::new(source) as Box<dyn Source + 'a>);
        self.back_up_boxed(Box::pin(begin), mode, progress)
    }

    #[inline(never)]
    fn back_up_boxed<'a>(
        &'a self,
        begin: BoxFuture<'a, Result<Box<dyn Source + 'a>>>,
        mode: Mode,
        progress: &'a dyn Progress,
    ) -> BoxFuture<'a, Result<Created>> {
        Box::pin(async move {
            self.check_destination().await?;
            let lock = self.lock_shared().await?;
            let created = async {
                let number = self.next_number().await?;
                let source = begin.await?;
                let created = self.copy(&*source, number, mode, progress).await?;
                drop(source);
                self.commit(&created.backup.0, &*lock).await.map(|()| created)
            };
            let created = created.await;
            let lock_error = lock.release().await.err();
            created.map(|created| Created { lock_error, ..created })
        })
    }

    async fn check_destination(&self) -> Result<()> {
        let entries = self.store.list("").await?;
        let Some(first) = entries.iter().map(|entry| &entry.name).min() else { return Ok(()) };
        if entries.iter().any(|entry| entry.name == HEADER) || !self.listed_ids().await?.is_empty() {
            return Ok(());
        }
        let detail = format!("it holds files that are not a backup: file={}", self.store.locate(first));
        Err(Error::with(Code::BackupDestination, detail).hint("use a new or empty directory or prefix"))
    }

    async fn lock_shared(&self) -> Result<Box<dyn Lock>> {
        for _ in 0..LOCK_ATTEMPTS {
            if let Some(lock) = self.store.try_lock(LockMode::Shared).await? {
                return Ok(lock);
            }
            tokio::time::sleep(LOCK_RETRY_PERIOD).await;
        }
        Err(Error::with(
            Code::BackupLocked,
            format_args!("another command is removing old backups: path={self}"),
        ))
    }

    /// Also writes the header of a new repository.
    async fn next_number(&self) -> Result<u64> {
        let header = if_intact(self.header().await)?;
        let listed = self.listed_ids().await?.pop();
        if matches!(header, Some(None)) && listed.is_none() {
            self.write_document(HEADER, FORMAT, &Header::default()).await?;
        }
        let newest = listed.max(header.flatten().and_then(|header| header.newest));
        Ok(newest.map_or(1, |id| id.number.saturating_add(1)))
    }

    async fn copy(
        &self,
        source: &dyn Source,
        number: u64,
        mode: Mode,
        progress: &dyn Progress,
    ) -> Result<Created> {
        let listing = source.listing();
        let previous = self.previous(listing).await?.filter(|_| mode == Mode::Incremental);
        let existing = self.complete_objects().await?;
        let reusable =
            previous.as_ref().map(|previous| reusable_files(previous, &existing)).unwrap_or_default();

        let (mut objects, mut missing) = (Vec::new(), Vec::new());
        for (index, file) in listing.files.iter().enumerate() {
            let known = file.identity.as_deref().and_then(|identity| reusable.get(&(identity, file.len)));
            objects.push(known.map(|objects| objects.to_vec()).unwrap_or_default());
            if known.is_none() {
                missing.push((index, file));
            }
        }

        let transfer =
            Transfer { repository: self, source, existing: &existing, number, run: random()?, progress };
        let mut added = BTreeSet::new();
        let (copied, unreadable) = transfer.copy(missing).await?;
        for stored in copied {
            added.extend(stored.is_new.then(|| stored.object.clone()));
            if let Some(objects) = objects.get_mut(stored.file) {
                objects.push(stored.object);
            }
        }
        let id = BackupId { number, taken_ns: listing.taken_ns };
        let mut manifest = Manifest { id, listing: listing.clone(), objects };
        for missing in unreadable {
            leave_out(&mut manifest, missing);
        }
        let used = manifest.objects.iter().flatten();
        let written_bytes = used.filter(|object| added.contains(*object)).map(|object| object.len).sum();
        Ok(Created { backup: Backup(manifest), written_bytes, lock_error: None })
    }

    async fn commit(&self, manifest: &Manifest, lock: &dyn Lock) -> Result<()> {
        self.store.sync(OBJECTS).await?;
        // Another server may have completed the first backup meanwhile.
        self.previous(&manifest.listing).await?;
        lock.check().await?;
        let version = if manifest.listing.missing.is_empty() { FORMAT } else { PARTIAL_FORMAT };
        self.write_document(&manifest.id.path(), version, manifest).await?;
        let newest = self.listed_ids().await?.pop();
        self.write_document(HEADER, FORMAT, &Header { newest }).await
    }

    /// The newest intact manifest, which must be of the same server as `listing`.
    async fn previous(&self, listing: &Listing) -> Result<Option<Manifest>> {
        for id in self.listed_ids().await?.into_iter().rev() {
            let Some(Backup(manifest)) = if_intact(self.load(id).await)? else { continue };
            if manifest.listing.server != listing.server {
                let detail = format!("it holds the backups of another server: path={self}");
                return Err(Error::with(Code::BackupDestination, detail).hint(
                    "use a separate destination for each server; a restored server counts as a new one",
                ));
            }
            return Ok(Some(manifest));
        }
        Ok(None)
    }

    /// The objects that exist and have the right length.
    async fn complete_objects(&self) -> Result<BTreeSet<Object>> {
        let entries = self.store.list(OBJECTS).await?.into_iter();
        Ok(entries
            .filter_map(|entry| Object::parse(&entry.name).filter(|o| entry.len == Some(o.len)))
            .collect())
    }
}

/// Removes a vgroup and all its files.
fn leave_out(manifest: &mut Manifest, missing: Missing) {
    let (listing, prefix) = (&mut manifest.listing, format!("{}/", directory_of(missing.vgroup)));
    let files = std::mem::take(&mut listing.files).into_iter().zip(std::mem::take(&mut manifest.objects));
    (listing.files, manifest.objects) = files.filter(|(file, _)| !file.path.starts_with(&prefix)).unzip();
    listing.groups.retain(|group| group.id != missing.vgroup);
    listing.missing.push(missing);
}

/// The objects of the files that need not be read again, by identity and length.
fn reusable_files<'a>(
    previous: &'a Manifest,
    existing: &BTreeSet<Object>,
) -> BTreeMap<(&'a str, u64), &'a [Object]> {
    let files = previous.listing.files.iter().zip(&previous.objects);
    files
        .filter(|(_, objects)| objects.iter().all(|object| existing.contains(object)))
        .filter_map(|(file, objects)| Some(((file.identity.as_deref()?, file.len), objects.as_slice())))
        .collect()
}
