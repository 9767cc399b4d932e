//! Parquet's bit-packed encodings: <https://parquet.apache.org/docs/file-format/data-pages/encodings/>.

use arrow_buffer::BooleanBuffer;
use model::varint;

/// Values per block of DELTA_BINARY_PACKED. This is the least allowed, because the step back in time from one table
/// to the next widens its whole block.
const BLOCK_VALUES: usize = 128;
const MINIBLOCK_VALUES: usize = 32;
/// Definition levels with more runs of values than this are stored as a bitmap.
const LEVEL_RUNS_MAX: usize = 16;

/// Bits needed for `value`.
pub(super) fn width_of(value: u64) -> u32 {
    u64::BITS - value.leading_zeros()
}

/// The low byte of `value`.
pub(super) fn low_byte(value: u64) -> u8 {
    value.to_le_bytes()[0]
}

/// The low 32 bits of `value`.
#[expect(clippy::cast_possible_truncation, reason = "the high bits are not wanted")]
pub(super) fn low_half(value: i64) -> i32 {
    value as i32
}

/// Appends a length as four bytes. Pages and values are far shorter than 4 GiB.
pub(super) fn put_length(length: usize, out: &mut Vec<u8>) {
    out.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
}

fn put_zigzag(value: i64, out: &mut Vec<u8>) {
    varint::put(varint::zigzag(value), out);
}

/// Appends values of `width` bits each, and pads the last byte with zeros.
pub(super) fn pack(values: impl Iterator<Item = u64>, width: u32, out: &mut Vec<u8>) {
    let (mut word, mut used) = (0u64, 0);
    for value in values {
        word |= value << used;
        used += width;
        if used >= u64::BITS {
            out.extend_from_slice(&word.to_le_bytes());
            used -= u64::BITS;
            word = value.checked_shr(width - used).unwrap_or(0);
        }
    }
    out.extend(word.to_le_bytes().into_iter().take(used.div_ceil(8) as usize));
}

/// As [`pack`] for groups of eight values, which fill `width` whole bytes. Each width has its own code, in which all
/// shifts are constant.
fn pack_groups(groups: &[[u32; 8]], width: u32, out: &mut Vec<u8>) {
    macro_rules! by_width {
        ($($width:literal)+) => {
            match width {
                $($width => pack_groups_of::<$width>(groups, out),)+
                _ => pack(groups.as_flattened().iter().map(|value| u64::from(*value)), width, out),
            }
        };
    }
    by_width!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32);
}

/// `WIDTH` is at most 32.
fn pack_groups_of<const WIDTH: usize>(groups: &[[u32; 8]], out: &mut Vec<u8>) {
    for group in groups {
        let mut words = [0_u64; 4];
        for (at, value) in group.iter().enumerate() {
            let (word, shift) = (at * WIDTH / 64, at * WIDTH % 64);
            words[word] |= u64::from(*value) << shift;
            if shift + WIDTH > 64 {
                words[word + 1] |= u64::from(*value) >> (64 - shift);
            }
        }
        for (at, word) in words.iter().enumerate().take(WIDTH.div_ceil(8)) {
            out.extend_from_slice(word.to_le_bytes().split_at((WIDTH - 8 * at).min(8)).0);
        }
    }
}

/// Appends DELTA_BINARY_PACKED. The differences wrap at the size of the physical type, which is `bytes`: 4 or 8.
pub(super) fn put_deltas(values: &[i64], bytes: usize, out: &mut Vec<u8>) {
    for number in [BLOCK_VALUES, BLOCK_VALUES / MINIBLOCK_VALUES, values.len()] {
        varint::put(number as u64, out);
    }
    let (first, rest) = values.split_first().unwrap_or((&0, &[]));
    put_zigzag(*first, out);
    for (before, block) in values.chunks(BLOCK_VALUES).zip(rest.chunks(BLOCK_VALUES)) {
        if !put_narrow_block(before, block, bytes, out) {
            put_wide_block(before, block, out);
        }
    }
}

/// Appends the differences of `block` from `before` with 32-bit arithmetic, which vectorizes well. Appends nothing and
/// returns false if they are too far apart for that, which those of a 4-byte type never are.
fn put_narrow_block(before: &[i64], block: &[i64], bytes: usize, out: &mut Vec<u8>) -> bool {
    // Large differences are often close to each other. The limits keep `base + least` from overflowing.
    let base = match (block.first(), before.first()) {
        (Some(value), Some(before)) if bytes == 8 => {
            value.wrapping_sub(*before).clamp(i64::MIN / 2, i64::MAX / 2)
        }
        _ => 0,
    };
    let (mut deltas, mut bits) = ([0_i32; BLOCK_VALUES], 0_i64);
    for ((delta, value), before) in deltas.iter_mut().zip(block).zip(before) {
        let whole = value.wrapping_sub(*before).wrapping_sub(base);
        *delta = low_half(whole);
        bits |= whole.wrapping_sub(i64::from(i32::MIN));
    }
    if bytes == 8 && (bits >> 32) != 0 {
        return false;
    }
    let deltas = deltas.get(..block.len()).unwrap_or(deltas.as_slice());
    let least = deltas.iter().fold(i32::MAX, |least, delta| least.min(*delta));
    let mut excesses = [0_u32; BLOCK_VALUES];
    for (excess, delta) in excesses.iter_mut().zip(deltas) {
        *excess = delta.wrapping_sub(least).cast_unsigned();
    }
    put_zigzag(base + i64::from(least), out);
    let miniblocks = excesses.as_chunks::<MINIBLOCK_VALUES>().0;
    let mut widths = [0_u32; BLOCK_VALUES / MINIBLOCK_VALUES];
    for (width, miniblock) in widths.iter_mut().zip(miniblocks) {
        *width = width_of(u64::from(miniblock.iter().fold(0_u32, |bits, excess| bits | excess)));
        out.push(low_byte(u64::from(*width)));
    }
    for (width, miniblock) in widths.into_iter().zip(miniblocks) {
        if width > 0 {
            pack_groups(miniblock.as_chunks::<8>().0, width, out);
        }
    }
    true
}

/// Appends the differences of `block` from `before`, for an 8-byte type.
fn put_wide_block(before: &[i64], block: &[i64], out: &mut Vec<u8>) {
    let (mut deltas, mut least) = ([0_i64; BLOCK_VALUES], i64::MAX);
    for ((delta, value), before) in deltas.iter_mut().zip(block).zip(before) {
        *delta = value.wrapping_sub(*before);
        least = least.min(*delta);
    }
    deltas.iter_mut().take(block.len()).for_each(|delta| *delta = delta.wrapping_sub(least));
    put_zigzag(least, out);
    let mut widths = [0; BLOCK_VALUES / MINIBLOCK_VALUES];
    for (width, miniblock) in widths.iter_mut().zip(deltas.as_chunks::<MINIBLOCK_VALUES>().0) {
        *width = width_of(miniblock.iter().fold(0, |bits, delta| bits | delta.cast_unsigned()));
        out.push(low_byte(u64::from(*width)));
    }
    for (width, miniblock) in widths.into_iter().zip(deltas.as_chunks::<MINIBLOCK_VALUES>().0) {
        if width > 0 {
            pack(miniblock.iter().map(|delta| delta.cast_unsigned()), width, out);
        }
    }
}

/// Appends dictionary keys as RLE_DICTIONARY: either only runs or only packed bits, which both decode faster than a
/// mix. `is_aligned` widens the keys so that none crosses a byte, which lets zstd's Huffman coding see whole keys.
pub(super) fn put_keys(keys: &[u32], is_aligned: bool, out: &mut Vec<u8>) {
    let width = width_of(u64::from(keys.iter().fold(1, |bits, key| bits | key)));
    let width = if is_aligned && width < 8 { width.next_power_of_two() } else { width };
    out.push(low_byte(u64::from(width)));
    let (key_bytes, groups) = (width.div_ceil(8) as usize, keys.len().div_ceil(8));
    // Counting in 32 bits vectorizes better.
    let changes =
        keys.array_windows::<2>().map(|[before, key]| u32::from(before != key)).sum::<u32>() as usize;
    if 2 * changes * (1 + key_bytes) <= groups * width as usize {
        for run in keys.chunk_by(|before, key| before == key) {
            varint::put((run.len() as u64) << 1, out);
            out.extend(run.first().copied().unwrap_or_default().to_le_bytes().into_iter().take(key_bytes));
        }
    } else {
        varint::put((groups as u64) << 1 | 1, out);
        let end = out.len() + groups * width as usize;
        let (whole, rest) = keys.as_chunks::<8>();
        pack_groups(whole, width, out);
        pack(rest.iter().map(|key| u64::from(*key)), width, out);
        out.resize(end, 0);
    }
}

/// The definition levels of a page, with their length. `validity` must begin at a byte boundary.
pub(super) fn levels(validity: &BooleanBuffer) -> Vec<u8> {
    let mut levels = Vec::new();
    if validity.set_slices().nth(LEVEL_RUNS_MAX).is_some() {
        varint::put((validity.len().div_ceil(8) as u64) << 1 | 1, &mut levels);
        levels.extend(validity.values().iter().take(validity.len().div_ceil(8)));
    } else {
        let mut done = 0;
        for (start, end) in validity.set_slices() {
            put_level_run(0, start - done, &mut levels);
            put_level_run(1, end - start, &mut levels);
            done = end;
        }
        put_level_run(0, validity.len() - done, &mut levels);
    }
    with_length(&levels)
}

/// The definition levels of a page in which every row is NULL.
pub(super) fn null_levels(rows: usize) -> Vec<u8> {
    let mut levels = Vec::new();
    put_level_run(0, rows, &mut levels);
    with_length(&levels)
}

fn put_level_run(level: u8, rows: usize, out: &mut Vec<u8>) {
    if rows > 0 {
        varint::put((rows as u64) << 1, out);
        out.push(level);
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len() + 4);
    put_length(bytes.len(), &mut out);
    out.extend_from_slice(bytes);
    out
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn groups_are_packed_like_single_values() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for width in 1..=32_u32 {
            let values: Vec<u32> = (0..64).map(|_| rng.random::<u32>() >> (32 - width)).collect();
            let (mut found, mut expected) = (vec![7_u8], vec![7_u8]);
            pack_groups(values.as_chunks::<8>().0, width, &mut found);
            pack(values.iter().map(|value| u64::from(*value)), width, &mut expected);
            assert_eq!(found, expected, "{width}");
        }
    }

    #[test]
    fn narrow_blocks_have_the_bytes_of_wide_blocks() {
        let mut rng = ChaCha8Rng::seed_from_u64(2);
        for step in [0_i64, -5, 1 << 40, i64::MAX / 2, i64::MAX, i64::MIN] {
            for width in 1..=64_u32 {
                let rows =
                    if width.is_multiple_of(2) { BLOCK_VALUES } else { rng.random_range(1..BLOCK_VALUES) };
                let before: Vec<i64> = (0..rows).map(|_| rng.random::<i64>()).collect();
                let deltas: Vec<i64> =
                    (0..rows).map(|_| step.wrapping_add(rng.random::<i64>() >> (64 - width))).collect();
                let block: Vec<i64> = before.iter().zip(&deltas).map(|(a, b)| a.wrapping_add(*b)).collect();

                let (mut found, mut expected) = (Vec::new(), Vec::new());
                put_wide_block(&before, &block, &mut expected);
                if put_narrow_block(&before, &block, 8, &mut found) {
                    assert_eq!(found, expected, "{step} {width}");
                } else {
                    assert!(found.is_empty());
                    assert!(width > 31 || step.unsigned_abs() > (1 << 40), "{step} {width}");
                }

                let wrapped: Vec<i64> = deltas.iter().map(|delta| i64::from(low_half(*delta))).collect();
                let (mut found, mut expected) = (Vec::new(), Vec::new());
                put_wide_block(&[0; BLOCK_VALUES], &wrapped, &mut expected);
                assert!(put_narrow_block(&before, &block, 4, &mut found));
                assert_eq!(found, expected, "{step} {width}");
            }
        }
    }
}
