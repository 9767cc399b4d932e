//! Converts bound values to the type of their column. Only FLOAT, DOUBLE and DECIMAL round; nothing wraps or is cut.
//! Standard mode adds the rules of `assign`.

use std::borrow::Cow;

use model::{Code, ColumnDef, DataType, Error, Precision, Result, Value};

use super::assign::{assign, assign_literal};
use super::input;
use super::scalar::Scalar;
use crate::ast::Expr;
use crate::literal::{ColumnBuilder, LiteralContext, Misfit, Raw, parse_value};

pub(super) enum Converted<'a> {
    Value(Value),
    /// To be read like the contents of a string literal.
    Text(Cow<'a, str>),
}

impl Converted<'_> {
    #[inline]
    pub(super) fn append_to(
        self,
        builder: &mut ColumnBuilder,
        literals: &LiteralContext,
    ) -> Result<(), Misfit> {
        match self {
            Self::Value(value) => builder.append_value(&value).ok_or(Misfit::Symbol),
            Self::Text(text) => builder.append(Raw::Quoted(&text), literals),
        }
    }

    fn into_tag(self, to: DataType, literals: &LiteralContext) -> Result<Value, Misfit> {
        match self {
            // Tags must be expressible in SQL and JSON, for SHOW CREATE TABLE and metadata events.
            Self::Value(Value::Float(value)) if !value.is_finite() => Err(Misfit::IllegalFloat),
            Self::Value(Value::Double(value)) if !value.is_finite() => Err(Misfit::IllegalDouble),
            Self::Value(value) => Ok(value),
            Self::Text(text) => parse_value(to, Raw::Quoted(&text), literals),
        }
    }
}

/// Appends a value to the builder of `column`.
#[inline]
pub(crate) fn append(
    builder: &mut ColumnBuilder,
    value: Scalar<'_>,
    column: &ColumnDef,
    literals: &LiteralContext,
) -> Result<()> {
    convert_in_mode(value, column.data_type, literals)
        .and_then(|converted| converted.append_to(builder, literals))
        .map_err(|misfit| explain(misfit, value, column, literals.precision()))
}

pub(crate) fn tag_value(value: Scalar<'_>, tag: &ColumnDef, literals: &LiteralContext) -> Result<Value> {
    convert_in_mode(value, tag.data_type, literals)
        .and_then(|converted| converted.into_tag(tag.data_type, literals))
        .map_err(|misfit| explain(misfit, value, tag, literals.precision()))
}

/// Appends a literal of an INSERT, by the rules of its SQL mode.
#[inline]
pub(crate) fn append_literal(
    builder: &mut ColumnBuilder,
    raw: Raw<'_>,
    literals: &LiteralContext,
) -> Result<(), Misfit> {
    if literals.is_standard()
        && let Some(converted) = assign_literal(raw, builder.data_type(), literals)
    {
        return converted?.append_to(builder, literals);
    }
    builder.append(raw, literals)
}

/// As [`append_literal`], for a tag.
pub(crate) fn literal_value(to: DataType, raw: Raw<'_>, literals: &LiteralContext) -> Result<Value, Misfit> {
    if literals.is_standard()
        && let Some(converted) = assign_literal(raw, to, literals)
    {
        return converted?.into_tag(to, literals);
    }
    parse_value(to, raw, literals)
}

#[inline]
fn convert_in_mode<'a>(
    value: Scalar<'a>,
    to: DataType,
    literals: &LiteralContext,
) -> Result<Converted<'a>, Misfit> {
    if literals.is_standard() {
        assign(value, to, literals)
    } else {
        convert(value, to, literals.precision())
    }
}

#[inline]
pub(super) fn convert(
    value: Scalar<'_>,
    to: DataType,
    precision: Precision,
) -> Result<Converted<'_>, Misfit> {
    let is_textual = to.is_string() || to == DataType::Json;
    let converted = match (value, to) {
        (Scalar::Null, _) => Some(Value::Null),
        (Scalar::Input(text) | Scalar::Numeric(text), _) => return read_input(text, to, precision),
        _ if to.is_integer() || to == DataType::Bool => {
            whole_number(value).and_then(|value| integer(value, to))
        }
        (Scalar::Text(text), DataType::Timestamp) if text.parse::<i64>().is_ok() => {
            text.parse().ok().map(Value::Timestamp)
        }
        (Scalar::Text(text), _) if is_textual || to.is_binary() || !text.eq_ignore_ascii_case("null") => {
            return Ok(Converted::Text(text.into()));
        }
        (Scalar::Bytes(bytes), _) if is_textual => {
            return str::from_utf8(bytes)
                .map(|text| Converted::Text(text.into()))
                .map_err(|_| Misfit::Invalid("UTF-8"));
        }
        (Scalar::Bytes(bytes), _) if to.is_binary() => Some(binary(bytes, to)?),
        (Scalar::Int(ticks), DataType::Timestamp) => ticks.try_into().ok().map(Value::Timestamp),
        (Scalar::Time { ticks, precision: from }, DataType::Timestamp) => {
            Some(Value::Timestamp(rescale(ticks, from, precision)?))
        }
        (Scalar::Instant(micros), DataType::Timestamp) => {
            let ticks = (i128::from(micros) * 1_000).div_euclid(precision.ns_per_tick().into());
            Some(Value::Timestamp(ticks.try_into().map_err(|_| Misfit::OutOfRange)?))
        }
        (Scalar::Float(value), DataType::Float | DataType::Double) => float(value.into(), to),
        (Scalar::Double(value), DataType::Float | DataType::Double) => float(value, to),
        (Scalar::Int(value), DataType::Float | DataType::Double) => float(value as f64, to),
        (Scalar::Text(_) | Scalar::Bytes(_), _) | (_, DataType::Timestamp) => None,
        _ if to.is_binary() => None,
        _ => return Ok(Converted::Text(value.to_string().into())),
    };
    converted.map(Converted::Value).ok_or(Misfit::Symbol)
}

/// Reads what only PostgreSQL's formats have, and leaves the rest to the rules for literals.
#[inline(never)]
fn read_input(text: &str, to: DataType, precision: Precision) -> Result<Converted<'_>, Misfit> {
    let value = match to {
        _ if to.is_string() || to == DataType::Json => return Ok(Converted::Text(text.into())),
        DataType::Geometry(_) if !text.starts_with('\\') => None,
        _ if to.is_binary() => Some(binary(&input::bytes(text).ok_or(Misfit::Hex)?, to)?),
        DataType::Bool => input::boolean(text).map(Value::Bool),
        DataType::Float | DataType::Double => input::non_finite(text).and_then(|value| float(value, to)),
        DataType::Timestamp => input::split_zone(text)
            .and_then(|(time, zone)| model::parse_timestamp(time, precision, zone))
            .map(Value::Timestamp),
        _ => None,
    };
    match (value, text.trim()) {
        (Some(value), _) => Ok(Converted::Value(value)),
        (None, word) if word.eq_ignore_ascii_case("null") => Err(Misfit::Symbol),
        (None, literal) => Ok(Converted::Text(literal.into())),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and the range check follows")]
fn whole_number(value: Scalar<'_>) -> Option<i128> {
    match value {
        Scalar::Int(value) => Some(value),
        Scalar::Bool(value) => Some(value.into()),
        Scalar::Float(value) => whole_number(Scalar::Double(value.into())),
        Scalar::Double(value) => (value.fract() == 0.0).then_some(value as i128),
        Scalar::Decimal { .. } => whole_number(Scalar::Text(&value.to_string())),
        Scalar::Text(text) if text.eq_ignore_ascii_case("true") => Some(1),
        Scalar::Text(text) if text.eq_ignore_ascii_case("false") => Some(0),
        Scalar::Text(text) => {
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            whole.parse().ok().filter(|_| fraction.bytes().all(|digit| digit == b'0'))
        }
        Scalar::Null
        | Scalar::Time { .. }
        | Scalar::Instant(_)
        | Scalar::Input(_)
        | Scalar::Numeric(_)
        | Scalar::Bytes(_) => None,
    }
}

pub(super) fn integer(value: i128, to: DataType) -> Option<Value> {
    let bits = to.length() * 8;
    match to {
        DataType::Bool => matches!(value, 0 | 1).then_some(Value::Bool(value == 1)),
        DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt => {
            value.try_into().ok().filter(|_| matches!(value >> (bits - 1), 0 | -1)).map(Value::Int)
        }
        _ => value.try_into().ok().filter(|_| value >> bits == 0).map(Value::UInt),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "FLOAT holds the nearest value, and overflow is refused")]
fn float(value: f64, to: DataType) -> Option<Value> {
    if to == DataType::Double {
        return Some(Value::Double(value));
    }
    let narrow = value as f32;
    (narrow.is_finite() == value.is_finite()).then_some(Value::Float(narrow))
}

fn binary(bytes: &[u8], to: DataType) -> Result<Value, Misfit> {
    if !to.fits_bytes(bytes) {
        return Err(Misfit::TooLong(to, bytes.len()));
    }
    if matches!(to, DataType::Geometry(_)) {
        wkb::reader::read_wkb(bytes).map_err(|_| Misfit::Geometry)?;
    }
    Ok(Value::Bytes(bytes.to_vec()))
}

/// Refuses to drop digits: rows with distinct timestamps would overwrite each other.
fn rescale(ticks: i64, from: Precision, to: Precision) -> Result<i64, Misfit> {
    let (from_ns, to_ns) = (from.ns_per_tick(), to.ns_per_tick());
    if from_ns >= to_ns {
        return ticks.checked_mul(from_ns / to_ns).ok_or(Misfit::OutOfRange);
    }
    let divisor = to_ns / from_ns;
    if ticks % divisor == 0 { Ok(ticks / divisor) } else { Err(Misfit::Timestamp) }
}

#[cold]
fn explain(misfit: Misfit, value: Scalar<'_>, column: &ColumnDef, precision: Precision) -> Error {
    let ColumnDef { name, data_type, .. } = column;
    let detail = format!("'{:.64}' does not fit {name} {data_type}", value.to_string());
    let hint = match (misfit, value) {
        (Misfit::TooLong(_, length), _) => {
            return Error::with(Code::ValueTooLong, format!("{name} {data_type} length={length}"));
        }
        (Misfit::OutOfRange, _) => return Error::with(Code::TimestampOutOfRange, detail),
        (Misfit::Timestamp, Scalar::Time { .. }) => {
            format!("round timestamps to {precision}, or use a database with a finer PRECISION")
        }
        (Misfit::Geometry, _) => "bind WKB as bytes, or WKT as a string".to_owned(),
        (Misfit::Symbol | Misfit::Overflow(_), _) if data_type.is_integer() => {
            format!("bind a value of that type and range; {}", crate::literal::range_of(*data_type))
        }
        (Misfit::Symbol, _) => "bind a value of that type and range".to_owned(),
        _ => format!("{}: bind a value of that type and range", misfit.reason()),
    };
    Error::with(Code::WrongValueType, detail).hint(hint)
}

/// The syntax tree of a value in a query.
pub(super) fn constant(value: Scalar<'_>) -> Result<Expr> {
    let out_of_range = || Error::with(Code::OutOfRange, value).hint("bind a value that an SQL type can hold");
    Ok(Expr::Literal(match value {
        Scalar::Null => Value::Null,
        Scalar::Bool(value) => Value::Bool(value),
        Scalar::Int(value) => {
            integer(value, DataType::BigInt).or(integer(value, DataType::UBigInt)).ok_or_else(out_of_range)?
        }
        Scalar::Float(value) => Value::Float(value),
        Scalar::Double(value) => Value::Double(value),
        Scalar::Text(text) | Scalar::Input(text) | Scalar::Numeric(text) => Value::Text(text.to_owned()),
        Scalar::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
        // The precision of the queried database is not known yet.
        Scalar::Time { .. } | Scalar::Instant(_) => return Ok(Expr::TypedTimestamp(value.to_string())),
        Scalar::Decimal { precision, scale, .. } => {
            let (zeros, scale) = (scale.min(0).unsigned_abs(), scale.max(0).unsigned_abs());
            let precision = precision.saturating_add(zeros).max(scale);
            if !(1..=arrow_schema::DECIMAL128_MAX_PRECISION).contains(&precision) {
                return Err(out_of_range());
            }
            let expr = Box::new(Expr::Literal(Value::Text(value.to_string())));
            return Ok(Expr::Cast { expr, data_type: DataType::Decimal { precision, scale } });
        }
    }))
}
