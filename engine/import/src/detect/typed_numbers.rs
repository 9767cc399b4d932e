//! Counts the numbers of a typed column as their text would be counted.

use arrow::array::{Array as _, ArrowPrimitiveType, Int64Array, PrimitiveArray};
use arrow::compute::{max, min};

use super::numbers::DOUBLE_DIGITS;
use crate::parse::digits::POWERS_OF_TEN;
use crate::parse::epoch::EpochUnit;
use crate::read::typed::TEXT_BYTES_MAX;

/// Smaller numbers have too few digits for a time.
const SHORT_END: u32 = 10_000_000;

/// What some numbers have in common. None of them can be a time, and a DOUBLE holds their whole digits.
#[derive(Clone, Copy, Debug, Default)]
pub struct TypedNumbers {
    /// Finite numbers.
    pub count: u64,
    pub nans: u64,
    pub has_infinity: bool,
    /// Whether the text has a point or an exponent, as that of every float has.
    pub has_fractions: bool,
    pub has_negative: bool,
    /// Only an upper bound for floats.
    pub bytes_max: usize,
}

impl TypedNumbers {
    /// For numbers whose last `scale` digits follow a point. `None` if some number needs a closer look.
    pub fn of_digits(array: &Int64Array, scale: usize) -> Option<Self> {
        let Some((least, greatest)) = min(array).zip(max(array)) else { return Some(Self::default()) };
        let power = *POWERS_OF_TEN.get(scale)?;
        let whole =
            |number: i64| if scale == 0 { number.unsigned_abs() } else { number.unsigned_abs() / power };
        let is_short = whole(least).max(whole(greatest)) < u64::from(SHORT_END);
        let is_usual = is_short || array.iter().flatten().all(|number| is_quantity(whole(number)));
        let bytes = |number: i64| {
            usize::from(number < 0) + digit_count(whole(number)) + usize::from(scale > 0) + scale
        };
        is_usual.then(|| Self {
            count: (array.len() - array.null_count()) as u64,
            has_fractions: scale > 0,
            has_negative: least < 0,
            bytes_max: bytes(least).max(bytes(greatest)),
            ..Self::default()
        })
    }

    /// The same for floats. `is_double` is `false` for a FLOAT, whose text may round the whole digits.
    pub fn of_floats<T>(array: &PrimitiveArray<T>, is_double: bool) -> Option<Self>
    where
        T: ArrowPrimitiveType,
        T::Native: Into<f64>,
    {
        let widen = |value: T::Native| -> f64 { value.into() };
        if array.null_count() == 0 && !array.is_empty() {
            // Without branches, the CPU takes several values at once.
            let (mut is_short, mut has_negative) = (true, false);
            for value in array.values().iter().copied().map(widen) {
                is_short &= value.abs() < f64::from(SHORT_END);
                has_negative |= value.is_sign_negative();
            }
            if is_short {
                let (count, bytes_max) = (array.len() as u64, TEXT_BYTES_MAX);
                return Some(Self { count, has_fractions: true, has_negative, bytes_max, ..Self::default() });
            }
        }
        Self::of_any_floats(array.iter().flatten().map(widen), is_double)
    }

    #[expect(clippy::cast_possible_truncation, reason = "only the whole part counts, and the cast saturates")]
    fn of_any_floats(values: impl Iterator<Item = f64>, is_double: bool) -> Option<Self> {
        let mut numbers = Self::default();
        for value in values {
            let size = value.abs();
            if size < f64::from(SHORT_END) || (is_double && size.is_finite() && is_quantity(size as u64)) {
                numbers.count += 1;
                numbers.has_negative |= value.is_sign_negative();
            } else if value.is_nan() {
                numbers.nans += 1;
            } else if value.is_infinite() {
                numbers.has_infinity = true;
            } else {
                return None;
            }
        }
        let has_text = numbers.count + numbers.nans > 0 || numbers.has_infinity;
        let bytes_max = if has_text { TEXT_BYTES_MAX } else { 0 };
        Some(Self { has_fractions: numbers.count > 0, bytes_max, ..numbers })
    }
}

fn digit_count(number: u64) -> usize {
    number.checked_ilog10().unwrap_or(0) as usize + 1
}

/// Whether a number with this whole part is surely no Unix time and no date without separators, and fits a DOUBLE.
#[inline]
fn is_quantity(whole: u64) -> bool {
    if whole < u64::from(SHORT_END) {
        return true;
    }
    let digits = digit_count(whole);
    // A date starts with 19 or 20, or with a year of two digits.
    let is_no_date = |power: &u64| !(*power * 19..*power * 40).contains(&whole);
    digits <= DOUBLE_DIGITS
        && EpochUnit::of_digits(digits).is_none()
        && POWERS_OF_TEN.get(digits - 2).is_some_and(is_no_date)
}
