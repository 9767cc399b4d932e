//! Dates and times in ISO 8601, for code that runs for each row. [`model`] has the general formatter and parser.

mod read;
mod write;

pub use self::read::{IsoParser, IsoTime};
pub use self::write::{DateWriter, clock, fraction, offset};
pub(crate) use self::write::{civil_date, fill};
