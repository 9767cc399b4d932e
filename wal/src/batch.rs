//! Encodes records as the buffers of one vectored write.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;

use crate::cursor::Block;
use crate::format::record::{BlockType, HEADER_BYTES, RecordHeader, body_crc};
use crate::format::{ALIGN, block_bytes};
use crate::record::NewRecord;
use crate::{SchemaKey, Version, jump};

/// Bodies up to this size are copied next to their headers. Larger ones are written without a copy.
const COPY_BYTES_MAX: usize = 4096;

/// The position of a batch in its segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BatchPosition {
    pub(crate) seed: u32,
    pub(crate) offset: u64,
    /// Header CRC of the previous block.
    pub(crate) chain: u32,
    pub(crate) version: Version,
    pub(crate) durable_next: Version,
}

/// An encoded batch.
#[derive(Default)]
pub(crate) struct Batch {
    copied: Vec<u8>,
    pieces: Vec<Piece>,
    pub(crate) blocks: Vec<Block>,
    schemas: BTreeSet<SchemaKey>,
}

enum Piece {
    Copied(Range<usize>),
    InPlace(Bytes),
}

impl Batch {
    /// Encodes `records` at `position`, reusing the buffers of the previous batch. `stored` returns whether the segment
    /// already has a schema.
    pub(crate) fn encode(
        &mut self,
        mut position: BatchPosition,
        records: &[NewRecord],
        stored: impl Fn(SchemaKey) -> bool,
    ) {
        self.clear();
        for record in records {
            for schema in &record.schemas {
                if !stored(schema.key) && self.schemas.insert(schema.key) {
                    self.push(&mut position, BlockType::Schema(schema.key), record.time_ns, &schema.bytes);
                }
            }
            let block_type = BlockType::Record { term: record.term, kind: record.kind, flags: record.flags };
            if let Some(versions) = jump::length(record) {
                position.version = Version(position.version.0.saturating_add(versions));
                self.push(&mut position, block_type, record.time_ns, &Bytes::new());
            } else {
                self.push(&mut position, block_type, record.time_ns, &record.body);
            }
            position.version = position.version.next();
        }
    }

    fn clear(&mut self) {
        self.copied.clear();
        self.pieces.clear();
        self.blocks.clear();
        self.schemas.clear();
    }

    fn push(&mut self, position: &mut BatchPosition, block_type: BlockType, time_ns: i64, body: &Bytes) {
        let header = RecordHeader {
            body_len: u32::try_from(body.len()).unwrap_or(u32::MAX), // lengths were checked against BODY_BYTES_MAX
            body_crc: body_crc(body),
            chain: position.chain,
            version: position.version,
            time_ns,
            durable_next: position.durable_next,
            block_type,
        };
        let encoded = header.encode(position.seed);
        self.copy(&encoded.bytes);
        if body.len() <= COPY_BYTES_MAX {
            self.copy(body);
        } else {
            self.pieces.push(Piece::InPlace(body.clone()));
        }
        self.copy(&[0; ALIGN][..body.len().next_multiple_of(ALIGN) - body.len()]);
        self.blocks.push(Block { offset: position.offset, header, crc: encoded.crc });
        position.chain = encoded.crc;
        position.offset += header.block_bytes();
    }

    fn copy(&mut self, bytes: &[u8]) {
        let start = self.copied.len();
        self.copied.extend_from_slice(bytes);
        let end = self.copied.len();
        match self.pieces.last_mut() {
            Some(Piece::Copied(range)) => range.end = end,
            _ => self.pieces.push(Piece::Copied(start..end)),
        }
    }

    /// The bytes, in order.
    pub(crate) fn slices(&self) -> Vec<IoSlice<'_>> {
        let slices = self.pieces.iter().map(|piece| match piece {
            Piece::Copied(range) => IoSlice::new(&self.copied[range.clone()]),
            Piece::InPlace(bytes) => IoSlice::new(bytes),
        });
        slices.collect()
    }

    /// Total size in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        match (self.blocks.first(), self.blocks.last()) {
            (Some(first), Some(last)) => last.end() - first.offset,
            _ => 0,
        }
    }

    /// Drops the references to the bodies.
    pub(crate) fn release(&mut self) {
        self.pieces.clear();
        self.copied.shrink_to(1 << 20);
    }
}

/// Upper bound of the size of `records` in a segment. Assumes that all their schemas must be written.
pub(crate) fn bytes_max(records: &[NewRecord]) -> u64 {
    let record_bytes = |record: &NewRecord| {
        let schemas = record.schemas.iter().map(|schema| block_bytes(schema.bytes.len())).sum::<usize>();
        block_bytes(record.body.len()) + schemas
    };
    records.iter().map(record_bytes).sum::<usize>() as u64
}

/// The size in the log of a record with a body of `body_len` bytes.
#[must_use]
pub const fn record_bytes(body_len: usize) -> u64 {
    (HEADER_BYTES + body_len.next_multiple_of(ALIGN)) as u64
}
