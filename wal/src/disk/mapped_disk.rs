//! The machine's file system with mapped reads.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::mmap::{self, LazyMapping, MappingLimit};
use super::std_disk::StdFile;
use super::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity, StdDisk};

/// Like [`StdDisk`], except that [`DiskFile::read`] serves sealed files from a memory mapping.
#[derive(Debug)]
pub struct MappedDisk {
    limit: Arc<MappingLimit>,
}

impl MappedDisk {
    /// Maps up to `mappings_max` files at a time and reads the others with `pread`. Returns `None` on a system that cannot
    /// report I/O errors for mapped pages.
    #[must_use]
    pub fn new(mappings_max: usize) -> Option<Self> {
        mmap::is_supported().then(|| Self { limit: MappingLimit::new(mappings_max) })
    }

    fn mapped(&self, file: StdFile) -> Arc<dyn DiskFile> {
        Arc::new(file.with_mapping(LazyMapping::new(Arc::clone(&self.limit))))
    }
}

impl Disk for MappedDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.mapped(StdFile::open(path, access)?))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        StdDisk.open_uncached(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.mapped(StdFile::create(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdDisk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdDisk.link(from, to)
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

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        StdDisk.identity(path)
    }
}
