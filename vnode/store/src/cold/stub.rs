//! The stub format. A stub is what stays local of a remote file: its tail, and a checksum for each of its pieces.
//!
//! All numbers are little-endian, and all checksums are CRC-32.
//!
//! | Offset | Bytes | Field |
//! |---|---|---|
//! | 0 | 8 | `TIDESTUB` |
//! | 8 | 4 | format, 1 |
//! | 12 | 8 | store of the object |
//! | 20 | 16 | number of the object |
//! | 36 | 8 | length of the file |
//! | 44 | 4 | checksum of the file |
//! | 48 | 8 | where the tail starts in the file, a multiple of 4 KiB |
//! | 56 | 4 | checksum of the piece checksums |
//! | 60 | 4 | checksum of the bytes before |
//! | 64 | | the tail: the file from that offset to its end |
//! | | | the piece checksums: one for each 4 KiB of the whole file |

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{Code, Error, Result};
use wal::disk::DiskFile;

use super::client::Object;
use super::name::{RemoteFile, split};

/// Bytes per checksum.
pub(crate) const PIECE_BYTES: usize = 4 << 10;
const MAGIC: &[u8] = b"TIDESTUB";
const FORMAT: u32 = 1;
const HEADER_BYTES: usize = 64;
/// Bytes per read when verifying the tail.
const VERIFY_BYTES: u64 = 256 << 10;

/// What the manifest says of a stub.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StubOf {
    pub(crate) remote: RemoteFile,
    pub(crate) file_bytes: u64,
    pub(crate) file_checksum: u32,
}

#[derive(Clone, Copy, Debug)]
struct Header {
    object: Object,
    file_checksum: u32,
    tail_start: u64,
    checksums_checksum: u32,
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(FORMAT.to_le_bytes());
        bytes.extend(self.object.name.store.to_le_bytes());
        bytes.extend(self.object.name.number.to_le_bytes());
        bytes.extend(self.object.bytes.to_le_bytes());
        bytes.extend(self.file_checksum.to_le_bytes());
        bytes.extend(self.tail_start.to_le_bytes());
        bytes.extend(self.checksums_checksum.to_le_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// `None` unless `bytes` is an intact header of the stub `of`.
    fn decode(bytes: &[u8; HEADER_BYTES], of: StubOf) -> Option<Self> {
        let (tail_start, rest) = bytes.get(48..)?.split_first_chunk()?;
        let header = Self {
            object: Object { name: of.remote.object, bytes: of.file_bytes },
            file_checksum: of.file_checksum,
            tail_start: u64::from_le_bytes(*tail_start),
            checksums_checksum: u32::from_le_bytes(*rest.first_chunk()?),
        };
        let tail_bytes = of.file_bytes.checked_sub(header.tail_start)?;
        let stub_bytes = tail_bytes.checked_add(HEADER_BYTES as u64 + header.checksums_bytes())?;
        let is_aligned = header.tail_start.is_multiple_of(PIECE_BYTES as u64);
        (header.encode() == bytes.as_slice() && is_aligned && stub_bytes == of.remote.stub_bytes)
            .then_some(header)
    }

    const fn checksums_bytes(&self) -> u64 {
        4 * self.object.bytes.div_ceil(PIECE_BYTES as u64)
    }
}

/// The stub of a file that ends with `tail`.
pub(super) fn encode(object: Object, file_checksum: u32, tail: &[u8], checksums: &[u32]) -> Vec<u8> {
    let checksums: Vec<u8> = checksums.iter().flat_map(|checksum| checksum.to_le_bytes()).collect();
    let tail_start = object.bytes.saturating_sub(tail.len() as u64);
    let header =
        Header { object, file_checksum, tail_start, checksums_checksum: crc32fast::hash(&checksums) };
    [header.encode().as_slice(), tail, checksums.as_slice()].concat()
}

/// The offset of the first of `pieces` that fails its checksum. They start at the piece boundary `offset` of the file.
pub(super) fn mismatch(checksums: &[u32], offset: u64, pieces: &[u8]) -> Option<u64> {
    let checksum = |at: u64| checksums.get(usize::try_from(at / PIECE_BYTES as u64).ok()?).copied();
    let mut pieces = pieces.chunks(PIECE_BYTES).zip((offset..).step_by(PIECE_BYTES));
    pieces.find(|(piece, at)| checksum(*at) != Some(crc32fast::hash(piece))).map(|(_, at)| at)
}

/// An open stub. It is a local file, so its corruption is `Damaged`. All reads block.
#[derive(Debug)]
pub(crate) struct Stub {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    header: Header,
}

impl Stub {
    /// Checks the header. The caller has checked the length of `file`.
    pub(crate) fn open(file: Arc<dyn DiskFile>, path: &Path, of: StubOf) -> Result<Self> {
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(&mut bytes, 0).map_err(|e| read_error(path, e))?;
        let header = Header::decode(&bytes, of).ok_or_else(|| damaged(path, "invalid stub header"))?;
        Ok(Self { file, path: path.to_owned(), header })
    }

    pub(super) const fn object(&self) -> Object {
        self.header.object
    }

    pub(super) const fn tail_start(&self) -> u64 {
        self.header.tail_start
    }

    const fn tail_bytes(&self) -> u64 {
        self.header.object.bytes - self.header.tail_start
    }

    /// Reads from `offset` within the tail, without verifying.
    pub(super) fn read_tail(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buffer, HEADER_BYTES as u64 + offset)
    }

    /// Reads from `offset` behind the header.
    fn read(&self, offset: u64, length: u64) -> Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(length).map_err(Error::internal)?];
        self.read_tail(&mut bytes, offset).map_err(|e| read_error(&self.path, e))?;
        Ok(bytes)
    }

    /// Reads and verifies the checksums of all pieces of the file.
    pub(crate) fn checksums(&self) -> Result<Arc<[u32]>> {
        let bytes = self.read(self.tail_bytes(), self.header.checksums_bytes())?;
        if crc32fast::hash(&bytes) != self.header.checksums_checksum {
            return Err(damaged(&self.path, "the stub's piece checksums are corrupt"));
        }
        Ok(bytes.as_chunks().0.iter().map(|checksum| u32::from_le_bytes(*checksum)).collect())
    }

    /// Reads and verifies the whole stub.
    pub(crate) fn verify(&self) -> Result<()> {
        let checksums = self.checksums()?;
        for range in split(0..self.tail_bytes(), VERIFY_BYTES) {
            let pieces = self.read(range.start, range.end - range.start)?;
            if let Some(at) = mismatch(&checksums, self.tail_start() + range.start, &pieces) {
                return Err(damaged(&self.path, format_args!("checksum mismatch at byte {at}")));
            }
        }
        Ok(())
    }
}

fn damaged(path: &Path, what: impl Display) -> Error {
    Error::with(Code::Damaged, format!("data file {}: {what}", path.display()))
}

fn read_error(path: &Path, error: io::Error) -> Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        return damaged(path, "unexpected end of file");
    }
    Error::with(Code::Io, format!("cannot read data file {}: {error}", path.display())).caused_by(error)
}
