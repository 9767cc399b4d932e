//! The encodings of one piece of a compressed segment.
//!
//! zstd finds few repeats in columns of measurements. It does much better, and decodes faster, if floats with few decimal
//! places become integers, and if the bytes of equal significance lie together. Text and small records do better without
//! that, so each piece takes the smaller of both encodings. Planes then give up a little of the gain to decode faster.

use std::cell::Cell;
use std::io;

use zstd::bulk::{Compressor, Decompressor};

/// Higher levels save little, and decode no faster. See `docs/decisions/0037-wal-compression.md`.
const LEVEL: i32 = 1;
/// Has no Huffman coding, and so decodes twice as fast.
const FAST_LEVEL: i32 = -1;

const WORD_BYTES: usize = 4;
/// This many words share a scale.
const GROUP_WORDS: usize = 8;
const GROUP_BYTES: usize = GROUP_WORDS * WORD_BYTES;
const _: () = assert!(super::ALIGN.is_multiple_of(GROUP_BYTES));
/// Planes are joined in runs of this many words, which stay in the L1 cache.
const RUN_WORDS: usize = 64 * GROUP_WORDS;

/// The divisors of the scales 1 to 6. Scale 0 leaves a group unchanged.
const DIVISORS: [f32; 6] = [1.0, 10.0, 100.0, 1_000.0, 10_000.0, 100_000.0];

type Word = [u8; WORD_BYTES];
type Group = [Word; GROUP_WORDS];

/// How a piece is stored. The numbers are on disk: never change or reuse one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Encoding {
    /// zstd of the plain bytes.
    Bytes = 1,
    /// zstd of the four byte planes of the scaled words, and then of one scale for each group.
    Planes = 2,
}

impl Encoding {
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        [Self::Bytes, Self::Planes].into_iter().find(|encoding| *encoding as u8 == number)
    }

    /// Fills `plain`. Returns `None` unless `stored` holds exactly that many bytes.
    pub(crate) fn decode(self, stored: &[u8], plain: &mut [u8]) -> Option<()> {
        let mut decoder = DECODER.take().or_else(Decoder::new)?;
        let decoded = decoder.decode(self, stored, plain);
        if decoder.planes.capacity() <= KEPT_BYTES_MAX {
            DECODER.set(Some(decoder));
        }
        decoded
    }
}

/// A thread frees a larger buffer after use, so that rare large pieces do not pin memory.
const KEPT_BYTES_MAX: usize = 1 << 20;

thread_local! {
    static DECODER: Cell<Option<Decoder>> = const { Cell::new(None) };
}

/// The memory that a thread reuses from piece to piece.
struct Decoder {
    zstd: Decompressor<'static>,
    planes: Vec<u8>,
}

impl Decoder {
    fn new() -> Option<Self> {
        Some(Self { zstd: Decompressor::new().ok()?, planes: Vec::new() })
    }

    fn decode(&mut self, encoding: Encoding, stored: &[u8], plain: &mut [u8]) -> Option<()> {
        match encoding {
            Encoding::Bytes => {
                (self.zstd.decompress_to_buffer(stored, plain).ok()? == plain.len()).then_some(())
            }
            Encoding::Planes => {
                let len = plain.len() + plain.len() / GROUP_BYTES;
                self.planes.clear();
                self.planes.reserve_exact(len);
                let decoded = self.zstd.decompress_to_buffer(stored, &mut self.planes).ok()?;
                (decoded == len).then(|| join_planes(&self.planes, plain))
            }
        }
    }
}

/// Encodes the pieces of one segment.
pub(crate) struct Encoder {
    small: Compressor<'static>,
    fast: Compressor<'static>,
}

impl Encoder {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self { small: Compressor::new(LEVEL)?, fast: Compressor::new(FAST_LEVEL)? })
    }

    /// The better encoding of `plain`, whose length is a multiple of 64.
    pub(crate) fn encode(&mut self, plain: &[u8]) -> io::Result<(Encoding, Vec<u8>)> {
        let bytes = self.small.compress(plain)?;
        let planes = split_planes(plain);
        let small = compress_planes(&mut self.small, &planes)?;
        let (encoding, stored) = if small.len() < bytes.len() {
            let fast = compress_planes(&mut self.fast, &planes)?;
            // Speed may cost a quarter more space, as long as the piece shrinks to 30 %.
            let bytes_max = (small.len() + small.len() / 4).min(plain.len() / 10 * 3);
            (Encoding::Planes, if fast.len() <= bytes_max { fast } else { small })
        } else {
            (Encoding::Bytes, bytes)
        };
        // The result replaces the only copy.
        let mut decoded = vec![0; plain.len()];
        if encoding.decode(&stored, &mut decoded).is_none() || decoded != plain {
            return Err(io::Error::other("a compressed piece does not decode to its input"));
        }
        Ok((encoding, stored))
    }
}

/// One frame each, so that each has its own Huffman table.
fn compress_planes(zstd: &mut Compressor<'_>, planes: &[Vec<u8>]) -> io::Result<Vec<u8>> {
    let mut stored = Vec::new();
    for plane in planes {
        stored.append(&mut zstd.compress(plane)?);
    }
    Ok(stored)
}

/// The four byte planes, and the scales.
fn split_planes(plain: &[u8]) -> [Vec<u8>; WORD_BYTES + 1] {
    let mut words: Vec<Word> = plain.as_chunks().0.to_vec();
    let scales = words.as_chunks_mut().0.iter_mut().map(scale).collect();
    let plane = |byte: usize| words.iter().map(|word| word[byte]).collect();
    [plane(0), plane(1), plane(2), plane(3), scales]
}

/// `planes` has the length that [`split_planes`] gives for `plain`.
fn join_planes(planes: &[u8], plain: &mut [u8]) {
    let words: &mut [Word] = plain.as_chunks_mut().0;
    let (first, rest) = planes.split_at(words.len());
    let (second, rest) = rest.split_at(words.len());
    let (third, rest) = rest.split_at(words.len());
    let (fourth, scales) = rest.split_at(words.len());
    let [a, b, c, d] = [first, second, third, fourth].map(|plane| plane.chunks(RUN_WORDS));
    let runs = words.chunks_mut(RUN_WORDS).zip(scales.chunks(RUN_WORDS / GROUP_WORDS));
    // Two steps through 16-bit halves vectorize better than one step from four bytes.
    let (mut low, mut high) = ([0; RUN_WORDS], [0; RUN_WORDS]);
    for (((((run, scales), a), b), c), d) in runs.zip(a).zip(b).zip(c).zip(d) {
        interleave(&mut low, a, b);
        interleave(&mut high, c, d);
        for ((word, low), high) in run.iter_mut().zip(&low).zip(&high) {
            *word = (u32::from(*low) | u32::from(*high) << 16).to_le_bytes();
        }
        for (group, scale) in run.as_chunks_mut::<GROUP_WORDS>().0.iter_mut().zip(scales) {
            if let Some(divisor) = DIVISORS.get(usize::from(*scale).wrapping_sub(1)) {
                for word in group {
                    *word = unscaled(*word, *divisor);
                }
            }
        }
    }
}

#[inline]
fn interleave(halves: &mut [u16], low: &[u8], high: &[u8]) {
    for ((half, low), high) in halves.iter_mut().zip(low).zip(high) {
        *half = u16::from(*low) | u16::from(*high) << 8;
    }
}

/// Replaces the words with integers if a scale gives back every bit of them, and returns the lowest such scale or 0.
fn scale(group: &mut Group) -> u8 {
    let fits = |divisor: f32| group.iter().all(|word| unscaled(scaled(*word, divisor), divisor) == *word);
    // Most words are no such floats. This also keeps slow arithmetic on subnormal numbers away.
    let is_candidate = group.iter().all(|word| {
        let size = f32::from_le_bytes(*word).abs();
        size == 0.0 || (1e-6..1e7).contains(&size)
    });
    if !is_candidate || *group == Group::default() {
        return 0;
    }
    let Some((scale, divisor)) = (1..).zip(DIVISORS).find(|(_, divisor)| fits(*divisor)) else { return 0 };
    *group = group.map(|word| scaled(word, divisor));
    scale
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "the caller checks the round trip")]
fn scaled(word: Word, divisor: f32) -> Word {
    let product = f64::from(f32::from_le_bytes(word)) * f64::from(divisor);
    ((product + 0.5_f64.copysign(product)) as i32).to_le_bytes()
}

/// IEEE 754 fixes the result of both the conversion and the division, so it is the same on every machine.
#[inline]
fn unscaled(word: Word, divisor: f32) -> Word {
    (i32::from_le_bytes(word) as f32 / divisor).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn encoded(plain: &[u8]) -> (Encoding, usize) {
        let (encoding, stored) = Encoder::new().unwrap().encode(plain).unwrap();
        let mut decoded = vec![0xff; plain.len()];
        encoding.decode(&stored, &mut decoded).unwrap();
        assert!(decoded == plain);
        assert_eq!(encoding.decode(&stored, &mut vec![0; plain.len() + 64]), None);
        assert_eq!(encoding.decode(&stored, &mut vec![0; plain.len() - 64]), None);
        (encoding, stored.len())
    }

    #[test]
    fn decimals_take_two_bytes_and_text_stays_in_order() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let readings = (0..16_384).map(|_| f32::from(rng.random_range(2_000..18_000_i16)) / 1_000.0);
        let (encoding, bytes) = encoded(&Vec::from_iter(readings.flat_map(f32::to_le_bytes)));
        assert!(encoding == Encoding::Planes && bytes < 2 * 16_384, "{encoding:?} {bytes}");
        let states = ["door is open; ", "temperature is too high; ", "ok; "];
        let text: String = (0..8_192).map(|_| states[rng.random_range(0..3)]).collect();
        assert_eq!(encoded(&text.as_bytes()[..32_768]).0, Encoding::Bytes);
    }

    #[test]
    fn speed_costs_bounded_space() {
        let mut rng = ChaCha8Rng::seed_from_u64(2);
        for (values, is_fast) in [(16, false), (200, true), (30_000, false)] {
            let words = (0..16_400).map(|_| rng.random_range(0..values));
            let plain = Vec::from_iter(words.flat_map(u32::to_le_bytes));
            let level = if is_fast { FAST_LEVEL } else { LEVEL };
            let expected =
                compress_planes(&mut Compressor::new(level).unwrap(), &split_planes(&plain)).unwrap();
            assert_eq!(encoded(&plain), (Encoding::Planes, expected.len()), "{values}");
        }
    }

    #[test]
    fn special_floats_keep_every_bit() {
        let nan = f32::from_bits(0x7fa0_0001);
        for special in [-0.0, 0.0, nan, f32::INFINITY, f32::MAX, 1e-40, -1.25, 9_999_999.0, 1.0 / 3.0] {
            let floats = (0..32_u8).map(|at| if at % 11 == 0 { special } else { f32::from(at) / 10.0 });
            let plain = Vec::from_iter(floats.flat_map(f32::to_le_bytes));
            let mut joined = vec![0; plain.len()];
            join_planes(&split_planes(&plain).concat(), &mut joined);
            assert_eq!(joined, plain, "{special}");
        }
    }
}
