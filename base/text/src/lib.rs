//! Values and rows as JSON, CSV and plain text.
//!
//! The REST API, MQTT, the sinks, the console and the command line share these encoders. All readers of CSV share its
//! splitter. This crate reads no value but a time in ISO 8601, and knows no protocol that carries the text.
//!
//! Each module imports only those after it:
//!
//! 1. [`json`], [`csv`]: the formats.
//! 2. `cell`, [`formula`], [`time`]: the text of one value.

// Cargo would report it as unused.
use workspace_hack as _;

mod cell;
pub mod csv;
pub mod formula;
pub mod json;
pub mod time;

pub use self::cell::{Style, cell};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
