//! Finds and reads the backups in a destination.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::backup::Listing;
use model::cold::ColdSort as _;
use model::{Code, Error, Result};
use s3::S3Options;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::destination;
use crate::format::{self, BackupId, DOCUMENT_BYTES_MAX, Fault, HEADER, Header, MANIFESTS, Manifest, Object};
use crate::store::Store;

/// The backups of one server in a directory or under an S3 prefix.
pub struct Repository {
    pub(crate) store: Arc<dyn Store>,
    /// Files are cut into objects of this size.
    pub(crate) object_bytes: usize,
}

/// A complete backup.
#[derive(Clone, Debug)]
pub struct Backup(pub(crate) Manifest);

impl Backup {
    /// Its name.
    #[must_use]
    pub const fn id(&self) -> BackupId {
        self.0.id
    }

    /// The server's groups and files.
    #[must_use]
    pub const fn listing(&self) -> &Listing {
        &self.0.listing
    }

    /// The size of all its files, including those that it shares with other backups.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.listing.files.iter().map(|file| file.len).sum()
    }
}

/// Receives the progress of a backup, restore or verification.
pub trait Progress: Sync {
    /// Called once, with the bytes that will be transferred.
    fn start(&self, total_bytes: u64);

    /// Called after each object.
    fn advance(&self, bytes: u64);
}

/// Ignores the progress.
impl Progress for () {
    fn start(&self, _: u64) {}

    fn advance(&self, _: u64) {}
}

impl Repository {
    /// Parses a path, a `file://` URL or an `s3://` URL. Reads and creates nothing.
    ///
    /// # Errors
    /// [`Code::BackupDestination`], also for missing S3 credentials.
    pub fn new(destination: &Path, s3: &S3Options) -> Result<Self> {
        Ok(Self { store: destination::open(destination, s3)?, object_bytes: format::OBJECT_BYTES_MAX })
    }

    /// The complete backups, oldest first.
    ///
    /// # Errors
    /// [`Code::BackupNotFound`] if there is none, and [`Code::BackupDamaged`] if the newest one may be missing.
    #[inline(never)]
    pub fn ids(&self) -> BoxFuture<'_, Result<Vec<BackupId>>> {
        Box::pin(async move {
            // Reports a missing bucket, or a file in place of the directory, as such.
            self.store.list("").await?;
            // In this order, a backup that completes meanwhile does not look like a missing manifest.
            let header = self.header().await?;
            let ids = self.listed_ids().await?;
            match header {
                None if !ids.is_empty() => Err(self.store.damaged(HEADER, "missing")),
                Some(Header { newest: Some(newest) }) if ids.last().is_none_or(|last| *last < newest) => {
                    Err(self.store.damaged(&newest.path(), "missing"))
                }
                _ if ids.is_empty() => Err(Error::with(Code::BackupNotFound, format_args!("path={self}"))
                    .hint("check the path; an interrupted backup cannot be restored until it is run again")),
                _ => Ok(ids),
            }
        })
    }

    /// The backups that have a manifest, oldest first, without the checks of [`Self::ids`].
    ///
    /// # Errors
    /// [`Code::Io`].
    #[inline(never)]
    pub fn listed_ids(&self) -> BoxFuture<'_, Result<Vec<BackupId>>> {
        Box::pin(async move {
            let entries = self.store.list(MANIFESTS).await?;
            let mut ids: Vec<_> = entries.iter().filter_map(|entry| BackupId::of_file(&entry.name)).collect();
            ids.cold_sort();
            Ok(ids)
        })
    }

    /// The backups up to the one that `name` gives by its id or its number, oldest first.
    ///
    /// # Errors
    /// [`Code::BackupNotFound`] unless exactly one backup has that name.
    #[inline(never)]
    pub fn ids_up_to<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Vec<BackupId>>> {
        Box::pin(async move {
            let mut ids = self.listed_ids().await?;
            let named: Vec<_> = ids
                .iter()
                .copied()
                .filter(|id| id.to_string() == name || name.parse() == Ok(id.number))
                .collect();
            match named.as_slice() {
                [last] => ids.retain(|id| id <= last),
                [] => {
                    return Err(Error::with(Code::BackupNotFound, format_args!("backup={name} path={self}")));
                }
                _ => {
                    let text = format!("several backups have the number {name}, so give the whole id");
                    return Err(Error::text(Code::BackupNotFound, text));
                }
            }
            Ok(ids)
        })
    }

    /// Reads the manifest of a backup.
    ///
    /// # Errors
    /// [`Code::BackupDamaged`] or [`Code::NewerFormat`], naming the file.
    #[inline(never)]
    pub fn load(&self, id: BackupId) -> BoxFuture<'_, Result<Backup>> {
        Box::pin(async move {
            let name = id.path();
            match self.read_document::<Manifest>(&name).await? {
                None => Err(self.store.damaged(&name, "missing")),
                Some(manifest) if manifest.id != id => {
                    Err(self.store.damaged(&name, "the manifest of another backup"))
                }
                Some(manifest) if !manifest.is_consistent() => {
                    Err(self.store.damaged(&name, "wrong file lengths"))
                }
                Some(manifest) => Ok(Backup(manifest)),
            }
        })
    }

    pub(crate) async fn header(&self) -> Result<Option<Header>> {
        self.read_document(HEADER).await
    }

    async fn read_document<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let Some(bytes) = self.store.get(name, DOCUMENT_BYTES_MAX).await? else { return Ok(None) };
        format::decode(&bytes).map(Some).map_err(|fault| match fault {
            Fault::Damaged(problem) => self.store.damaged(name, &problem),
            Fault::NewerFormat(format) => Error::with(
                Code::NewerFormat,
                format_args!("format={format} file={}", self.store.locate(name)),
            )
            .hint("use the release that wrote the backup, or a later one"),
        })
    }

    /// Writes a document atomically and durably.
    pub(crate) async fn write_document(
        &self,
        name: &str,
        version: u32,
        content: &impl Serialize,
    ) -> Result<()> {
        self.store.put(name, vec![format::encode(version, content)?.into()]).await?;
        self.store.sync(name.rsplit_once('/').map_or("", |(dir, _)| dir)).await
    }

    /// Reads an object and checks its length and checksum.
    pub(crate) async fn read_object(&self, object: &Object) -> Result<Bytes> {
        let name = object.path();
        let content =
            self.store.get(&name, object.len).await?.ok_or_else(|| self.store.damaged(&name, "missing"))?;
        match object.problem(&content) {
            Some(problem) => Err(self.store.damaged(&name, &problem)),
            None => Ok(content),
        }
    }
}

/// Turns damage into `None`, for a caller that can do without the file.
pub(crate) fn if_intact<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.code() == Code::BackupDamaged => Ok(None),
        result => result.map(Some),
    }
}

impl fmt::Display for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.store.locate(""))
    }
}

impl fmt::Debug for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Repository({self})")
    }
}
