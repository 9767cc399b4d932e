//! Values of a fixed width. Floats are decoded as the integers that have their bits.

use std::array;

use super::delta;
use super::header::Encoding;
use super::page::Selection;

/// BYTE_STREAM_SPLIT joins this many values at a time, doubling their width in each stage. Unlike a single pass, each
/// stage uses whole vector registers.
const STAGE_VALUES: usize = 512;

/// The physical types INT32 and INT64.
pub(crate) trait Physical: Copy + Default {
    /// The low bits of `value`.
    fn wrap(value: i64) -> Self;

    /// Appends `count` PLAIN values.
    fn plain(bytes: &[u8], count: usize, values: &mut Vec<Self>) -> Option<()>;

    /// Appends `count` BYTE_STREAM_SPLIT values.
    fn split(bytes: &[u8], count: usize, values: &mut Vec<Self>) -> Option<()>;
}

impl Physical for i32 {
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "takes the low bits")]
    fn wrap(value: i64) -> Self {
        value as Self
    }

    fn plain(bytes: &[u8], count: usize, values: &mut Vec<Self>) -> Option<()> {
        values.extend(bytes.as_chunks().0.get(..count)?.iter().map(|value| Self::from_le_bytes(*value)));
        Some(())
    }

    fn split(bytes: &[u8], count: usize, values: &mut Vec<Self>) -> Option<()> {
        join_four(streams(bytes, count)?, values);
        Some(())
    }
}

impl Physical for i64 {
    #[inline(always)]
    fn wrap(value: i64) -> Self {
        value
    }

    fn plain(bytes: &[u8], count: usize, values: &mut Vec<Self>) -> Option<()> {
        values.extend(bytes.as_chunks().0.get(..count)?.iter().map(|value| Self::from_le_bytes(*value)));
        Some(())
    }

    fn split(bytes: &[u8], count: usize, values: &mut Vec<Self>) -> Option<()> {
        let [a, b, c, d, e, f, g, h] = streams(bytes, count)?;
        let (mut low, mut high) = (Vec::new(), Vec::new());
        join_four([a, b, c, d], &mut low);
        join_four([e, f, g, h], &mut high);
        let join = |(low, high): (&i32, &i32)| Self::from(low.cast_unsigned()) | (Self::from(*high) << 32);
        values.extend(low.iter().zip(&high).map(join));
        Some(())
    }
}

/// Appends `count` values in any encoding without a dictionary.
pub(crate) fn decode<T: Physical>(
    encoding: Encoding,
    bytes: &[u8],
    count: usize,
    values: &mut Vec<T>,
) -> Option<()> {
    match encoding {
        Encoding::Plain => T::plain(bytes, count, values),
        Encoding::ByteStreamSplit => T::split(bytes, count, values),
        Encoding::Delta => delta::decode(bytes, count, values).map(drop),
        _ => None,
    }
}

/// As [`decode`], for some of the values.
pub(crate) fn decode_selected<T: Physical>(
    encoding: Encoding,
    bytes: &[u8],
    Selection { stored, ranges }: &Selection,
    values: &mut Vec<T>,
) -> Option<()> {
    let width = size_of::<T>();
    match encoding {
        Encoding::Plain => ranges
            .iter()
            .try_for_each(|range| T::plain(bytes.get(range.start * width..)?, range.len(), values)),
        Encoding::ByteStreamSplit if bytes.len() == stored * width => {
            let count: usize = ranges.iter().map(|range| range.len()).sum();
            let mut selected = Vec::with_capacity(count * width);
            for stream in bytes.chunks_exact((*stored).max(1)) {
                for range in ranges {
                    selected.extend_from_slice(stream.get(range.clone())?);
                }
            }
            T::split(&selected, count, values)
        }
        Encoding::Delta => delta::decode_ranges(bytes, *stored, ranges, values),
        _ => None,
    }
}

/// Splits `bytes` into one stream of `count` bytes for each byte of a value.
fn streams<const WIDTH: usize>(bytes: &[u8], count: usize) -> Option<[&[u8]; WIDTH]> {
    let stream = |at: usize| bytes.get(at * count..(at + 1) * count).unwrap_or_default();
    (bytes.len() == count.checked_mul(WIDTH)?).then(|| array::from_fn(stream))
}

/// Appends the values whose bytes are in four streams of equal length.
fn join_four([a, b, c, d]: [&[u8]; 4], values: &mut Vec<i32>) {
    let (mut low, mut high) = ([0; STAGE_VALUES], [0; STAGE_VALUES]);
    values.reserve(a.len());
    let [a, b, c, d] = [a, b, c, d].map(|stream| stream.chunks(STAGE_VALUES));
    for ((a, b), (c, d)) in a.zip(b).zip(c.zip(d)) {
        join_bytes(a, b, &mut low);
        join_bytes(c, d, &mut high);
        let halves = low.iter().zip(&high).take(a.len());
        values.extend(halves.map(|(low, high)| i32::from(*low) | (i32::from(*high) << 16)));
    }
}

#[inline(never)]
fn join_bytes(low: &[u8], high: &[u8], joined: &mut [u16]) {
    for ((joined, low), high) in joined.iter_mut().zip(low).zip(high) {
        *joined = u16::from(*low) | (u16::from(*high) << 8);
    }
}

/// Appends `count` decimals that are stored as big-endian numbers of `width` bytes.
pub(crate) fn wide_decimals(
    encoding: Encoding,
    bytes: &[u8],
    count: usize,
    width: usize,
    values: &mut Vec<i128>,
) -> Option<()> {
    if !(1..=16).contains(&width) || bytes.len() != count.checked_mul(width)? {
        return None;
    }
    // Each value is built in its high bytes, and the final shift extends its sign.
    let shift = 8 * (16 - width);
    match encoding {
        Encoding::Plain => values.extend(bytes.chunks_exact(width).enumerate().map(|(at, stored)| {
            let value = bytes.get(at * width..).and_then(<[u8]>::first_chunk).copied();
            let value = value.unwrap_or_else(|| array::from_fn(|at| stored.get(at).copied().unwrap_or(0)));
            i128::from_be_bytes(value) >> shift
        })),
        Encoding::ByteStreamSplit => {
            let mut joined = vec![[0; 16]; count];
            for (at, stream) in bytes.chunks_exact(count.max(1)).enumerate().take(16) {
                joined.iter_mut().zip(stream).for_each(|(value, byte)| value[at] = *byte);
            }
            values.extend(joined.into_iter().map(|value| i128::from_be_bytes(value) >> shift));
        }
        _ => return None,
    }
    Some(())
}

/// Appends the dictionary entries of `keys`.
pub(crate) fn gather<T: Copy>(dictionary: &[T], keys: &[i32], values: &mut Vec<T>) -> Option<()> {
    let key_max = u32::try_from(dictionary.len().checked_sub(1)?).ok()?;
    if keys.iter().fold(false, |is_invalid, key| is_invalid | (key.cast_unsigned() > key_max)) {
        return None;
    }
    // The keys were checked above. Clamping them does not remove the bounds check, and only adds to it.
    values.extend(keys.iter().map(|key| dictionary[key.cast_unsigned() as usize]));
    Some(())
}
