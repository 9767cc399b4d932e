//! A read-only file that bypasses the page cache.

#![allow(clippy::disallowed_types, reason = "this module accesses real files")]

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::DiskFile;

/// Direct I/O needs aligned offsets, lengths and memory.
const ALIGN: usize = 4096;
const READ_BYTES_MAX: usize = 1 << 20;

/// Uses `O_DIRECT` on Linux, and ordinary reads where that is not available.
#[derive(Debug)]
pub(super) struct DirectFile(File);

impl DirectFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = Self(File::open(path)?);
        file.set_direct(true);
        Ok(file)
    }

    #[cfg(target_os = "linux")]
    fn set_direct(&self, is_direct: bool) {
        use rustix::fs::OFlags;
        // A file system without direct I/O refuses it, and is then read through the cache.
        let _ = rustix::fs::fcntl_setfl(&self.0, if is_direct { OFlags::DIRECT } else { OFlags::empty() });
    }

    #[cfg(not(target_os = "linux"))]
    fn set_direct(&self, _is_direct: bool) {}
}

impl DiskFile for DirectFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
        let mut space = vec![0_u8; buf.len().min(READ_BYTES_MAX) + 3 * ALIGN];
        let lead = space.as_ptr().addr().wrapping_neg() % ALIGN;
        let aligned = &mut space[lead..];
        while !buf.is_empty() {
            let skipped = usize::try_from(offset % ALIGN as u64).map_err(io::Error::other)?;
            let len = (skipped + buf.len().min(READ_BYTES_MAX)).next_multiple_of(ALIGN);
            let read = match self.0.read_at(&mut aligned[..len], offset - skipped as u64) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                // The device needs a larger alignment.
                Err(e) if e.kind() == io::ErrorKind::InvalidInput => {
                    self.set_direct(false);
                    return self.0.read_exact_at(buf, offset);
                }
                read => read?.saturating_sub(skipped).min(buf.len()),
            };
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let (filled, rest) = std::mem::take(&mut buf).split_at_mut(read);
            filled.copy_from_slice(&aligned[skipped..skipped + read]);
            buf = rest;
            offset += read as u64;
        }
        Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{StdDisk, write_file_atomic};

    #[test]
    fn any_range_is_read_and_the_end_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let content = Vec::from_iter((0..=250_u8).cycle().take(2 * READ_BYTES_MAX + 77));
        write_file_atomic(&StdDisk, &path, &content).unwrap();
        let (file, end) = (DirectFile::open(&path).unwrap(), content.len());
        for range in [0..0, 0..1, 4095..4097, 0..end, 4095..end, end - 1..end] {
            let mut read = vec![0; range.len()];
            file.read_at(&mut read, range.start as u64).unwrap();
            assert!(read == content[range]);
        }
        for offset in [end - 1, end, end + 2 * ALIGN] {
            let error = file.read_at(&mut [0; 2], offset as u64).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
