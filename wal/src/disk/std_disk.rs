#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this module accesses real files")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::FlockOperation;

use super::direct_file::DirectFile;
use super::mmap::LazyMapping;
use super::{Access, DirEntry, Disk, DiskFile, DiskLock, FileIdentity, ReadBuffer, ReadRange};

/// The most slices that one `writev` accepts (IOV_MAX on Linux and macOS).
const IOV_MAX: usize = 1024;

/// The machine's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct StdDisk;

impl Disk for StdDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(StdFile::open(path, access)?))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(DirectFile::open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(StdFile::create(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        use io::ErrorKind::{CrossesDevices, PermissionDenied, TooManyLinks, Unsupported};
        match fs::hard_link(from, to) {
            // Linux reports a file system without hard links as EPERM.
            Err(e) if matches!(e.kind(), CrossesDevices | PermissionDenied | TooManyLinks | Unsupported) => {
                super::durable::copy(self, from, to)
            }
            linked => linked,
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let meta = match entry.metadata() {
                Ok(meta) => meta,
                // The file was deleted after the directory was read.
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                Err(e) => return Err(e),
            };
            if let Ok(name) = entry.file_name().into_string() {
                let len = if meta.is_dir() { 0 } else { meta.len() };
                entries.push(DirEntry { name, len, is_dir: meta.is_dir() });
            }
        }
        entries.sort();
        Ok(entries)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        let parent = dir.parent().filter(|p| !p.as_os_str().is_empty());
        if let Some(parent) = parent {
            self.create_dir_all(parent)?;
        }
        match fs::create_dir(dir) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(e),
            _ => self.sync_dir(parent.unwrap_or(Path::new("."))),
        }
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        match fs::remove_dir_all(dir) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
            _ => Ok(()),
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(StdLock(file)))
    }

    fn identity(&self, path: &Path) -> io::Result<FileIdentity> {
        FileIdentity::of(path)
    }
}

#[derive(Debug)]
struct StdLock(File);

impl Drop for StdLock {
    /// Closing is not enough: a child process that is being started shares the descriptor until its `exec`.
    fn drop(&mut self) {
        let _ = rustix::fs::flock(&self.0, FlockOperation::Unlock);
    }
}

impl DiskLock for StdLock {}

#[derive(Debug)]
pub(super) struct StdFile {
    file: File,
    mapping: Option<LazyMapping>,
}

impl StdFile {
    pub(super) fn open(path: &Path, access: Access) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(access == Access::Write).open(path)?;
        Ok(Self { file, mapping: None })
    }

    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        Ok(Self { file, mapping: None })
    }

    pub(super) fn with_mapping(self, mapping: LazyMapping) -> Self {
        Self { mapping: Some(mapping), ..self }
    }
}

impl DiskFile for StdFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    fn read(&self, range: ReadRange, buffer: &mut ReadBuffer) -> io::Result<Bytes> {
        if let (Some(mapping), Some(sealed_len)) = (&self.mapping, range.sealed_len) {
            match mapping.view(&self.file, sealed_len, range.offset, range.len) {
                Ok(view) => return Ok(view),
                // An unreadable page only gives EFAULT here. `pread` reports the real cause.
                Err(error) => tracing::debug!(%error, "mapped read failed, using pread"),
            }
        }
        buffer.filled(range.len, |buf| self.read_at(buf, range.offset))
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        match bufs {
            [one] => self.file.write_at(one, offset),
            _ => Ok(rustix::io::pwritev(&self.file, &bufs[..bufs.len().min(IOV_MAX)], offset)?),
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data() // fdatasync also stores a changed size
    }

    #[cfg(target_os = "linux")]
    fn reserve(&self, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, len) {
            // The file system cannot preallocate, so the write itself reports a full disk.
            Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => Ok(()),
            answer => Ok(answer?),
        }
    }

    /// Elsewhere `fallocate` also extends the file, so nothing is reserved and the write itself reports a full disk.
    #[cfg(not(target_os = "linux"))]
    fn reserve(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn release(&self) -> io::Result<()> {
        self.file.set_len(self.len()?)
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, range: std::ops::Range<u64>) {
        if let Some(len) = std::num::NonZeroU64::new(range.end.saturating_sub(range.start)) {
            // After a failure the pages only stay cached.
            let _ = rustix::fs::fadvise(&self.file, range.start, Some(len), rustix::fs::Advice::DontNeed);
        }
    }
}
