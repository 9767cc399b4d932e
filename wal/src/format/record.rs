//! Record header: 64 bytes before every body. Schema blocks use the same header.

use super::{ALIGN, BODY_BYTES_MAX, Fields, block_bytes, crc};
use crate::Version;

pub(crate) const HEADER_BYTES: usize = 64;
const _: () = assert!(HEADER_BYTES == ALIGN);

pub(crate) const MAGIC: u32 = u32::from_le_bytes(*b"TWR1");

/// The flags of a no-op whose version may be beyond the next one.
pub(crate) const JUMP_FLAGS: u8 = 0x80;

const AT_BODY_LEN: usize = 4;
const AT_BODY_CRC: usize = 8;
const AT_CHAIN: usize = 12;
const AT_VERSION: usize = 16;
const AT_TERM: usize = 24;
const AT_TIME: usize = 32;
const AT_DURABLE: usize = 40;
const AT_KIND: usize = 48;
const AT_FLAGS: usize = 49;
const AT_SCHEMA_VERSION: usize = 52;
const AT_CRC: usize = 60;
const _: () = assert!(AT_CRC + 4 == HEADER_BYTES);

/// The CRC-32 of any bytes followed by their own CRC. Checking all 64 bytes against this is faster than comparing the CRC
/// of the first 60, because crc32fast works in blocks of 16.
const CRC_RESIDUE: u32 = 0x2144_df1c;

/// Kind number of a schema block. This and all higher numbers are reserved for the log itself.
const SCHEMA: u8 = 0xf0;

/// The type of a record. The numbers are stored on disk: never change or reuse one. Consumers see the first three.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[repr(u8)]
pub enum Kind {
    /// Rows.
    Data = 1,
    /// A change of tables: create, alter, drop, tag values.
    Meta = 2,
    /// A delete of rows.
    Delete = 3,
    /// Committed consumer offsets.
    Offset = 16,
    /// A vgroup's owner within a consumer group, with its epoch.
    Owner = 17,
    /// A topic was created, reloaded or dropped, with its compiled definition.
    Topic = 18,
    /// A command of the metadata group.
    Command = 32,
    /// Raft membership.
    Membership = 64,
    /// No operation: the entry with which a Raft leader begins its term.
    Noop = 65,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 9] = [
        Self::Data,
        Self::Meta,
        Self::Delete,
        Self::Offset,
        Self::Owner,
        Self::Topic,
        Self::Command,
        Self::Membership,
        Self::Noop,
    ];

    /// The number on disk.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The kind with this number.
    #[must_use]
    #[inline]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.number() == number)
    }

    /// Whether consumers may see records of this kind.
    #[must_use]
    pub const fn is_for_consumers(self) -> bool {
        matches!(self, Self::Data | Self::Meta | Self::Delete)
    }

    /// Lower-case name, as `wal dump` prints it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Meta => "meta",
            Self::Delete => "delete",
            Self::Offset => "offset",
            Self::Owner => "owner",
            Self::Topic => "topic",
            Self::Command => "command",
            Self::Membership => "membership",
            Self::Noop => "noop",
        }
    }
}

/// Identifies a schema by its owner and version. The owner, such as a table or a super table, is opaque to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SchemaKey {
    /// Id of the owner.
    pub owner: u64,
    /// Version of the owner's schema.
    pub version: u32,
}

/// The type of a block, with the header fields that depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BlockType {
    /// A record.
    Record { term: u64, kind: Kind, flags: u8 },
    /// A schema block. It uses no version: its header has the version of the record that needs it.
    Schema(SchemaKey),
    /// A kind that this build does not know. A later release may have written it.
    Unknown(u8),
}

/// The header of a block, apart from its own checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) body_len: u32,
    pub(crate) body_crc: u32,
    /// CRC of the previous block's header, or of the segment header for the first block.
    pub(crate) chain: u32,
    pub(crate) version: Version,
    pub(crate) time_ns: i64,
    /// Every version below this one was durable when the block was written. Recovery uses it to decide whether a gap
    /// before this block is a lost unsynced write or damage.
    pub(crate) durable_next: Version,
    pub(crate) block_type: BlockType,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BadRecord {
    Magic,
    Crc,
}

impl RecordHeader {
    /// Whether this is a jump over `version`, provided that all earlier blocks are below `version`.
    pub(crate) fn jumps_over(&self, version: Version) -> bool {
        self.version > version
            && matches!(self.block_type, BlockType::Record { kind: Kind::Noop, flags: JUMP_FLAGS, .. })
    }

    pub(crate) fn encode(&self, seed: u32) -> EncodedHeader {
        let mut out = Fields([0; HEADER_BYTES]);
        out.put_u32(0, MAGIC);
        out.put_u32(AT_BODY_LEN, self.body_len);
        out.put_u32(AT_BODY_CRC, self.body_crc);
        out.put_u32(AT_CHAIN, self.chain);
        out.put_u64(AT_VERSION, self.version.0);
        out.put_i64(AT_TIME, self.time_ns);
        out.put_u64(AT_DURABLE, self.durable_next.0);
        match self.block_type {
            BlockType::Record { term, kind, flags } => {
                out.put_u64(AT_TERM, term);
                out.put_u8(AT_KIND, kind.number());
                out.put_u8(AT_FLAGS, flags);
            }
            BlockType::Schema(key) => {
                out.put_u64(AT_TERM, key.owner);
                out.put_u32(AT_SCHEMA_VERSION, key.version);
                out.put_u8(AT_KIND, SCHEMA);
            }
            BlockType::Unknown(number) => out.put_u8(AT_KIND, number),
        }
        let sum = crc(seed, &out.0[..AT_CRC]);
        out.put_u32(AT_CRC, sum);
        EncodedHeader { bytes: out.0, crc: sum }
    }

    /// Checks the magic number and checksum. The caller checks that the header follows its predecessor.
    #[inline(always)]
    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES], seed: u32) -> Result<DecodedHeader, BadRecord> {
        let f = Fields(*bytes);
        if f.u32(0) != MAGIC {
            return Err(BadRecord::Magic);
        }
        let sum = f.u32(AT_CRC);
        let body_len = f.u32(AT_BODY_LEN);
        if crc(seed, bytes) != CRC_RESIDUE || body_len as usize > BODY_BYTES_MAX {
            return Err(BadRecord::Crc);
        }
        let block_type = match (f.u8(AT_KIND), Kind::from_number(f.u8(AT_KIND))) {
            (_, Some(kind)) => BlockType::Record { term: f.u64(AT_TERM), kind, flags: f.u8(AT_FLAGS) },
            (SCHEMA, None) => {
                BlockType::Schema(SchemaKey { owner: f.u64(AT_TERM), version: f.u32(AT_SCHEMA_VERSION) })
            }
            (number, None) => BlockType::Unknown(number),
        };
        let header = Self {
            body_len,
            body_crc: f.u32(AT_BODY_CRC),
            chain: f.u32(AT_CHAIN),
            version: Version(f.u64(AT_VERSION)),
            time_ns: f.i64(AT_TIME),
            durable_next: Version(f.u64(AT_DURABLE)),
            block_type,
        };
        Ok(DecodedHeader { header, crc: sum })
    }

    /// Bytes from this header to the next.
    pub(crate) fn block_bytes(&self) -> u64 {
        block_bytes(self.body_len as usize) as u64
    }
}

pub(crate) struct EncodedHeader {
    pub(crate) bytes: [u8; HEADER_BYTES],
    pub(crate) crc: u32,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct DecodedHeader {
    pub(crate) header: RecordHeader,
    pub(crate) crc: u32,
}

/// Checksum of a body.
#[inline]
pub(crate) fn body_crc(body: &[u8]) -> u32 {
    crc(0, body)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn sample(block_type: BlockType) -> RecordHeader {
        RecordHeader {
            body_len: 100,
            body_crc: 0x1234_5678,
            chain: 0x9abc_def0,
            version: Version(42),
            time_ns: -5,
            durable_next: Version(40),
            block_type,
        }
    }

    #[test]
    fn round_trip() {
        let records = Kind::ALL.map(|kind| BlockType::Record { term: 3, kind, flags: 0x81 });
        let others = [BlockType::Schema(SchemaKey { owner: 9, version: 2 }), BlockType::Unknown(200)];
        for block_type in records.into_iter().chain(others) {
            let encoded = sample(block_type).encode(77);
            let decoded = RecordHeader::decode(&encoded.bytes, 77).unwrap();
            assert_eq!((decoded.header, decoded.crc), (sample(block_type), encoded.crc));
        }
    }

    #[test]
    fn every_flipped_bit_and_a_wrong_seed_are_detected() {
        let bytes = sample(BlockType::Record { term: 1, kind: Kind::Data, flags: 0 }).encode(77).bytes;
        assert_eq!(RecordHeader::decode(&bytes, 78).unwrap_err(), BadRecord::Crc);
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(RecordHeader::decode(&bad, 77).is_err(), "bit {bit}");
        }
    }
}
