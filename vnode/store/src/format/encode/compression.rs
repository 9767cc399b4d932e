//! Compresses the parts of a page separately, and only those that repay the time to decompress them.
//!
//! Each part is a zstd frame of its own; a sequence of frames is valid zstd. So the definition levels and each byte
//! stream get their own Huffman table, and random bytes are only copied when they are read.

use model::invariant::Invariant as _;
use parquet::errors::{ParquetError, Result};
use zstd::zstd_safe::CParameter;

use super::bit_packing::put_length;
use super::error::internal;

/// Shorter matches in numbers are mostly accidents, which cost more bytes and time than Huffman coding.
const MATCH_BYTES_MIN: u32 = 7;
/// What the headers of a frame cost.
const FRAME_BYTES: usize = 16;
/// zstd must save at least one byte in this many.
const SAVING_MIN: usize = 12;
/// The largest block of a zstd frame.
const BLOCK_BYTES_MAX: usize = 128 << 10;
/// The magic number, then flags for a single segment whose size has four bytes.
const FRAME_START: [u8; 5] = [0x28, 0xB5, 0x2F, 0xFD, 0xA0];

/// zstd levels by kind of job. See `docs/decisions/0011-data-file-compression.md` for measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressionLevels {
    /// Level for flushes. A slow flush stalls writers, and compaction rewrites its files anyway.
    pub flush: i32,
    /// Level for compaction, whose files are long-lived.
    pub compaction: i32,
}

impl Default for CompressionLevels {
    fn default() -> Self {
        Self { flush: 1, compaction: 3 }
    }
}

/// The bytes of a page, or of a part of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Body {
    pub(super) bytes: Vec<u8>,
    pub(super) uncompressed_bytes: usize,
    /// Whether `bytes` are zstd frames.
    pub(super) is_compressed: bool,
    /// The time to decompress, as the number of bytes that it is worth.
    penalty: usize,
}

impl Body {
    pub(super) fn raw(bytes: Vec<u8>) -> Self {
        Self { uncompressed_bytes: bytes.len(), bytes, is_compressed: false, penalty: 0 }
    }

    /// What encodings are compared by: size and decoding time, in bytes.
    pub(super) fn cost(&self) -> usize {
        self.bytes.len() + self.penalty
    }

    /// This body as zstd frames.
    pub(super) fn framed(mut self) -> Self {
        if !self.is_compressed {
            let raw = std::mem::take(&mut self.bytes);
            put_raw_frame(&raw, &mut self.bytes);
            self.is_compressed = true;
        }
        self
    }

    /// This body and then `next`.
    pub(super) fn followed_by(mut self, next: &Self) -> Self {
        if next.is_compressed {
            self = self.framed();
        }
        self.bytes.reserve_exact(next.bytes.len() + FRAME_BYTES);
        if self.is_compressed && !next.is_compressed {
            put_raw_frame(&next.bytes, &mut self.bytes);
        } else {
            self.bytes.extend_from_slice(&next.bytes);
        }
        self.uncompressed_bytes += next.uncompressed_bytes;
        self.penalty += next.penalty;
        self
    }
}

/// Appends a zstd frame that holds `raw` as it is (RFC 8878, section 3.1.1), or nothing if it is empty.
fn put_raw_frame(raw: &[u8], out: &mut Vec<u8>) {
    if raw.is_empty() {
        return;
    }
    out.extend_from_slice(&FRAME_START);
    put_length(raw.len(), out);
    let mut left = raw.len();
    for block in raw.chunks(BLOCK_BYTES_MAX) {
        left -= block.len();
        out.extend((block.len() << 3 | usize::from(left == 0)).to_le_bytes().into_iter().take(3));
        out.extend_from_slice(block);
    }
}

/// A frame of one run-length block, if `raw` repeats one byte, as the high bytes of small numbers do. zstd would write
/// an overlapping match, which decodes many times slower.
fn constant_frame(raw: &[u8]) -> Option<Vec<u8>> {
    let ((byte, rest), (_, before)) = (raw.split_first()?, raw.split_last()?);
    (raw.len() <= BLOCK_BYTES_MAX && rest == before).then(|| {
        let mut frame = FRAME_START.to_vec();
        put_length(raw.len(), &mut frame);
        // The flags say that the block is a run, and the last.
        frame.extend((raw.len() << 3 | 0b11).to_le_bytes().into_iter().take(3).chain([*byte]));
        frame
    })
}

/// The zstd contexts of one file.
pub(super) struct Compressor {
    numbers: zstd::bulk::Compressor<'static>,
    text: zstd::bulk::Compressor<'static>,
}

impl Compressor {
    pub(super) fn new(level: i32) -> Result<Self> {
        let mut numbers = zstd::bulk::Compressor::new(level).map_err(failed)?;
        numbers.set_parameter(CParameter::MinMatch(MATCH_BYTES_MIN)).map_err(failed)?;
        Ok(Self { numbers, text: zstd::bulk::Compressor::new(level).map_err(failed)? })
    }

    /// Compresses packed numbers or levels.
    pub(super) fn numbers(&mut self, raw: Vec<u8>) -> Result<Body> {
        self.streams(raw, &[])
    }

    /// Compresses each of the parts between the ascending offsets `cuts`.
    pub(super) fn streams(&mut self, raw: Vec<u8>, cuts: &[usize]) -> Result<Body> {
        compress(&mut self.numbers, raw, cuts)
    }

    /// Compresses text or whole values, in which short matches are common.
    pub(super) fn values(&mut self, raw: Vec<u8>) -> Result<Body> {
        compress(&mut self.text, raw, &[])
    }
}

fn compress(context: &mut zstd::bulk::Compressor<'static>, raw: Vec<u8>, cuts: &[usize]) -> Result<Body> {
    let (mut bytes, mut penalty) = (Vec::new(), 0);
    let (mut start, mut framed) = (0, 0);
    let between = |start: usize, end: usize| {
        raw.get(start..end).invariant("cuts ascend within their page").map_err(internal)
    };
    for end in cuts.iter().copied().chain([raw.len()]) {
        let part = between(start, end)?;
        if part.len() > 3 * FRAME_BYTES {
            let frame = constant_frame(part).map_or_else(|| context.compress(part), Ok).map_err(failed)?;
            // Long matches decode much faster than Huffman codes, and are what makes a frame very small.
            let time = (part.len() / SAVING_MIN).min(frame.len() / 2) + FRAME_BYTES;
            if frame.len() + time < part.len() {
                put_raw_frame(between(framed, start)?, &mut bytes);
                bytes.extend_from_slice(&frame);
                penalty += time;
                framed = end;
            }
        }
        start = end;
    }
    if framed == 0 {
        return Ok(Body::raw(raw));
    }
    put_raw_frame(between(framed, raw.len())?, &mut bytes);
    Ok(Body { bytes, uncompressed_bytes: raw.len(), is_compressed: true, penalty })
}

fn failed(error: std::io::Error) -> ParquetError {
    ParquetError::General(format!("cannot compress a page: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_parts_are_valid_frames() {
        for length in [49, 4_096, BLOCK_BYTES_MAX, BLOCK_BYTES_MAX + 1] {
            let raw = [vec![1, 2, 3], vec![0xff; length], vec![0; length], vec![7]].concat();
            let body = Compressor::new(1).unwrap().streams(raw.clone(), &[3, 3 + length]).unwrap();
            let has_run = body
                .bytes
                .windows(13)
                .any(|bytes| Some(bytes) == constant_frame(&raw[3..3 + length]).as_deref());
            assert_eq!(has_run, length <= BLOCK_BYTES_MAX);
            assert!(zstd::bulk::decompress(&body.bytes, raw.len()).unwrap() == raw, "{length}");
        }
    }
}
