//! A view of a disk for scrubbing. Its reads reach the device, evict nothing from the page cache, and can be throttled.

use std::fmt;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use super::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity};

/// Limits the reads of an [`UncachedDisk`].
pub trait Throttle: Send + Sync + fmt::Debug {
    /// Blocks until `bytes` may be read.
    ///
    /// # Errors
    /// If the reader should give up. The read fails with this error.
    fn admit(&self, bytes: usize) -> io::Result<()>;
}

/// Opens the files that are only read with [`Disk::open_uncached`].
#[derive(Debug)]
pub struct UncachedDisk {
    disk: Arc<dyn Disk>,
    throttle: Option<Arc<dyn Throttle>>,
}

impl UncachedDisk {
    /// A view of `disk`. Without a throttle it reads at full speed.
    #[must_use]
    pub fn over(disk: &Arc<dyn Disk>, throttle: Option<Arc<dyn Throttle>>) -> Arc<dyn Disk> {
        Arc::new(Self { disk: Arc::clone(disk), throttle })
    }
}

impl Disk for UncachedDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        if access == Access::Write {
            return self.disk.open(path, access);
        }
        let file = self.disk.open_uncached(path)?;
        let Some(throttle) = self.throttle.clone() else { return Ok(file) };
        Ok(Arc::new(ThrottledFile { file, throttle }))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        self.disk.identity(path)
    }
}

#[derive(Debug)]
struct ThrottledFile {
    file: Arc<dyn DiskFile>,
    throttle: Arc<dyn Throttle>,
}

impl DiskFile for ThrottledFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.throttle.admit(buf.len())?;
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, _bufs: &[IoSlice<'_>], _offset: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn reserve(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn release(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
