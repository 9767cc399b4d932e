//! Decoded values before they have a column, and their conversion to a column's type.

use std::borrow::Cow;

use mnode::MqttDevice;
use model::{DataType, DecimalText, Precision, Value, Zone, parse_timestamp};
use query::literal::{LiteralContext, Raw, parse_value};
use serde_json::Value as Json;

use crate::settings::IngestSettings;

/// A DOUBLE holds every integer of this many digits.
const DOUBLE_DIGITS: usize = 15;
/// A DOUBLE holds every integer up to this one.
const DOUBLE_INTEGER_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// What one message holds for one child table.
pub struct Series<'a> {
    /// The table's name.
    pub table: Cow<'a, str>,
    /// Its tags.
    pub tags: Vec<Field<'a>>,
    /// Its rows.
    pub points: Vec<Point<'a>>,
}

/// One row.
#[derive(Default)]
pub struct Point<'a> {
    /// A field may hold the timestamp instead.
    pub time: Option<Datum<'a>>,
    /// Its time if neither holds one. With `None`, the server assigns one.
    pub default_ns: Option<i64>,
    /// Its values.
    pub fields: Vec<Field<'a>>,
}

/// A key and its value.
pub type Field<'a> = (&'a str, Datum<'a>);

/// A value that is not null.
#[derive(Clone, Debug)]
pub enum Datum<'a> {
    /// A JSON boolean.
    Bool(bool),
    /// In JSON syntax.
    Number(&'a str),
    /// A JSON string, or an object or array as JSON. `type_cast` decides whether it may count as a number.
    Text(Cow<'a, str>),
    /// From a format without types. It is a number or a bool if it spells one.
    Untyped(Cow<'a, str>),
    /// Like `Untyped`, but a new tag for it is always text.
    Label(Cow<'a, str>),
    /// A payload that is not UTF-8.
    Bytes(&'a [u8]),
}

impl<'a> Series<'a> {
    /// A series without rows, for the table of a device.
    pub fn of_device(device: &'a MqttDevice) -> Self {
        let tags = device.tags.iter().map(|(name, value)| (name.as_str(), Datum::Label(value.into())));
        Self { table: device.name.as_str().into(), tags: tags.collect(), points: Vec::new() }
    }
}

impl<'a> Datum<'a> {
    /// `None` for null.
    pub fn of_json(value: &'a Json) -> Option<Self> {
        Some(match value {
            Json::Null => return None,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => Self::Number(number.as_str()),
            Json::String(text) => Self::Text(text.into()),
            Json::Array(_) | Json::Object(_) => Self::Text(value.to_string().into()),
        })
    }

    /// `None` unless it is UTF-8.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Bool(value) => Some(if *value { "true" } else { "false" }),
            Self::Number(text) => Some(text),
            Self::Text(text) | Self::Untyped(text) | Self::Label(text) => Some(text),
            Self::Bytes(_) => None,
        }
    }

    /// The type of a new column for it. Text starts with length 0 and is widened.
    pub(crate) fn column_type(&self, settings: &IngestSettings) -> DataType {
        let text = DataType::NChar(0);
        match (self, self.scalar(settings)) {
            (Self::Label(_), _) | (_, None) => text,
            (Self::Bool(_) | Self::Untyped(_), Some("true" | "false")) => DataType::Bool,
            (_, Some(number)) if number.parse::<serde_json::Number>().is_err() => text,
            (_, Some(number)) if settings.integers_as_bigint && number.parse::<i64>().is_ok() => {
                DataType::BigInt
            }
            (Self::Number(_), Some(number))
                if number.parse::<i64>().is_ok_and(|integer| integer.unsigned_abs() > DOUBLE_INTEGER_MAX) =>
            {
                DataType::BigInt
            }
            (Self::Text(_) | Self::Untyped(_), Some(digits)) if is_identifier(digits) => text,
            _ => DataType::Double,
        }
    }

    /// Its value in a column of `data_type`, or `None` if it has none. The caller checks the length of text and bytes.
    pub(crate) fn convert(
        &self,
        data_type: DataType,
        precision: Precision,
        settings: &IngestSettings,
    ) -> Option<Value> {
        let parse = |raw| parse_value(data_type, raw, &LiteralContext::new(precision, Zone::UTC, 0)).ok();
        match (data_type, self) {
            (DataType::Varbinary(_) | DataType::Blob, Self::Bytes(bytes)) => {
                Some(Value::Bytes(bytes.to_vec()))
            }
            (DataType::Varbinary(_) | DataType::Blob, _) => Some(Value::Bytes(self.text()?.into())),
            (DataType::Varchar(_) | DataType::NChar(_), _) => Some(Value::Text(self.text()?.to_owned())),
            (DataType::Geometry(_) | DataType::Json, _) => parse(Raw::Quoted(self.text()?)),
            (DataType::Timestamp, _) => self.ticks(precision, settings.zone).map(Value::Timestamp),
            (DataType::Bool, _) => self.scalar(settings)?.parse().ok().map(Value::Bool),
            (DataType::Float | DataType::Double, Self::Text(text)) if is_identifier(text) => None,
            _ => {
                let text = self.scalar(settings)?;
                let number = DecimalText::parse(text)?;
                if !data_type.is_integer() || text.bytes().all(|byte| byte.is_ascii_digit()) {
                    return parse(Raw::Bare(text));
                }
                // SQL would round 25.5, but a message is refused.
                let whole = number.truncate(0).filter(|_| number.is_exact_at(0))?.unscaled.to_string();
                parse_value(data_type, Raw::Bare(&whole), &LiteralContext::new(precision, Zone::UTC, 0)).ok()
            }
        }
    }

    /// As a time: milliseconds since the epoch, or a date and time that is in `zone` unless it has an offset.
    pub fn ticks(&self, precision: Precision, zone: Zone) -> Option<i64> {
        let text = self.text()?.trim();
        let Some(ms) = DecimalText::parse(text) else { return parse_timestamp(text, precision, zone) };
        let digits_below_ms = u8::try_from(precision.digits() - Precision::Ms.digits()).ok()?;
        ms.truncate(digits_below_ms)?.unscaled.try_into().ok()
    }

    /// The text to read a number or a bool from.
    fn scalar(&self, settings: &IngestSettings) -> Option<&str> {
        match self {
            Self::Text(_) if !settings.type_cast => None,
            Self::Untyped(text) | Self::Label(text) => Some(text.trim()),
            _ => self.text(),
        }
    }
}

/// A string of many digits is an identifier, which a DOUBLE would round.
fn is_identifier(text: &str) -> bool {
    text.len() > DOUBLE_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit())
}
