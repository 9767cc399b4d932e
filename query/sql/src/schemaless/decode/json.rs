//! OpenTSDB's JSON format: an object with `metric`, `timestamp`, `value` and `tags`, or an array of them.
//!
//! Only one point at a time is held as a tree.

use std::borrow::Cow;
use std::fmt::Display;

use model::{Code, DataType, Error, Precision, Result};
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Number, Value as Json};

use super::{telnet, value};
use crate::schemaless::chunk::Chunk;
use crate::schemaless::point::{Field, PointError, Scalar};

const POINT_BYTES_MAX: usize = 256 << 10;

pub(super) fn read(text: &[u8], mut at: usize, chunk: &mut Chunk) -> Result<Option<usize>> {
    if at == 0 {
        serde_json::from_slice::<IgnoredAny>(text).map_err(invalid)?;
        at = text.trim_ascii_start().strip_prefix(b"[").map_or(0, |elements| text.len() - elements.len());
    }
    loop {
        match text.get(at) {
            None | Some(b']') => return Ok(None),
            Some(b',' | b' ' | b'\t' | b'\n' | b'\r') => at += 1,
            Some(_) if chunk.is_full() => return Ok(Some(at)),
            Some(_) => {
                let mut elements = Deserializer::from_slice(&text[at..]).into_iter::<IgnoredAny>();
                elements.next().transpose().map_err(invalid)?;
                let element = &text[at..at + elements.byte_offset()];
                chunk
                    .point(|chunk| add_point(element, at, chunk).map_err(|error| PointError::new(error, at)));
                at += element.len();
            }
        }
    }
}

fn add_point(text: &[u8], offset: usize, chunk: &mut Chunk) -> Result<()> {
    if text.len() > POINT_BYTES_MAX {
        return Err(invalid(format_args!("the point is longer than the limit of {POINT_BYTES_MAX} bytes")));
    }
    let point: Json = serde_json::from_slice(text).map_err(invalid)?;
    let [metric, time, value, tags] = members(&point, ["metric", "timestamp", "value", "tags"])?;
    let metric = metric.as_str().ok_or_else(|| invalid("metric must be a string"))?;
    let (time_ns, field) = (time_ns(time)?, Field::single(scalar(value, Scalar::varchar)?, offset));
    let series_text = serde_json::to_vec(&(metric, tags)).map_err(Error::internal)?;
    let series = match chunk.find_series(&series_text) {
        Some(series) => Ok(series),
        None => chunk.add_series(&series_text, metric, &mut tag_fields(tags, offset)?, offset),
    };
    series
        .and_then(|series| chunk.add_row(series, &[field], time_ns, offset))
        .map_err(|rejected| *rejected.error)
}

fn tag_fields(tags: &Json, offset: usize) -> Result<Vec<Field<'_>>> {
    let tags = tags.as_object().filter(|tags| !tags.is_empty());
    let tags = tags.ok_or_else(|| invalid("tags must be an object with at least one tag"))?;
    tags.iter()
        .map(|(name, value)| Ok(Field { name: name.into(), value: scalar(value, Scalar::nchar)?, offset }))
        .collect()
}

/// The members of an object that has exactly these names, in any case.
fn members<'a, const N: usize>(json: &'a Json, names: [&str; N]) -> Result<[&'a Json; N]> {
    let object = json.as_object().filter(|object| object.len() == N);
    let member =
        |name: &&str| object?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value);
    let found: Vec<_> = names.iter().filter_map(member).collect();
    found.try_into().map_err(|_| {
        invalid(format_args!("expected an object with exactly these members: {}", names.join(", ")))
    })
}

/// The value and the lowercase type of `{"value": .., "type": ..}`.
fn typed(json: &Json) -> Result<(&Json, String)> {
    let [value, name] = members(json, ["value", "type"])?;
    Ok((value, name.as_str().ok_or_else(|| invalid("type must be a string"))?.to_ascii_lowercase()))
}

fn time_ns(json: &Json) -> Result<Option<i128>> {
    if !json.is_object() {
        return telnet::time_ns(&json.to_string());
    }
    let (count, unit) = typed(json)?;
    let count = count.as_i64().ok_or_else(|| invalid("the timestamp must be a signed 64-bit integer"))?;
    let unit_ns = match Precision::parse(&unit) {
        Some(precision) => precision.ns_per_tick(),
        None if unit == "s" => 1_000_000_000,
        None => return Err(Error::with(Code::InvalidJsonType, unit).hint("use s, ms, us or ns")),
    };
    Ok((count != 0).then(|| i128::from(count) * i128::from(unit_ns)))
}

fn scalar<'a>(json: &'a Json, untyped_string: fn(Cow<'a, str>) -> Scalar<'a>) -> Result<Scalar<'a>> {
    match json {
        Json::Bool(value) => Ok(Scalar::bits(DataType::Bool, (*value).into())),
        Json::Number(value) => number(DataType::Double, value),
        Json::String(text) => Ok(untyped_string(text.into())),
        Json::Object(_) => typed_scalar(json),
        Json::Null | Json::Array(_) => Err(invalid("a value or tag cannot be null or an array")),
    }
}

fn typed_scalar(json: &Json) -> Result<Scalar<'_>> {
    use DataType::{BigInt, Double, Float, Int, SmallInt, TinyInt};
    let (value, name) = typed(json)?;
    let mismatch = || Error::with(Code::InvalidJsonType, format!("type={name} value={value}"));
    match (value, name.as_str()) {
        (Json::Bool(value), "bool") => Ok(Scalar::bits(DataType::Bool, (*value).into())),
        (Json::String(text), "binary" | "varchar") => Ok(Scalar::varchar(text.into())),
        (Json::String(text), "nchar") => Ok(Scalar::nchar(text.into())),
        (Json::String(text), "varbinary") => {
            value::varbinary(text).map_err(|misfit| misfit.into_error(text, "value"))
        }
        (Json::Number(value), name) if !name.is_empty() => {
            let named = [TinyInt, SmallInt, Int, BigInt, Float, Double]
                .into_iter()
                .find(|known| known.name().eq_ignore_ascii_case(name));
            number(named.or_else(|| value::suffix_type(name)).ok_or_else(mismatch)?, value)
        }
        _ => Err(mismatch()),
    }
}

fn number(data_type: DataType, number: &Number) -> Result<Scalar<'static>> {
    let scalar = if data_type.is_integer() {
        let digits = number.as_str().strip_suffix(".0").unwrap_or(number.as_str());
        digits.parse().ok().and_then(|number| value::integer(data_type, number))
    } else {
        number.as_f64().and_then(|number| value::float(data_type, number))
    };
    scalar.ok_or_else(|| {
        Error::with(Code::ValueOutOfRange, format!("type={data_type} value={number}"))
            .hint(crate::literal::range_of(data_type))
    })
}

fn invalid(what: impl Display) -> Error {
    Error::with(Code::InvalidJson, what)
}
