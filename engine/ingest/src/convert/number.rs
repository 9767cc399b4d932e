//! Numbers in integer and float columns. An integer is never rounded, and a float never loses its fraction.

use model::{DOUBLE_INTEGER_MAX, DataType, Value};

use super::Misfit;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    /// It fits BIGINT or BIGINT UNSIGNED.
    Integer(i128),
    Float(f64),
}

impl Number {
    /// Reads plain or scientific notation.
    #[inline]
    pub(super) fn parse(text: &str) -> Result<Self, Misfit> {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let is_integer = digits.bytes().all(|byte| byte.is_ascii_digit());
        if is_integer && text != "-0" {
            let integer =
                text.parse::<i64>().map(i128::from).or_else(|_| text.parse::<u64>().map(i128::from));
            if let Ok(integer) = integer {
                return Ok(Self::Integer(integer));
            }
        }
        // The parser also takes the words for infinity and NaN.
        let starts_well = digits.starts_with(|c: char| c.is_ascii_digit() || c == '.');
        let float = text.parse::<f64>().ok().filter(|_| starts_well).ok_or(Misfit::Kind("text"))?;
        if !float.is_finite() {
            return Err(Misfit::OutOfRange);
        }
        if is_integer && float != 0.0 && format!("{:.0}", float.abs()) != digits.trim_start_matches('0') {
            return Err(Misfit::Rounded);
        }
        Ok(Self::Float(float))
    }

    /// The type that an integer or float column needs for it, which is `column` or a wider one, and its value there.
    #[inline]
    pub(super) fn fit(self, column: DataType) -> Result<(DataType, Value), Misfit> {
        let value = match (column, self) {
            (DataType::Double, Self::Float(float)) => Value::Double(float),
            (DataType::Double, Self::Integer(integer)) => {
                Value::Double(exact(integer, f64::MANTISSA_DIGITS)?)
            }
            (DataType::Float, Self::Float(float)) => Value::Float(narrow(float)?),
            (DataType::Float, Self::Integer(integer)) => {
                Value::Float(narrow(exact(integer, f32::MANTISSA_DIGITS)?)?)
            }
            (_, Self::Integer(integer)) => return fit_integer(integer, column).ok_or(Misfit::OutOfRange),
            (_, Self::Float(float)) => {
                let as_integer = whole(float).and_then(|integer| fit_integer(integer, column));
                return Ok(as_integer.unwrap_or((DataType::Double, Value::Double(float))));
            }
        };
        Ok((column, value))
    }
}

/// The integer in `column`, or else in the 64-bit type that holds both it and all values of `column`.
pub(super) fn fit_integer(integer: i128, column: DataType) -> Option<(DataType, Value)> {
    use DataType::{BigInt, Int, SmallInt, TinyInt, UBigInt};
    let value_in = |data_type: DataType| {
        let bits = 8 * u32::from(data_type.length());
        if matches!(data_type, TinyInt | SmallInt | Int | BigInt) {
            i64::try_from(integer).ok().filter(|_| matches!(integer >> (bits - 1), 0 | -1)).map(Value::Int)
        } else {
            u64::try_from(integer).ok().filter(|_| integer >> bits == 0).map(Value::UInt)
        }
    };
    let wider = [UBigInt, BigInt].into_iter().filter(|wider| column.converts_to(*wider));
    [column].into_iter().chain(wider).find_map(|data_type| Some((data_type, value_in(data_type)?)))
}

/// The integer, if a float with this many bits of mantissa holds it.
#[expect(clippy::cast_precision_loss, reason = "the mantissa holds every significant bit")]
fn exact(integer: i128, mantissa_bits: u32) -> Result<f64, Misfit> {
    let magnitude = u64::try_from(integer.unsigned_abs()).map_err(|_| Misfit::Rounded)?;
    if u64::BITS.saturating_sub(magnitude.leading_zeros() + magnitude.trailing_zeros()) > mantissa_bits {
        return Err(Misfit::Rounded);
    }
    Ok(if integer < 0 { -(magnitude as f64) } else { magnitude as f64 })
}

/// The nearest FLOAT.
#[expect(clippy::cast_possible_truncation, reason = "rounding is intended, and overflow is checked")]
fn narrow(float: f64) -> Result<f32, Misfit> {
    let narrow = float as f32;
    if narrow.is_finite() == float.is_finite() { Ok(narrow) } else { Err(Misfit::OutOfRange) }
}

/// A float without a fraction. From 2^53 on, it may be the rounding of another integer.
#[expect(clippy::cast_possible_truncation, clippy::cast_precision_loss, reason = "both are exact up to 2^53")]
fn whole(float: f64) -> Option<i128> {
    (float.fract() == 0.0 && float.abs() < DOUBLE_INTEGER_MAX as f64).then(|| i128::from(float as i64))
}
