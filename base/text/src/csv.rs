//! Writes RFC 4180 lines that `tidemark import` reads back unchanged, and splits CSV of several dialects.

mod splitter;

use std::io::{self, Write};

use model::{DataType, Precision, Value, Zone};

pub use self::splitter::{Dialect, Field, Quoting, Record, Splitter, Stop};
use crate::{Style, cell, formula};

/// One value as a field. NULL is empty.
#[must_use]
pub fn field(value: &Value, data_type: DataType, precision: Precision, zone: Zone, raw_text: bool) -> String {
    match value {
        Value::Text(number) if data_type.is_decimal() => number.clone(),
        // JSON that starts with a minus sign is a number.
        Value::Text(text) => text_field(text, raw_text || data_type == DataType::Json),
        _ => cell(value, precision, zone, Style::Exact),
    }
}

/// Text as a field. Empty text is quoted to tell it from NULL.
#[must_use]
pub fn text_field(text: &str, raw_text: bool) -> String {
    let escape = if !raw_text && formula::needs_escape(text) { "'" } else { "" };
    // A search for one character uses memchr, and a search for a set does not.
    if text.is_empty() || ['"', ',', '\n', '\r'].into_iter().any(|c| text.contains(c)) {
        format!("\"{escape}{}\"", text.replace('"', "\"\""))
    } else {
        [escape, text].concat()
    }
}

/// Writes one line.
///
/// # Errors
/// Those of `out`.
pub fn write_line(out: &mut impl Write, fields: impl Iterator<Item = String>) -> io::Result<()> {
    for (index, field) in fields.enumerate() {
        if index > 0 {
            out.write_all(b",")?;
        }
        out.write_all(field.as_bytes())?;
    }
    out.write_all(b"\r\n")
}
