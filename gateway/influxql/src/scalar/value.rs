//! The values of InfluxQL and their types.

use std::fmt;
use std::sync::Arc;

/// The type of a field. If measurements disagree on a field's type, the greatest one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Type {
    Boolean,
    String,
    Unsigned,
    Integer,
    Float,
}

impl Type {
    /// The name in `SHOW FIELD KEYS` and in errors.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Unsigned => "unsigned",
            Self::Integer => "integer",
            Self::Float => "float",
        }
    }

    pub fn is_numeric(self) -> bool {
        matches!(self, Self::Unsigned | Self::Integer | Self::Float)
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A value of a field, a tag or an expression.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Value {
    #[default]
    Null,
    /// May be NaN or infinite. NaN is sent as `null`, but is not missing: `fill` does not replace it.
    Float(f64),
    Integer(i64),
    Unsigned(u64),
    String(Arc<str>),
    Boolean(bool),
}

impl Value {
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// `None` for `Null`.
    pub fn data_type(&self) -> Option<Type> {
        match self {
            Self::Null => None,
            Self::Float(_) => Some(Type::Float),
            Self::Integer(_) => Some(Type::Integer),
            Self::Unsigned(_) => Some(Type::Unsigned),
            Self::String(_) => Some(Type::String),
            Self::Boolean(_) => Some(Type::Boolean),
        }
    }

    /// Any number as a float.
    pub fn as_f64(&self) -> Option<f64> {
        match *self {
            Self::Float(value) => Some(value),
            Self::Integer(value) => Some(value as f64),
            Self::Unsigned(value) => Some(value as f64),
            Self::Null | Self::String(_) | Self::Boolean(_) => None,
        }
    }

    /// Converts between numbers, dropping any fraction. Any other change of type gives `Null`.
    #[expect(clippy::cast_possible_truncation, reason = "a cast to an integer drops the fraction")]
    pub fn cast(self, to: Type) -> Self {
        match (self, to) {
            (value, to) if value.data_type() == Some(to) => value,
            (value, Type::Float) => value.as_f64().map_or(Self::Null, Self::Float),
            (Self::Float(value), Type::Integer) => Self::Integer(value as i64),
            (Self::Float(value), Type::Unsigned) => Self::Unsigned(value as u64),
            (Self::Integer(value), Type::Unsigned) => Self::Unsigned(value as u64),
            (Self::Unsigned(value), Type::Integer) => Self::Integer(value as i64),
            _ => Self::Null,
        }
    }
}
