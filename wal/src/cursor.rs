//! Iterates over the blocks of one segment file and verifies each. Recovery, readers, index building and `verify` all
//! use it, so they agree on which blocks are intact.

use std::ops::Range;

use bytes::Bytes;

use crate::content::Content;
use crate::disk::{ReadBuffer, ReadRange};
use crate::error::{Fault, ReadError};
use crate::format::record::{self, BadRecord, BlockType, DecodedHeader, RecordHeader, body_crc};
use crate::format::{ALIGN, block_bytes};
use crate::{SchemaKey, Version};

/// A start offset, and what is known about the block at that offset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start {
    pub(crate) offset: u64,
    /// The version that the block must have.
    pub(crate) version: Option<Version>,
    /// The header CRC of the previous block.
    pub(crate) chain: Option<u32>,
    /// Distance to the next index entry, or 0 if there is none.
    pub(crate) bytes: u64,
}

/// A block whose header is intact and in sequence. Its body is verified when it is read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Block {
    pub(crate) offset: u64,
    pub(crate) header: RecordHeader,
    pub(crate) crc: u32,
}

impl Block {
    /// Offset after the block.
    pub(crate) fn end(&self) -> u64 {
        self.offset + self.header.block_bytes()
    }

    pub(crate) fn schema_key(&self) -> Option<SchemaKey> {
        match self.header.block_type {
            BlockType::Schema(key) => Some(key),
            _ => None,
        }
    }
}

/// Size of a cursor's first read.
const AHEAD_BYTES_FIRST: usize = 16 << 10;
/// A larger block gets a read of its own.
const SHARED_READ_BLOCK_BYTES_MAX: usize = 128 << 10;

pub(crate) struct Cursor {
    file: Content,
    seed: u32,
    at: Start,
    read_bytes: usize,
    /// Size of the next read. It starts small, because many readers want one record, and then grows.
    ahead: usize,
    /// Size of the previous block, as an estimate for the following ones.
    block_bytes: u64,
    may_map: bool,
    buffer: ReadBuffer,
    chunk: Bytes,
    chunk_offset: u64,
}

impl Cursor {
    /// `seed` is the segment's CRC seed. `read_bytes` is the largest read-ahead.
    pub(crate) fn new(file: Content, seed: u32, at: Start, read_bytes: usize) -> Self {
        let (buffer, chunk) = (ReadBuffer::default(), Bytes::new());
        // The range between two index entries holds either one large block, or the wanted block among smaller ones.
        let expected = usize::try_from(at.bytes).unwrap_or(usize::MAX);
        let ahead = read_bytes.min(AHEAD_BYTES_FIRST.max(expected));
        Self {
            file,
            seed,
            at,
            read_bytes,
            ahead,
            block_bytes: 0,
            may_map: false,
            buffer,
            chunk,
            chunk_offset: 0,
        }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.at.offset
    }

    /// Reuses the buffer of an earlier cursor.
    pub(crate) fn with_buffer(self, buffer: ReadBuffer) -> Self {
        Self { buffer, ..self }
    }

    pub(crate) fn into_parts(self) -> (Content, ReadBuffer) {
        (self.file, self.buffer)
    }

    pub(crate) fn release_buffer(&mut self) {
        (self.buffer, self.chunk) = Default::default();
    }

    /// Lets the disk map the file. Call it only for a sealed segment, and only if no `limit` exceeds the segment's end.
    pub(crate) fn allow_mapping(&mut self) {
        self.may_map = true;
    }

    /// Moves to another segment and keeps the buffer.
    pub(crate) fn restart(&mut self, file: Content, seed: u32, at: Start) {
        self.file = file;
        self.seed = seed;
        self.at = at;
        self.may_map = false;
        self.chunk = Bytes::new();
    }

    /// The block at the cursor, or `None` at `limit`. No block may extend past `limit`.
    #[inline(always)]
    pub(crate) fn block(&mut self, limit: u64) -> Result<Option<Block>, ReadError> {
        let offset = self.at.offset;
        if offset >= limit {
            return Ok(None);
        }
        if limit - offset < record::HEADER_BYTES as u64 {
            return Err(ReadError::Invalid(Fault::Truncated));
        }
        let DecodedHeader { header, crc } = self.decode(offset, limit)?;
        if self.at.chain.is_some_and(|chain| chain != header.chain) {
            return Err(ReadError::Invalid(Fault::Chain));
        }
        if self.at.version.is_some_and(|version| version != header.version && !header.jumps_over(version)) {
            return Err(ReadError::Invalid(Fault::Version));
        }
        if header.block_bytes() > limit - offset {
            return Err(ReadError::Invalid(Fault::Truncated));
        }
        Ok(Some(Block { offset, header, crc }))
    }

    /// The verified body of a block, aligned to 64 bytes.
    pub(crate) fn body(&mut self, block: &Block, limit: u64) -> Result<Bytes, ReadError> {
        self.verify_body(block, limit)?;
        Ok(self.verified_body(block))
    }

    /// Reads the body of a block and checks its CRC.
    #[inline(always)]
    pub(crate) fn verify_body(&mut self, block: &Block, limit: u64) -> Result<(), ReadError> {
        self.fetch(block.offset, record::HEADER_BYTES + block.header.body_len as usize, limit)?;
        let body = self.body_range(block);
        if body_crc(&self.chunk[body]) != block.header.body_crc {
            return Err(ReadError::Invalid(Fault::BodyCrc));
        }
        Ok(())
    }

    /// The body that [`verify_body`](Self::verify_body) has just accepted. Moving `Bytes` out of a `Result` is measurable
    /// with small records, so readers call the two separately.
    #[inline(always)]
    pub(crate) fn verified_body(&self, block: &Block) -> Bytes {
        self.chunk.slice(self.body_range(block))
    }

    /// A verified block as it is stored: header, body and padding.
    pub(crate) fn whole_block(&mut self, block: &Block, limit: u64) -> Result<Bytes, ReadError> {
        let len = block_bytes(block.header.body_len as usize);
        self.fetch(block.offset, len, limit)?;
        self.verify_body(block, limit)?;
        let from = self.in_chunk(block.offset);
        Ok(self.chunk.slice(from..from + len))
    }

    fn body_range(&self, block: &Block) -> Range<usize> {
        let from = self.in_chunk(block.offset) + record::HEADER_BYTES;
        from..from + block.header.body_len as usize
    }

    /// Moves past a block.
    #[inline]
    pub(crate) fn skip(&mut self, block: &Block) {
        let version = match block.header.block_type {
            BlockType::Schema(_) => block.header.version,
            BlockType::Record { .. } | BlockType::Unknown(_) => block.header.version.next(),
        };
        self.at = Start { offset: block.end(), version: Some(version), chain: Some(block.crc), bytes: 0 };
        self.block_bytes = block.header.block_bytes();
    }

    /// Moves to `offset`, and expects no particular version or chain CRC there.
    pub(crate) fn jump(&mut self, offset: u64) {
        self.at = Start { offset, version: None, chain: None, bytes: 0 };
    }

    #[inline(always)]
    fn decode(&mut self, offset: u64, limit: u64) -> Result<DecodedHeader, ReadError> {
        self.fetch(offset, record::HEADER_BYTES, limit)?;
        let from = self.in_chunk(offset);
        let Some(bytes) = self.chunk[from..].first_chunk() else {
            return Err(ReadError::Invalid(Fault::Truncated));
        };
        RecordHeader::decode(bytes, self.seed).map_err(|bad| {
            ReadError::Invalid(match bad {
                BadRecord::Magic => Fault::Magic,
                BadRecord::Crc => Fault::HeaderCrc,
            })
        })
    }

    /// Ensures that the chunk holds `len` bytes at `offset`, which is 64-byte aligned like all headers.
    #[inline]
    fn fetch(&mut self, offset: u64, len: usize, limit: u64) -> Result<(), ReadError> {
        let held = self.chunk_offset..self.chunk_offset + self.chunk.len() as u64;
        if held.start <= offset && offset + len as u64 <= held.end {
            return Ok(());
        }
        self.read_chunk(offset, len, limit)
    }

    #[cold]
    fn read_chunk(&mut self, offset: u64, len: usize, limit: u64) -> Result<(), ReadError> {
        let available = usize::try_from(limit - offset).unwrap_or(usize::MAX);
        let wanted = available.min(self.read_len(len));
        // A mapping costs more than the few small reads that follow a seek.
        let is_sequential = self.ahead == self.read_bytes;
        let sealed_len = (self.may_map && is_sequential).then_some(limit);
        self.ahead = (self.ahead * 2).min(self.read_bytes);
        self.chunk = Bytes::new(); // Frees the buffer for reuse.
        self.chunk = self.file.read(ReadRange { offset, len: wanted, sealed_len }, len, &mut self.buffer)?;
        self.chunk_offset = offset;
        Ok(())
    }

    /// How much to read for `len` bytes. It avoids ending within a block, which would then be read twice.
    fn read_len(&self, len: usize) -> usize {
        let previous = usize::try_from(self.block_bytes).unwrap_or(usize::MAX);
        if len.max(previous) > SHARED_READ_BLOCK_BYTES_MAX {
            // The next header gives the exact size of the next read.
            return len.next_multiple_of(ALIGN) + record::HEADER_BYTES;
        }
        // Small blocks are assumed to have equal sizes.
        let partial = self.ahead.checked_rem(previous).filter(|_| previous <= self.ahead).unwrap_or(0);
        len.max(self.ahead - partial)
    }

    fn in_chunk(&self, offset: u64) -> usize {
        usize::try_from(offset - self.chunk_offset).unwrap_or(usize::MAX)
    }
}
