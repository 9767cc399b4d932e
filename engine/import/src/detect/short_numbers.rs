//! Counts numbers of up to seven bytes, such as `-12.5`, by their shape alone. Most readings are spelled so, and no time is.

use std::ops::Range;

use crate::read::block::Block;
use crate::read::record::Kind;

const ONES: u64 = 0x0101_0101_0101_0101;

/// What some unquoted cells have in common.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShortNumbers {
    pub count: u64,
    pub with_point: u64,
    /// Those like `1.200`.
    pub ambiguous: u64,
    pub has_leading_zeros: bool,
    pub has_negative: bool,
    pub bytes_max: usize,
}

impl ShortNumbers {
    /// Counts the cells of `column` at the start of `rows` that are short numbers or empty, and removes their rows.
    #[inline(never)]
    pub fn take(block: &Block, column: usize, rows: &mut Range<usize>) -> Self {
        let mut numbers = Self::default();
        let other = block.column(column, rows.clone()).find(|(_, cell)| {
            let word = cell.window().and_then(|window| window.first_chunk());
            let is_counted = |word: &[u8; 8]| {
                cell.kind() == Kind::Bare && numbers.add(u64::from_le_bytes(*word), cell.len())
            };
            cell.len() > 0 && !word.is_some_and(is_counted)
        });
        rows.start = other.map_or(rows.end, |(row, _)| row);
        numbers
    }

    /// Adds the cell that is the lowest `len` bytes of `word`, if it is a short number.
    #[inline(always)]
    fn add(&mut self, word: u64, len: usize) -> bool {
        let is_negative = word & 0xff == u64::from(b'-');
        let bytes = len - usize::from(is_negative);
        if (len > 7) | (bytes == 0) {
            return false;
        }
        // Digits become their values, and the last byte of the cell becomes the highest.
        let values = (word ^ (ONES * u64::from(b'0'))) >> (8 * usize::from(is_negative));
        let (first, shift) = (values & 0xff, 64 - 8 * bytes);
        let aligned = values << shift;
        // The lowest bit of each byte that is no digit. A carry only comes from a byte that is no point either.
        let others = ((aligned.wrapping_add(ONES * 0x76) | aligned) >> 7) & ONES;
        let is_number = (aligned & (others * 0xff) == others * u64::from(b'.' ^ b'0'))
            & (others & others.wrapping_sub(1) == 0)
            & (first <= 9)
            & (others >> 56 == 0);
        if !is_number {
            return false;
        }
        self.count += 1;
        self.with_point += u64::from(others != 0);
        self.ambiguous += u64::from((others == 1 << 32) & (first != 0));
        self.has_leading_zeros |= (first == 0) & !is_negative & (bytes > 1) & (others >> shift != 1 << 8);
        self.has_negative |= is_negative;
        self.bytes_max = self.bytes_max.max(len);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::digits::{Digits, WINDOW_BYTES};

    #[test]
    fn agrees_with_the_digits_of_every_short_cell() {
        const BYTES: [u8; 5] = *b"09.-\xfa";
        for (len, number) in (1..=7).flat_map(|len| (0..5_usize.pow(len)).map(move |number| (len, number))) {
            let mut window = [BYTES[number / 2 % 5]; WINDOW_BYTES];
            (0..len).for_each(|at| window[at as usize] = BYTES[number / 5_usize.pow(at) % 5]);
            let (mut numbers, len) = (ShortNumbers::default(), len as usize);
            let is_number = numbers.add(u64::from_le_bytes(*window.first_chunk().unwrap()), len);
            let ShortNumbers { with_point, ambiguous, has_leading_zeros, has_negative, .. } = numbers;
            let expected = Digits::read(&window, len).map(|digits| {
                let Digits { whole_digits, fraction_digits, starts_with_zero, is_negative, .. } = digits;
                let is_ambiguous = whole_digits <= 3 && fraction_digits == 3 && !starts_with_zero;
                let has_zeros = starts_with_zero && !is_negative && whole_digits > 1;
                (digits.mark == b'.', is_ambiguous, has_zeros, is_negative)
            });
            let found =
                is_number.then_some((with_point == 1, ambiguous == 1, has_leading_zeros, has_negative));
            assert_eq!(found, expected, "{}", window[..len].escape_ascii());
        }
    }
}
