//! Takes a backup: objects first, then the manifest that makes them a backup.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use model::backup::{Listing, Missing, directory_of};
use model::{Code, Error, Result};

use crate::copy::{Job, Source, Transfer};
use crate::format::{BackupId, Content, FORMAT, HEADER, Header, Manifest, OBJECTS, PARTIAL_FORMAT};
use crate::inventory::{Found, Inventory};
use crate::repository::{Backup, Progress, Repository, if_intact};
use crate::store::{Lock, LockMode, random};

/// How long a backup waits for another process to finish pruning.
const LOCK_ATTEMPTS: u32 = 60;
const LOCK_RETRY_PERIOD: Duration = Duration::from_millis(500);
/// How many of the newest manifests a backup reads. Most objects are found by their names, however old they are.
const MANIFESTS_READ_MAX: usize = 10;

/// Which files a backup reads from the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Those that the repository lacks.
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
    /// A failure or a crash at any point leaves the earlier backups as they are, and the next run resumes. A backup that lacks
    /// vgroups is a success here, so check [`Listing::missing`].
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
        let manifests = self.newest_manifests(listing, MANIFESTS_READ_MAX).await?;
        let mut inventory = Inventory::list(self).await?;
        manifests.into_iter().for_each(|manifest| inventory.add(manifest));

        let contents = Vec::from_iter(listing.files.iter().map(|file| Content::of(&listing.server, file)));
        let (mut files, mut jobs) = (BTreeMap::new(), Vec::<Job<'_>>::new());
        let mut job_of = BTreeMap::<&Content, usize>::new();
        for (index, (file, content)) in listing.files.iter().zip(&contents).enumerate() {
            let content = content.as_ref();
            // The children of a split share files.
            if let Some(shared) = content.and_then(|content| job_of.get(content))
                && let Some(job) = jobs.get_mut(*shared)
            {
                job.files.push((index, file));
                continue;
            }
            let found =
                content.filter(|_| mode == Mode::Incremental).map(|content| inventory.find(file, content));
            match found.unwrap_or(Found::Start(Vec::new())) {
                Found::Whole(objects) => drop(files.insert(index, objects)),
                Found::Start(start) => {
                    job_of.extend(content.map(|content| (content, jobs.len())));
                    jobs.push(Job { files: vec![(index, file)], content, start });
                }
            }
        }

        let transfer =
            Transfer { repository: self, source, inventory: &inventory, number, run: random()?, progress };
        let copied = transfer.copy(&jobs).await?;
        files.extend(copied.files);
        // A file without objects belongs to a missing vgroup.
        let objects =
            (0..listing.files.len()).map(|index| files.remove(&index).unwrap_or_default()).collect();
        let id = BackupId { number, taken_ns: listing.taken_ns };
        let mut manifest = Manifest { id, listing: listing.clone(), objects };
        for missing in copied.missing {
            leave_out(&mut manifest, missing);
        }
        if !manifest.is_consistent() {
            return Err(Error::internal("the objects of a backup do not add up to its files"));
        }
        let mut added = copied.added;
        let used = manifest.objects.iter().flatten();
        let written_bytes = used.filter(|object| added.remove(*object)).map(|object| object.len).sum();
        Ok(Created { backup: Backup(manifest), written_bytes, lock_error: None })
    }

    async fn commit(&self, manifest: &Manifest, lock: &dyn Lock) -> Result<()> {
        self.store.sync(OBJECTS).await?;
        // Another server may have completed the first backup meanwhile.
        self.newest_manifests(&manifest.listing, 1).await?;
        lock.check().await?;
        let version = if manifest.listing.missing.is_empty() { FORMAT } else { PARTIAL_FORMAT };
        self.write_document(&manifest.id.path(), version, manifest).await?;
        let newest = self.listed_ids().await?.pop();
        self.write_document(HEADER, FORMAT, &Header { newest }).await
    }

    /// Up to `count` intact manifests, the newest first. They must be of the same server as `listing`.
    async fn newest_manifests(&self, listing: &Listing, count: usize) -> Result<Vec<Manifest>> {
        let (mut ids, mut manifests) = (self.listed_ids().await?, Vec::new());
        while manifests.len() < count
            && let Some(id) = ids.pop()
        {
            let Some(Backup(manifest)) = if_intact(self.load(id).await)? else { continue };
            if manifest.listing.server != listing.server {
                let detail = format!("it holds the backups of another server: path={self}");
                return Err(Error::with(Code::BackupDestination, detail).hint(
                    "use a separate destination for each server; a restored server counts as a new one",
                ));
            }
            manifests.push(manifest);
        }
        Ok(manifests)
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
