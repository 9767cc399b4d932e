//! Small results, such as those of SHOW statements, with cells addressed by column name.

use std::sync::Arc;

use engine::{Outcome, ResultStream};
use gateway_http::plain_arrays;
use model::{Result, Zone};
use serde_json::Value;
use text::json::Encoder;

/// Reading stops here, so that a page's memory is bounded.
pub(super) const ROWS_MAX: usize = 20_000;

/// The rows of a result. A statement without a result has none.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub rows: Vec<Row>,
    /// Whether the result has more than [`ROWS_MAX`] rows.
    pub is_truncated: bool,
}

impl Rows {
    /// Timestamps become text in `zone`.
    pub async fn collect(outcome: Outcome, zone: Zone) -> Result<Self> {
        match outcome {
            Outcome::Rows(result) => Self::read(result, zone).await,
            _ => Ok(Self::default()),
        }
    }

    async fn read(mut result: ResultStream, zone: Zone) -> Result<Self> {
        let columns = result.query.columns.clone();
        let names: Arc<[String]> = columns.iter().map(|column| column.name.clone()).collect();
        let mut rows = Vec::new();
        while let Some(batch) = result.query.next().await.transpose()? {
            let count = batch.num_rows().min(ROWS_MAX - rows.len());
            let mut added = vec![Row { names: Arc::clone(&names), cells: Vec::new() }; count];
            for (array, column) in plain_arrays(&columns, &batch)?.iter().zip(&columns) {
                let write = Encoder::rest(zone).column(array, column.data_type, column.precision)?;
                let mut text = Vec::new();
                for (index, row) in added.iter_mut().enumerate() {
                    text.clear();
                    write(index, &mut text);
                    row.cells.push(serde_json::from_slice(&text).unwrap_or_default());
                }
            }
            rows.append(&mut added);
            if count < batch.num_rows() {
                return Ok(Self { rows, is_truncated: true });
            }
        }
        result.memory.end()?;
        Ok(Self { rows, is_truncated: false })
    }
}

/// One row. A column that the result lacks reads as NULL.
#[derive(Clone, Debug)]
pub(super) struct Row {
    names: Arc<[String]>,
    cells: Vec<Value>,
}

impl Row {
    /// The cell in the form of the REST API.
    pub fn get(&self, column: &str) -> &Value {
        let cell = self.names.iter().zip(&self.cells).find(|(name, _)| *name == column);
        cell.map_or(&Value::Null, |(_, cell)| cell)
    }

    /// A text or timestamp cell. NULL is empty.
    pub fn text(&self, column: &str) -> &str {
        self.get(column).as_str().unwrap_or_default()
    }

    /// An integer cell that is neither NULL nor negative.
    pub fn count(&self, column: &str) -> Option<u64> {
        self.get(column).as_u64()
    }
}
