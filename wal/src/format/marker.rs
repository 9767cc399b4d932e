//! The `end` file: names the last segment, and stores the version reservation and the padded ranges.

use std::ops::Range;

use super::{BadHeader, FORMAT_VERSION, Fields, check_format, crc};
use crate::Version;

/// Name of the file in the log's directory.
pub(crate) const FILE_NAME: &str = "end";
const MAGIC: [u8; 8] = *b"TIDEEND\n";
const HEADER_BYTES: usize = 48;
const RANGE_BYTES: usize = 16;

const AT_FORMAT: usize = 8;
const AT_SEGMENT: usize = 16;
const AT_SEQUENCE: usize = 24;
const AT_LIMIT: usize = 32;
const AT_RANGES_CRC: usize = 40;
const AT_CRC: usize = 44;
const _: () = assert!(AT_CRC + 4 == HEADER_BYTES);

/// Content of the `end` file. The default stands for a log without one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EndMarker {
    /// First version of the newest segment that was appended to.
    pub(crate) segment: Version,
    /// Sequence number of that segment; 0 if none is known.
    pub(crate) sequence: u64,
    /// No record ever had this version or a higher one; 0 if the log does not reserve versions.
    pub(crate) limit: Version,
    /// Ranges that recovery filled with no-op records, in ascending order.
    pub(crate) padding: Vec<Range<Version>>,
}

impl EndMarker {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let bounds = self.padding.iter().flat_map(|range| [range.start.0, range.end.0]);
        let ranges: Vec<u8> = bounds.flat_map(u64::to_le_bytes).collect();
        let mut header = Fields([0; HEADER_BYTES]);
        header.0[..MAGIC.len()].copy_from_slice(&MAGIC);
        header.put_u32(AT_FORMAT, FORMAT_VERSION);
        header.put_u64(AT_SEGMENT, self.segment.0);
        header.put_u64(AT_SEQUENCE, self.sequence);
        header.put_u64(AT_LIMIT, self.limit.0);
        header.put_u32(AT_RANGES_CRC, crc(0, &ranges));
        let sum = crc(0, &header.0[..AT_CRC]);
        header.put_u32(AT_CRC, sum);
        [&header.0[..], &ranges].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, BadHeader> {
        let (header, ranges) = bytes.split_first_chunk::<HEADER_BYTES>().ok_or(BadHeader::Damaged)?;
        if !header.starts_with(&MAGIC) {
            return Err(BadHeader::Damaged);
        }
        check_format(header, AT_FORMAT, AT_CRC)?;
        let header = Fields(*header);
        if header.u32(AT_RANGES_CRC) != crc(0, ranges) {
            return Err(BadHeader::Damaged);
        }
        let ranges = ranges.as_chunks::<RANGE_BYTES>().0.iter().map(|range| Fields(*range));
        Ok(Self {
            segment: Version(header.u64(AT_SEGMENT)),
            sequence: header.u64(AT_SEQUENCE),
            limit: Version(header.u64(AT_LIMIT)),
            padding: ranges.map(|range| Version(range.u64(0))..Version(range.u64(8))).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &[u8] = b"TIDEEND\n\x01\x00\x00\x00\x00\x00\x00\x00\
        \x07\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\
        \x09\x00\x00\x00\x00\x00\x00\x00\x3b\xd4\x42\xb8\xd2\x3f\x0c\x69\
        \x03\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\
        \x06\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00";

    #[test]
    fn bytes_are_fixed() {
        let padding = vec![Version(3)..Version(5), Version(6)..Version(8)];
        let marker = EndMarker { segment: Version(7), sequence: 2, limit: Version(9), padding };
        assert_eq!(marker.encode(), GOLDEN);
        assert_eq!(EndMarker::decode(GOLDEN), Ok(marker));
    }

    #[test]
    fn every_flipped_bit_and_truncation_is_detected() {
        for bit in 0..GOLDEN.len() * 8 {
            let mut bad = GOLDEN.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(EndMarker::decode(&bad), Err(BadHeader::Damaged), "bit {bit}");
        }
        for len in 0..GOLDEN.len() {
            assert_eq!(EndMarker::decode(&GOLDEN[..len]), Err(BadHeader::Damaged), "length {len}");
        }
    }
}
