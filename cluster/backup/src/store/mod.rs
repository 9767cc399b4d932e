//! Stores named, immutable byte strings in a directory or a bucket.

pub(crate) mod bucket;
mod direct_io;
pub(crate) mod directory;

use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, Error, Result};

/// Names are relative to the destination, with `/` as the separator.
#[async_trait]
pub(crate) trait Store: Send + Sync {
    /// The path or URL of `name`, for messages. The empty name is the destination itself.
    fn locate(&self, name: &str) -> String;

    /// The direct entries of `dir`, in any order. A directory that does not exist has none.
    async fn list(&self, dir: &str) -> Result<Vec<Entry>>;

    /// The content of `name`, or `None` if it does not exist. A file above `bytes_max` is damaged.
    async fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>>;

    /// Creates or replaces `name` atomically. Needs a lock. The name is durable after [`Self::sync`].
    async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<()>;

    /// Deletes the files that exist.
    async fn delete(&self, names: Vec<String>) -> Result<()>;

    /// Makes the earlier puts and deletes in `dir` durable.
    async fn sync(&self, dir: &str) -> Result<()>;

    /// Creates the destination if necessary and locks it. `None` if a conflicting lock is held.
    async fn try_lock(&self, mode: LockMode) -> Result<Option<Box<dyn Lock>>>;

    /// The error for a damaged file.
    fn damaged(&self, name: &str, problem: &str) -> Error {
        Error::with(Code::BackupDamaged, format_args!("{problem}: file={}", self.locate(name)))
    }
}

/// A file or a subdirectory.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Without its directory.
    pub name: String,
    /// `None` for a subdirectory.
    pub len: Option<u64>,
}

/// Backups share the lock. Pruning holds it alone, because it deletes objects that no manifest names yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockMode {
    Shared,
    Exclusive,
}

/// A held lock. If it is dropped without [`Self::release`], it may last until it expires.
#[async_trait]
pub(crate) trait Lock: Send + Sync {
    /// Fails if the lock has expired and another process has removed it.
    async fn check(&self) -> Result<()>;

    /// After a failure, the lock lasts until it expires.
    async fn release(self: Box<Self>) -> Result<()>;
}

/// A number that makes a name unique among all processes.
pub(crate) fn random() -> Result<u64> {
    let random = ring::rand::generate::<[u8; 8]>(&ring::rand::SystemRandom::new());
    let random = random.map_err(|_| Error::with(Code::Io, "the system provides no random numbers"))?;
    Ok(u64::from_le_bytes(random.expose()))
}
