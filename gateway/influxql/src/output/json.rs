//! Results as one JSON document, or as one document on each line.

use model::{Code, Error, Result, Zone};
use text::json::write_string;

use super::encoder::{Encoder, Format, JOINED_CHUNK_ROWS, Series, check_row_size};
use super::number::{infinity, write_float, write_integer};
use super::time::TimeWriter;
use crate::scalar::Value;

const PARTIAL: &[u8] = br#","partial":true"#;

/// Whether a chunk is partial shows only at the next row, so the brackets around rows are closed late.
pub(super) struct Json {
    format: Format,
    times: TimeWriter,
    statement_id: usize,
    /// Whether an earlier statement has begun the document.
    has_results: bool,
    /// The current series up to its first row.
    header: Vec<u8>,
    is_new_series: bool,
    /// Whether the open rows are those of a SELECT.
    has_times: bool,
    /// The rows in the open `values` array, if there is one.
    open_rows: Option<usize>,
}

impl Json {
    pub fn new(format: Format) -> Self {
        Self {
            format,
            times: TimeWriter::default(),
            statement_id: 0,
            has_results: false,
            header: Vec::new(),
            is_new_series: true,
            has_times: false,
            open_rows: None,
        }
    }

    fn is_chunked(&self) -> bool {
        self.format.chunk_rows.is_some()
    }

    fn open_result(&self, out: &mut Vec<u8>) {
        let continues = self.has_results && !self.is_chunked();
        out.extend_from_slice(if continues { b"," } else { br#"{"results":["# });
        out.extend_from_slice(br#"{"statement_id":"#);
        write_integer(self.statement_id, out);
    }

    fn close_result(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.is_chunked() { b"}]}\n" } else { b"}" });
        (self.has_results, self.open_rows) = (true, None);
    }

    /// Ends the line of a statement that has more to send.
    fn close_chunk(&mut self, out: &mut Vec<u8>) {
        out.push(b']');
        if !self.is_new_series {
            out.extend_from_slice(PARTIAL);
        }
        out.extend_from_slice(b"}]");
        out.extend_from_slice(PARTIAL);
        self.close_result(out);
    }

    fn close_series(&self, out: &mut Vec<u8>) {
        out.push(b']');
        if self.has_times && !self.is_chunked() && self.open_rows > Some(JOINED_CHUNK_ROWS) {
            out.extend_from_slice(PARTIAL);
        }
        out.push(b'}');
    }

    fn open_values(&mut self, out: &mut Vec<u8>) {
        if self.open_rows.is_some() && self.is_chunked() {
            self.close_chunk(out);
        }
        if self.open_rows.is_some() {
            self.close_series(out);
            out.push(b',');
        } else {
            self.open_result(out);
            out.extend_from_slice(br#","series":["#);
        }
        out.extend_from_slice(&self.header);
        (self.is_new_series, self.open_rows) = (false, Some(0));
    }

    fn write_time(&mut self, time_ns: i64, out: &mut Vec<u8>) {
        if let Some(unit_ns) = self.format.epoch_ns {
            write_integer(time_ns / unit_ns, out);
        } else {
            out.push(b'"');
            self.times.write(time_ns, out);
            out.push(b'"');
        }
    }
}

impl Encoder for Json {
    fn begin_statement(&mut self, id: usize) {
        self.statement_id = id;
        self.times.set_zone(Zone::UTC);
    }

    fn set_zone(&mut self, zone: Zone) {
        self.times.set_zone(zone);
    }

    fn series(&mut self, Series { name, tags, columns }: Series<'_>) {
        self.is_new_series = true;
        let out = &mut self.header;
        out.clear();
        out.push(b'{');
        if !name.is_empty() {
            out.extend_from_slice(br#""name":"#);
            write_string(name, out);
            out.push(b',');
        }
        if !tags.is_empty() {
            out.extend_from_slice(br#""tags":{"#);
            for (key, value) in tags {
                write_string(key, out);
                out.push(b':');
                write_string(value, out);
                out.push(b',');
            }
            close_list(b'}', out);
            out.push(b',');
        }
        out.extend_from_slice(br#""columns":["#);
        for column in columns {
            write_string(column, out);
            out.push(b',');
        }
        close_list(b']', out);
        out.extend_from_slice(br#","values":["#);
    }

    fn no_rows(&mut self, out: &mut Vec<u8>) {
        self.open_values(out);
    }

    fn row(&mut self, time_ns: Option<i64>, values: &[Value], out: &mut Vec<u8>) -> Result<()> {
        if self.is_new_series || self.open_rows.is_none() || self.open_rows == self.format.chunk_rows {
            self.open_values(out);
        }
        let (start, rows) = (out.len(), self.open_rows.unwrap_or(0));
        if rows > 0 {
            out.push(b',');
        }
        out.push(b'[');
        if let Some(time_ns) = time_ns {
            self.write_time(time_ns, out);
            out.push(b',');
        }
        // A chunk stays well-formed, so that the error can follow it.
        write_values(values, start, out).inspect_err(|_| out.truncate(start))?;
        close_list(b']', out);
        (self.open_rows, self.has_times) = (Some(rows + 1), time_ns.is_some());
        Ok(())
    }

    fn end_statement(&mut self, warnings: &[String], out: &mut Vec<u8>) {
        if self.open_rows.is_some() {
            self.close_series(out);
            out.push(b']');
        } else {
            self.open_result(out);
        }
        if !warnings.is_empty() {
            out.extend_from_slice(br#","messages":["#);
            for warning in warnings {
                out.extend_from_slice(br#"{"level":"warning","text":"#);
                write_string(warning, out);
                out.extend_from_slice(b"},");
            }
            close_list(b']', out);
        }
        self.close_result(out);
    }

    fn restart_statement(&mut self) {
        self.open_rows = None;
    }

    fn fail_statement(&mut self, message: &str, out: &mut Vec<u8>) -> bool {
        if self.open_rows.is_some() {
            // Many clients do not look for an error in a result that has series.
            if !self.is_chunked() {
                return false;
            }
            self.close_chunk(out);
        }
        self.open_result(out);
        out.extend_from_slice(br#","error":"#);
        write_string(message, out);
        self.close_result(out);
        true
    }

    fn finish(&mut self, out: &mut Vec<u8>) {
        if !self.is_chunked() {
            out.extend_from_slice(if self.has_results { b"]}\n" } else { b"{}\n" });
        }
    }
}

/// Writes each value with a comma after it. The row begins at `start`.
fn write_values(values: &[Value], start: usize, out: &mut Vec<u8>) -> Result<()> {
    for value in values {
        match value {
            Value::Float(value) if value.is_finite() => write_float(*value, out),
            Value::Float(value) if value.is_infinite() => {
                let message = format!("json: unsupported value: {}", infinity(*value));
                return Err(Error::text(Code::OutOfRange, message)
                    .hint("exclude the values that make the result infinite with WHERE, or ask for CSV"));
            }
            Value::Float(_) | Value::Null => out.extend_from_slice(b"null"),
            Value::Integer(value) => write_integer(*value, out),
            Value::Unsigned(value) => write_integer(*value, out),
            Value::String(value) => {
                check_row_size(value, start, out)?;
                write_string(value, out);
            }
            Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
        }
        out.push(b',');
    }
    Ok(())
}

/// Ends a list in which a comma follows each item.
fn close_list(bracket: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}
