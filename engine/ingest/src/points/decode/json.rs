//! OpenTSDB's JSON format: an object with `metric`, `timestamp`, `value` and `tags`, or an array of them.
//!
//! Only one point at a time is held as a tree.

use std::borrow::Cow;
use std::fmt::Display;

use model::{Code, DataType, Error, Precision, Result};
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Number, Value as Json};

use super::time::opentsdb_ns;
use super::value;
use crate::points::chunk::Chunk;
use crate::points::point::{Field, PointError, PointResult};
use crate::value::Scalar;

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
                let element = element(&text[at..])?;
                chunk.point(|chunk| add_point(element, at, chunk));
                at += element.len();
            }
        }
    }
}

/// The JSON value that `text` starts with.
pub(super) fn element(text: &[u8]) -> Result<&[u8]> {
    let mut elements = Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    elements.next().transpose().map_err(invalid)?;
    Ok(&text[..elements.byte_offset()])
}

fn add_point(text: &[u8], offset: usize, chunk: &mut Chunk) -> PointResult<()> {
    let at_point = |error| PointError::new(error, offset);
    let point = parse(text).map_err(at_point)?;
    let [metric, time, value, tags] =
        members(&point, ["metric", "timestamp", "value", "tags"]).map_err(at_point)?;
    let metric = metric.as_str().ok_or_else(|| at_point(invalid("metric must be a string")))?;
    let time_ns = time_ns(time).map_err(at_point)?;
    let mut field = Field::single(scalar(value, Scalar::varchar).map_err(at_point)?, offset);
    let series_text =
        serde_json::to_vec(&(metric, tags)).map_err(|cause| at_point(Error::internal(cause)))?;
    let series = match chunk.find_series(&series_text) {
        Some(series) => series,
        None => chunk.add_series(
            &series_text,
            metric,
            &mut tag_fields(tags, offset).map_err(at_point)?,
            offset,
        )?,
    };
    if value.is_string() {
        chunk.read_quoted(series, &mut field)?;
    }
    chunk.add_row(series, &mut [field], time_ns, offset)
}

fn parse(text: &[u8]) -> Result<Json> {
    if text.len() > POINT_BYTES_MAX {
        return Err(invalid(format_args!("the point is longer than the limit of {POINT_BYTES_MAX} bytes")));
    }
    serde_json::from_slice(text).map_err(invalid)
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
    match json {
        Json::Object(_) => {}
        Json::String(text) => return opentsdb_ns(text),
        _ => return opentsdb_ns(&json.to_string()),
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
        Json::Number(value) => {
            value::large_integer(value.as_str()).map_or_else(|| number(DataType::Double, value), Ok)
        }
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

fn number(data_type: DataType, number: &Number) -> Result<Scalar<'_>> {
    let scalar: Option<Scalar<'_>> = if data_type.is_integer() {
        let digits = number.as_str().strip_suffix(".0").unwrap_or(number.as_str());
        digits.parse().ok().and_then(|number| value::integer(data_type, number))
    } else {
        number.as_f64().and_then(|number| value::float(data_type, number))
    };
    scalar.map(|scalar| scalar.spelled(number.as_str().as_bytes())).ok_or_else(|| {
        Error::with(Code::ValueOutOfRange, format!("type={data_type} value={number}"))
            .hint(sql::literal::range_of(data_type))
    })
}

fn invalid(what: impl Display) -> Error {
    Error::with(Code::InvalidJson, what)
}
