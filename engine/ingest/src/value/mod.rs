//! Values before they have a column.

mod datum;
mod scalar;

pub use datum::Datum;
pub(crate) use scalar::Data;
pub use scalar::Scalar;

/// What sensors and hubs send in place of a reading.
const PLACEHOLDERS: [&str; 4] = ["", "nan", "unavailable", "unknown"];

fn is_placeholder(text: &str) -> bool {
    PLACEHOLDERS.iter().any(|word| text.eq_ignore_ascii_case(word))
}
