//! Single values for the parameters of PostgreSQL's clients, and casts between them.

use arrow_array::Array;
use model::{
    Code, DECIMAL_DIGITS_MAX, Decimal, DecimalText, Error, Precision, Result, Zone, format_timestamp,
    format_wall_clock,
};

use super::scalar::{Scalar, reader};
use super::sql_type::{ParameterType, SqlType, TypeName};
use super::{convert, input};
use crate::ast::Expr;

/// The value of one parameter.
#[derive(Clone, Debug, PartialEq)]
pub enum Argument {
    /// NULL
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer of any width.
    Int(i64),
    /// A `real`.
    Float(f32),
    /// A `double precision`.
    Double(f64),
    /// A `numeric`, in plain or scientific notation.
    Decimal(String),
    /// Text, or a value of any other type in PostgreSQL's text format.
    Text(String),
    /// A `bytea`.
    Bytes(Vec<u8>),
    /// A `timestamptz`, in microseconds since 1970.
    Instant(i64),
    /// An array with one dimension.
    List(Vec<Argument>),
}

impl Argument {
    /// The first value of `array`.
    ///
    /// # Errors
    /// If the array has no SQL type.
    pub fn first_of(array: &dyn Array) -> Result<Self> {
        let value = reader(array)?(0);
        Ok(match value {
            Scalar::Null => Self::Null,
            Scalar::Bool(value) => Self::Bool(value),
            Scalar::Int(value) => {
                value.try_into().map_or_else(|_| Self::Decimal(value.to_string()), Self::Int)
            }
            Scalar::Float(value) => Self::Float(value),
            Scalar::Double(value) => Self::Double(value),
            Scalar::Decimal { .. } | Scalar::Numeric(_) => Self::Decimal(value.to_string()),
            Scalar::Bytes(bytes) => Self::Bytes(bytes.to_vec()),
            Scalar::Time { .. } | Scalar::Instant(_) | Scalar::Text(_) | Scalar::Input(_) => {
                Self::Text(value.to_string())
            }
        })
    }

    /// A value to plan with where NULL is refused: as a zone, a step, a fraction or an offset.
    #[must_use]
    pub fn sample(of: ParameterType) -> Self {
        let text = match of.element {
            _ if of.is_list => return Self::Null,
            SqlType::Text => "UTC",
            SqlType::Time | SqlType::Interval => "00:00:01",
            SqlType::Date | SqlType::Timestamp | SqlType::TimestampTz => "2000-01-01",
            _ => "1",
        };
        Self::Text(text.to_owned())
    }

    /// Its size, roughly as a client sends it.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Decimal(text) | Self::Text(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::List(items) => items.iter().map(|item| item.bytes() + 1).sum(),
            _ => size_of::<i64>(),
        }
    }

    /// Converts the value as CAST does. The text of a date, time or interval stays text, and is checked where it is used.
    ///
    /// # Errors
    /// [`Code::WrongValueType`], or [`Code::OutOfRange`] for a number.
    pub fn cast(self, to: SqlType) -> Result<Self> {
        use SqlType::{
            Date, Float4, Float8, Int2, Int4, Int8, Interval, Json, Numeric, Time, Timestamp, TimestampTz,
        };
        match (self, to) {
            (value @ Self::Null, _)
            | (value @ Self::Bool(_), SqlType::Bool)
            | (value @ Self::Float(_), Float4)
            | (value @ Self::Double(_), Float8)
            | (value @ Self::Bytes(_), SqlType::Bytes)
            | (
                value @ Self::Text(_),
                SqlType::Text | Json | Date | Time | Interval | Timestamp | TimestampTz,
            )
            | (value @ (Self::Instant(_) | Self::Int(_)), Timestamp | TimestampTz) => Ok(value),
            (Self::List(_), _) => Err(misplaced_list()),
            (Self::Float(value), Float8) => Ok(Self::Double(value.into())),
            (value, SqlType::Text | Json) => Ok(Self::Text(value.text())),
            (value, Int2 | Int4 | Int8) => value.integer(to),
            (value, Float4 | Float8 | Numeric) => value.number(to),
            (Self::Int(value), SqlType::Bool) => Ok(Self::Bool(value != 0)),
            (Self::Text(text), SqlType::Bool) => {
                input::boolean(&text).map(Self::Bool).ok_or_else(|| invalid(&text, to))
            }
            (Self::Text(text), SqlType::Bytes) => {
                input::bytes(&text).map(Self::Bytes).ok_or_else(|| invalid(&text, to))
            }
            (value, _) => Err(invalid(&value.text(), to)),
        }
    }

    /// Whether [`Self::cast_as_written`] can convert to the type.
    pub(crate) fn can_cast_to(to: &TypeName) -> bool {
        match (to.base.element, to.modifiers.as_slice()) {
            _ if to.base.is_list => false,
            (SqlType::Time | SqlType::Interval, _) => false,
            (SqlType::Numeric, [digits] | [digits, _]) => *digits <= u32::from(DECIMAL_DIGITS_MAX),
            (SqlType::Text, [_]) | (_, []) => true,
            _ => false,
        }
    }

    /// As [`Self::cast`], with the length or digits of `to`. `is_instant` says that text is a `timestamptz`, whose offset
    /// counts also in a cast to `date` or `timestamp`.
    pub(crate) fn cast_as_written(self, to: &TypeName, is_instant: bool, zone: Zone) -> Result<Self> {
        let element = to.base.element;
        let value = match (self, element) {
            (Self::Text(text), SqlType::Timestamp) if is_instant => return Ok(Self::Text(text)),
            (Self::Text(text), SqlType::Date) if is_instant => {
                let micros =
                    input::ticks(&text, Precision::Us, zone).ok_or_else(|| invalid(&text, element))?;
                Self::Text(format_wall_clock(micros, Precision::Us, zone))
            }
            (Self::Instant(micros), SqlType::Date) => {
                Self::Text(format_wall_clock(micros, Precision::Us, zone))
            }
            (value, _) => value.cast(element)?,
        };
        Ok(match (value, element, to.modifiers.as_slice()) {
            (Self::Text(text), SqlType::Date | SqlType::Timestamp, _) => {
                let text = input::expand_compact_time(text.trim()).unwrap_or(text);
                let local = input::local_part(&text, element == SqlType::Date);
                Self::Text(local.ok_or_else(|| invalid(&text, element))?.to_owned())
            }
            (Self::Text(text), SqlType::Text, &[length]) => {
                Self::Text(text.chars().take(length as usize).collect())
            }
            (Self::Decimal(text), _, [digits, scale @ ..]) => {
                let round = || {
                    let scale = scale.first().copied().unwrap_or(0);
                    DecimalText::parse(&text)?.round(u8::try_from(*digits).ok()?, u8::try_from(scale).ok()?)
                };
                Self::Decimal(round().ok_or_else(|| out_of_range(&text, element))?.to_string())
            }
            (value, ..) => value,
        })
    }

    /// The values of an array. NULL gives one NULL, with which every comparison is NULL too.
    pub(crate) fn into_elements(self) -> Result<Vec<Self>> {
        let not_a_list = |text: &str| {
            Error::with(Code::WrongValueType, format_args!("'{text:.64}' is not an array"))
                .hint("bind an array with one dimension, or text such as {1,2}")
        };
        match self {
            Self::Null => Ok(vec![Self::Null]),
            Self::List(items) => Ok(items),
            Self::Text(text) => {
                let elements = input::elements(&text).ok_or_else(|| not_a_list(&text))?;
                Ok(elements.into_iter().map(|element| element.map_or(Self::Null, Self::Text)).collect())
            }
            other => Err(not_a_list(&other.text())),
        }
    }

    /// The value for a column of an INSERT.
    pub(crate) fn scalar(&self) -> Result<Scalar<'_>> {
        Ok(match self {
            Self::Null => Scalar::Null,
            Self::Bool(value) => Scalar::Bool(*value),
            Self::Int(value) => Scalar::Int((*value).into()),
            Self::Float(value) => Scalar::Float(*value),
            Self::Double(value) => Scalar::Double(*value),
            Self::Decimal(text) => Scalar::Numeric(text),
            Self::Text(text) => Scalar::Input(text),
            Self::Bytes(bytes) => Scalar::Bytes(bytes),
            Self::Instant(micros) => Scalar::Instant(*micros),
            Self::List(_) => return Err(misplaced_list()),
        })
    }

    /// Rewrites a time whose zone follows a blank, as pgJDBC sends a date, so that the dialect can read it.
    pub(crate) fn in_dialect_format(self) -> Self {
        match &self {
            Self::Text(text)
                if let Some((time, zone)) = input::split_zone(text)
                    && let Some(nanos) = model::parse_timestamp(time, Precision::Ns, zone) =>
            {
                Self::Text(format_timestamp(nanos, Precision::Ns, Zone::UTC))
            }
            _ => self,
        }
    }

    /// The value for a statement of the dialect.
    pub(crate) fn constant(&self) -> Result<Expr> {
        let Self::Decimal(text) = self else { return convert::constant(self.scalar()?) };
        convert::constant(match exact_decimal(text) {
            Some((Decimal { unscaled, scale }, precision)) => {
                Scalar::Decimal { unscaled, precision, scale: scale.cast_signed() }
            }
            None => Scalar::Double(text.parse().map_err(|_| invalid(text, SqlType::Numeric))?),
        })
    }

    /// The value in a text format that reads back as the same.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Bytes(bytes) => model::Value::Bytes(bytes.clone()).to_string().to_ascii_lowercase(),
            other => other.scalar().map(|value| value.to_string()).unwrap_or_default(),
        }
    }

    fn integer(&self, to: SqlType) -> Result<Self> {
        let whole = |value: f64| format!("{:.0}", value.round_ties_even()).parse::<i128>().ok();
        let value = match self {
            Self::Bool(value) => Some(i128::from(*value)),
            Self::Int(value) => Some(i128::from(*value)),
            Self::Float(value) => whole(f64::from(*value)),
            Self::Double(value) => whole(*value),
            Self::Decimal(text) => DecimalText::parse(text)
                .and_then(|text| text.round(DECIMAL_DIGITS_MAX, 0))
                .map(|value| value.unscaled),
            Self::Text(text) => Some(text.trim().parse().map_err(|_| invalid(text, to))?),
            other => return Err(invalid(&other.text(), to)),
        };
        let fits = |value: &i64| match to {
            SqlType::Int2 => i16::try_from(*value).is_ok(),
            SqlType::Int4 => i32::try_from(*value).is_ok(),
            _ => true,
        };
        let value = value.and_then(|value| i64::try_from(value).ok()).filter(fits);
        value.map(Self::Int).ok_or_else(|| out_of_range(&self.text(), to))
    }

    /// A `numeric` that is NaN or infinite becomes a `double precision`.
    fn number(&self, to: SqlType) -> Result<Self> {
        let text = self.text();
        let (text, is_word) = (text.trim(), input::non_finite(&text).is_some());
        if !is_word && DecimalText::parse(text).is_none() {
            return Err(invalid(text, to));
        }
        let value = match to {
            SqlType::Numeric if !is_word => Some(Self::Decimal(text.to_owned())),
            SqlType::Float4 => {
                text.parse::<f32>().ok().filter(|value| is_word || value.is_finite()).map(Self::Float)
            }
            _ => text.parse::<f64>().ok().filter(|value| is_word || value.is_finite()).map(Self::Double),
        };
        value.ok_or_else(|| out_of_range(text, to))
    }
}

/// A number and the digits of the narrowest DECIMAL that holds it, if one does.
pub(crate) fn exact_decimal(text: &str) -> Option<(Decimal, u8)> {
    let value = DecimalText::parse(text)?.exact()?;
    let digits = value.unscaled.unsigned_abs().checked_ilog10().map_or(1, |log| log + 1);
    Some((value, u8::try_from(digits).ok()?.max(value.scale)))
}

fn invalid(text: &str, to: SqlType) -> Error {
    Error::with(Code::WrongValueType, format_args!("'{text:.64}' is not a valid {}", to.name()))
        .hint("correct the value, or cast it to another type")
}

fn out_of_range(text: &str, to: SqlType) -> Error {
    Error::with(Code::OutOfRange, format_args!("'{text:.64}' does not fit {}", to.name()))
        .hint("cast the value to a wider type")
}

pub(crate) fn misplaced_list() -> Error {
    Error::not_supported("an array in this place").hint("use an array with = ANY or <> ALL in a query")
}
