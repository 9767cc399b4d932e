//! DELTA_BINARY_PACKED.

use std::marker::PhantomData;

use super::bit_pack::{Transform, unpack};
use super::numbers::Physical;
use super::varint;

/// The running sum of deltas. It wraps, so its low bits are also right for 32-bit values.
#[derive(Clone, Copy)]
struct Sum<T> {
    last: i64,
    delta_min: i64,
    value: PhantomData<T>,
}

impl<T: Physical> Transform for Sum<T> {
    type Value = T;

    #[inline(always)]
    fn apply(&mut self, number: u64) -> T {
        self.last = self.last.wrapping_add(self.delta_min.wrapping_add_unsigned(number));
        T::wrap(self.last)
    }
}

/// Appends exactly `count` values, and returns the bytes that follow them.
pub(super) fn decode<'a, T: Physical>(
    bytes: &'a [u8],
    count: usize,
    values: &mut Vec<T>,
) -> Option<&'a [u8]> {
    decode_first(bytes, count, count, values)
}

/// Appends the first `wanted` of exactly `count` values, and returns the bytes after their last miniblock.
pub(super) fn decode_first<'a, T: Physical>(
    mut bytes: &'a [u8],
    count: usize,
    wanted: usize,
    values: &mut Vec<T>,
) -> Option<&'a [u8]> {
    let (block_values, miniblocks) = (varint::size(&mut bytes)?, varint::size(&mut bytes)?);
    let miniblock_values = block_values.checked_div(miniblocks).filter(|n| *n > 0 && n % 8 == 0)?;
    if varint::size(&mut bytes)? != count {
        return None;
    }
    let mut sum = Sum { last: varint::signed(&mut bytes)?, delta_min: 0, value: PhantomData };
    let start = values.len();
    values.resize(start + wanted, T::default());
    let Some((first, rest)) = values.get_mut(start..)?.split_first_mut() else { return Some(bytes) };
    *first = T::wrap(sum.last);
    for mut block in rest.chunks_mut(miniblock_values * miniblocks) {
        sum.delta_min = varint::signed(&mut bytes)?;
        let mut widths = bytes.split_off(..miniblocks)?.iter().peekable();
        while !block.is_empty() {
            // Miniblocks of equal width are unpacked at once.
            let (width, mut len) = (widths.next()?, miniblock_values);
            while len < block.len() && widths.next_if_eq(&width).is_some() {
                len += miniblock_values;
            }
            let width = usize::from(*width);
            sum = unpack(bytes, width, block.split_off_mut(..len.min(block.len()))?, sum)?;
            // The last miniblock is padded to its full size.
            bytes = bytes.get((len / 8).checked_mul(width)?..)?;
        }
    }
    Some(bytes)
}
