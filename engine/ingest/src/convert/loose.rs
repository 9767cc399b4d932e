//! Chooses a column type for a loosely typed value, and converts it for a column of any type.

use model::{BLOB_BYTES_MAX, DOUBLE_INTEGER_MAX, DataType, DecimalText, Precision, Value, Zone};
use sql::literal::{LiteralContext, Raw, parse_value};

use super::number::{Number, fit_integer};
use super::{Misfit, at_least};
use crate::time::TimeRules;
use crate::value::Datum;

/// A DOUBLE gives back every decimal number of this many digits.
const DOUBLE_DIGITS: usize = 15;

/// How loosely typed values are read.
#[derive(Clone, Copy, Debug)]
pub struct ValueRules<'a> {
    /// Whether a JSON string that spells a number counts as that number.
    pub type_cast: bool,
    /// Whether an integer gets a BIGINT column instead of a DOUBLE.
    pub integers_as_bigint: bool,
    /// The longest text value, or 0 for the limit of a column.
    pub max_string_bytes: usize,
    /// That of the database.
    pub precision: Precision,
    /// For TIMESTAMP columns.
    pub time: &'a TimeRules,
    /// When the message was received. It decides a local time that occurs twice.
    pub received_ns: i64,
}

/// The type of a new column for a value that is no missing-value marker. Text starts with length 0.
pub(crate) fn column_type(datum: &Datum<'_>, rules: &ValueRules<'_>) -> DataType {
    let text = DataType::NChar(0);
    let number = match datum {
        Datum::Bool(_) => return DataType::Bool,
        Datum::Untyped(word) if matches!(word.trim(), "true" | "false") => return DataType::Bool,
        Datum::Number(number) => *number,
        Datum::Untyped(number) if is_bare_number(number.trim()) => number.trim(),
        Datum::Text(number) if rules.type_cast && (is_canonical(number) || is_padded(datum)) => number,
        _ => return text,
    };
    let is_small = |integer: i128| integer.abs() <= i128::from(DOUBLE_INTEGER_MAX);
    match Number::parse(number) {
        Ok(Number::Integer(integer)) if rules.integers_as_bigint && i64::try_from(integer).is_ok() => {
            DataType::BigInt
        }
        // A string of so many digits is an identifier, and the next one may be longer or start with a zero.
        Ok(Number::Integer(_)) if matches!(datum, Datum::Text(_)) && number.len() > DOUBLE_DIGITS => text,
        Ok(Number::Integer(integer)) if is_small(integer) => DataType::Double,
        Ok(Number::Integer(integer)) if i64::try_from(integer).is_ok() => DataType::BigInt,
        Ok(Number::Integer(_)) => DataType::UBigInt,
        Ok(Number::Float(_)) => DataType::Double,
        // A JSON number beyond DOUBLE is a failed reading. It is rejected, and leaves the type open.
        Err(Misfit::OutOfRange) if matches!(datum, Datum::Number(_)) => DataType::Double,
        Err(_) => text,
    }
}

/// Whether unquoted text is a number in JSON syntax. `12e3` is more likely a hexadecimal id: programs print `1.2e+04`.
fn is_bare_number(text: &str) -> bool {
    !is_id(text) && text.parse::<serde_json::Number>().is_ok()
}

/// Whether text that reads as a number is more likely an identifier, such as `007` or `12e3`.
fn is_id(text: &str) -> bool {
    let has_leading_zero = text.len() > 1 && text.starts_with('0');
    !text.contains(['.', '+', '-']) && (has_leading_zero || text.contains(['e', 'E']))
}

/// Whether it is a string with a number that only zeros at the end of its fraction keep from being canonical, as `%.2f` prints.
#[inline]
pub(crate) fn is_padded(datum: &Datum<'_>) -> bool {
    let Datum::Text(text) = datum else { return false };
    let Some((whole, fraction)) = text.split_once('.').filter(|_| text.ends_with('0')) else { return false };
    if fraction.bytes().all(|digit| digit == b'0') {
        whole.len() <= DOUBLE_DIGITS && (whole == "-0" || is_canonical(whole))
    } else {
        is_canonical(text.trim_end_matches('0'))
    }
}

/// Whether a JSON string gives a new column a number type, unless its key [names a version](names_version).
#[must_use]
pub fn is_quoted_number(text: &str) -> bool {
    let is_long_integer = text.len() > DOUBLE_DIGITS && !text.contains('.');
    !is_long_integer && (is_canonical(text) || is_padded(&Datum::Text(text.into())))
}

/// Whether a key names a version, in which `1.10` is not `1.1`.
#[must_use]
pub fn names_version(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let is_short_form =
        |word: &str| matches!(word, "ver" | "fw" | "fwver" | "swver" | "hwver" | "revision" | "release");
    let has_word = key.replace("conversion", "").contains("version") || key.contains("firmware");
    has_word || key.split(|c: char| !c.is_ascii_alphabetic()).any(is_short_form)
}

/// Whether `text` is a number that prints as `text` again.
fn is_canonical(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_whole = |part: &str| is_digits(part) && (part == "0" || !part.starts_with('0'));
    match digits.split_once('.') {
        None => {
            is_whole(digits) && (text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok()) && text != "-0"
        }
        Some((whole, fraction)) if whole.len() + fraction.len() <= DOUBLE_DIGITS => {
            is_whole(whole) && is_digits(fraction) && !fraction.ends_with('0')
        }
        Some(_) => text.parse::<f64>().is_ok_and(|float| float.to_string() == text),
    }
}

/// The type that `column` needs for `datum`, and its value there.
#[inline]
pub(crate) fn convert(
    datum: &Datum<'_>,
    column: DataType,
    rules: &ValueRules<'_>,
) -> Result<(DataType, Value), Misfit> {
    let text = || datum.text().ok_or(Misfit::NotUtf8);
    let value = match column {
        DataType::Varchar(_) | DataType::NChar(_) => return convert_text(text()?, column, rules),
        DataType::Blob if datum.bytes().len() > BLOB_BYTES_MAX as usize => {
            return Err(Misfit::TooManyBytes(BLOB_BYTES_MAX as usize));
        }
        DataType::Varbinary(_) | DataType::Blob => {
            return Ok((at_least(column, datum.bytes().len()), Value::Bytes(datum.bytes().to_vec())));
        }
        _ if datum.is_missing_marker() => Value::Null,
        DataType::Geometry(_) | DataType::Json => {
            literal(column, Raw::Quoted(text()?)).ok_or(Misfit::Kind("other text, or too long"))?
        }
        DataType::Timestamp => {
            let ticks = rules
                .time
                .ticks(datum, rules.precision, rules.received_ns)
                .map_err(|error| Misfit::Time(Box::new(error)))?;
            ticks.map_or(Value::Null, Value::Timestamp)
        }
        DataType::Bool => Value::Bool(word(datum, rules)?.parse().map_err(|_| kind(datum))?),
        DataType::Decimal { .. } => {
            let number = word(datum, rules)?;
            DecimalText::parse(number).ok_or_else(|| kind(datum))?;
            literal(column, Raw::Bare(number)).ok_or(Misfit::OutOfRange)?
        }
        _ => {
            return convert_number(word(datum, rules)?, column).map_err(|misfit| match misfit {
                Misfit::Kind(_) => kind(datum),
                misfit => misfit,
            });
        }
    };
    Ok((column, value))
}

fn convert_text(text: &str, column: DataType, rules: &ValueRules<'_>) -> Result<(DataType, Value), Misfit> {
    if rules.max_string_bytes > 0 && text.len() > rules.max_string_bytes {
        return Err(Misfit::TooManyBytes(rules.max_string_bytes));
    }
    let needs = match column {
        _ if column.fits(text) => column,
        DataType::NChar(_) => at_least(column, text.chars().count()),
        _ => at_least(column, text.len()),
    };
    Ok((needs, Value::Text(text.to_owned())))
}

#[inline]
fn convert_number(text: &str, column: DataType) -> Result<(DataType, Value), Misfit> {
    let number = Number::parse(text).map_err(|misfit| match misfit {
        Misfit::Rounded if column.is_integer() => Misfit::OutOfRange,
        misfit => misfit,
    })?;
    if column.is_integer() && matches!(number, Number::Float(_)) {
        // The text of a whole number such as `1e18` has more digits than its DOUBLE.
        let whole = DecimalText::parse(text).filter(|number| number.is_exact_at(0));
        if let Some(fitted) = whole.and_then(|whole| fit_integer(whole.truncate(0)?.unscaled, column)) {
            return Ok(fitted);
        }
    }
    number.fit(column)
}

/// The text to read a number or a bool from.
fn word<'a>(datum: &'a Datum<'_>, rules: &ValueRules<'_>) -> Result<&'a str, Misfit> {
    match datum {
        Datum::Text(_) if !rules.type_cast => Err(kind(datum)),
        Datum::Untyped(text) | Datum::Label(text) => Ok(text.trim()),
        _ => datum.text().ok_or(Misfit::NotUtf8),
    }
}

fn kind(datum: &Datum<'_>) -> Misfit {
    Misfit::Kind(match datum {
        Datum::Bool(_) => "a bool",
        Datum::Number(_) => "a number",
        _ => "text",
    })
}

fn literal(column: DataType, raw: Raw<'_>) -> Option<Value> {
    parse_value(column, raw, &LiteralContext::new(Precision::Ms, Zone::UTC, 0)).ok()
}

/// The number that text was stored as, if that does not give the text back. Without quotes, `21.50` is a number.
#[inline]
pub(crate) fn respelling(datum: &Datum<'_>, column: DataType, value: &Value) -> Option<String> {
    let text = match datum {
        Datum::Text(text) if column.is_numeric() && !is_canonical(text) => text.as_ref(),
        Datum::Untyped(text) if column.is_numeric() && is_id(text.trim()) => text.trim(),
        _ => return None,
    };
    let stored = match value {
        Value::Null => return None,
        Value::Float(float) => float.to_string(),
        Value::Double(float) => float.to_string(),
        _ => value.to_string(),
    };
    (stored != text).then_some(stored)
}
