//! The values of a catalog query.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::errors::{PgError, PgResult};

/// The size of one computed text or array.
const BYTES_MAX: usize = 4 << 20;

/// A row, or the elements of an array.
pub(super) type Row = Arc<[Datum]>;

/// A value. Its type is known from the plan: an OID or a `regclass` is an `Int`, and a record is an `Array`.
#[derive(Clone, Debug, Default)]
pub(super) enum Datum {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Arc<str>),
    Array(Row),
}

impl Datum {
    /// An array or record that a query has computed. It cannot hold another one.
    pub fn array(elements: Vec<Self>) -> PgResult<Self> {
        if elements.iter().any(|element| matches!(element, Self::Array(_))) {
            return Err(unsupported("an array or row inside another one"));
        }
        check_size(row_bytes(&elements))?;
        Ok(Self::Array(elements.into()))
    }

    /// The `parts` with `separator` between them.
    pub fn joined(parts: &[&str], separator: &str) -> PgResult<Self> {
        check_size(parts.iter().map(|part| part.len() + separator.len()).sum())?;
        Ok(parts.join(separator).into())
    }

    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub const fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    pub const fn as_int(&self) -> Option<i64> {
        if let Self::Int(value) = self { Some(*value) } else { None }
    }

    pub fn as_text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// Empty unless it is an array.
    pub fn elements(&self) -> &[Self] {
        if let Self::Array(elements) = self { elements } else { &[] }
    }

    /// The memory that it points to.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Array(elements) => row_bytes(elements),
            _ => 0,
        }
    }

    /// The order of values of different kinds. NULL is last.
    const fn rank(&self) -> u8 {
        match self {
            Self::Bool(_) => 0,
            Self::Int(_) | Self::Float(_) => 1,
            Self::Text(_) => 2,
            Self::Array(_) => 3,
            Self::Null => 4,
        }
    }
}

/// The memory of a row, as if it shared nothing.
pub(super) fn row_bytes(row: &[Datum]) -> usize {
    size_of_val(row) + row.iter().map(Datum::heap_bytes).sum::<usize>()
}

/// Fails if one value may not have this many bytes.
pub(super) fn check_size(bytes: usize) -> PgResult<()> {
    if bytes > BYTES_MAX {
        return Err(too_large(format!("a value of a catalog query has more than {BYTES_MAX} bytes")));
    }
    Ok(())
}

pub(super) fn too_large(message: String) -> PgError {
    PgError::new("54000", message).hint("ask for fewer tables, or simplify the query")
}

pub(super) fn unsupported(what: &str) -> PgError {
    PgError::new("0A000", format!("{what} is not supported in a catalog query"))
        .hint("`tidemark manual postgres` says what catalog queries can use")
}

impl Ord for Datum {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Float(a), Self::Float(b)) => a.total_cmp(b),
            (Self::Int(a), Self::Float(b)) => (*a as f64).total_cmp(b),
            (Self::Float(a), Self::Int(b)) => a.total_cmp(&(*b as f64)),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Datum {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Datum {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Datum {}

impl From<bool> for Datum {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<&str> for Datum {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<&String> for Datum {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for Datum {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl<T: Into<Self>> From<Option<T>> for Datum {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

impl FromIterator<Self> for Datum {
    fn from_iter<I: IntoIterator<Item = Self>>(elements: I) -> Self {
        Self::Array(Vec::from_iter(elements).into())
    }
}

macro_rules! from_integers {
    ($($integer:ty),+) => {
        $(impl From<$integer> for Datum {
            fn from(value: $integer) -> Self {
                Self::Int(i64::try_from(value).unwrap_or(i64::MAX))
            }
        })+
    };
}
from_integers!(i16, i32, u32, i64, u64, usize);
