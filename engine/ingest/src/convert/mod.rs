//! What a column of each type makes of a value. A column may need a greater length, or a wider number type, for it.

pub(crate) mod loose;
mod number;
pub(crate) mod typed;

use model::{DataType, Error};

pub use loose::ValueRules;

/// Why a column does not take a value.
#[derive(Debug)]
pub(crate) enum Misfit {
    /// The value is of this other kind.
    Kind(&'static str),
    /// Neither the column nor a wider one reaches the number.
    OutOfRange,
    /// The float column would round the integer.
    Rounded,
    NotUtf8,
    /// The value has more bytes than this limit, which no declared length changes.
    TooManyBytes(usize),
    /// The value is no time.
    Time(Box<Error>),
}

/// `data_type` with another length, if it has one.
pub(crate) const fn with_length(data_type: DataType, length: u16) -> DataType {
    match data_type {
        DataType::Varchar(_) => DataType::Varchar(length),
        DataType::NChar(_) => DataType::NChar(length),
        DataType::Varbinary(_) => DataType::Varbinary(length),
        DataType::Geometry(_) => DataType::Geometry(length),
        fixed => fixed,
    }
}

/// `column`, with at least `length`. It saturates at a length that no column accepts.
fn at_least(column: DataType, length: usize) -> DataType {
    with_length(column, column.length().max(u16::try_from(length).unwrap_or(u16::MAX)))
}
