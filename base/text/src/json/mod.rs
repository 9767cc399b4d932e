//! Values and rows as JSON, without whitespace.
//!
//! The outputs of the product differ in a few forms, and receivers depend on them. [`Encoder`] names each difference.

mod column;
mod object;
mod options;
#[cfg(test)]
mod tests;
mod time;
mod value;

pub use self::column::ColumnWriter;
pub use self::object::Object;
pub use self::options::{Binary, Documents, Encoder, Floats, NonFinite, Time};
pub use self::value::{string, write_string};
