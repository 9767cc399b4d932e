//! How standard mode converts a value for its column: literals, parameters and the results of queries alike.
//!
//! The rules are PostgreSQL's. A few conversions that it refuses are made with a warning. Nothing wraps or becomes zero.

use std::fmt::{Display, LowerExp};

use model::{DECIMAL_DIGITS_MAX, DataType, DecimalText, Value};

use super::convert::{Converted, convert, integer};
use super::input;
use super::scalar::Scalar;
use crate::literal::{Leniency, LiteralContext, Misfit, Raw};

/// A smaller float is more likely a number of seconds than of ticks.
const FLOAT_TICKS_MIN: i128 = 100_000_000_000;

/// The types that convert alike.
#[derive(Clone, Copy)]
enum Kind {
    Bool,
    Integer,
    /// FLOAT, DOUBLE and DECIMAL.
    Fraction,
    Time,
    Text,
    /// Bytes, geometries and JSON.
    Opaque,
}

impl Kind {
    #[inline]
    const fn of(data_type: DataType) -> Self {
        match data_type {
            DataType::Bool => Self::Bool,
            DataType::Timestamp => Self::Time,
            _ if data_type.is_integer() => Self::Integer,
            _ if data_type.is_numeric() => Self::Fraction,
            _ if data_type.is_string() => Self::Text,
            _ => Self::Opaque,
        }
    }
}

/// Converts `value` for a column of the type `to`. This is the table of all pairs.
#[inline]
pub(super) fn assign<'a>(
    value: Scalar<'a>,
    to: DataType,
    literals: &LiteralContext,
) -> Result<Converted<'a>, Misfit> {
    use Scalar::{Bool, Bytes, Decimal, Double, Float, Input, Instant, Int, Null, Numeric, Text, Time};
    let plain = |value: Scalar<'a>| convert(value, to, literals.precision());
    let lenient = |leniency: Leniency, value: Scalar<'a>| {
        literals.warn(leniency);
        plain(value)
    };
    match (value, Kind::of(to)) {
        (Null, _) => Ok(Converted::Value(Value::Null)),
        (Text(text) | Input(text), _) => assign_text(text, to, literals),

        (Bool(_), Kind::Bool | Kind::Text) => plain(value),
        (Bool(flag), Kind::Integer | Kind::Fraction) => lenient(Leniency::BoolAsNumber, Int(flag.into())),
        (Bool(_), Kind::Time | Kind::Opaque) => Err(Misfit::Symbol),

        (Int(_) | Float(_) | Double(_) | Decimal { .. } | Numeric(_), kind) => match (kind, value) {
            (Kind::Bool, _) => lenient(Leniency::NumberAsBool, Bool(is_nonzero(value).ok_or(Misfit::Bool)?)),
            (Kind::Integer, _) => {
                let whole = rounded(value).and_then(|whole| integer(whole, to));
                whole.map(Converted::Value).ok_or(Misfit::Overflow(to))
            }
            (Kind::Text, Float(number)) => Ok(Converted::Text(float_text(number, 6).into())),
            (Kind::Text, Double(number)) => Ok(Converted::Text(float_text(number, 15).into())),
            (Kind::Fraction | Kind::Text, _) => plain(value),
            (Kind::Time, Int(_)) => lenient(Leniency::NumberAsTime, value),
            (Kind::Time, _) => {
                let ticks = rounded(value).filter(|ticks| *ticks >= FLOAT_TICKS_MIN);
                lenient(Leniency::NumberAsTime, Int(ticks.ok_or(Misfit::Timestamp)?))
            }
            (Kind::Opaque, _) => Err(Misfit::Symbol),
        },

        (Time { .. } | Instant(_), Kind::Time | Kind::Text) => plain(value),
        (Time { .. } | Instant(_), _) => Err(Misfit::Symbol),

        // Connectors bind text as bytes.
        (Bytes(_), Kind::Text | Kind::Opaque) => plain(value),
        (Bytes(_), _) => Err(Misfit::Symbol),
    }
}

/// Reads `text` as a value of the column's type.
fn assign_text<'a>(text: &'a str, to: DataType, literals: &LiteralContext) -> Result<Converted<'a>, Misfit> {
    let read = |text: &'a str| convert(Scalar::Input(text), to, literals.precision());
    let trimmed = text.trim();
    match Kind::of(to) {
        Kind::Text => Ok(Converted::Text(without_excess_blanks(text, to).into())),
        Kind::Bool if input::boolean(text).is_none() && DecimalText::parse(trimmed).is_some() => {
            assign(Scalar::Numeric(trimmed), to, literals)
        }
        Kind::Integer if trimmed.contains(['.', 'e', 'E']) && DecimalText::parse(trimmed).is_some() => {
            literals.warn(Leniency::FractionText);
            assign(Scalar::Numeric(trimmed), to, literals)
        }
        Kind::Integer if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => {
            assign(Scalar::Bool(text.eq_ignore_ascii_case("true")), to, literals)
        }
        Kind::Time => match (input::expand_compact_time(trimmed), trimmed.parse::<i64>()) {
            (Some(time), _) => {
                let ticks = input::ticks(&time, literals.precision(), literals.zone());
                ticks.map(|ticks| Converted::Value(Value::Timestamp(ticks))).ok_or(Misfit::Timestamp)
            }
            (None, Ok(ticks)) => assign(Scalar::Int(ticks.into()), to, literals),
            (None, Err(_)) => read(text),
        },
        Kind::Opaque if matches!(to, DataType::Varbinary(_) | DataType::Blob) => match read(text) {
            Err(Misfit::Hex) if !text.starts_with(r"\x") => {
                literals.warn(Leniency::Backslash);
                Ok(Converted::Text(text.into()))
            }
            other => other,
        },
        Kind::Bool | Kind::Integer | Kind::Fraction | Kind::Opaque => read(text),
    }
}

/// As [`assign`]. `None` for what only the dialect writes, such as `now + 1s` and `0x1F`, and for NULL.
#[inline(never)]
pub(super) fn assign_literal<'a>(
    raw: Raw<'a>,
    to: DataType,
    literals: &LiteralContext,
) -> Option<Result<Converted<'a>, Misfit>> {
    let value = match (raw, Kind::of(to)) {
        // Both modes read a number alike. `true` and `false` end in `e`.
        (Raw::Bare(text), Kind::Fraction) if !text.ends_with(['e', 'E']) => return None,
        (Raw::Bare(text), _) => match text.parse::<i64>() {
            Ok(whole) => Scalar::Int(whole.into()),
            Err(_) if text.eq_ignore_ascii_case("true") => Scalar::Bool(true),
            Err(_) if text.eq_ignore_ascii_case("false") => Scalar::Bool(false),
            Err(_) => DecimalText::parse(text).map(|_| Scalar::Numeric(text))?,
        },
        (Raw::Quoted(text), Kind::Text) => Scalar::Input(text),
        (Raw::Quoted(text), kind) if text.eq_ignore_ascii_case("null") => {
            if !matches!(kind, Kind::Opaque) {
                literals.warn(Leniency::NullText);
            }
            return None;
        }
        (Raw::Quoted(text), _) => Scalar::Input(text),
        (Raw::Hex(text), Kind::Text) => return Some(Ok(Converted::Text(format!(r"\{text}").into()))),
        (Raw::Hex(_) | Raw::Shifted { .. }, _) => return None,
    };
    Some(assign(value, to, literals))
}

/// The nearest whole number. The halves of floats go to the even one, and those of decimals away from zero.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and a range check follows")]
fn rounded(number: Scalar<'_>) -> Option<i128> {
    let of_float = |value: f64| value.is_finite().then(|| value.round_ties_even() as i128);
    let of_text = |text: &str| Some(DecimalText::parse(text)?.round(DECIMAL_DIGITS_MAX, 0)?.unscaled);
    match number {
        Scalar::Int(value) => Some(value),
        Scalar::Float(value) => of_float(value.into()),
        Scalar::Double(value) => of_float(value),
        other => of_text(&other.to_string()),
    }
}

/// The shortest digits that identify `value`. A number below 0.0001, or with more than `digits` digits before the point,
/// gets an exponent.
#[must_use]
pub fn float_text(value: impl Display + LowerExp, digits: i32) -> String {
    let scientific = format!("{value:e}");
    let parts: Option<(&str, i32)> =
        scientific.split_once('e').and_then(|(mantissa, exponent)| Some((mantissa, exponent.parse().ok()?)));
    match parts {
        None => scientific.replace("inf", "Infinity"),
        Some((_, exponent)) if (-4..digits).contains(&exponent) => value.to_string(),
        Some((mantissa, exponent)) => format!("{mantissa}e{exponent:+03}"),
    }
}

fn is_nonzero(number: Scalar<'_>) -> Option<bool> {
    let value: f64 = number.to_string().parse().ok()?;
    (!value.is_nan()).then_some(value != 0.0)
}

/// `text` without the blanks at its end that are beyond the length of `to`.
#[must_use]
pub fn without_excess_blanks(text: &str, to: DataType) -> &str {
    if to.fits(text) {
        return text;
    }
    let kept = text.trim_end_matches(' ');
    let room = match to {
        DataType::Varchar(bytes) => usize::from(bytes).checked_sub(kept.len()),
        DataType::NChar(chars) => usize::from(chars).checked_sub(kept.chars().count()),
        _ => None,
    };
    room.and_then(|room| text.get(..kept.len() + room)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use model::{ColumnDef, Precision, TableSchema, Zone};

    use super::super::convert::{literal_value, tag_value};
    use super::*;
    use crate::literal::Warnings;

    fn literals() -> LiteralContext {
        LiteralContext::new(Precision::Ms, Zone::UTC, 0).with_standard_rules(true)
    }

    fn column(data_type: DataType) -> ColumnDef {
        let columns = vec![("ts".into(), DataType::Timestamp), ("c".into(), data_type)];
        TableSchema::new(columns, Vec::new()).columns[1].clone()
    }

    fn warnings(leniency: Option<Leniency>) -> Warnings {
        let mut warnings = Warnings::default();
        if let Some(leniency) = leniency {
            warnings.insert(leniency);
        }
        warnings
    }

    #[test]
    fn values_convert_as_in_postgresql_or_with_a_warning() {
        use DataType::{BigInt, Bool, Double, Int, Timestamp, Varbinary, Varchar};
        let day = Value::Timestamp(1_796_083_200_000);
        let time = Scalar::Time { ticks: 1_796_083_200_000, precision: Precision::Ms };
        for (value, to, expected, leniency) in [
            (Scalar::Double(2.7), Int, Value::Int(3), None),
            (Scalar::Double(2.5), Int, Value::Int(2), None),
            (Scalar::Decimal { unscaled: -25, precision: 2, scale: 1 }, Int, Value::Int(-3), None),
            (Scalar::Numeric("9007199254740993.0"), BigInt, Value::Int(9_007_199_254_740_993), None),
            (Scalar::Text("t"), Bool, Value::Bool(true), None),
            (Scalar::Text("20261201"), Timestamp, day.clone(), None),
            (Scalar::Text("20261201T000000Z"), Timestamp, day.clone(), None),
            (Scalar::Text(r"\x0102"), Varbinary(4), Value::Bytes(vec![1, 2]), None),
            (Scalar::Double(f64::NEG_INFINITY), Varchar(9), Value::Text("-Infinity".into()), None),
            (Scalar::Double(1e300), Varchar(9), Value::Text("1e+300".into()), None),
            (Scalar::Text("a   "), Varchar(2), Value::Text("a ".into()), None),
            (Scalar::Text("2.7"), Int, Value::Int(3), Some(Leniency::FractionText)),
            (Scalar::Text("1796083200000"), Timestamp, day, Some(Leniency::NumberAsTime)),
            (Scalar::Text(r"a\b"), Varbinary(4), Value::Bytes(br"a\b".to_vec()), Some(Leniency::Backslash)),
            (Scalar::Int(2), Bool, Value::Bool(true), Some(Leniency::NumberAsBool)),
            (Scalar::Bool(true), Double, Value::Double(1.0), Some(Leniency::BoolAsNumber)),
        ] {
            let literals = literals();
            assert_eq!(tag_value(value, &column(to), &literals).unwrap(), expected, "{value}");
            assert_eq!(literals.warnings(), warnings(leniency), "{value}");
        }
        for (value, to) in [
            (Scalar::Int(3_000_000_000), Int),
            (Scalar::Double(f64::NAN), Int),
            (Scalar::Double(1_796_083_200.5), Timestamp),
            (Scalar::Text("unavailable"), Double),
            (Scalar::Text("garbage"), Timestamp),
            (Scalar::Text("abc"), Varchar(2)),
            (Scalar::Text(r"\x0"), Varbinary(4)),
            (time, BigInt),
            (time, Bool),
        ] {
            assert!(tag_value(value, &column(to), &literals()).is_err(), "{value}");
        }
    }

    #[test]
    fn literals_follow_the_same_rules() {
        let read = |to, raw| literal_value(to, raw, &literals());
        assert_eq!(
            read(DataType::BigInt, Raw::Bare("9007199254740993.0")),
            Ok(Value::Int(9_007_199_254_740_993))
        );
        assert_eq!(read(DataType::Timestamp, Raw::Quoted("19700102")), Ok(Value::Timestamp(86_400_000)));
        assert_eq!(read(DataType::Double, Raw::Bare("true")), Ok(Value::Double(1.0)));
        assert_eq!(read(DataType::Varchar(4), Raw::Hex("x41")), Ok(Value::Text(r"\x41".into())));
        assert_eq!(read(DataType::Int, Raw::Bare("0x1F")), Ok(Value::Int(31)));
        assert_eq!(read(DataType::Int, Raw::Quoted("null")), Ok(Value::Null));
        assert_eq!(read(DataType::TinyInt, Raw::Bare("128")), Err(Misfit::Overflow(DataType::TinyInt)));
    }
}
