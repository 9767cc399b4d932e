//! A redb backend that reads a file and keeps its writes in memory.
//!
//! redb verifies a database only when it opens it for writing, and then commits a few pages. This backend allows that
//! without changing the file or holding a copy of it.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use model::invariant::Invariant as _;
use parking_lot::RwLock;
use redb::{BackendError, StorageBackend};
use wal::disk::DiskFile;

#[derive(Debug)]
pub(super) struct OverlayFile {
    file: Arc<dyn DiskFile>,
    changes: RwLock<Changes>,
}

#[derive(Debug)]
struct Changes {
    len: u64,
    /// The bytes of the file that no truncation has removed.
    file_len: u64,
    /// Offsets and bytes, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl OverlayFile {
    /// Nothing may write to `file` while this is in use.
    pub(super) fn new(file: Arc<dyn DiskFile>) -> io::Result<Self> {
        let len = file.len()?;
        Ok(Self { file, changes: RwLock::new(Changes { len, file_len: len, writes: Vec::new() }) })
    }
}

impl Changes {
    fn check_bounds(&self, offset: u64, len: usize) -> io::Result<()> {
        let end = offset.checked_add(len as u64).filter(|end| *end <= self.len);
        end.map(drop).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

/// The indexes that `range` of the file has in a buffer of `len` bytes at `offset`.
fn indexes(range: Range<u64>, offset: u64, len: usize) -> Range<usize> {
    let index = |at: u64| usize::try_from(at.saturating_sub(offset)).map_or(len, |index| index.min(len));
    index(range.start)..index(range.end)
}

impl StorageBackend for OverlayFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.changes.read().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let changes = self.changes.read();
        let len = out.len();
        changes.check_bounds(offset, len)?;
        let (stored, added) = out.split_at_mut(indexes(0..changes.file_len, offset, len).end);
        if !stored.is_empty() {
            self.file.read_at(stored, offset)?;
        }
        added.fill(0);
        for (at, bytes) in &changes.writes {
            let target = indexes(*at..at + bytes.len() as u64, offset, len);
            let source = indexes(offset..offset + len as u64, *at, bytes.len());
            let shared = out.get_mut(target).zip(bytes.get(source));
            let (target, source) =
                shared.invariant("an overlap lies within both buffers").map_err(io::Error::other)?;
            target.copy_from_slice(source);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut changes = self.changes.write();
        changes.check_bounds(offset, data.len())?;
        changes.writes.push((offset, data.to_vec()));
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut changes = self.changes.write();
        changes.len = len;
        changes.file_len = changes.file_len.min(len);
        for (at, bytes) in &mut changes.writes {
            bytes.truncate(indexes(0..len, *at, bytes.len()).end);
        }
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use wal::Disk as _;
    use wal::disk::Access;
    use wal_sim::SimDisk;

    use super::*;
    use crate::checkpoint::memory_file::MemoryFile;

    proptest! {
        #[test]
        fn behaves_like_a_copy_and_leaves_the_file_alone(
            content in vec(any::<u8>(), 0..64),
            steps in vec((0..3, 0_u64..96, vec(any::<u8>(), 0..32)), 0..40),
        ) {
            let (disk, path) = (SimDisk::new(), Path::new("dir/file"));
            disk.put(path, &content);
            let before = disk.files();
            let overlay = OverlayFile::new(disk.open(path, Access::Read).unwrap()).unwrap();
            let copy = MemoryFile::new(content);
            for (kind, offset, bytes) in steps {
                let run = |backend: &dyn StorageBackend| {
                    let mut out = bytes.clone();
                    let done = match kind {
                        0 => backend.read(offset, &mut out),
                        1 => backend.write(offset, &bytes),
                        _ => backend.set_len(offset),
                    };
                    let mut all = vec![1; usize::try_from(backend.len().unwrap()).unwrap()];
                    backend.read(0, &mut all).unwrap();
                    (done.map_err(|error| error.to_string()), out, all)
                };
                prop_assert_eq!(run(&overlay), run(&copy));
            }
            prop_assert!(disk.files() == before);
        }
    }
}
