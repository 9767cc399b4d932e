//! A destination in the local file system.
//!
//! `object_store`'s `LocalFileSystem` does not fit a backup: it never fsyncs, its files are readable by everyone under
//! the usual umask, and it hides the temporary files that a killed process leaves.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use bytes::Bytes;
use model::{Code, Error, Result};

use super::direct_io::write_uncached;
use super::{Entry, Lock, LockMode, Store, random};
use crate::files::{blocking, clear_dir, create_dir, create_file, failed, if_found, is_locked, sync_dir};

/// Locked with `flock`, which ends with its process.
const LOCK: &str = ".lock";
/// Holds files until they are complete and fsynced.
const PARTIAL: &str = ".partial";
/// Entries that a listing omits. The last is on every fresh ext4 volume.
const HIDDEN: [&str; 3] = [LOCK, PARTIAL, "lost+found"];
/// The error number of a failed disk read, which has no stable `ErrorKind`.
const EIO: i32 = 5;

pub(crate) struct Directory {
    root: PathBuf,
}

impl Directory {
    pub(crate) const fn new(root: PathBuf) -> Self {
        Self { root }
    }

    fn path(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.root.clone() } else { self.root.join(name) }
    }
}

#[async_trait]
impl Store for Directory {
    fn locate(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    async fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let path = self.path(dir);
        blocking(move || {
            list(&path).map_err(|cause| match cause.kind() {
                io::ErrorKind::NotADirectory => Error::with(
                    Code::BackupDestination,
                    format_args!("not a directory: path={}", path.display()),
                ),
                _ => failed("list", &path)(cause),
            })
        })
        .await
    }

    async fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        let path = self.path(name);
        match blocking(move || Ok(if_found(read(&path, bytes_max.saturating_add(1))))).await? {
            Ok(Some(content)) if content.len() as u64 > bytes_max => Err(self.damaged(name, "too long")),
            Ok(content) => Ok(content.map(Bytes::from)),
            // One bad sector must not keep a verification from finding an intact backup.
            Err(cause)
                if cause.raw_os_error() == Some(EIO) || cause.kind() == io::ErrorKind::IsADirectory =>
            {
                Err(self.damaged(name, &cause.to_string()))
            }
            Err(cause) => Err(failed("read", &self.path(name))(cause)),
        }
    }

    async fn put(&self, name: &str, parts: Vec<Bytes>) -> Result<()> {
        let (partial, path) = (self.root.join(PARTIAL).join(format!("{:016x}", random()?)), self.path(name));
        blocking(move || {
            write(&partial, &path, parts).inspect_err(|_| {
                // The next run deletes it otherwise.
                let _ = fs::remove_file(&partial);
            })
        })
        .await
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| self.path(name)).collect();
        blocking(move || {
            for path in paths {
                if_found(fs::remove_file(&path)).map_err(failed("delete", &path))?;
            }
            Ok(())
        })
        .await
    }

    async fn sync(&self, dir: &str) -> Result<()> {
        let path = self.path(dir);
        blocking(move || create_dir(&path).and_then(|()| sync_dir(&path))).await
    }

    async fn try_lock(&self, mode: LockMode) -> Result<Option<Box<dyn Lock>>> {
        let root = self.root.clone();
        let file = blocking(move || try_lock(&root, mode)).await?;
        Ok(file.map(|file| Box::new(FileLock { _file: file }) as Box<dyn Lock>))
    }
}

fn list(path: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in if_found(fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if HIDDEN.contains(&name.as_str()) {
            continue;
        }
        if let Some(metadata) = if_found(fs::metadata(entry.path()))? {
            entries.push(Entry { name, len: metadata.is_file().then_some(metadata.len()) });
        }
    }
    Ok(entries)
}

/// Reads the first `bytes_max` bytes.
fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut content = Vec::with_capacity(usize::try_from(file.metadata()?.len().min(bytes_max)).unwrap_or(0));
    file.take(bytes_max).read_to_end(&mut content)?;
    Ok(content)
}

fn write(partial: &Path, path: &Path, parts: Vec<Bytes>) -> Result<()> {
    let file = create_file(partial)?;
    write_uncached(&file, parts).map_err(failed("write", path))?;
    file.sync_data().map_err(failed("fsync", path))?;
    if let Some(parent) = path.parent() {
        create_dir(parent)?;
    }
    fs::rename(partial, path).map_err(failed("create", path))
}

fn try_lock(root: &Path, mode: LockMode) -> Result<Option<File>> {
    let (partial, path) = (root.join(PARTIAL), root.join(LOCK));
    create_dir(&partial)?;
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(&path);
    let file = file.map_err(failed("open", &path))?;
    if is_locked(file.try_lock(), &path)? {
        // No other process is writing, so these are left from an interrupted run.
        clear_dir(&partial)?;
        if mode == LockMode::Exclusive {
            return Ok(Some(file));
        }
        file.unlock().map_err(failed("unlock", &path))?;
    }
    Ok((mode == LockMode::Shared && is_locked(file.try_lock_shared(), &path)?).then_some(file))
}

struct FileLock {
    _file: File,
}

#[async_trait]
impl Lock for FileLock {
    async fn check(&self) -> Result<()> {
        Ok(())
    }

    async fn release(self: Box<Self>) -> Result<()> {
        Ok(())
    }
}
