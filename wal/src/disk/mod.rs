//! The file system interface. All file access of the log goes through [`Disk`] and [`DiskFile`], so that tests can
//! substitute a simulated disk (`wal/sim`) that loses unsynced data as real ones do.

mod bad_sector;
mod buffer;
mod descriptor_cache;
mod direct_file;
mod durable;
mod identity;
mod mapped_disk;
mod mmap;
mod read_mode;
mod spare_memory;
mod std_disk;
mod uncached_disk;
mod watched;

use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

pub use bad_sector::find_bad_sector;
pub use buffer::ReadBuffer;
pub use descriptor_cache::DescriptorCache;
pub(crate) use durable::{copy_prefix, temp_path};
pub use durable::{is_out_of_space, read_file, reserve_replacement, write_file_atomic};
pub use identity::FileIdentity;
pub use mapped_disk::MappedDisk;
pub use read_mode::ReadMode;
pub use std_disk::StdDisk;
pub use uncached_disk::{Throttle, UncachedDisk};
pub use watched::WatchedDisk;

/// See [`Disk::simulated_wait`].
pub type SimulatedWait = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What a file is opened for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reading only; works on a read-only copy.
    Read,
    /// Reading and writing.
    Write,
}

/// One name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// File name without its directory.
    pub name: String,
    /// Size in bytes, 0 for a directory.
    pub len: u64,
    /// Whether it is a directory.
    pub is_dir: bool,
}

/// The bytes that [`DiskFile::read`] returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadRange {
    pub(crate) offset: u64,
    pub(crate) len: usize,
    /// Allows a mapping: this many bytes at the start of the file are never changed or truncated. Memory safety depends
    /// on that, so only this crate can set it.
    pub(crate) sealed_len: Option<u64>,
}

/// The file system operations that a log needs. All calls may block.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens an existing file.
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reads that neither use nor fill the page cache, where the file system allows that.
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path, Access::Read)
    }
    /// Creates an empty file for reading and writing. An existing file is truncated.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file, replacing any file at `to`. Durable after [`sync_dir`](Disk::sync_dir).
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Makes the content of `from`, which is durable and immutable, available as the new file `to`. Uses a hard link,
    /// or a synced copy if links are not supported. The name is durable after [`sync_dir`](Disk::sync_dir).
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        durable::copy(self, from, to)
    }
    /// Removes a file name. Handles stay usable. Durable after [`sync_dir`](Disk::sync_dir).
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes created, renamed and removed names of this directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// The entries of a directory, sorted by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Creates a directory with its parents and makes the new names durable.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Removes a directory recursively. Succeeds if it does not exist.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Locks a file exclusively, creating it if necessary. Fails with `WouldBlock` if it is already locked. The lock is
    /// held until the guard is dropped or the process ends.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;
    /// What identifies an existing file or directory, and the page cache that holds its unsynced writes.
    fn identity(&self, _path: &Path) -> io::Result<FileIdentity> {
        Ok(FileIdentity::default())
    }
    /// The multiple of bytes in which a log preallocates its segments. Does not block.
    fn reserve_step(&self) -> u64 {
        1 << 20
    }
    /// The free and the total bytes of a simulated disk. Real disks return `None`.
    fn simulated_size(&self) -> Option<(u64, u64)> {
        None
    }
    /// How a simulated disk is slow or hangs: a task awaits this before it hands a sync or other work to a thread. A
    /// thread that really blocked would stop paused time. Real disks return `None`.
    fn simulated_wait(&self, _is_sync: bool) -> Option<SimulatedWait> {
        None
    }
}

/// An open file.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Size in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Fills `buf` from `offset`; `UnexpectedEof` if the file ends before.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Reads a range, either as a copy in `buffer` or as a view of a mapping. The result is aligned to 64 bytes if the
    /// offset is. Fails like [`read_at`](Self::read_at).
    fn read(&self, range: ReadRange, buffer: &mut ReadBuffer) -> io::Result<Bytes> {
        buffer.filled(range.len, |buf| self.read_at(buf, range.offset))
    }
    /// Writes at `offset` and returns the number of bytes written, which may be fewer than given.
    fn write_at(&self, bufs: &[IoSlice<'_>], offset: u64) -> io::Result<usize>;
    /// Makes the file's content and size durable.
    fn sync(&self) -> io::Result<()>;
    /// Preallocates the first `len` bytes without changing the file's size.
    fn reserve(&self, len: u64) -> io::Result<()>;
    /// Frees preallocated space beyond the file's size.
    fn release(&self) -> io::Result<()>;
    /// Hints that a durable range will not be read soon, so that its pages can leave the page cache.
    fn evict(&self, _range: Range<u64>) {}

    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Releases a file lock when dropped.
pub trait DiskLock: Send + Sync + fmt::Debug {}

/// Writes all of `bufs` at `offset`, in as few calls as the disk allows.
///
/// # Errors
/// Any I/O error. A part may have been written.
pub fn write_all_at(file: &dyn DiskFile, mut bufs: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
    IoSlice::advance_slices(&mut bufs, 0); // drops empty slices at the front
    while !bufs.is_empty() {
        match file.write_at(bufs, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                IoSlice::advance_slices(&mut bufs, n);
                offset += n as u64;
            }
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}
