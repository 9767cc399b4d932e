//! The real disk, which a test can declare full. The simulated one would not do, because redb bypasses it.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use wal::disk::{Access, DirEntry, DiskLock};
use wal::{Disk, DiskFile, StdDisk};

/// Retention replaces this file before each deletion. Its space is preallocated.
const RETAINED: &str = "retained";

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct FullDisk {
    deletions_needed: Arc<AtomicU32>,
}

#[derive(Debug)]
struct File {
    file: Arc<dyn DiskFile>,
    disk: FullDisk,
}

impl FullDisk {
    /// Refuses to write until retention has deleted segments `deletions` times.
    pub(super) fn fill(&self, deletions: u32) {
        self.deletions_needed.store(deletions, Ordering::SeqCst);
    }

    fn check_space(&self) -> io::Result<()> {
        match self.deletions_needed.load(Ordering::SeqCst) {
            0 => Ok(()),
            _ => Err(io::ErrorKind::StorageFull.into()),
        }
    }

    fn limited(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        if path.file_stem().is_some_and(|stem| stem == RETAINED) {
            return file;
        }
        Arc::new(File { file, disk: self.clone() })
    }
}

impl Disk for FullDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.limited(path, StdDisk.open(path, access)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.limited(path, StdDisk.create(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if to.ends_with(RETAINED) {
            self.fill(self.deletions_needed.load(Ordering::SeqCst).saturating_sub(1));
        }
        StdDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        StdDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        StdDisk.sync_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        StdDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdDisk.create_dir_all(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdDisk.remove_dir_all(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        StdDisk.lock(path)
    }
}

impl DiskFile for File {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buf, offset)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.disk.check_space()?;
        self.file.write_at(bufs, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        self.disk.check_space()?;
        self.file.reserve(len)
    }

    fn release(&self) -> io::Result<()> {
        self.file.release()
    }
}
