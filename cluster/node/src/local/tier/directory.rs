//! A cold store in a directory, such as a NAS. Each object is a file, and its key is the path.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use store::cold::{ColdStore, ListedObject};
use tokio::sync::Semaphore;
use wal::{Disk as _, StdDisk};

use super::marker::{PARTIAL_SEPARATOR, is_marker};
use super::runtime::{StoreRuntime, lost};

/// A call that hangs keeps its thread. Further requests wait for one without a thread, and time out.
const THREADS_MAX: usize = 32;
/// How many times as long as a read a write or a listing may take.
const BULK_FACTOR: u32 = 8;

#[derive(Debug)]
pub(super) struct DirectoryStore {
    root: PathBuf,
    runtime: StoreRuntime,
    threads: Arc<Semaphore>,
    timeout: Duration,
}

impl DirectoryStore {
    /// Does not touch `root`.
    pub fn open(root: PathBuf, timeout: Duration) -> Result<Self> {
        let runtime = StoreRuntime::start(&root.display().to_string())?;
        Ok(Self { root, runtime, threads: Arc::new(Semaphore::new(THREADS_MAX)), timeout })
    }

    /// Calls `work` with the path of `key`, on a thread that may hang.
    fn run<T: Send + 'static>(
        &self,
        action: &'static str,
        key: &str,
        limit: Duration,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T>> {
        let (path, threads) = (self.root.join(key), Arc::clone(&self.threads));
        let request = async move {
            let permit = threads.acquire_owned().await.map_err(Error::internal)?;
            let working = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                work(&path).map_err(|cause| {
                    let detail = format!("cannot {action} {}: {cause}", path.display());
                    Error::with(Code::ColdStoreUnavailable, detail)
                        .hint("check that the directory of tiering.url exists, and is mounted, writable and not full")
                })
            });
            working.await.map_err(|cause| Error::with(Code::ColdStoreUnavailable, cause))?
        };
        let url = self.root.display().to_string();
        self.runtime.run(async move {
            tokio::time::timeout(limit, request).await.unwrap_or_else(|_| {
                let detail = format!("no answer within {} ms: url={url}", limit.as_millis());
                Err(Error::with(Code::ColdStoreUnavailable, detail))
            })
        })
    }
}

impl ColdStore for DirectoryStore {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        // No other object creates a directory, and none creates the root. So nothing is written below a mount point whose
        // volume is gone.
        let creates_directory = is_marker(key);
        self.run("write", key, self.timeout.saturating_mul(BULK_FACTOR), move |path| {
            let directory = path.parent().unwrap_or(path);
            if creates_directory {
                fs::metadata(directory.parent().unwrap_or(directory))?;
                StdDisk.create_dir_all(directory)?;
            }
            write(path, &bytes)?;
            StdDisk.sync_dir(directory)
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        let reading = self.run("read", key, self.timeout, move |path| {
            let Some(file) = if_found(File::open(path))? else { return Ok(Err("missing")) };
            if file.metadata()?.len() < range.end {
                return Ok(Err("too short"));
            }
            let len = usize::try_from(range.end.saturating_sub(range.start)).map_err(io::Error::other)?;
            let mut content = vec![0; len];
            file.read_exact_at(&mut content, range.start)?;
            Ok(Ok(Bytes::from(content)))
        });
        let (url, key) = (self.root.display().to_string(), key.to_owned());
        Box::pin(async move { reading.await?.map_err(|problem| lost(&url, &key, problem)) })
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        self.run("read", key, self.timeout, |path| Ok(if_found(fs::metadata(path))?.map(|file| file.len())))
    }

    /// Lists one directory, since no key has two slashes. It shows the partial files of interrupted writes too.
    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        let (directory, start) = prefix.split_at(prefix.rfind('/').map_or(0, |slash| slash + 1));
        let (parent, start) = (directory.to_owned(), start.to_owned());
        self.run("list", directory, self.timeout.saturating_mul(BULK_FACTOR), move |path| {
            let entries = if_found(StdDisk.list(path))?.into_iter().flatten();
            let files = entries.filter(|entry| !entry.is_dir && entry.name.starts_with(&start));
            Ok(files
                .map(|file| ListedObject { key: format!("{parent}{}", file.name), bytes: file.len })
                .collect())
        })
    }

    /// Not durable. An object that returns after a crash is deleted again.
    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        self.run("delete", key, self.timeout, |path| if_found(fs::remove_file(path)).map(drop))
    }
}

/// Replaces `path` atomically. The name is durable once its directory is synced.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut partial = path.as_os_str().to_owned();
    // Unique, because a write that has timed out may still be running.
    partial.push(format!("{PARTIAL_SEPARATOR}{:016x}", RandomState::new().hash_one(0_u8)));
    let mut file = File::create_new(&partial)?;
    let written =
        file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&partial, path));
    if written.is_err() {
        // A sweep deletes it otherwise.
        let _ = fs::remove_file(&partial);
    }
    written
}

fn if_found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}
