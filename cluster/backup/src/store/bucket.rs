//! A destination in an object store.
//!
//! A lock is a lease: an object in `.locks/` that its holder rewrites periodically. A process writes its own lease
//! before it lists the others, so of two conflicting processes at least one sees the other. Ages are differences between
//! the store's own timestamps, so the clocks of the clients do not matter.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, Error, Result};
use object_store::path::Path;
use object_store::{ObjectStoreExt as _, PutPayload};
use s3::Objects;
use tokio::task::JoinHandle;

use super::{Entry, Lock, LockMode, Store, random};

const LOCKS: &str = ".locks";
const EXCLUSIVE: &str = "exclusive";
const RENEWAL_PERIOD: Duration = Duration::from_secs(30);
const LEASE_MS: i64 = 300_000;

#[derive(Clone)]
pub(crate) struct Bucket {
    objects: Arc<dyn Objects>,
    prefix: Path,
    /// The destination as a URL, without a trailing slash.
    url: String,
    pub(crate) lease_ms: i64,
}

impl Bucket {
    pub(crate) fn new(objects: Arc<dyn Objects>, prefix: Path, url: String) -> Self {
        Self { objects, prefix, url, lease_ms: LEASE_MS }
    }

    fn path(&self, name: &str) -> Path {
        name.split('/')
            .filter(|part| !part.is_empty())
            .fold(self.prefix.clone(), |path, part| path.join(part))
    }

    fn failed(&self, action: &str, name: &str, cause: object_store::Error) -> Error {
        let text = format!("cannot {action} {}: {}", self.locate(name), s3::explain(&cause));
        let hint = if s3::is_outage(&cause) {
            "check the endpoint, the network and the state of the store, and run the command again"
        } else {
            "check the endpoint, the region, the credentials, and that the bucket exists"
        };
        Error::text(Code::Io, text).hint(hint).caused_by(cause)
    }

    /// Whether a live lease conflicts with the lease `own`. Deletes the expired ones.
    async fn has_conflict(&self, own: &str, mode: LockMode) -> Result<bool> {
        let listed = self.objects.store().list_with_delimiter(Some(&self.path(LOCKS))).await;
        let leases = listed.map_err(|cause| self.failed("list", LOCKS, cause))?.objects;
        let own = self.path(own);
        let Some(now) = leases.iter().find(|lease| lease.location == own).map(|lease| lease.last_modified)
        else {
            return Ok(true);
        };
        let mut conflict = false;
        for lease in leases.iter().filter(|lease| lease.location != own) {
            let name = lease.location.filename().unwrap_or_default();
            if mode == LockMode::Shared && !name.starts_with(EXCLUSIVE) {
                continue;
            }
            if (now - lease.last_modified).num_milliseconds() < self.lease_ms {
                conflict = true;
            } else {
                // The deletion tells a holder that was only stalled that it has lost the lock.
                self.delete(vec![format!("{LOCKS}/{name}")]).await?;
            }
        }
        Ok(conflict)
    }

    async fn write_lease(&self, name: &str) -> Result<()> {
        self.put(name, vec![Bytes::from_static(b"\n")]).await
    }

    async fn check_lease(&self, name: &str) -> Result<()> {
        match self.objects.store().head(&self.path(name)).await {
            Ok(_) => Ok(()),
            Err(object_store::Error::NotFound { .. }) => {
                let detail =
                    format!("this command lost its lock while it was stalled: file={}", self.locate(name));
                Err(Error::with(Code::BackupLocked, detail).hint("run it again"))
            }
            Err(cause) => Err(self.failed("read", name, cause)),
        }
    }

    async fn renew_lease(self, name: String) {
        loop {
            tokio::time::sleep(RENEWAL_PERIOD).await;
            // A lost lease must stay lost. After other errors, the next period tries again.
            if self.check_lease(&name).await.is_ok() {
                let _ = self.write_lease(&name).await;
            }
        }
    }
}

#[async_trait]
impl Store for Bucket {
    fn locate(&self, name: &str) -> String {
        if name.is_empty() { self.url.clone() } else { format!("{}/{name}", self.url) }
    }

    async fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let path = self.path(dir);
        let listed = self.objects.store().list_with_delimiter(Some(&path)).await;
        let listed = listed.map_err(|cause| self.failed("list", dir, cause))?;
        let files = listed.objects.into_iter().map(|object| (object.location, Some(object.size)));
        let mut entries = Vec::new();
        for (location, len) in files.chain(listed.common_prefixes.into_iter().map(|prefix| (prefix, None))) {
            // A web console marks a folder with an empty object of the folder's own name.
            if let Some(name) = location.filename().filter(|name| location != path && *name != LOCKS) {
                entries.push(Entry { name: name.to_owned(), len });
            }
        }
        Ok(entries)
    }

    async fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        let content = match self.objects.store().get(&self.path(name)).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            Ok(object) if object.meta.size > bytes_max => return Err(self.damaged(name, "too long")),
            Ok(object) => object.bytes().await,
            Err(cause) => Err(cause),
        };
        content.map(Some).map_err(|cause| self.failed("read", name, cause))
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<()> {
        let written = self.objects.write(&self.path(name), PutPayload::from_iter(parts)).await;
        written.map_err(|cause| self.failed("write", name, cause))
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        let removed = self.objects.remove(names.iter().map(|name| self.path(name)).collect()).await;
        removed.map_err(|cause| {
            self.failed("delete from", "", cause)
                .hint("check that the credentials may delete objects under this prefix")
        })
    }

    async fn sync(&self, _dir: &str) -> Result<()> {
        Ok(())
    }

    async fn try_lock(&self, mode: LockMode) -> Result<Option<Box<dyn Lock>>> {
        let kind = if mode == LockMode::Exclusive { EXCLUSIVE } else { "shared" };
        let name = format!("{LOCKS}/{kind}-{:016x}", random()?);
        self.write_lease(&name).await?;
        let conflict = self.has_conflict(&name, mode).await;
        let renewal = tokio::spawn(self.clone().renew_lease(name.clone()));
        let lease: Box<dyn Lock> = Box::new(Lease { bucket: self.clone(), name, renewal });
        if matches!(conflict, Ok(false)) {
            return Ok(Some(lease));
        }
        let released = lease.release().await;
        conflict.and(released).map(|()| None)
    }
}

struct Lease {
    bucket: Bucket,
    name: String,
    renewal: JoinHandle<()>,
}

#[async_trait]
impl Lock for Lease {
    async fn check(&self) -> Result<()> {
        self.bucket.check_lease(&self.name).await
    }

    async fn release(self: Box<Self>) -> Result<()> {
        self.renewal.abort();
        let deleted = self.bucket.delete(vec![self.name.clone()]).await;
        let (name, seconds) = (&self.name, self.bucket.lease_ms / 1000);
        deleted.map_err(|error| {
            let text = format!("the lock {name} stays for {seconds} s: {}", error.message());
            Error::text(error.code(), text).hint(error.help())
        })
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}
