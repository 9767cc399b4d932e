//! Small results, such as those of SHOW statements, with cells addressed by column name.

use std::sync::Arc;

use engine::{Outcome, ResultStream};
use gateway_http::plain_arrays;
use model::{Error, Result, Zone, invariant};
use parking_lot::Mutex;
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
    /// Timestamps become text in `zone`. `misread` is that of the request that will read the rows.
    pub async fn collect(outcome: Outcome, zone: Zone, misread: &Misread) -> Result<Self> {
        match outcome {
            Outcome::Rows(result) => Self::read(result, zone, misread).await,
            _ => Ok(Self::default()),
        }
    }

    async fn read(mut result: ResultStream, zone: Zone, misread: &Misread) -> Result<Self> {
        let columns = result.query.columns.clone();
        let names: Arc<[String]> = columns.iter().map(|column| column.name.clone()).collect();
        let mut rows = Vec::new();
        while let Some(batch) = result.query.next().await.transpose()? {
            let count = batch.num_rows().min(ROWS_MAX - rows.len());
            let empty = Row { names: Arc::clone(&names), cells: Vec::new(), misread: misread.clone() };
            let mut added = vec![empty; count];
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

/// The error of the first read of a column that does not exist. Cells are read in the middle of markup, which cannot
/// return an error, so it is kept here and replaces the response to the request.
#[derive(Clone, Debug, Default)]
pub(super) struct Misread(Arc<Mutex<Option<Error>>>);

impl Misread {
    /// Returns that error, once.
    pub fn take(&self) -> Result<()> {
        self.0.lock().take().map_or(Ok(()), Err)
    }

    #[cold]
    fn report(&self, column: &str) {
        self.0.lock().get_or_insert_with(|| {
            let error = invariant::broken(&format!("the result has the column `{column}`"));
            tracing::error!(%error, "a console page read a missing column");
            error
        });
    }
}

/// One row. Reading a column that the result lacks is a broken invariant, and fails the request.
#[derive(Clone, Debug)]
pub(super) struct Row {
    names: Arc<[String]>,
    cells: Vec<Value>,
    misread: Misread,
}

impl Row {
    /// The cell in the form of the REST API.
    pub fn get(&self, column: &str) -> &Value {
        let cell = self.names.iter().zip(&self.cells).find(|(name, _)| *name == column);
        match cell {
            Some((_, cell)) => cell,
            None => {
                self.misread.report(column);
                &Value::Null
            }
        }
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

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;

    async fn row(misread: &Misread) -> Row {
        let outcome = Outcome::text([("state", vec!["Active".to_owned()])]).unwrap();
        Rows::collect(outcome, Zone::UTC, misread).await.unwrap().rows.remove(0)
    }

    #[tokio::test]
    async fn existing_column_is_read_without_an_error() {
        let misread = Misread::default();
        let row = row(&misread).await;
        assert_eq!((row.text("state"), row.count("state")), ("Active", None));
        misread.take().unwrap();
    }

    #[tokio::test]
    #[cfg_attr(
        debug_assertions,
        should_panic(expected = "broken invariant: the result has the column `status`")
    )]
    async fn missing_column_panics_in_debug_and_fails_the_request_in_release() {
        let misread = Misread::default();
        assert_eq!(row(&misread).await.text("status"), "");
        let error = misread.take().unwrap_err();
        assert_eq!(error.code(), Code::Internal);
        assert!(error.message().contains("`status`"), "{error}");
    }
}
