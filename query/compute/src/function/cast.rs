//! CAST. Text gives the number that it begins with. Text without a number or time, and a number that does not fit, give NULL.
//! Only a value that overflows a DECIMAL is an error.

use std::fmt::{Display, Write as _};
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Decimal128Array, Float64Array, Int64Array,
    StringArray, StringBuilder,
};
use arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, Decimal128Type, Float32Type, Float64Type, Int64Type, UInt64Type,
};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, ScalarValue};
use model::{Code, DataType, Decimal, Error, Precision, Result, Zone};
use sql::literal::{Raw, parse_binary};

use super::kernel::Kernel;
use super::number_text::{general, prefix_double, prefix_integer};
use super::registry::Registry;
use super::text_length::bytes_max;
use super::vector::{bits, text, widen};
use super::{blob, decimal};
use crate::calendar::Calendar;
use crate::expr::{Ty, Typed, scalar_ticks, timestamp_scalar};

const CAST: Kernel<(DataType, Calendar)> =
    Kernel::new("cast", |&(to, calendar), args| convert(args.array(0)?, to, calendar));

const RESCALE: Kernel<(Precision, Precision)> = Kernel::new("rescale", |&(from, to), args| {
    let ticks: Int64Array = args.integers(0)?.unary(|t| from.convert(t, to));
    args.cast_to_result(&ticks)
});

/// The parameter is the length to cut to.
const TEXT_BYTES: Kernel<u16> = Kernel::new("text_bytes", |&length, args| {
    args.map_strings::<BinaryArray, _>(|text| text.as_bytes().get(..text.len().min(length.into())))
});

pub(super) fn register(registry: &mut Registry) {
    registry.kernel(CAST);
    registry.kernel(RESCALE);
    registry.kernel(TEXT_BYTES);
}

/// `CAST(value AS to)` as written in a query. Only a VARCHAR can become a VARBINARY, and its bytes are taken as they are.
pub fn explicit(value: Typed, to: Ty, zone: Zone) -> Result<Typed> {
    match (value.ty.data, to.data) {
        (Some(DataType::Blob), _) | (Some(_), Some(DataType::Blob)) => blob::cast(value, to),
        (Some(DataType::Varchar(source)), Some(DataType::Varbinary(length))) => {
            let length = if length == 0 { source.max(1) } else { length };
            TEXT_BYTES.call(length, Ty::plain(DataType::Varbinary(length)), vec![value.expr]).folded()
        }
        (Some(_), _) if to.is_binary() => Err(not_castable()),
        _ if to.is_json() => Err(not_castable()),
        _ => cast(value, to, zone),
    }
}

/// `value` as `to`. A VARCHAR or NCHAR of length 0 takes the length of its source.
pub fn cast(value: Typed, to: Ty, zone: Zone) -> Result<Typed> {
    let Some(target) = to.data else { return Ok(value) };
    if value.ty.is_null() {
        let null = ScalarValue::try_from(&to.arrow()).unwrap_or(ScalarValue::Null);
        return Ok(Typed::literal(null, to));
    }
    let from = value.ty;
    if to.is_binary() {
        return to_binary(value, to);
    }
    if from.is_binary() || from.is_json() || to.is_json() {
        return Err(not_castable());
    }
    if to.is_decimal() {
        return decimal::convert::to_decimal(value, to);
    }
    if from.is_timestamp() && to.is_timestamp() {
        return rescaled(value, to.precision);
    }
    let target = match target {
        DataType::Varchar(0) if from.is_string() => DataType::Varchar(bytes_max(from).max(1)),
        DataType::Varchar(0) => DataType::Varchar(text_length(from)),
        DataType::NChar(0) => DataType::NChar(text_length(from)),
        target => target,
    };
    let to = Ty::of(target, to.precision);
    if lossless(from, target) {
        return value.arrow_cast(target);
    }
    CAST.call((target, Calendar { precision: to.precision, zone }), to, vec![value.expr]).folded()
}

/// `value` as VARBINARY, BLOB or GEOMETRY: a value of that type, or a text constant, which is read as INSERT reads it.
pub(crate) fn to_binary(value: Typed, to: Ty) -> Result<Typed> {
    let is_geometry = |ty: Ty| matches!(ty.data, Some(DataType::Geometry(_)));
    if value.ty.is_binary() && is_geometry(value.ty) == is_geometry(to) {
        return Ok(Typed::new(value.expr, to));
    }
    let text = value.text().ok_or_else(not_castable)?;
    let raw = if value.hex { Raw::Hex(text) } else { Raw::Quoted(text) };
    let widest = match to.declared() {
        DataType::Geometry(_) => DataType::Geometry(u16::MAX),
        DataType::Blob => DataType::Blob,
        _ => DataType::Varbinary(u16::MAX),
    };
    let bytes = parse_binary(widest, raw).map_err(|misfit| misfit.into_error(text, "a string constant"))?;
    Ok(Typed::literal(ScalarValue::Binary(Some(bytes)), to))
}

/// Ticks of a TIMESTAMP as BIGINT.
pub fn ticks(value: Typed) -> Result<Typed> {
    value.arrow_cast(DataType::BigInt)
}

/// The same instant in ticks of `to`.
pub fn rescaled(value: Typed, to: Precision) -> Result<Typed> {
    let from = value.ty.precision;
    if from == to {
        return Ok(value);
    }
    let ty = Ty::of(DataType::Timestamp, to);
    if let Some(constant) = value.constant() {
        let ticks = scalar_ticks(constant).map(|t| from.convert(t, to));
        return Ok(Typed::literal(timestamp_scalar(ticks, to), ty));
    }
    let timeline = value.timeline;
    Ok(Typed { timeline, ..RESCALE.call((from, to), ty, vec![ticks(value)?.expr]) })
}

fn not_castable() -> Error {
    Error::of(Code::ParameterType)
        .hint("GEOMETRY and JSON have no casts; VARBINARY and BLOB need an explicit CAST, from VARCHAR or each other; \
               for the text of a VARBINARY, write CAST(CAST(x AS BLOB) AS VARCHAR(n))")
}

fn text_length(from: Ty) -> u16 {
    match from.declared() {
        DataType::Varchar(n) | DataType::NChar(n) => n.max(1),
        _ => 64,
    }
}

/// Whether Arrow's own cast gives the same answer.
fn lossless(from: Ty, to: DataType) -> bool {
    let Some(source) = from.data else { return false };
    match (source, to) {
        (a, b) if a == b => true,
        (DataType::Varchar(a) | DataType::NChar(a), DataType::Varchar(b)) => {
            // An NCHAR character takes up to four bytes.
            let bytes = if matches!(source, DataType::NChar(_)) { u32::from(a) * 4 } else { u32::from(a) };
            bytes <= u32::from(b)
        }
        (DataType::Varchar(a) | DataType::NChar(a), DataType::NChar(b)) => a <= b,
        (a, DataType::Double) => a.is_numeric() && !a.is_decimal(),
        (a, DataType::BigInt) => (a.is_integer() && a != DataType::UBigInt) || a == DataType::Timestamp,
        (DataType::UTinyInt | DataType::USmallInt | DataType::UInt, DataType::UBigInt) => true,
        _ => false,
    }
}

fn convert(array: &ArrayRef, to: DataType, calendar: Calendar) -> DfResult<ArrayRef> {
    Ok(match to {
        DataType::Bool => Arc::new(to_bool(array)?),
        _ if to.is_integer() => to_integer(array, &to.arrow(calendar.precision))?,
        DataType::Float => Arc::new(to_double(array)?.unary_opt::<_, Float32Type>(to_float)),
        DataType::Double => Arc::new(to_double(array)?),
        DataType::Timestamp => to_timestamp(array, calendar.precision, calendar.zone)?,
        target @ (DataType::Varchar(_) | DataType::NChar(_)) => Arc::new(to_text(array, target)?),
        other => return datafusion::common::not_impl_err!("CAST AS {other}"),
    })
}

/// Arrow's cast drops the fraction, and gives NULL for a number outside the range of `to`.
fn to_integer(array: &ArrayRef, to: &Arrow) -> DfResult<ArrayRef> {
    let numbers: ArrayRef = match array.data_type() {
        Arrow::Utf8 => {
            let whole: Decimal128Array =
                array.as_string::<i32>().iter().map(|text| prefix_integer(text?)).collect();
            Arc::new(whole.with_data_type(Arrow::Decimal128(DECIMAL128_MAX_PRECISION, 0)))
        }
        Arrow::Timestamp(..) => widen::cast(array, &Arrow::Int64)?,
        _ => Arc::clone(array),
    };
    Ok(widen::cast(&numbers, to)?)
}

fn to_bigint(array: &ArrayRef) -> DfResult<Int64Array> {
    Ok(to_integer(array, &Arrow::Int64)?.as_primitive::<Int64Type>().clone())
}

#[expect(clippy::cast_possible_truncation, reason = "FLOAT holds the nearest value, and overflow is checked")]
fn to_float(value: f64) -> Option<f32> {
    Some(value as f32).filter(|narrow| narrow.is_finite() == value.is_finite())
}

fn to_double(array: &ArrayRef) -> DfResult<Float64Array> {
    Ok(match array.data_type() {
        Arrow::Utf8 => array.as_string::<i32>().iter().map(|text| prefix_double(text?)).collect(),
        Arrow::Boolean | Arrow::Timestamp(..) => to_bigint(array)?.unary(|v| v as f64),
        Arrow::Decimal128(..) => decimal::convert::doubles(array)?,
        _ => widen::cast(array, &Arrow::Float64)?.as_primitive::<Float64Type>().clone(),
    })
}

fn to_bool(array: &ArrayRef) -> DfResult<BooleanArray> {
    if let Some(texts) = array.as_string_opt::<i32>() {
        let truth = |text: &str| {
            let word = [("true", true), ("false", false)]
                .into_iter()
                .find(|(word, _)| text.eq_ignore_ascii_case(word));
            word.map(|(_, value)| value).or_else(|| Some(prefix_double(text)? != 0.0))
        };
        return Ok(texts.iter().map(|text| truth(text?)).collect());
    }
    let doubles = to_double(array)?;
    Ok(BooleanArray::new(bits::pack(doubles.values(), |v| v != 0.0), doubles.nulls().cloned()))
}

fn to_timestamp(array: &ArrayRef, precision: Precision, zone: Zone) -> DfResult<ArrayRef> {
    let ticks: Int64Array = match array.as_string_opt::<i32>() {
        Some(texts) => texts.iter().map(|text| parse_time(text?, precision, zone)).collect(),
        None => to_bigint(array)?,
    };
    Ok(arrow::compute::cast(&ticks, &DataType::Timestamp.arrow(precision))?)
}

/// Reads a time literal. In casts and function arguments, the year may have fewer than four digits.
pub(super) fn parse_time(text: &str, precision: Precision, zone: Zone) -> Option<i64> {
    model::parse_timestamp(text, precision, zone).or_else(|| {
        let (year, rest) = text.trim_start_matches(' ').split_once('-')?;
        let is_short = (1..4).contains(&year.len());
        is_short.then(|| model::parse_timestamp(&format!("{year:0>4}-{rest}"), precision, zone))?
    })
}

fn to_text(array: &ArrayRef, target: DataType) -> DfResult<StringArray> {
    Ok(match array.data_type() {
        Arrow::Utf8 => text::map_parts(array.as_string(), |text| fitting(text, target))?,
        Arrow::Boolean => printed(array.as_boolean().iter(), target),
        Arrow::Float32 | Arrow::Float64 => {
            let digits = if *array.data_type() == Arrow::Float32 { 6 } else { 15 };
            printed(to_double(array)?.iter().map(|v| Some(general(v?, digits))), target)
        }
        Arrow::UInt64 => printed(array.as_primitive::<UInt64Type>().iter(), target),
        Arrow::Decimal128(_, scale) => {
            let decimal = |unscaled| Decimal { unscaled, scale: scale.cast_unsigned() };
            printed(array.as_primitive::<Decimal128Type>().iter().map(|v| v.map(decimal)), target)
        }
        _ => printed(to_bigint(array)?.iter(), target),
    })
}

fn printed(values: impl Iterator<Item = Option<impl Display>>, target: DataType) -> StringArray {
    let (mut texts, mut text) = (StringBuilder::new(), String::new());
    for value in values {
        text.clear();
        let written = value.and_then(|value| write!(text, "{value}").ok());
        texts.append_option(written.map(|()| fitting(&text, target)));
    }
    texts.finish()
}

/// The part of `text` that fits the declared length; a character that would be split is dropped.
fn fitting(text: &str, target: DataType) -> &str {
    match target {
        DataType::Varchar(n) => text.split_at(text.floor_char_boundary(n.into())).0,
        DataType::NChar(n) => text::split(text, n.into()).0,
        _ => text,
    }
}

/// Cuts to the declared length.
pub(crate) fn cut(mut text: String, target: DataType) -> String {
    text.truncate(fitting(&text, target).len());
    text
}
