//! Rounds numbers as PostgreSQL's `numeric` does.

use std::fmt::Write as _;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Decimal128Array, Float64Array};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Decimal128Type, Float64Type, Int64Type};
use arrow_schema::DataType as Arrow;
use datafusion::common::Result as DfResult;
use model::{Code, Decimal, DecimalText, Error};

use crate::error::to_datafusion;
use crate::function::vector::widen::cast;

/// Below this, a double holds enough digits after the point to tell a half from its neighbours.
const EXACT_HALVES_MAX: f64 = 1e14;

/// Converts numbers or text to decimals. Halves are rounded away from zero.
pub(super) fn decimals(array: &ArrayRef, precision: u8, scale: u8) -> DfResult<ArrayRef> {
    let to = Arrow::Decimal128(precision, scale.cast_signed());
    let values: Decimal128Array = match array.data_type() {
        from if from.is_floating() => {
            // Only the digits that the type guarantees count, so 1.005 is not 1.00499...
            let digits: u8 = if *from == Arrow::Float64 { 14 } else { 5 };
            let mut text = String::new();
            let convert = |value: f64| {
                if let Some(decimal) =
                    without_text(value, digits, scale).filter(|decimal| decimal.fits(precision))
                {
                    return Ok(decimal.unscaled);
                }
                text.clear();
                let _ = write!(text, "{value:.*e}", usize::from(digits));
                unscaled(&text, precision, scale)
            };
            map_valid(cast(array, &Arrow::Float64)?.as_primitive::<Float64Type>().iter(), convert)?
        }
        from if from.is_numeric() => {
            return Ok(cast_with_options(
                array,
                &to,
                &CastOptions { safe: false, ..CastOptions::default() },
            )?);
        }
        _ => map_valid(cast(array, &Arrow::Utf8)?.as_string::<i32>().iter(), |text| {
            unscaled(text.trim(), precision, scale)
        })?,
    };
    Ok(Arc::new(values.with_data_type(to)))
}

/// Rounds `value` to `digits` after its first, and then to `scale`. `None` if that takes its exact text, which is slow.
#[expect(clippy::cast_possible_truncation, reason = "the ranges are checked")]
fn without_text(value: f64, digits: u8, scale: u8) -> Option<Decimal> {
    if value == 0.0 {
        return Some(Decimal { unscaled: 0, scale });
    }
    // Only these powers of ten are exact.
    let shift =
        Some(f64::from(digits) - value.abs().log10().floor()).filter(|shift| (0.0..=22.0).contains(shift))?;
    let (shifted, least) = (value.abs() * 10_f64.powi(shift as i32), 10_f64.powi(digits.into()));
    if !(least..least * 10.0).contains(&shifted) || (shifted.fract() - 0.5).abs() <= shifted * f64::EPSILON {
        return None;
    }
    let (kept, more) = (shifted.round() as i64, i32::from(scale) - shift as i32);
    let size = match more {
        0.. => i128::from(kept).checked_mul(10_i128.checked_pow(more.unsigned_abs())?)?,
        _ => 10_i64.checked_pow(more.unsigned_abs()).map_or(0, |step| (kept + step / 2) / step).into(),
    };
    Some(Decimal { unscaled: if value < 0.0 { -size } else { size }, scale })
}

fn map_valid<T>(
    values: impl Iterator<Item = Option<T>>,
    mut convert: impl FnMut(T) -> DfResult<i128>,
) -> DfResult<Decimal128Array> {
    values.map(|value| value.map(&mut convert).transpose()).collect()
}

fn unscaled(text: &str, precision: u8, scale: u8) -> DfResult<i128> {
    let error = match DecimalText::parse(text).map(|number| number.round(precision, scale)) {
        Some(Some(decimal)) => return Ok(decimal.unscaled),
        Some(None) => Error::with(
            Code::DecimalOverflow,
            format_args!("{text} is too large for numeric({precision}, {scale})"),
        ),
        None => Error::with(Code::WrongValueType, format_args!("'{text}' is not a finite number"))
            .hint("use DOUBLE PRECISION for NaN and infinity, or TRY_CAST to get NULL instead"),
    };
    Err(to_datafusion(error))
}

/// The numbers times `10^digits`, as doubles. A decimal is rounded only once.
pub(super) fn scaled(array: &ArrayRef, digits: i8) -> DfResult<ArrayRef> {
    let values: Float64Array = match array.data_type() {
        Arrow::Decimal128(_, scale) => {
            let exponent = i32::from(digits) - i32::from(*scale);
            let shift = shifter(exponent);
            let convert = |unscaled: i128| match exponent.unsigned_abs() {
                0 => unscaled as f64,
                // Doubles hold both factors exactly.
                ..=22 if unscaled.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS => shift(unscaled as f64),
                _ => format!("{unscaled}e{exponent}").parse().unwrap_or(f64::NAN),
            };
            array.as_primitive::<Decimal128Type>().unary(convert)
        }
        _ => cast(array, &Arrow::Float64)?.as_primitive::<Float64Type>().unary(shifter(digits.into())),
    };
    Ok(Arc::new(values))
}

/// Multiplies by `10^digits`. Negative powers of ten are not exact, so it divides instead.
fn shifter(digits: i32) -> impl Fn(f64) -> f64 {
    let power = 10_f64.powi(digits.abs());
    move |value| if digits < 0 { value / power } else { value * power }
}

/// Rounds doubles that stand for decimals to so many digits after the point. Halves are rounded away from zero.
pub(super) fn round_away(values: &ArrayRef, digits: &ArrayRef) -> DfResult<ArrayRef> {
    let (values, digits) = (cast(values, &Arrow::Float64)?, cast(digits, &Arrow::Int64)?);
    let round = |value: f64, digits: i64| {
        let digits = i32::try_from(digits.clamp(-300, 300)).unwrap_or_default();
        let shifted = shifter(digits)(value);
        match shifted.abs() {
            // The nearest double of a half may lie just below it.
            size if size < EXACT_HALVES_MAX => {
                shifter(-digits)((shifted * (1.0 + f64::EPSILON)).round()) + 0.0
            }
            size if size < 1.0 / f64::EPSILON => shifter(-digits)(shifted.round()),
            _ => value,
        }
    };
    let (values, digits) = (values.as_primitive::<Float64Type>(), digits.as_primitive::<Int64Type>());
    let rounded: Float64Array = arrow::compute::binary(values, digits, round)?;
    Ok(Arc::new(rounded))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_gives_the_digits_of_the_text() {
        let mut compared = 0;
        for number in 1..20_000_u32 {
            let value = f64::from(number) / [1000.0, -7.0, 3e9, 1e-6, 200.0][number as usize % 5];
            for (digits, scale) in [(14, 2), (14, 10), (5, 0), (5, 10)] {
                let Some(decimal) = without_text(value, digits, scale) else { continue };
                let text = format!("{value:.*e}", usize::from(digits));
                assert_eq!(decimal.unscaled, unscaled(&text, 38, scale).unwrap(), "{text} scale={scale}");
                compared += 1;
            }
        }
        assert!(compared > 50_000, "{compared}");
    }
}
