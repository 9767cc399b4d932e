//! Values that a client binds to the `?` of a prepared statement.

mod argument;
mod assign;
mod convert;
mod hashes;
mod input;
mod results;
mod scalar;
mod sql_type;

use std::ops::Range;

use arrow_array::ArrayRef;
use model::{Code, DataType, Error, Precision, Result};

pub use argument::Argument;
pub(crate) use argument::{exact_decimal, misplaced_list};
pub use assign::{float_text, without_excess_blanks};
pub(crate) use convert::{append, append_literal, literal_value, tag_value};
pub use input::expand_compact_time;
pub use results::{ResultTarget, UnfitResult};
pub(crate) use scalar::{Reader, Scalar, reader};
pub(crate) use sql_type::TypeName;
pub use sql_type::{ParameterType, SqlType};

use crate::ast::Expr;

/// The most `?` in one statement.
pub const PARAMETERS_MAX: usize = 65_535;

/// What a `?` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The table that a row is inserted into.
    TableName,
    /// A tag of a child table that may have to be created.
    Tag,
    /// A column of an inserted row.
    Column,
    /// A constant in a query or DELETE.
    Constant,
}

/// Describes one `?`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParameterInfo {
    /// What it stands for.
    pub role: Role,
    /// The column or tag. Empty if unknown.
    pub name: String,
    /// Unknown for constants, and for the columns of a table that is itself a parameter.
    pub data_type: Option<DataType>,
    /// The unit of TIMESTAMP values.
    pub precision: Precision,
}

impl ParameterInfo {
    /// A parameter whose name and type are unknown.
    #[must_use]
    pub fn untyped(role: Role) -> Self {
        Self { role, name: String::new(), data_type: None, precision: Precision::default() }
    }
}

/// Rows of parameter values: one array for each `?`, in the order of the statement.
#[derive(Clone, Debug)]
pub struct Binding {
    arrays: Vec<ArrayRef>,
    has_tags: bool,
}

impl Binding {
    /// Wraps the arrays. Dictionaries must have `Int32` keys.
    ///
    /// # Errors
    /// If their lengths differ.
    pub fn new(arrays: Vec<ArrayRef>) -> Result<Self> {
        let binding = Self { arrays, has_tags: true };
        let rows = binding.rows();
        if let Some((array, number)) = binding.arrays.iter().zip(1..).find(|(array, _)| array.len() != rows) {
            let detail = format!("parameter 1 has {rows} values, and parameter {number} has {}", array.len());
            return Err(Error::with(Code::InvalidParameters, detail).hint("bind arrays of equal length"));
        }
        Ok(binding)
    }

    /// Ignores the values of tags. The child tables must then exist.
    #[must_use]
    pub fn without_tags(self) -> Self {
        Self { has_tags: false, ..self }
    }

    pub(crate) fn has_tags(&self) -> bool {
        self.has_tags
    }

    /// The number of rows.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.arrays.first().map_or(0, |array| array.len())
    }

    /// The values of each parameter.
    #[must_use]
    pub fn arrays(&self) -> &[ArrayRef] {
        &self.arrays
    }

    /// Some of the rows, without a copy.
    ///
    /// # Panics
    /// If `rows` is out of bounds.
    #[must_use]
    pub fn slice(&self, rows: Range<usize>) -> Self {
        Self {
            arrays: self.arrays.iter().map(|array| array.slice(rows.start, rows.len())).collect(),
            ..*self
        }
    }

    /// One row as constants for [`crate::parser::parse_prepared`].
    ///
    /// # Errors
    /// If a value has no SQL type.
    pub fn constants(&self, row: usize) -> Result<Vec<Expr>> {
        self.readers()?.iter().map(|read| convert::constant(read(row))).collect()
    }

    pub(crate) fn readers(&self) -> Result<Vec<Reader<'_>>> {
        self.arrays.iter().map(|array| reader(array)).collect()
    }
}

/// Checks the number of bound values.
///
/// # Errors
/// [`Code::ParameterCount`].
pub fn check_count(expected: usize, bound: usize) -> Result<()> {
    if expected == bound {
        return Ok(());
    }
    Err(Error::with(Code::ParameterCount, format!("expected={expected} bound={bound}"))
        .hint("bind one value for each ?"))
}

/// The length in bytes of each string or binary value of `array`. Empty for fixed-width types.
pub fn value_lengths(array: &ArrayRef) -> impl Iterator<Item = usize> {
    let read = reader(array).ok().filter(|_| !array.data_type().is_primitive());
    read.into_iter().flat_map(|read| {
        (0..array.len()).map(move |row| match read(row) {
            Scalar::Text(text) => text.len(),
            Scalar::Bytes(bytes) => bytes.len(),
            _ => 0,
        })
    })
}
