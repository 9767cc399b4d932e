//! The usual spelling of a number, such as `-12.5`, read eight bytes at a time.

use super::epoch::EpochUnit;

/// Bytes that [`Digits::read`] may load from the start of a cell.
pub const WINDOW_BYTES: usize = 40;
/// A `u64` holds every number of this many digits.
const DIGITS_MAX: usize = 19;
const ONES: u64 = 0x0101_0101_0101_0101;
const ZEROS: u64 = ONES * b'0' as u64;

pub const POWERS_OF_TEN: [u64; DIGITS_MAX + 1] = {
    let (mut powers, mut at) = ([1; DIGITS_MAX + 1], 1);
    while at <= DIGITS_MAX {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// An optional minus sign, digits, and optionally a point or comma with more digits.
#[derive(Clone, Copy, Debug)]
pub struct Digits {
    pub is_negative: bool,
    /// All digits as one number.
    pub mantissa: u64,
    pub whole_digits: usize,
    pub fraction_digits: usize,
    /// `.`, `,`, or 0 without a fraction.
    pub mark: u8,
    pub starts_with_zero: bool,
}

impl Digits {
    /// Reads the first `len` bytes of `window`. `None` for any other spelling, and for more than 19 digits.
    #[inline(always)]
    pub fn read(window: &[u8; WINDOW_BYTES], len: usize) -> Option<Self> {
        let is_negative = window[0] == b'-';
        let start = usize::from(is_negative);
        let bytes = len.wrapping_sub(start);
        if !(1..=DIGITS_MAX + 1).contains(&bytes) {
            return None;
        }
        let word =
            |at: usize| window[at % 32..].first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes)) ^ ZEROS;
        // The first word takes the odd bytes, so that all others are full.
        let (first, first_bytes) = (word(start), (bytes - 1) % 8 + 1);
        let mut all = Word::read(first << (64 - 8 * first_bytes))?;
        let mut at = start + first_bytes;
        while at < len {
            all = all.append(Word::read(word(at))?)?;
            at += 8;
        }
        let Word { value: mantissa, mark, fraction_digits } = all;
        let has_mark = mark != 0;
        let count = bytes - usize::from(has_mark);
        let whole_digits = count - fraction_digits;
        if (has_mark & (fraction_digits == 0)) | (whole_digits == 0) | (count > DIGITS_MAX) {
            return None;
        }
        let starts_with_zero = first & 0xff == 0;
        Some(Self { is_negative, mantissa, whole_digits, fraction_digits, mark, starts_with_zero })
    }

    /// Whether this is a number with the decimal mark `mark`.
    #[inline(always)]
    pub fn fits_mark(self, mark: u8) -> bool {
        (self.mark == 0) | (self.mark == mark)
    }

    #[inline(always)]
    pub fn to_i64(self) -> Option<i64> {
        let magnitude = i64::try_from(self.mantissa).ok().filter(|_| self.mark == 0)?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    /// The nearest DOUBLE, if both operands of the division are exact, so that it rounds only once.
    #[inline(always)]
    pub fn to_f64(self) -> Option<f64> {
        let power = POWERS_OF_TEN.get(self.fraction_digits).filter(|_| self.mantissa <= 1 << 53)?;
        let magnitude = self.mantissa.cast_signed() as f64 / power.cast_signed() as f64;
        Some(f64::from_bits(magnitude.to_bits() | u64::from(self.is_negative) << 63))
    }

    /// The same for a FLOAT.
    #[inline(always)]
    pub fn to_f32(self) -> Option<f32> {
        let is_exact = self.mantissa <= 1 << 24 && self.fraction_digits <= 10;
        let power = POWERS_OF_TEN.get(self.fraction_digits).filter(|_| is_exact)?;
        let magnitude = self.mantissa.cast_signed() as f32 / power.cast_signed() as f32;
        Some(f32::from_bits(magnitude.to_bits() | u32::from(self.is_negative) << 31))
    }

    /// The unit that [`EpochUnit::of`] gives, and the nanoseconds since 1970 if they are whole and fit.
    #[inline(always)]
    pub fn to_epoch(self) -> Option<(EpochUnit, i64)> {
        if self.is_negative || self.starts_with_zero || !self.fits_mark(b'.') {
            return None;
        }
        let unit = EpochUnit::of_digits(self.whole_digits)?;
        let power = POWERS_OF_TEN.get(DIGITS_MAX - self.whole_digits - self.fraction_digits)?;
        Some((unit, (self.mantissa * power).try_into().ok()?))
    }
}

/// Digits with at most one decimal mark.
#[derive(Clone, Copy)]
struct Word {
    value: u64,
    mark: u8,
    fraction_digits: usize,
}

impl Word {
    /// Reads eight bytes, first byte lowest, that were XORed with [`ZEROS`].
    #[inline(always)]
    fn read(bytes: u64) -> Option<Self> {
        // The lowest bit of each byte that is no digit. A carry only comes from a byte that is no mark either.
        let others = ((bytes.wrapping_add(ONES * 0x76) | bytes) >> 7) & ONES;
        let mark_bits = others * 0xff;
        // A comma differs from a point in one bit.
        let is_mark = (bytes | others << 1) & mark_bits == others * u64::from(b'.' ^ b'0');
        if !is_mark | (others & others.wrapping_sub(1) != 0) {
            return None;
        }
        let position = (others | 1 << 56).trailing_zeros();
        let mark = ((bytes ^ ZEROS) & mark_bits) >> position;
        let whole = bytes & (others - u64::from(others != 0));
        let digits = (bytes & !mark_bits) - whole + (whole << 8);
        let pairs = (digits.wrapping_mul(1 + (10 << 8)) >> 8) & 0x00ff_00ff_00ff_00ff;
        let fours = (pairs.wrapping_mul(1 + (100 << 16)) >> 16) & 0x0000_ffff_0000_ffff;
        let value = fours.wrapping_mul(1 + (10_000 << 32)) >> 32;
        Some(Self { value, mark: mark.to_le_bytes()[0], fraction_digits: 7 - position as usize / 8 })
    }

    /// The value wraps around if there are too many digits.
    #[inline(always)]
    fn append(self, next: Self) -> Option<Self> {
        let (had_mark, has_mark) = (self.mark != 0, next.mark != 0);
        let value =
            self.value.wrapping_mul(if has_mark { 10_000_000 } else { 100_000_000 }).wrapping_add(next.value);
        let fraction_digits = if had_mark { self.fraction_digits + 8 } else { next.fraction_digits };
        (!(had_mark & has_mark)).then_some(Self { value, mark: self.mark | next.mark, fraction_digits })
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    fn read(text: &str) -> Option<Digits> {
        // The bytes after a cell may be digits.
        let mut window = [b'7'; WINDOW_BYTES];
        window[..text.len()].copy_from_slice(text.as_bytes());
        Digits::read(&window, text.len())
    }

    #[test]
    fn agrees_with_the_standard_library() {
        let (mut random, mut exact) = (StdRng::seed_from_u64(1), 0);
        for _ in 0..50_000 {
            let mut digits = |max| -> String {
                (0..random.random_range(1..=max)).map(|_| random.random_range('0'..='9')).collect()
            };
            let (whole, fraction) = (digits(20), digits(12));
            let sign = if random.random() { "-" } else { "" };
            let (text, count) = match random.random() {
                true => (format!("{sign}{whole}"), whole.len()),
                false => (format!("{sign}{whole}.{fraction}"), whole.len() + fraction.len()),
            };
            assert_eq!(read(&text).is_some(), count <= DIGITS_MAX, "{text}");
            let Some(digits) = read(&text) else { continue };
            assert_eq!(digits.to_i64(), text.parse().ok(), "{text}");
            if let Some(value) = digits.to_f64() {
                assert_eq!(value.to_bits(), text.parse::<f64>().unwrap().to_bits(), "{text}");
                exact += 1;
            }
            if let Some(value) = digits.to_f32() {
                assert_eq!(value.to_bits(), text.parse::<f32>().unwrap().to_bits(), "{text}");
            }
            if let Some((unit, ns)) = digits.to_epoch() {
                assert_eq!(
                    (Some(unit), Some(ns.into())),
                    (EpochUnit::of(&text), unit.to_ns(&text)),
                    "{text}"
                );
            }
        }
        assert!(exact > 20_000);
    }

    #[test]
    fn other_spellings_are_refused() {
        for text in [
            "",
            "-",
            "1.23456.789",
            "1.2345678.",
            ".12345678",
            "+1",
            "1.",
            ".5",
            "1e3",
            "1.2.3",
            "1,2,3",
            " 1",
            "1 ",
            "1-2",
            "1/2",
            "1:2",
            "1ä",
        ] {
            assert!(read(text).is_none(), "{text}");
        }
        assert_eq!(read("-21,5").map(|digits| (digits.mark, digits.to_f64())), Some((b',', Some(-21.5))));
    }
}
