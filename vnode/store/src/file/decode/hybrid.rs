//! The hybrid of run-length encoding and bit packing, which stores dictionary keys, definition levels and booleans.

use std::ops::Range;

use arrow_buffer::{BooleanBuffer, Buffer};

use super::bit_pack::{Transform, mask, unpack, word_at};
use super::varint;

#[derive(Clone, Copy)]
struct Key;

impl Transform for Key {
    type Value = i32;

    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "keys have at most 32 bits")]
    fn apply(&mut self, number: u64) -> i32 {
        number as i32
    }
}

/// Appends `count` dictionary keys. The caller must check them against the dictionary.
pub(super) fn keys(mut bytes: &[u8], count: usize, keys: &mut Vec<i32>) -> Option<()> {
    let width = Some(usize::from(*bytes.split_off_first()?)).filter(|width| *width <= 32)?;
    let start = keys.len();
    keys.resize(start + count, 0);
    let mut rest = keys.get_mut(start..)?;
    while !rest.is_empty() {
        let header = varint::size(&mut bytes)?;
        if header & 1 == 1 {
            let groups = header >> 1;
            let run = rest.split_off_mut(..groups.saturating_mul(8).min(rest.len()))?;
            unpack(bytes, width, run, Key)?;
            bytes = bytes.get(groups.checked_mul(width)?..).unwrap_or_default();
        } else {
            let key = bytes.split_off(..width.div_ceil(8))?;
            let key = key.iter().rev().fold(0, |key, byte| (key << 8) | i32::from(*byte));
            rest.split_off_mut(..(header >> 1).min(rest.len()))?.fill(key);
        }
    }
    Some(())
}

/// As [`keys`], for the positions in the ascending `ranges`.
pub(super) fn selected_keys(mut bytes: &[u8], ranges: &[Range<usize>], keys: &mut Vec<i32>) -> Option<()> {
    let width = Some(usize::from(*bytes.split_off_first()?)).filter(|width| *width <= 32)?;
    // The positions and bytes of the current run, and the bits from one of its keys to the next.
    let (mut run, mut stored, mut step) = (0..0_usize, bytes, 0);
    for mut wanted in ranges.iter().cloned() {
        while !wanted.is_empty() {
            while run.end <= wanted.start {
                let header = varint::size(&mut bytes)?;
                let (count, length, bits) = match (header & 1, header >> 1) {
                    (1, groups) => (groups.checked_mul(8)?, groups.checked_mul(width)?, width),
                    (_, count) => (count, width.div_ceil(8), 0),
                };
                (run, stored, step) = (run.end..run.end.checked_add(count)?, bytes, bits);
                bytes = bytes.get(length..).unwrap_or_default();
            }
            let within = wanted.start - run.start..wanted.end.min(run.end) - run.start;
            if stored.len() < ((within.end - 1) * step + width).div_ceil(8) {
                return None;
            }
            keys.extend(within.map(|at| Key.apply(word_at(stored, at * step) & ((1 << width) - 1))));
            wanted.start = run.end;
        }
    }
    Some(())
}

/// Whether the first run alone has `count` set bits, as the definition levels of a page without NULLs do.
pub(super) fn is_all_set(mut bytes: &[u8], count: usize) -> bool {
    varint::size(&mut bytes).is_some_and(|header| header & 1 == 0 && header >> 1 >= count)
        && bytes.first() == Some(&1)
}

/// Decodes `count` values of one bit.
pub(super) fn bits(mut bytes: &[u8], count: usize) -> Option<BooleanBuffer> {
    // Starting with set bits makes runs of them free. The extra word takes the spill of the last one.
    let mut words = vec![u64::MAX; count.div_ceil(64) + 1];
    let mut at = 0;
    while at < count {
        let header = varint::size(&mut bytes)?;
        let is_packed = header & 1 == 1;
        let len = if is_packed { (header >> 1).saturating_mul(8) } else { header >> 1 }.min(count - at);
        let run = bytes;
        bytes = bytes.get(if is_packed { len.div_ceil(8) } else { 1 }..)?;
        if is_packed || run.first() == Some(&0) {
            for done in (0..len).step_by(64) {
                let unset = if is_packed { !word_at(run, done) } else { u64::MAX };
                clear(&mut words, at + done, unset & mask((len - done).min(64)))?;
            }
        }
        at += len;
    }
    words.iter_mut().for_each(|word| *word = word.to_le());
    Some(BooleanBuffer::new(Buffer::from_vec(words), 0, count))
}

/// Clears the bits of `unset`, counted from position `at`.
#[inline]
fn clear(words: &mut [u64], at: usize, unset: u64) -> Option<()> {
    let [low, high] = words.get_mut(at / 64..)?.first_chunk_mut()?;
    *low &= !(unset << (at % 64));
    *high &= !((unset >> 1) >> (63 - at % 64));
    Some(())
}

/// Consumes a 32-bit length and that many bytes.
#[inline]
pub(super) fn length_prefixed<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (content, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    Some(content)
}
