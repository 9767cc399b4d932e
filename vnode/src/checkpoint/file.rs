//! The checkpoint file: verified reads, incremental updates and atomic replacement. Every method blocks.
//!
//! The file is opened for each use, so an idle vnode holds no cache or descriptor and an I/O error does not outlast the
//! call that met it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Code, Error, Result};
use redb::{Builder, Database, StorageBackend};
use wal::Disk;
use wal::disk::Access;

use super::format::FORMAT;
use super::grace::Grace;
use super::held_mark::HeldMark;
use super::memory_file::MemoryFile;
use super::overlay_file::OverlayFile;
use super::tables::{self, Contents, Reader, of_redb};
use super::{Header, Snapshot};

/// Name of the checkpoint file in a vnode's directory.
pub(crate) const FILE: &str = "checkpoint.redb";
/// Directory of the data files in a vnode's directory.
pub(crate) const DATA_DIR: &str = "data";

/// Verification reads every page, which redb would otherwise cache up to 1 GiB. Entries are read and written in key
/// order, so only the current path through a tree is used again.
const CACHE_BYTES: usize = 1 << 20;
/// A new file is up to about this many times the size of its packed tables. redb doubles a file that is full.
const FILE_GROWTH: usize = 4;

/// Whether a server may write the file while it is read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Writers {
    /// The file is read in place.
    Excluded,
    /// The file is copied to memory first, so that the bytes that are decoded are those that were verified. A copy that
    /// overlaps a write may look damaged.
    Possible,
}

/// The checkpoint file of one vnode. It need not exist.
#[derive(Clone, Debug)]
pub(crate) struct CheckpointFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    path: PathBuf,
}

impl CheckpointFile {
    /// [`update`](Self::update) bypasses `disk`, because redb opens the path itself.
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk, dir: dir.to_owned(), path: dir.join(FILE) }
    }

    /// The retention grace of the vnode that this file belongs to.
    pub(super) fn grace(&self) -> Grace {
        Grace::load(&*self.disk, &self.dir)
    }

    /// What that vnode had confirmed to be past its retention period.
    pub(super) fn held_mark(&self) -> HeldMark {
        HeldMark::load(&*self.disk, &self.dir)
    }

    /// The checkpoint file of another directory on the same disk.
    pub(super) fn in_dir(&self, dir: &Path) -> Self {
        Self::new(Arc::clone(&self.disk), dir)
    }

    /// Durably copies the file to another directory, after verifying that it is the checkpoint with the header `base`.
    pub(super) fn copy_to(&self, dir: &Path, base: &Header) -> Result<()> {
        let bytes = self.guarded(|| {
            let bytes = wal::read_file(&*self.disk, &self.path).map_err(of_redb)?.unwrap_or_default();
            let copy = MemoryFile::new(bytes.to_vec());
            check_base(&builder().create_with_backend(copy).map_err(of_redb)?, base).map(|()| bytes)
        })?;
        let copy = self.in_dir(dir);
        wal::write_file_atomic(&*self.disk, &copy.path, &bytes).map_err(|e| copy.named(&of_redb(e)))
    }

    /// Verifies that the bytes on the device are the checkpoint with the header `base`.
    pub(super) fn verify(&self, base: &Header) -> Result<()> {
        self.guarded(|| {
            let disk = wal::disk::UncachedDisk::over(&self.disk, None);
            let bytes =
                wal::read_file(&*disk, &self.path).map_err(|error| {
                    match wal::disk::find_bad_sector(&*disk, &self.path) {
                        Some(_) => Error::text(Code::Damaged, "the disk cannot read a part of the file"),
                        None => of_redb(error),
                    }
                })?;
            let copy = MemoryFile::new(bytes.unwrap_or_default().into());
            check_base(&builder().create_with_backend(copy).map_err(of_redb)?, base)
        })
    }

    /// Verifies and decodes the file; `None` if there is no checkpoint. Takes no lock and writes nothing.
    pub(super) fn read(&self, writers: Writers) -> Result<Option<Contents>> {
        self.guarded(|| match writers {
            Writers::Excluded => match self.disk.open(&self.path, Access::Read) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                opened => decode(opened.and_then(OverlayFile::new).map_err(of_redb)?),
            },
            Writers::Possible => {
                let bytes = wal::read_file(&*self.disk, &self.path).map_err(of_redb)?;
                decode(MemoryFile::new(bytes.unwrap_or_default().into()))
            }
        })
    }

    /// Makes the file durable: a killed server may have left its last commit or rename in the page cache.
    pub(super) fn sync(&self) -> Result<()> {
        let synced = self.disk.open(&self.path, Access::Read).and_then(|file| file.sync());
        synced.and_then(|()| self.disk.sync_dir(&self.dir)).map_err(|e| self.named(&of_redb(e)))
    }

    /// Atomically and durably replaces the file by a new one. `snapshot` must be complete.
    pub(super) fn replace(&self, header: &Header, snapshot: &Snapshot) -> Result<()> {
        self.guarded(|| {
            let memory = MemoryFile::with_capacity(snapshot.tables.held.bytes().saturating_mul(FILE_GROWTH));
            let database = builder().create_with_backend(memory.clone()).map_err(of_redb)?;
            tables::write(&database, header, snapshot)?;
            database.close().map_err(of_redb)?;
            wal::write_file_atomic(&*self.disk, &self.path, &memory.into_bytes()).map_err(|error| {
                // Frees the space on a full disk. If this fails too, the next attempt overwrites the file.
                let _ = self.disk.remove(&self.path.with_extension("redb.tmp"));
                of_redb(error)
            })
        })
    }

    /// Durably applies `changes` to the checkpoint that has the header `base`.
    ///
    /// # Errors
    /// [`Code::Damaged`] if the file is damaged, missing or another checkpoint, and I/O errors.
    pub(super) fn update(&self, base: &Header, header: &Header, changes: &Snapshot) -> Result<()> {
        self.guarded(|| {
            let database = builder().open(&self.path).map_err(of_redb)?;
            check_base(&database, base)?;
            tables::write(&database, header, changes)?;
            if let Err(error) = database.close() {
                // The commit is durable, and the next open recovers the rest.
                tracing::debug!(file = %self.path.display(), %error, "checkpoint file did not close cleanly");
            }
            Ok(())
        })
    }

    /// Renames a damaged file so that it can be inspected. Returns the new path.
    pub(super) fn set_aside(&self) -> Result<PathBuf> {
        let aside = self.path.with_extension("redb.damaged");
        self.disk.rename(&self.path, &aside).map_err(|e| self.named(&of_redb(e)))?;
        Ok(aside)
    }

    /// Adds the file's name to an error.
    pub(super) fn named(&self, error: &Error) -> Error {
        Error::with(
            error.code(),
            format!("checkpoint file={} cause={}", self.path.display(), error.message()),
        )
    }

    /// Names the file in errors. Also catches a panic, in case redb parses damaged bytes before it has verified them.
    fn guarded<T>(&self, run: impl FnOnce() -> Result<T>) -> Result<T> {
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(run))
            .unwrap_or_else(|_| Err(Error::text(Code::Damaged, "invalid page structure")))
            .map_err(|error| self.named(&error))
    }
}

/// Verifies and decodes a checkpoint file. redb writes to `file`.
pub(super) fn decode(file: impl StorageBackend) -> Result<Option<Contents>> {
    if file.len().map_err(of_redb)? == 0 {
        return Ok(None);
    }
    let database = builder().create_with_backend(file).map_err(of_redb)?;
    Reader::new(&database)?.map(Reader::contents).transpose()
}

fn check_base(database: &Database, base: &Header) -> Result<()> {
    let reader = Reader::new(database)?.filter(|reader| reader.format == FORMAT);
    if reader.map(|reader| reader.header()).transpose()?.as_ref() != Some(base) {
        return Err(Error::text(Code::Damaged, "file differs from the last checkpoint written"));
    }
    Ok(())
}

/// By default redb verifies checksums only after a crash. Updates need the check as much as reads do: copying a damaged
/// page on write would give it a valid checksum.
fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_check_integrity_on_open(true).set_cache_size(CACHE_BYTES);
    builder
}
