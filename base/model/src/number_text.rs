//! Reads the text of a column that becomes a number.

use crate::{DOUBLE_INTEGER_MAX, DataType, DecimalText, Value};

/// What sensors and hubs send in place of a reading.
const MISSING_MARKERS: [&str; 4] = ["", "nan", "unavailable", "unknown"];

/// Whether `text` is `nan`, `unavailable`, `unknown` or empty, in any case.
#[inline]
#[must_use]
pub fn is_missing_marker(text: &str) -> bool {
    MISSING_MARKERS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

/// The value that `text` has in an integer, FLOAT or DOUBLE column, which is NULL for a [missing-value marker](is_missing_marker).
/// `None` if it is no number, or if the column would change it. Only a DOUBLE rounds, and never an integer.
#[must_use]
pub fn number_in_text(text: &str, to: DataType) -> Option<Value> {
    let text = text.trim();
    let Some(number) = DecimalText::parse(text) else {
        return is_missing_marker(text).then_some(Value::Null);
    };
    let integer = || Some(number.truncate(0)?.unscaled);
    if to.is_integer() {
        let (integer, bits) = (integer().filter(|_| number.is_exact_at(0))?, 8 * u32::from(to.length()));
        return if to.is_unsigned() {
            u64::try_from(integer).ok().filter(|_| integer >> bits == 0).map(Value::UInt)
        } else {
            i64::try_from(integer).ok().filter(|_| matches!(integer >> (bits - 1), 0 | -1)).map(Value::Int)
        };
    }
    let double = text.parse::<f64>().ok().filter(|double| double.is_finite())?;
    let is_small = |integer: i128| integer.abs() <= i128::from(DOUBLE_INTEGER_MAX);
    if !text.contains(['.', 'e', 'E']) && !integer().is_some_and(is_small) {
        return None;
    }
    match to {
        DataType::Double => Some(Value::Double(double)),
        DataType::Float => {
            // Such a FLOAT later becomes the same DOUBLE as the text does.
            let keeps_digits = |float: &f32| format!("{float:e}").parse::<f64>() == Ok(double);
            text.parse::<f32>().ok().filter(keeps_digits).map(Value::Float)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use DataType::*;

    use super::*;

    #[test]
    fn text_converts_only_if_the_type_keeps_its_number() {
        for (text, to, expected) in [
            (" 21.50\n", Double, Value::Double(21.5)),
            ("1e300", Double, Value::Double(1e300)),
            ("21.30", Float, Value::Float(21.3)),
            ("21.0", Int, Value::Int(21)),
            ("-128", TinyInt, Value::Int(-128)),
            ("+007", UTinyInt, Value::UInt(7)),
            ("18446744073709551615", UBigInt, Value::UInt(u64::MAX)),
            ("NaN", Double, Value::Null),
            ("Unavailable", Int, Value::Null),
            (" ", Float, Value::Null),
        ] {
            assert_eq!(number_in_text(text, to), Some(expected), "{text} as {to}");
        }
        for (text, to) in [
            ("21 C", Double),
            ("21,5", Double),
            ("inf", Double),
            ("1e400", Double),
            ("9007199254740993", Double),
            ("16777217", Float),
            ("1e39", Float),
            ("21.5", BigInt),
            ("128", TinyInt),
            ("-1", UInt),
            ("1e99999999999", BigInt),
        ] {
            assert_eq!(number_in_text(text, to), None, "{text} as {to}");
        }
    }
}
