//! DELTA_BINARY_PACKED.

use std::marker::PhantomData;
use std::ops::Range;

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

/// The header of a page.
struct Header {
    miniblocks: usize,
    miniblock_values: usize,
    first: i64,
}

impl Header {
    /// Consumes the header of exactly `count` values.
    fn parse(bytes: &mut &[u8], count: usize) -> Option<Self> {
        let (block_values, miniblocks) = (varint::size(bytes)?, varint::size(bytes)?);
        let miniblock_values = block_values.checked_div(miniblocks).filter(|n| *n > 0 && n % 8 == 0)?;
        if varint::size(bytes)? != count {
            return None;
        }
        Some(Self { miniblocks, miniblock_values, first: varint::signed(bytes)? })
    }

    /// Visits the miniblocks that hold the deltas of the values from 1 up to `end`. Those of equal width in one block are
    /// visited at once. Returns the bytes that follow them.
    #[inline(always)]
    fn visit<'a>(
        &self,
        mut bytes: &'a [u8],
        end: usize,
        mut visit: impl FnMut(Deltas<'a>) -> Option<()>,
    ) -> Option<&'a [u8]> {
        let mut next = 1_usize;
        while next < end {
            let block_end = next.saturating_add(self.miniblock_values * self.miniblocks).min(end);
            let min = varint::signed(&mut bytes)?;
            let mut widths = bytes.split_off(..self.miniblocks)?.iter().peekable();
            while next < block_end {
                let (width, mut len) = (widths.next()?, self.miniblock_values);
                while len < block_end - next && widths.next_if_eq(&width).is_some() {
                    len += self.miniblock_values;
                }
                let (width, positions) = (usize::from(*width), next..next + len.min(block_end - next));
                next = positions.end;
                visit(Deltas { positions, min, width, bytes })?;
                // The last miniblock is padded to its full size.
                bytes = bytes.get((len / 8).checked_mul(width)?..)?;
            }
        }
        Some(bytes)
    }
}

/// The deltas of consecutive values.
struct Deltas<'a> {
    positions: Range<usize>,
    min: i64,
    width: usize,
    /// Begins with the packed amounts by which the deltas exceed `min`.
    bytes: &'a [u8],
}

impl Deltas<'_> {
    /// Fills `values` with the values that follow `last`, and returns the last of them.
    #[inline(always)]
    fn unpack<T: Physical>(&self, last: i64, values: &mut [T]) -> Option<i64> {
        let sum = Sum::<T> { last, delta_min: self.min, value: PhantomData };
        Some(unpack(self.bytes, self.width, values, sum)?.last)
    }
}

/// Appends exactly `count` values, and returns the bytes that follow them.
pub(super) fn decode<'a, T: Physical>(
    mut bytes: &'a [u8],
    count: usize,
    values: &mut Vec<T>,
) -> Option<&'a [u8]> {
    let header = Header::parse(&mut bytes, count)?;
    let (start, mut last) = (values.len(), header.first);
    values.resize(start + count, T::default());
    let values = values.get_mut(start..)?;
    if let Some(first) = values.first_mut() {
        *first = T::wrap(last);
    }
    header.visit(bytes, count, |deltas| {
        last = deltas.unpack(last, values.get_mut(deltas.positions.clone())?)?;
        Some(())
    })
}

/// Of exactly `count` values, appends those at the ascending `ranges`. Evenly spaced values between them are skipped
/// at once.
pub(super) fn decode_ranges<T: Physical>(
    mut bytes: &[u8],
    count: usize,
    ranges: &[Range<usize>],
    values: &mut Vec<T>,
) -> Option<()> {
    let header = Header::parse(&mut bytes, count)?;
    let end = Some(ranges.last()?.end).filter(|end| *end <= count)?;
    let (mut last, mut unpacked, mut left) = (header.first, Vec::<T>::new(), ranges);
    if ranges.iter().any(|range| range.contains(&0)) {
        values.push(T::wrap(last));
    }
    header.visit(bytes, end, |deltas| {
        let (start, next) = (deltas.positions.start, deltas.positions.end);
        while left.first().is_some_and(|range| range.end <= start) {
            left = left.get(1..)?;
        }
        if deltas.width == 0 && left.first().is_none_or(|range| range.start >= next) {
            last = last.wrapping_add(deltas.min.wrapping_mul(i64::try_from(next - start).ok()?));
            return Some(());
        }
        unpacked.resize(unpacked.len().max(next - start), T::default());
        last = deltas.unpack(last, unpacked.get_mut(..next - start)?)?;
        for range in left.iter().take_while(|range| range.start < next) {
            values.extend_from_slice(
                unpacked.get(range.start.max(start) - start..range.end.min(next) - start)?,
            );
        }
        Some(())
    })?;
    Some(())
}
