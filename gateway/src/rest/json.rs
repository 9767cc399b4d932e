//! Encodes a result as JSON.
//!
//! The Go connector decodes while it reads, so the keys come in a fixed order and without whitespace.

use std::fmt::{Display, LowerExp};
use std::io::{self, Write as _};

use arrow::array::{Array, ArrayRef, AsArray as _};
use arrow::datatypes::{
    ArrowPrimitiveType, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use model::{DataType, Error, Precision, Result, Zone, format_timestamp};
use query::plan::OutputColumn;
use serde_json::{Value, json};
use tokio::time::Instant;

/// How the client wants its result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Format {
    pub zone: Zone,
    pub rows_as_objects: bool,
    /// Report the time since then.
    pub timed_from: Option<Instant>,
}

/// Writes one document in pieces.
#[derive(Debug)]
pub(super) struct Encoder {
    columns: Vec<OutputColumn>,
    format: Format,
    /// What precedes each value of a row: a comma, a key or both.
    prefixes: Vec<String>,
    rows: u64,
    /// The text that has not been sent yet.
    pub text: Vec<u8>,
}

impl Encoder {
    pub fn new(columns: Vec<OutputColumn>, format: Format) -> Self {
        let meta: Value = columns.iter().map(column_meta).collect();
        let prefix = |(index, column): (usize, &OutputColumn)| {
            let comma = if index == 0 { "" } else { "," };
            if format.rows_as_objects { format!("{comma}{}:", json!(column.name)) } else { comma.to_owned() }
        };
        let prefixes = columns.iter().enumerate().map(prefix).collect();
        let text = format!(r#"{{"code":0,"column_meta":{meta},"data":["#).into_bytes();
        Self { columns, format, prefixes, rows: 0, text }
    }

    /// Appends rows whose arrays have the plain Arrow types of the columns.
    pub fn append(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let writers = arrays.iter().zip(&self.columns).map(|(array, column)| {
            value_writer(array, column.data_type, column.precision, self.format.zone)
                .ok_or_else(|| Error::internal(format!("no JSON form for type={}", column.data_type)))
        });
        let writers = writers.collect::<Result<Vec<_>>>()?;
        let [open, close] = if self.format.rows_as_objects { *b"{}" } else { *b"[]" };
        for row in 0..arrays.first().map_or(0, Array::len) {
            if self.rows > 0 {
                self.text.push(b',');
            }
            self.text.push(open);
            for ((array, write), prefix) in arrays.iter().zip(&writers).zip(&self.prefixes) {
                self.text.extend_from_slice(prefix.as_bytes());
                if array.is_null(row) {
                    self.text.extend_from_slice(b"null");
                } else {
                    write(row, &mut self.text).map_err(Error::internal)?;
                }
            }
            self.text.push(close);
            self.rows += 1;
        }
        Ok(())
    }

    pub fn finish(&mut self) {
        let timing =
            self.format.timed_from.map(|start| format!(r#","timing":{}"#, start.elapsed().as_nanos()));
        self.text.extend(format!(r#"],"rows":{}{}}}"#, self.rows, timing.unwrap_or_default()).bytes());
    }
}

fn column_meta(column: &OutputColumn) -> Value {
    let type_name = match column.data_type {
        DataType::Decimal { precision, scale } => format!("DECIMAL({precision},{scale})"),
        other => other.name().to_owned(),
    };
    json!([column.name, type_name, column.data_type.described_length()])
}

/// Writes the value of one row, which is not NULL.
pub(crate) type ValueWriter<'a> = Box<dyn Fn(usize, &mut Vec<u8>) -> io::Result<()> + 'a>;

pub(crate) fn value_writer<'a>(
    array: &'a ArrayRef,
    data_type: DataType,
    precision: Precision,
    zone: Zone,
) -> Option<ValueWriter<'a>> {
    Some(match data_type {
        DataType::Bool => {
            let array = array.as_boolean_opt()?;
            Box::new(|row, out| write!(out, "{}", array.value(row)))
        }
        DataType::TinyInt => primitive::<Int8Type>(array, integer)?,
        DataType::SmallInt => primitive::<Int16Type>(array, integer)?,
        DataType::Int => primitive::<Int32Type>(array, integer)?,
        DataType::BigInt => primitive::<Int64Type>(array, integer)?,
        DataType::UTinyInt => primitive::<UInt8Type>(array, integer)?,
        DataType::USmallInt => primitive::<UInt16Type>(array, integer)?,
        DataType::UInt => primitive::<UInt32Type>(array, integer)?,
        DataType::UBigInt => primitive::<UInt64Type>(array, integer)?,
        DataType::Float => primitive::<Float32Type>(array, |value, out| float(value, 1e-6, out))?,
        DataType::Double => primitive::<Float64Type>(array, |value, out| float(value, 1e-6, out))?,
        DataType::Timestamp => {
            let write = move |ticks, out: &mut Vec<u8>| {
                write!(out, "\"{}\"", format_timestamp(ticks, precision, zone))
            };
            match precision {
                Precision::Ms => primitive::<TimestampMillisecondType>(array, write)?,
                Precision::Us => primitive::<TimestampMicrosecondType>(array, write)?,
                Precision::Ns => primitive::<TimestampNanosecondType>(array, write)?,
            }
        }
        DataType::Decimal { .. } => {
            let array = array.as_primitive_opt::<Decimal128Type>()?;
            Box::new(|row, out| write!(out, "\"{}\"", array.value_as_string(row)))
        }
        DataType::Varchar(_) | DataType::NChar(_) => {
            let array = array.as_string_opt::<i32>()?;
            Box::new(|row, out| Ok(serde_json::to_writer(out, array.value(row))?))
        }
        DataType::Json => {
            let array = array.as_string_opt::<i32>()?;
            Box::new(|row, out| document(array.value(row), out))
        }
        DataType::Varbinary(_) | DataType::Geometry(_) | DataType::Blob => {
            let array = array.as_binary_opt::<i32>()?;
            Box::new(|row, out| hex(array.value(row), out))
        }
        _ => return None,
    })
}

fn primitive<'a, T: ArrowPrimitiveType>(
    array: &'a ArrayRef,
    write: impl Fn(T::Native, &mut Vec<u8>) -> io::Result<()> + 'a,
) -> Option<ValueWriter<'a>> {
    let array = array.as_primitive_opt::<T>()?;
    Some(Box::new(move |row, out| write(array.value(row), out)))
}

fn integer(value: impl itoa::Integer, out: &mut Vec<u8>) -> io::Result<()> {
    out.write_all(itoa::Buffer::new().format(value).as_bytes())
}

/// The shortest digits that read back as `value`, with an exponent below `plain_min` and from 1e21.
fn float<T: Copy + Display + LowerExp + Into<f64>>(
    value: T,
    plain_min: T,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    match value.into().abs() {
        size if !size.is_finite() => out.write_all(b"null"),
        1e21.. => out.write_all(format!("{value:e}").replace('e', "e+").as_bytes()),
        size if size > 0.0 && size < plain_min.into() => write!(out, "{value:e}"),
        _ => write!(out, "{value}"),
    }
}

/// Embeds a JSON value. Anything else becomes a string, so that stored text cannot break out of its cell.
fn document(text: &str, out: &mut Vec<u8>) -> io::Result<()> {
    match serde_json::from_str::<serde::de::IgnoredAny>(text) {
        Ok(_) => out.write_all(text.as_bytes()),
        Err(_) => Ok(serde_json::to_writer(out, text)?),
    }
}

fn hex(bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.push(b'"');
    bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}"))?;
    out.write_all(b"\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_use_an_exponent_only_at_the_extremes() {
        let values = [0.1, -0.0, 3.0, 1e-6, 9e-7, 1e20, -1.5e21, f64::NAN, f64::NEG_INFINITY];
        let texts = values.map(|value| {
            let mut out = Vec::new();
            float(value, 1e-6, &mut out).unwrap();
            String::from_utf8(out).unwrap()
        });
        assert_eq!(texts.join(" "), "0.1 -0 3 0.000001 9e-7 100000000000000000000 -1.5e+21 null null");
    }
}
