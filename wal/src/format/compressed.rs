//! A compressed segment: its header and its piece table. It has the name of the plain segment that it replaces, and
//! decodes to the same bytes, so all offsets in other headers and in indexes stay valid.
//!
//! All pieces depend on the header and the table, so the file has both twice: the header at either end, and each entry of
//! the table also before its piece.

use std::ops::Range;

use super::piece::Encoding;
use super::segment::{self, MAGIC, SegmentHeader};
use super::{ALIGN, BadHeader, Fields, crc};
use crate::Version;

/// The format number of a compressed segment.
pub(crate) const FORMAT: u32 = 2;

const OWN_BYTES: usize = 64;
/// Its own fields, and then the header of the plain segment.
pub(crate) const HEADER_BYTES: usize = OWN_BYTES + segment::HEADER_BYTES;
pub(crate) const ENTRY_BYTES: usize = 16;

/// The most plain bytes in a piece. A larger length is damage.
pub(crate) const PIECE_BYTES_MAX: usize = 4 << 20;

const AT_FORMAT: usize = 8;
const AT_PIECES: usize = 12;
const AT_END: usize = 16;
const AT_NEXT: usize = 24;
const AT_INDEX: usize = 32;
const AT_INDEX_BYTES: usize = 40;
const AT_TABLE_CRC: usize = 44;
const AT_LAST_CRC: usize = 48;
const AT_SEED: usize = 52;
const AT_CRC: usize = 60;
const _: () = assert!(AT_CRC + 4 == OWN_BYTES);

const AT_PLAIN_BYTES: usize = 0;
const AT_STORED_BYTES: usize = 4;
const AT_PIECE_CRC: usize = 8;
const AT_ENCODING: usize = 12;

/// The header of a compressed segment. The pieces, the index, the piece table and its own copy follow, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CompressedHeader {
    pub(crate) segment: SegmentHeader,
    /// Length of the plain segment.
    pub(crate) end: u64,
    /// Version after its last record.
    pub(crate) next: Version,
    /// CRC of its last block's header, so that opening can check the link to its successor without a piece.
    pub(crate) last_crc: u32,
    pub(crate) index_offset: u64,
    pub(crate) index_bytes: u32,
    pub(crate) pieces: u32,
    pub(crate) table_crc: u32,
}

/// An entry of the piece table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Piece {
    /// Its offset in the plain segment. Like `offset`, it is not stored, but the sum of the lengths before it.
    pub(crate) plain_offset: u64,
    pub(crate) plain_bytes: u32,
    /// The offset of its stored bytes in the file. A copy of its entry precedes them.
    pub(crate) offset: u64,
    pub(crate) stored_bytes: u32,
    /// CRC of the stored bytes.
    pub(crate) crc: u32,
    pub(crate) encoding: Encoding,
}

impl CompressedHeader {
    /// Whether a file that starts with `bytes` is meant to be a compressed segment. It also is if only its format number
    /// is damaged, which must not be taken for a newer format.
    pub(crate) fn is_start(bytes: &[u8; segment::HEADER_BYTES]) -> bool {
        let mut f = Fields(*bytes);
        let format = f.u32(AT_FORMAT);
        f.put_u32(AT_FORMAT, FORMAT);
        format == FORMAT || (format != super::FORMAT_VERSION && f.u32(AT_CRC) == crc(0, &f.0[..AT_CRC]))
    }

    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = Fields([0; HEADER_BYTES]);
        out.0[..MAGIC.len()].copy_from_slice(&MAGIC);
        out.put_u32(AT_FORMAT, FORMAT);
        out.put_u32(AT_PIECES, self.pieces);
        out.put_u64(AT_END, self.end);
        out.put_u64(AT_NEXT, self.next.0);
        out.put_u64(AT_INDEX, self.index_offset);
        out.put_u32(AT_INDEX_BYTES, self.index_bytes);
        out.put_u32(AT_TABLE_CRC, self.table_crc);
        out.put_u32(AT_LAST_CRC, self.last_crc);
        out.put_u32(AT_SEED, self.segment.seed());
        let sum = crc(0, &out.0[..AT_CRC]);
        out.put_u32(AT_CRC, sum);
        out.0[OWN_BYTES..].copy_from_slice(&self.segment.encode());
        out.0
    }

    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, BadHeader> {
        let f = Fields(*bytes);
        let segment = bytes.last_chunk().and_then(|plain| SegmentHeader::decode(plain).ok());
        let is_intact = f.0[..MAGIC.len()] == MAGIC
            && f.u32(AT_FORMAT) == FORMAT
            && f.u32(AT_CRC) == crc(0, &f.0[..AT_CRC])
            && f.u64(AT_END) >= segment::HEADER_BYTES as u64;
        let segment = segment.filter(|segment| is_intact && segment.seed() == f.u32(AT_SEED));
        Ok(Self {
            segment: segment.ok_or(BadHeader::Damaged)?,
            end: f.u64(AT_END),
            next: Version(f.u64(AT_NEXT)),
            last_crc: f.u32(AT_LAST_CRC),
            index_offset: f.u64(AT_INDEX),
            index_bytes: f.u32(AT_INDEX_BYTES),
            pieces: f.u32(AT_PIECES),
            table_crc: f.u32(AT_TABLE_CRC),
        })
    }

    /// Where the index is in the file.
    pub(crate) fn index(&self) -> Range<u64> {
        self.index_offset..self.index_offset.saturating_add(self.index_bytes.into())
    }

    /// Where the piece table is in the file.
    pub(crate) fn table(&self) -> Range<u64> {
        let start = self.index().end;
        start..start.saturating_add(u64::from(self.pieces) * ENTRY_BYTES as u64)
    }

    /// The size of the file.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.table().end.saturating_add(HEADER_BYTES as u64)
    }

    /// Returns `None` unless the table is intact, and its pieces cover the plain blocks and their part of the file.
    pub(crate) fn decode_table(&self, bytes: &[u8]) -> Option<Vec<Piece>> {
        if crc(0, bytes) != self.table_crc {
            return None;
        }
        let mut pieces = Vec::with_capacity(bytes.len() / ENTRY_BYTES);
        for entry in bytes.as_chunks::<ENTRY_BYTES>().0 {
            pieces.push(self.decode_entry(&pieces, entry)?);
        }
        (ends(&pieces) == (self.end, self.index_offset)).then_some(pieces)
    }

    /// The piece after `before`. Returns `None` if the entry is malformed, or the piece is out of bounds.
    pub(crate) fn decode_entry(&self, before: &[Piece], entry: &[u8; ENTRY_BYTES]) -> Option<Piece> {
        let (f, (plain_offset, entry_offset)) = (Fields(*entry), ends(before));
        let (plain_bytes, stored_bytes) = (f.u32(AT_PLAIN_BYTES), f.u32(AT_STORED_BYTES));
        let (crc, encoding) = (f.u32(AT_PIECE_CRC), Encoding::from_number(f.u8(AT_ENCODING))?);
        let (len, offset) = (plain_bytes as usize, entry_offset.checked_add(ENTRY_BYTES as u64)?);
        let is_valid = (ALIGN..=PIECE_BYTES_MAX).contains(&len)
            && len.is_multiple_of(ALIGN)
            && plain_offset.checked_add(plain_bytes.into())? <= self.end
            && offset.checked_add(stored_bytes.into())? <= self.index_offset;
        is_valid.then_some(Piece { plain_offset, plain_bytes, offset, stored_bytes, crc, encoding })
    }
}

/// Where the first `pieces` of a segment end: in the plain bytes, and in the file.
pub(crate) fn ends(pieces: &[Piece]) -> (u64, u64) {
    let start = (segment::HEADER_BYTES as u64, HEADER_BYTES as u64);
    pieces.last().map_or(start, |last| (last.plain_end(), last.stored().end))
}

impl Piece {
    pub(crate) fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut out = Fields([0; ENTRY_BYTES]);
        out.put_u32(AT_PLAIN_BYTES, self.plain_bytes);
        out.put_u32(AT_STORED_BYTES, self.stored_bytes);
        out.put_u32(AT_PIECE_CRC, self.crc);
        out.put_u8(AT_ENCODING, self.encoding as u8);
        out.0
    }

    pub(crate) fn plain_end(&self) -> u64 {
        self.plain_offset + u64::from(self.plain_bytes)
    }

    /// Where it is in the file.
    pub(crate) fn stored(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.stored_bytes)
    }
}

const TEMP_SUFFIX: &str = ".compressed.tmp";

/// `<20 digits>.compressed.tmp`. Not `.log.tmp`, because a truncation may create a segment of the same name meanwhile.
pub(crate) fn temp_file_name(first: Version) -> String {
    format!("{first:020}{TEMP_SUFFIX}")
}

pub(crate) fn is_temp_file_name(name: &str) -> bool {
    segment::parse_numbered(name, TEMP_SUFFIX).is_some()
}
