//! Values before they have a column.

mod datum;
mod marker;
mod scalar;

pub use datum::Datum;
pub use marker::MISSING_WORDS;
pub(crate) use scalar::Data;
pub use scalar::Scalar;
