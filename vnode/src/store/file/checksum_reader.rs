//! Checksummed reads of a data file. Verifying a file records a checksum per piece, and every later read is
//! checked against them. Queries and compaction thus detect corruption that appears after the file was opened.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::file::reader::{ChunkReader, Length};
use wal::disk::DiskFile;

/// Bytes per checksum. Reads are rounded out to whole pieces, and an open file keeps four bytes per piece in
/// memory.
const PIECE_BYTES: usize = 16 << 10;
/// Pieces per read when verifying a whole file.
const PIECES_AT_ONCE: usize = 64;

/// Uses positional reads, because the Parquet crate's file reader moves a cursor that all readers of the file
/// share.
#[derive(Clone, Debug)]
pub(crate) struct ChecksumReader {
    file: Arc<dyn DiskFile>,
    len: u64,
    checksums: Arc<[u32]>,
    /// The last I/O error. The Parquet crate converts errors to text, which would make them look like corruption.
    disk_error: Arc<Mutex<Option<io::Error>>>,
}

impl ChecksumReader {
    /// Reads the whole file; returns `None` if it does not match `checksum`. Blocks.
    pub(crate) fn verified(file: Arc<dyn DiskFile>, len: u64, checksum: u32) -> io::Result<Option<Self>> {
        let mut whole = crc32fast::Hasher::new();
        let mut checksums = Vec::new();
        let mut buffer = vec![0; PIECES_AT_ONCE * PIECE_BYTES];
        let mut offset = 0;
        while offset < len {
            let part = usize::try_from(len - offset).unwrap_or(usize::MAX).min(buffer.len());
            let Some(part) = buffer.get_mut(..part) else { break };
            file.read_at(part, offset)?;
            for piece in part.chunks(PIECE_BYTES) {
                let mut hasher = crc32fast::Hasher::new();
                hasher.update(piece);
                whole.combine(&hasher);
                checksums.push(hasher.finalize());
            }
            offset += part.len() as u64;
        }
        let is_whole = whole.finalize() == checksum;
        Ok(is_whole.then(|| Self { file, len, checksums: checksums.into(), disk_error: Arc::default() }))
    }

    /// The I/O error behind a failed read through this handle or a clone of it, if any.
    pub(crate) fn take_disk_error(&self) -> Option<io::Error> {
        self.disk_error.lock().take()
    }

    /// Reads and verifies a byte range.
    ///
    /// # Errors
    /// `UnexpectedEof` past the end of the file; `InvalidData` on a checksum mismatch.
    pub(crate) fn bytes(&self, start: u64, length: usize) -> io::Result<Bytes> {
        let (from, pieces) = self.pieces(&(start..start.saturating_add(length as u64)))?;
        let skipped = narrow(start - from)?;
        Ok(pieces.slice(skipped..skipped + length))
    }

    /// Like [`bytes`](Self::bytes), but returns the whole pieces that contain `range`, and their offset.
    pub(crate) fn pieces(&self, range: &Range<u64>) -> io::Result<(u64, Bytes)> {
        let Range { start, end } = *range;
        if start > end || end > self.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let piece_bytes = PIECE_BYTES as u64;
        let first = start / piece_bytes;
        let (from, to) = (first * piece_bytes, end.next_multiple_of(piece_bytes).min(self.len));
        let mut pieces = vec![0; narrow(to - from)?];
        self.file.read_at(&mut pieces, from).inspect_err(|error| {
            let copy = error.raw_os_error().map_or_else(|| error.kind().into(), io::Error::from_raw_os_error);
            *self.disk_error.lock() = Some(copy);
        })?;
        let checksums = self.checksums.get(narrow(first)?..).unwrap_or_default();
        let is_same = |(piece, checksum): (&[u8], &u32)| crc32fast::hash(piece) == *checksum;
        if !pieces.chunks(PIECE_BYTES).zip(checksums).all(is_same) {
            let what = format!("checksum mismatch between bytes {from} and {to}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        Ok((from, pieces.into()))
    }
}

fn narrow(bytes: u64) -> io::Result<usize> {
    usize::try_from(bytes).map_err(|_| io::ErrorKind::OutOfMemory.into())
}

impl Length for ChecksumReader {
    fn len(&self) -> u64 {
        self.len
    }
}

impl ChunkReader for ChecksumReader {
    type T = io::BufReader<ReadFrom>;

    fn get_read(&self, start: u64) -> parquet::errors::Result<Self::T> {
        Ok(io::BufReader::with_capacity(PIECE_BYTES, ReadFrom { chunks: self.clone(), offset: start }))
    }

    fn get_bytes(&self, start: u64, length: usize) -> parquet::errors::Result<Bytes> {
        Ok(self.bytes(start, length)?)
    }
}

/// An independent cursor over a file.
#[derive(Debug)]
pub(crate) struct ReadFrom {
    chunks: ChecksumReader,
    offset: u64,
}

impl io::Read for ReadFrom {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let rest = self.chunks.len.saturating_sub(self.offset);
        let length = usize::try_from(rest).unwrap_or(usize::MAX).min(buffer.len());
        let Some(part) = buffer.get_mut(..length) else { return Ok(0) };
        part.copy_from_slice(&self.chunks.bytes(self.offset, length)?);
        self.offset += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use wal::disk::{Access, Disk, StdDisk};

    use super::*;

    #[test]
    fn reads_are_checked_against_the_verified_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        for len in [0, 1, PIECE_BYTES, 3 * PIECE_BYTES - 7] {
            let mut content: Vec<u8> = (0..=250).cycle().take(len).collect();
            std::fs::write(&path, &content).unwrap();
            let open = || StdDisk.open(&path, Access::Read).unwrap();
            let checksum = crc32fast::hash(&content);
            assert!(ChecksumReader::verified(open(), len as u64, checksum ^ 1).unwrap().is_none());
            let chunks = ChecksumReader::verified(open(), len as u64, checksum).unwrap().unwrap();
            let ends = [0, 1, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, len];
            for start in ends {
                for end in ends.into_iter().filter(|end| (start..=len).contains(end)) {
                    let read = chunks.bytes(start as u64, end - start).unwrap();
                    assert!(read == content[start..end], "{start}..{end} of {len}");
                }
            }
            let mut all = Vec::new();
            chunks.get_read(0).unwrap().read_to_end(&mut all).unwrap();
            assert_eq!(all, content);
            assert_eq!(chunks.bytes(1, len).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            let Some(last) = content.last_mut() else { continue };
            *last ^= 1;
            std::fs::write(&path, &content).unwrap();
            assert_eq!(chunks.bytes(len as u64 - 1, 1).unwrap_err().kind(), io::ErrorKind::InvalidData);
            assert_eq!(chunks.bytes(0, 1).is_ok(), len > PIECE_BYTES, "other pieces are as they were");
        }
    }
}
