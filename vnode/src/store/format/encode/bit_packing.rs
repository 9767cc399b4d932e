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

/// Appends DELTA_BINARY_PACKED. The differences wrap at the size of the physical type, which is `bytes`.
pub(super) fn put_deltas(values: &[i64], bytes: usize, out: &mut Vec<u8>) {
    for number in [BLOCK_VALUES, BLOCK_VALUES / MINIBLOCK_VALUES, values.len()] {
        varint::put(number as u64, out);
    }
    let (first, rest) = values.split_first().unwrap_or((&0, &[]));
    put_zigzag(*first, out);
    let unused_bits = 64 - 8 * bytes;
    for (before, block) in values.chunks(BLOCK_VALUES).zip(rest.chunks(BLOCK_VALUES)) {
        let (mut deltas, mut least) = ([0; BLOCK_VALUES], i64::MAX);
        for ((delta, value), before) in deltas.iter_mut().zip(block).zip(before) {
            *delta = value.wrapping_sub(*before) << unused_bits >> unused_bits;
            least = least.min(*delta);
        }
        deltas.iter_mut().take(block.len()).for_each(|delta| *delta = delta.wrapping_sub(least));
        put_zigzag(least, out);
        let mut widths = [0; BLOCK_VALUES / MINIBLOCK_VALUES];
        for (width, miniblock) in widths.iter_mut().zip(deltas.chunks_exact(MINIBLOCK_VALUES)) {
            *width = width_of(miniblock.iter().fold(0, |bits, delta| bits | delta.cast_unsigned()));
            out.push(low_byte(u64::from(*width)));
        }
        for (width, miniblock) in widths.into_iter().zip(deltas.chunks_exact(MINIBLOCK_VALUES)) {
            if width > 0 {
                pack(miniblock.iter().map(|delta| delta.cast_unsigned()), width, out);
            }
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
    let changes = keys.iter().zip(keys.iter().skip(1)).filter(|(before, key)| before != key).count();
    if 2 * changes * (1 + key_bytes) <= groups * width as usize {
        for run in keys.chunk_by(|before, key| before == key) {
            varint::put((run.len() as u64) << 1, out);
            out.extend(run.first().copied().unwrap_or_default().to_le_bytes().into_iter().take(key_bytes));
        }
    } else {
        varint::put((groups as u64) << 1 | 1, out);
        let end = out.len() + groups * width as usize;
        pack(keys.iter().map(|key| u64::from(*key)), width, out);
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
