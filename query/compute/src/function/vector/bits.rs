//! Builds bitmaps from conditions on values.

use arrow::array::{Array as _, BooleanArray};
use arrow::buffer::BooleanBuffer;

/// One bit for each value.
pub(crate) fn pack<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    pack_pairs(values, values, move |value, _| test(value))
}

/// One bit for each flag.
pub(crate) fn pack_flags(flags: &[bool]) -> BooleanBuffer {
    pack(flags, |flag| flag)
}

/// One bit for each pair of values.
pub(crate) fn pack_pairs<T: Copy>(left: &[T], right: &[T], test: impl Fn(T, T) -> bool) -> BooleanBuffer {
    let rows = left.len().min(right.len());
    let (left, left_rest) = left[..rows].as_chunks::<64>();
    let (right, right_rest) = right[..rows].as_chunks::<64>();
    let mut words = Vec::with_capacity(left.len() + 1);
    words.extend(left.iter().zip(right).map(|(left, right)| word(left, right, &test).to_le()));
    let rest = left_rest.iter().zip(right_rest).rev();
    words.push(rest.fold(0, |word: u64, (left, right)| word << 1 | u64::from(test(*left, *right))).to_le());
    BooleanBuffer::new(words.into(), 0, rows)
}

/// Narrow values are fastest through an array of flags, and wide ones eight at a time.
#[inline(always)]
fn word<T: Copy>(left: &[T; 64], right: &[T; 64], test: &impl Fn(T, T) -> bool) -> u64 {
    /// Moves the lowest bits of eight bytes into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut bytes = [0_u8; 8];
    if size_of::<T>() < 8 {
        let mut flags = [0_u8; 64];
        for (flag, (left, right)) in flags.iter_mut().zip(left.iter().zip(right)) {
            *flag = u8::from(test(*left, *right));
        }
        for (byte, flags) in bytes.iter_mut().zip(flags.as_chunks::<8>().0) {
            *byte = u64::from_le_bytes(*flags).wrapping_mul(GATHER).to_be_bytes()[0];
        }
    } else {
        let groups = left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0);
        for (byte, (left, right)) in bytes.iter_mut().zip(groups) {
            for bit in 0..8 {
                *byte |= u8::from(test(left[bit], right[bit])) << bit;
            }
        }
    }
    u64::from_le_bytes(bytes)
}

/// Whether any value passes `test`. Unlike `Iterator::any`, it has no early exit, and so is vectorized.
#[inline]
pub(crate) fn any<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> bool {
    values.iter().fold(0, |found, value| found | if test(*value) { u64::MAX } else { 0 }) != 0
}

/// The rows that are neither false nor NULL.
pub(crate) fn is_true(condition: &BooleanArray) -> BooleanBuffer {
    match condition.nulls() {
        Some(nulls) => condition.values() & nulls.inner(),
        None => condition.values().clone(),
    }
}
