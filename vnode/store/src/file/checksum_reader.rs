//! Checksummed reads of a data file. Every read is checked against a checksum per piece. Those are stored in the
//! file, or else recorded while it is verified whole.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use model::invariant::Invariant as _;
use parking_lot::Mutex;
use parquet::file::reader::{ChunkReader, Length};
use wal::disk::DiskFile;

use crate::cold::{self, RemoteReader};
use crate::format::piece_checksums::{self, PIECE_BYTES, TRAILER_BYTES};

/// Pieces per read when verifying a whole file.
const PIECES_AT_ONCE: usize = 64;
const _: () = assert!(PIECE_BYTES == cold::PIECE_BYTES, "a stub has checksums of the same pieces");

/// Uses positional reads, because the Parquet crate's file reader moves a cursor that all readers of the file
/// share.
#[derive(Clone, Debug)]
pub(crate) struct ChecksumReader {
    file: Arc<dyn DiskFile>,
    /// The same as `file`, if that is remote.
    remote: Option<Arc<RemoteReader>>,
    len: u64,
    checksums: Arc<[u32]>,
    /// The last I/O error. The Parquet crate converts errors to text, which would make them look like corruption.
    disk_error: Arc<Mutex<Option<io::Error>>>,
}

impl ChecksumReader {
    fn new(file: Arc<dyn DiskFile>, len: u64, checksums: Arc<[u32]>) -> Self {
        Self { file, remote: None, len, checksums, disk_error: Arc::default() }
    }

    /// Uses the checksums in the stub of a remote file. Blocks.
    pub(crate) fn of_remote(file: Arc<RemoteReader>, len: u64) -> model::Result<Self> {
        let reader = Self::new(Arc::<RemoteReader>::clone(&file), len, file.stub().checksums()?);
        Ok(Self { remote: Some(file), ..reader })
    }

    pub(crate) fn remote(&self) -> Option<&RemoteReader> {
        self.remote.as_deref()
    }

    /// Reads the whole file; returns `None` if it does not match `checksum`. Blocks.
    pub(crate) fn verified(file: Arc<dyn DiskFile>, len: u64, checksum: u32) -> io::Result<Option<Self>> {
        let mut whole = crc32fast::Hasher::new();
        let mut checksums = Vec::new();
        let mut buffer = vec![0; PIECES_AT_ONCE * PIECE_BYTES];
        let mut offset = 0;
        while offset < len {
            let part = usize::try_from(len - offset).unwrap_or(usize::MAX).min(buffer.len());
            let (part, _) = buffer.split_at_mut(part);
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
        Ok(is_whole.then(|| Self::new(file, len, checksums.into())))
    }

    /// Uses the checksums that are stored before `footer`, which is the verified end of the file. Returns `None` if
    /// there are no valid ones. Blocks.
    pub(crate) fn stored(file: Arc<dyn DiskFile>, len: u64, footer: &[u8]) -> io::Result<Option<Self>> {
        let Some(end) = len.checked_sub((TRAILER_BYTES + footer.len()) as u64) else { return Ok(None) };
        let mut trailer = [0; TRAILER_BYTES];
        file.read_at(&mut trailer, end)?;
        let Some(covered) = piece_checksums::covered_bytes(&trailer, end) else { return Ok(None) };
        // The covered bytes end within a piece. Reads need checksums of that whole piece and of those after it.
        let start = covered - covered % PIECE_BYTES as u64;
        let mut tail = vec![0; narrow(end - start)?];
        file.read_at(&mut tail, start)?;
        let Some((last, encoded)) = tail.split_at_checked(narrow(covered - start)?) else { return Ok(None) };
        let mut checksums = piece_checksums::decode(encoded);
        if !last.is_empty() && checksums.pop() != Some(crc32fast::hash(last)) {
            return Ok(None);
        }
        tail.extend_from_slice(&trailer);
        tail.extend_from_slice(footer);
        checksums.extend(tail.chunks(PIECE_BYTES).map(crc32fast::hash));
        Ok(Some(Self::new(file, len, checksums.into())))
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
        let (from, pieces) = self.pieces(&(start..start.saturating_add(length as u64)), BytesMut::new())?;
        let skipped = narrow(start - from)?;
        Ok(pieces.slice(skipped..skipped + length))
    }

    /// Like [`bytes`](Self::bytes), but returns the whole pieces that contain `range`, and their offset. It
    /// overwrites `pieces` with them.
    pub(crate) fn pieces(&self, range: &Range<u64>, mut pieces: BytesMut) -> io::Result<(u64, Bytes)> {
        let Range { start, end } = *range;
        if start > end || end > self.len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let piece_bytes = PIECE_BYTES as u64;
        let first = start / piece_bytes;
        let (from, to) = (first * piece_bytes, end.next_multiple_of(piece_bytes).min(self.len));
        pieces.resize(narrow(to - from)?, 0);
        self.file.read_at(&mut pieces, from).inspect_err(|error| {
            let copy = error.raw_os_error().map_or_else(|| error.kind().into(), io::Error::from_raw_os_error);
            *self.disk_error.lock() = Some(copy);
        })?;
        let first = narrow(first)?;
        let checksums = self.checksums.get(first..first + pieces.len().div_ceil(PIECE_BYTES));
        let checksums = checksums.invariant("each piece has a checksum").map_err(io::Error::other)?;
        let is_same = |(piece, checksum): (&[u8], &u32)| crc32fast::hash(piece) == *checksum;
        if !pieces.chunks(PIECE_BYTES).zip(checksums).all(is_same) {
            let Some(remote) = &self.remote else {
                let what = format!("checksum mismatch between bytes {from} and {to}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            };
            remote.read_again(&mut pieces, from, &self.checksums)?;
        }
        Ok((from, pieces.freeze()))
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
        let (part, _) = buffer.split_at_mut(length);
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

    #[test]
    fn stored_checksums_never_pass_changed_bytes() {
        const FOOTER: [u8; 5_000] = [7; 5_000];
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let open = |content: &[u8]| {
            std::fs::write(&path, content).unwrap();
            let file = StdDisk.open(&path, Access::Read).unwrap();
            ChecksumReader::stored(file, content.len() as u64, &FOOTER).unwrap()
        };
        for covered in [64 * PIECE_BYTES, 64 * PIECE_BYTES + 1, 66 * PIECE_BYTES - 1] {
            let body: Vec<u8> = (0..=250).cycle().take(covered).collect();
            assert!(open(&[&body[..], &FOOTER[..]].concat()).is_none(), "an older file");
            let mut checksums = piece_checksums::PieceChecksums::default();
            body.chunks(5_001).for_each(|bytes| checksums.update(bytes));
            let content = [body, checksums.finish(), FOOTER.to_vec()].concat();
            assert!(open(&content).unwrap().bytes(0, content.len()).unwrap() == content);
            let end = content.len() - FOOTER.len();
            for at in [0, PIECE_BYTES, covered - 1, covered, end - 17, end - 16, end - 9, end - 1] {
                let mut changed = content.clone();
                changed[at] ^= 1;
                let Some(chunks) = open(&changed) else { continue };
                assert_eq!(chunks.bytes(0, covered).unwrap_err().kind(), io::ErrorKind::InvalidData, "{at}");
                assert!(chunks.bytes(5 * PIECE_BYTES as u64, 1).is_ok(), "{at}");
            }
        }
    }
}
