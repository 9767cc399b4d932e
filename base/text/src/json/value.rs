//! Writes single values. Writing to a `Vec` cannot fail, so the results of `Write` are ignored.

use std::fmt::{Debug, Display, LowerExp};
use std::io::Write as _;

use base64::engine::general_purpose::STANDARD;
use base64::write::EncoderWriter;
use model::{DataType, Precision, Value};
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::Value as Json;

use super::time::write_rfc3339;
use super::{Binary, Documents, Encoder, Floats, NonFinite, Time};

pub(super) const NULL: &[u8] = b"null";

impl Encoder {
    /// Appends a value of a column with this type and precision.
    pub fn write_value(&self, value: &Value, data_type: DataType, precision: Precision, out: &mut Vec<u8>) {
        match value {
            Value::Null => out.extend_from_slice(NULL),
            Value::Bool(value) => write_bool(*value, out),
            Value::Int(value) => write_integer(*value, out),
            Value::UInt(value) => write_integer(*value, out),
            Value::Float(value) => self.write_float(*value, out),
            Value::Double(value) => self.write_float(*value, out),
            Value::Timestamp(ticks) => self.write_time(*ticks, precision, out),
            Value::Text(text) => self.write_text(text, data_type, out),
            Value::Bytes(bytes) => self.write_bytes(bytes, out),
        }
    }

    /// A value whose column type is not known, as a `serde_json` value. `None` where the encoder writes `null`.
    #[must_use]
    pub fn to_tree(&self, value: &Value, precision: Precision) -> Option<Json> {
        const ANY_TEXT: DataType = DataType::Varchar(u16::MAX);
        match value {
            Value::Null => None,
            Value::Bool(value) => Some((*value).into()),
            Value::Int(value) => Some((*value).into()),
            Value::UInt(value) => Some((*value).into()),
            Value::Text(text) => {
                let document = self.is_document(text, ANY_TEXT).then(|| text.parse().ok()).flatten();
                Some(document.unwrap_or_else(|| text.as_str().into()))
            }
            Value::Float(_) | Value::Double(_) | Value::Timestamp(_) | Value::Bytes(_) => {
                let mut out = Vec::new();
                self.write_value(value, ANY_TEXT, precision, &mut out);
                serde_json::from_slice(&out).ok().filter(|json: &Json| !json.is_null())
            }
        }
    }

    /// Appends a value of a text column.
    pub fn write_text(&self, text: &str, data_type: DataType, out: &mut Vec<u8>) {
        if self.is_document(text, data_type) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
            out.extend_from_slice(text.as_bytes());
        } else {
            write_string(text, out);
        }
    }

    /// Appends a value of a binary column.
    pub fn write_bytes(&self, bytes: &[u8], out: &mut Vec<u8>) {
        out.push(b'"');
        match self.binary {
            Binary::Hex => _ = write_hex(bytes, out),
            Binary::PrefixedHex => {
                out.extend_from_slice(br"\\x");
                write_hex(bytes, out).make_ascii_uppercase();
            }
            Binary::Base64 => {
                let mut base64 = EncoderWriter::new(&mut *out, &STANDARD);
                let _ = base64.write_all(bytes);
                let _ = base64.finish();
            }
        }
        out.push(b'"');
    }

    pub(super) fn write_time(&self, ticks: i64, precision: Precision, out: &mut Vec<u8>) {
        match self.time {
            Time::Rfc3339(zone) => write_rfc3339(ticks, precision, zone, out),
            Time::Ticks => write_integer(ticks, out),
            Time::Milliseconds => write_integer(precision.convert(ticks, Precision::Ms), out),
        }
    }

    pub(super) fn write_float<T: Float>(&self, value: T, out: &mut Vec<u8>) {
        let wide: f64 = value.into();
        if !wide.is_finite() {
            return match self.non_finite {
                NonFinite::Null => out.extend_from_slice(NULL),
                NonFinite::Text if wide.is_nan() => write_unescaped("NaN", out),
                NonFinite::Text => write_unescaped(if wide > 0.0 { "Infinity" } else { "-Infinity" }, out),
            };
        }
        let _ = match (self.floats, wide.abs()) {
            (Floats::Go, 1e21..) => out.write_all(format!("{value:e}").replace('e', "e+").as_bytes()),
            (Floats::Go, size) if size > 0.0 && size < T::MILLIONTH.into() => write!(out, "{value:e}"),
            (Floats::Go | Floats::Plain, _) => write!(out, "{value}"),
            (Floats::Rust, _) => write!(out, "{value:?}"),
            (Floats::SerdeJson, _) => serde_json::to_writer(out, &value).map_err(Into::into),
        };
    }

    fn is_document(&self, text: &str, data_type: DataType) -> bool {
        match self.documents {
            Documents::None => false,
            Documents::JsonColumns => data_type == DataType::Json,
            Documents::ObjectsAndArrays => text.starts_with(['{', '[']),
        }
    }
}

pub(super) trait Float: Copy + Debug + Display + LowerExp + Serialize + Into<f64> {
    /// 1e-6, rounded to this type.
    const MILLIONTH: Self;
}

impl Float for f32 {
    const MILLIONTH: Self = 1e-6;
}

impl Float for f64 {
    const MILLIONTH: Self = 1e-6;
}

/// `text` as a JSON string.
#[must_use]
pub fn string(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// Appends `text` as a JSON string.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    let _ = serde_json::to_writer(out, text);
}

/// Appends a string that has no character to escape.
pub(super) fn write_unescaped(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

pub(super) fn write_bool(value: bool, out: &mut Vec<u8>) {
    out.extend_from_slice(if value { b"true" } else { b"false" });
}

pub(super) fn write_integer(value: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Appends `unscaled` with `scale` digits after the point, as a string.
pub(super) fn write_decimal(unscaled: i128, scale: usize, out: &mut Vec<u8>) {
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(unscaled.unsigned_abs()).as_bytes();
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
    out.extend_from_slice(if unscaled < 0 { b"\"-" } else { b"\"" });
    out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
    if scale > 0 {
        out.push(b'.');
        out.resize(out.len() + scale - fraction.len(), b'0');
        out.extend_from_slice(fraction);
    }
    out.push(b'"');
}

/// Appends lowercase digits, and returns them.
fn write_hex<'a>(bytes: &[u8], out: &'a mut Vec<u8>) -> &'a mut [u8] {
    let start = out.len();
    out.resize(start + 2 * bytes.len(), 0);
    let digits = &mut out[start..];
    // It fails only for another length.
    let _ = hex::encode_to_slice(bytes, digits);
    digits
}
