//! The upload of one file, part by part.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use model::{Code, Error, Result};
use wal::disk::DiskFile;

use super::client::Object;
use super::name::{PART_BYTES, RemoteFile};
use super::stub::{self, PIECE_BYTES};
use super::tier::ColdTier;

/// Keeps the object's name among the tier's uploads until it is dropped. The sweeper removes the parts of an upload that
/// never got its stub.
#[derive(Debug)]
pub(crate) struct Upload {
    tier: Arc<ColdTier>,
    object: Object,
    read_bytes: u64,
    whole: crc32fast::Hasher,
    checksums: Vec<u32>,
}

/// A part that was read from the file.
#[derive(Debug)]
pub(crate) struct Part {
    number: u64,
    bytes: Bytes,
    /// The CRC of the parts before it.
    before: crc32fast::Hasher,
}

impl Upload {
    /// Names a new object for a file of `bytes`.
    pub(crate) fn begin(tier: &Arc<ColdTier>, bytes: u64) -> Result<Self> {
        let object = Object { name: tier.new_name()?, bytes };
        tier.uploads.lock().insert(object.name);
        let whole = crc32fast::Hasher::new();
        Ok(Self { tier: Arc::clone(tier), object, read_bytes: 0, whole, checksums: Vec::new() })
    }

    /// Reads the next part, and computes its checksums. Blocks.
    pub(crate) fn read_part(&mut self, file: &dyn DiskFile) -> io::Result<Part> {
        let offset = self.read_bytes;
        let bytes = read(file, offset, (self.object.bytes - offset).min(PART_BYTES))?;
        let before = self.whole.clone();
        self.whole.update(&bytes);
        self.checksums.extend(bytes.chunks(PIECE_BYTES).map(crc32fast::hash));
        self.read_bytes += bytes.len() as u64;
        Ok(Part { number: offset / PART_BYTES, bytes: bytes.into(), before })
    }

    /// Stores the part that was read last. After a failure, that is the next part again.
    pub(crate) async fn put(&mut self, part: Part) -> Result<()> {
        let pieces = part.bytes.len().div_ceil(PIECE_BYTES);
        let stored = self.tier.client.put(self.object.name, part.number, part.bytes).await;
        if stored.is_err() {
            (self.read_bytes, self.whole) = (part.number * PART_BYTES, part.before);
            self.checksums.truncate(self.checksums.len().saturating_sub(pieces));
        }
        stored.map_err(not_stored)
    }

    /// The number of the part that is read next.
    pub(crate) const fn next_part(&self) -> u64 {
        self.read_bytes.div_ceil(PART_BYTES)
    }

    /// The CRC-32 of what was read.
    pub(crate) fn checksum(&self) -> u32 {
        self.whole.clone().finalize()
    }

    /// Confirms that the store has each part with its length.
    pub(crate) async fn confirm(&self) -> Result<()> {
        self.tier.check_length(self.object.name, self.object.bytes).await.map_err(not_stored)
    }

    /// The stub, once all parts were read. It has the file from the piece of `needed_from` on. Blocks.
    ///
    /// # Errors
    /// `InvalidData` if those bytes are not the ones that were uploaded.
    pub(crate) fn stub(&self, file: &dyn DiskFile, needed_from: u64) -> io::Result<Vec<u8>> {
        let start = needed_from.min(self.object.bytes) / PIECE_BYTES as u64 * PIECE_BYTES as u64;
        let tail = read(file, start, self.object.bytes - start)?;
        if let Some(at) = stub::mismatch(&self.checksums, start, &tail) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("checksum mismatch at byte {at}"),
            ));
        }
        Ok(stub::encode(self.object, self.checksum(), &tail, &self.checksums))
    }

    /// What the manifest records of `stub`.
    pub(crate) const fn remote_file(&self, stub: &[u8]) -> RemoteFile {
        RemoteFile { object: self.object.name, stub_bytes: stub.len() as u64 }
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.tier.uploads.lock().remove(&self.object.name);
    }
}

fn read(file: &dyn DiskFile, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_at(&mut bytes, offset)?;
    Ok(bytes)
}

/// Nothing is lost if an upload is incomplete, because the file is still local.
fn not_stored(error: Error) -> Error {
    if error.code() != Code::ColdObjectLost {
        return error;
    }
    Error::with(Code::ColdStoreUnavailable, format_args!("an upload was not stored: {}", error.message()))
}
