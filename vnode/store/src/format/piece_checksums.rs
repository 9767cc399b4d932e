//! Piece checksums let a reader verify only the parts of a file that it reads.
//!
//! They lie directly before the footer, where Parquet readers ignore them, and cover everything before themselves:
//! a CRC-32 for each piece, the number of bytes covered, and a magic number. All numbers are little-endian.

/// Bytes per checksum. Reads are rounded out to whole pieces, and an open file keeps four bytes per piece in memory.
pub(crate) const PIECE_BYTES: usize = 4 << 10;
/// The number of bytes covered, and the magic number.
pub(crate) const TRAILER_BYTES: usize = 16;
const MAGIC: &[u8] = b"TIDECRC1";
/// A smaller file has no piece checksums, because it is verified whole about as quickly.
const COVERED_BYTES_MIN: u64 = 256 << 10;

/// Computes the checksums while a file is written.
#[derive(Debug, Default)]
pub(crate) struct PieceChecksums {
    encoded: Vec<u8>,
    piece: crc32fast::Hasher,
    piece_bytes: usize,
    covered_bytes: u64,
}

impl PieceChecksums {
    /// Adds the next bytes of the file.
    pub(crate) fn update(&mut self, mut bytes: &[u8]) {
        self.covered_bytes += bytes.len() as u64;
        while let Some(rest_of_piece) = bytes.split_off(..PIECE_BYTES - self.piece_bytes) {
            self.piece.update(rest_of_piece);
            self.end_piece();
        }
        self.piece.update(bytes);
        self.piece_bytes += bytes.len();
    }

    fn end_piece(&mut self) {
        self.encoded.extend(std::mem::take(&mut self.piece).finalize().to_le_bytes());
        self.piece_bytes = 0;
    }

    /// The bytes to write before the footer.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        if self.covered_bytes < COVERED_BYTES_MIN {
            return Vec::new();
        }
        if self.piece_bytes > 0 {
            self.end_piece();
        }
        self.encoded.extend(self.covered_bytes.to_le_bytes());
        self.encoded.extend(MAGIC);
        self.encoded
    }
}

/// The number of bytes covered, which is also where the checksums begin. `None` if the bytes at the offset
/// `trailer_start` are not a trailer.
pub(crate) fn covered_bytes(trailer: &[u8; TRAILER_BYTES], trailer_start: u64) -> Option<u64> {
    let (covered, magic) = trailer.split_first_chunk()?;
    let covered = u64::from_le_bytes(*covered);
    let end = covered.checked_add(4 * covered.div_ceil(PIECE_BYTES as u64))?;
    (magic == MAGIC && end == trailer_start).then_some(covered)
}

/// The checksums in `bytes`, which end before the trailer.
pub(crate) fn decode(bytes: &[u8]) -> Vec<u32> {
    bytes.as_chunks().0.iter().map(|checksum| u32::from_le_bytes(*checksum)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let encoded = |bytes: usize| {
            let mut checksums = PieceChecksums::default();
            checksums.update(&vec![0; bytes]);
            checksums.finish()
        };
        assert!(encoded(64 * PIECE_BYTES - 1).is_empty());
        let end: &[u8] = b"\x8d\xef\x02\xd2\x01\x00\x04\x00\x00\x00\x00\x00TIDECRC1";
        assert_eq!(encoded(64 * PIECE_BYTES + 1), [&b"\x11\x00\x1c\xc7".repeat(64)[..], end].concat());
    }
}
