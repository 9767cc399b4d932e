//! Encodes a result as JSON.
//!
//! The Go connector decodes while it reads, so the keys come in a fixed order and without whitespace.

use arrow::array::{Array, ArrayRef};
use model::{DataType, Result, Zone};
use query::plan::OutputColumn;
use serde_json::{Value, json};
use tokio::time::Instant;

/// How the client wants its result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Format {
    pub zone: Zone,
    pub rows_as_objects: bool,
    /// Report the time since then.
    pub timed_from: Option<Instant>,
}

/// Writes one document in pieces.
#[derive(Debug)]
pub(super) struct Encoder {
    columns: Vec<OutputColumn>,
    format: Format,
    /// What precedes each value of a row: a comma, a key or both.
    prefixes: Vec<String>,
    rows: u64,
    /// The text that has not been sent yet.
    pub text: Vec<u8>,
}

impl Encoder {
    pub fn new(columns: Vec<OutputColumn>, format: Format) -> Self {
        let meta: Value = columns.iter().map(column_meta).collect();
        let prefix = |(index, column): (usize, &OutputColumn)| {
            let comma = if index == 0 { "" } else { "," };
            if format.rows_as_objects { format!("{comma}{}:", json!(column.name)) } else { comma.to_owned() }
        };
        let prefixes = columns.iter().enumerate().map(prefix).collect();
        let text = format!(r#"{{"code":0,"column_meta":{meta},"data":["#).into_bytes();
        Self { columns, format, prefixes, rows: 0, text }
    }

    /// Appends rows whose arrays have the plain Arrow types of the columns.
    pub fn append(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let values = text::json::Encoder::rest(self.format.zone);
        let writers = arrays.iter().zip(&self.columns);
        let writers = writers.map(|(array, column)| values.column(array, column.data_type, column.precision));
        let writers = writers.collect::<Result<Vec<_>>>()?;
        let [open, close] = if self.format.rows_as_objects { *b"{}" } else { *b"[]" };
        for row in 0..arrays.first().map_or(0, Array::len) {
            if self.rows > 0 {
                self.text.push(b',');
            }
            self.text.push(open);
            for (write, prefix) in writers.iter().zip(&self.prefixes) {
                self.text.extend_from_slice(prefix.as_bytes());
                write(row, &mut self.text);
            }
            self.text.push(close);
            self.rows += 1;
        }
        Ok(())
    }

    pub fn finish(&mut self) {
        let timing =
            self.format.timed_from.map(|start| format!(r#","timing":{}"#, start.elapsed().as_nanos()));
        self.text.extend(format!(r#"],"rows":{}{}}}"#, self.rows, timing.unwrap_or_default()).bytes());
    }
}

fn column_meta(column: &OutputColumn) -> Value {
    let type_name = match column.data_type {
        DataType::Decimal { precision, scale } => format!("DECIMAL({precision},{scale})"),
        other => other.name().to_owned(),
    };
    json!([column.name, type_name, column.data_type.described_length()])
}
