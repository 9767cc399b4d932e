//! Kafka's four compression codecs, with a limit on their output.

use std::io::Read;

use crate::codec::Reader;

/// Starts the framing of snappy-java (xerial), which the Java and Python clients use. librdkafka sends one raw block.
pub(super) const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
/// The magic and two version numbers.
const XERIAL_HEADER_BYTES: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) enum Codec {
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Undecodable {
    TooLong,
    Invalid,
}

impl Codec {
    /// It stops as soon as the output would exceed `bytes_max`.
    pub fn decompress(self, input: &[u8], bytes_max: usize) -> Result<Vec<u8>, Undecodable> {
        match self {
            Self::Gzip => read_all(&mut flate2::bufread::MultiGzDecoder::new(input), bytes_max),
            Self::Snappy => snappy(input, bytes_max),
            Self::Lz4 => read_all(&mut lz4_flex::frame::FrameDecoder::new(input), bytes_max),
            Self::Zstd => read_all(&mut zstd::Decoder::with_buffer(input).map_err(invalid)?, bytes_max),
        }
    }
}

fn read_all(decoder: &mut dyn Read, bytes_max: usize) -> Result<Vec<u8>, Undecodable> {
    let mut output = Vec::new();
    decoder.take((bytes_max as u64).saturating_add(1)).read_to_end(&mut output).map_err(invalid)?;
    if output.len() > bytes_max { Err(Undecodable::TooLong) } else { Ok(output) }
}

fn snappy(input: &[u8], bytes_max: usize) -> Result<Vec<u8>, Undecodable> {
    let mut output = Vec::new();
    if !input.starts_with(XERIAL_MAGIC) {
        return add_snappy_block(input, &mut output, bytes_max).map(|()| output);
    }
    let mut input = Reader::new(input);
    while !input.rest().is_empty() {
        if input.rest().starts_with(XERIAL_MAGIC) {
            input.take(XERIAL_HEADER_BYTES).map_err(invalid)?;
        } else {
            add_snappy_block(input.bytes().map_err(invalid)?, &mut output, bytes_max)?;
        }
    }
    Ok(output)
}

fn add_snappy_block(block: &[u8], output: &mut Vec<u8>, bytes_max: usize) -> Result<(), Undecodable> {
    let start = output.len();
    let end = start.saturating_add(snap::raw::decompress_len(block).map_err(invalid)?);
    if end > bytes_max {
        return Err(Undecodable::TooLong);
    }
    output.resize(end, 0);
    let target = output.get_mut(start..).unwrap_or_default();
    snap::raw::Decoder::new().decompress(block, target).map(drop).map_err(invalid)
}

fn invalid<E>(_: E) -> Undecodable {
    Undecodable::Invalid
}
