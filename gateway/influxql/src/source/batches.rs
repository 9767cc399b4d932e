//! Runs a query on a measurement.

use arrow::array::{Array as _, ArrayRef};
use arrow::record_batch::RecordBatch;
use engine::ResultStream;
use model::{Code, Error, Result, Zone};
use query::ast::Statement;

use super::measurement::Measurement;
use crate::context::Context;

/// The result of one query. It ends without an error if the measurement has been dropped, as if its points had been deleted.
pub(super) struct Batches<'a> {
    cx: &'a Context,
    measurement: &'a Measurement,
    rows: Option<ResultStream>,
}

impl<'a> Batches<'a> {
    pub async fn start(cx: &'a Context, measurement: &'a Measurement, query: Statement) -> Result<Self> {
        let mut batches = Self { cx, measurement, rows: None };
        match cx.query(query, Zone::UTC).await {
            Ok(rows) => batches.rows = Some(rows),
            Err(error) => batches.end_with(error)?,
        }
        Ok(batches)
    }

    /// The next batch that has rows.
    pub async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(rows) = &mut self.rows {
            match rows.query.next().await {
                Some(Ok(batch)) if batch.num_rows() == 0 => {}
                Some(Ok(batch)) => return Ok(Some(batch)),
                Some(Err(error)) => self.end_with(error)?,
                None => self.rows = None,
            }
        }
        Ok(None)
    }

    fn end_with(&mut self, error: Error) -> Result<()> {
        self.rows = None;
        let Measurement { database, stable, .. } = self.measurement;
        match self.cx.engine.read_scope(&self.cx.session, &database.name) {
            Ok(scope) if scope.database().stable_by_uid(stable.uid).is_none() => Ok(()),
            _ if error.code() == Code::FunctionFailed => {
                Err(error.hint("if a sum of integers overflows, write sum(field::float)"))
            }
            _ => Err(error),
        }
    }
}

/// The memory of a batch's own rows. It may be a slice of a larger one.
pub(super) fn batch_bytes(batch: &RecordBatch) -> usize {
    let bytes = |array: &ArrayRef| {
        array.to_data().get_slice_memory_size().unwrap_or_else(|_| array.get_array_memory_size())
    };
    batch.columns().iter().map(bytes).sum()
}
