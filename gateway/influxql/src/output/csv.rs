//! Results as CSV. Each statement, and each change of columns, begins a table after an empty line.

use model::{Result, Zone};

use super::encoder::{Encoder, Format, Series, check_row_size};
use super::number::{infinity, write_decimal, write_integer};
use crate::scalar::Value;

#[derive(Default)]
pub(super) struct Csv {
    epoch_ns: Option<i64>,
    /// Whether an earlier statement has written a table.
    has_tables: bool,
    /// The header line of the statement's latest table. Empty before its first row.
    written_header: Vec<u8>,
    /// The header line of the current series, and the name and tags that begin each of its rows.
    header: Vec<u8>,
    row_start: Vec<u8>,
    is_new_series: bool,
}

impl Csv {
    pub fn new(format: Format) -> Self {
        Self { epoch_ns: format.epoch_ns, ..Self::default() }
    }

    fn separate_table(&self, out: &mut Vec<u8>) {
        if self.has_tables || !self.written_header.is_empty() {
            out.push(b'\n');
        }
    }

    fn write_header_if_new(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.is_new_series) && self.header != self.written_header {
            self.separate_table(out);
            out.extend_from_slice(&self.header);
            self.written_header.clone_from(&self.header);
        }
    }
}

impl Encoder for Csv {
    fn begin_statement(&mut self, _: usize) {
        self.has_tables |= !self.written_header.is_empty();
        self.written_header.clear();
    }

    /// Times are always integers.
    fn set_zone(&mut self, _: Zone) {}

    fn series(&mut self, Series { name, tags, columns }: Series<'_>) {
        self.is_new_series = true;
        self.header = b"name,tags".to_vec();
        for column in columns {
            self.header.push(b',');
            write_text(column, &mut self.header);
        }
        self.header.push(b'\n');
        let escape = |text: &str| text.replace(',', r"\,").replace(' ', r"\ ").replace('=', r"\=");
        let present = tags.iter().filter(|(_, value)| !value.is_empty());
        let pairs: Vec<_> =
            present.map(|(key, value)| format!("{}={}", escape(key), escape(value))).collect();
        self.row_start.clear();
        write_text(name, &mut self.row_start);
        self.row_start.push(b',');
        write_text(&pairs.join(","), &mut self.row_start);
    }

    fn no_rows(&mut self, out: &mut Vec<u8>) {
        self.write_header_if_new(out);
    }

    fn row(&mut self, time_ns: Option<i64>, values: &[Value], out: &mut Vec<u8>) -> Result<()> {
        self.write_header_if_new(out);
        let start = out.len();
        out.extend_from_slice(&self.row_start);
        if let Some(time_ns) = time_ns {
            out.push(b',');
            write_integer(time_ns / self.epoch_ns.unwrap_or(1), out);
        }
        for value in values {
            out.push(b',');
            match value {
                Value::Float(value) if value.is_finite() => write_decimal(*value, out),
                Value::Float(value) if value.is_infinite() => {
                    out.extend_from_slice(infinity(*value).as_bytes())
                }
                Value::Float(_) | Value::Null => {}
                Value::Integer(value) => write_integer(*value, out),
                Value::Unsigned(value) => write_integer(*value, out),
                Value::String(value) => {
                    check_row_size(value, start, out)?;
                    write_text(value, out);
                }
                Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
            }
        }
        out.push(b'\n');
        Ok(())
    }

    fn end_statement(&mut self, _: &[String], _: &mut Vec<u8>) {}

    fn restart_statement(&mut self) {
        self.written_header.clear();
    }

    /// InfluxDB leaves the error out, so that it looks like an empty result. This is its form for a request's error.
    fn fail_statement(&mut self, message: &str, out: &mut Vec<u8>) -> bool {
        if !self.written_header.is_empty() {
            return false;
        }
        self.separate_table(out);
        out.extend_from_slice(b"error\n");
        write_text(message, out);
        out.push(b'\n');
        self.has_tables = true;
        true
    }

    fn finish(&mut self, _: &mut Vec<u8>) {}
}

fn write_text(text: &str, out: &mut Vec<u8>) {
    if text.contains([',', '"', '\r', '\n']) || text.starts_with(char::is_whitespace) {
        out.push(b'"');
        out.extend_from_slice(text.replace('"', "\"\"").as_bytes());
        out.push(b'"');
    } else {
        out.extend_from_slice(text.as_bytes());
    }
}
