//! Reads the rows of a state table.

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use engine::Outcome;
use model::{Code, Error, Result, Value, Zone};
use query::ast::Expr;
use query::parser::parse_prepared;

use super::DATABASE;
use crate::service::RuleState;

/// One row of a result. Each method reads the next column, and gives `None` for NULL.
pub(crate) struct Cells<'a> {
    columns: std::slice::Iter<'a, ArrayRef>,
    row: usize,
}

impl<'a> Cells<'a> {
    /// Also reads a timestamp, as nanoseconds.
    pub fn integer(&mut self) -> Option<i64> {
        Some(self.next_valid()?.as_primitive_opt::<Int64Type>()?.value(self.row))
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        Some(self.next_valid()?.as_binary_opt::<i32>()?.value(self.row))
    }

    pub fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.bytes()?).ok()
    }

    fn next_valid(&mut self) -> Option<&'a ArrayRef> {
        self.columns.next().filter(|column| column.is_valid(self.row))
    }
}

impl RuleState {
    /// Runs a statement as the system in the database of the state tables, with `values` as its parameters.
    pub(crate) async fn on_state_rows(&self, sql: &str, values: Vec<Value>) -> Result<Outcome> {
        let statement = parse_prepared(sql, Some(values.into_iter().map(Expr::Literal).collect()))?;
        let (session, cx) =
            (self.engine.executor_session(), self.engine.context(Some(DATABASE.into()), Zone::UTC));
        self.engine.execute_parsed(&session, &cx, statement).await
    }

    /// Passes each row of a query to `read`.
    pub(crate) async fn read_state_rows(
        &self,
        sql: &str,
        values: Vec<Value>,
        mut read: impl FnMut(Cells<'_>) -> Result<()>,
    ) -> Result<()> {
        let Outcome::Rows(mut rows) = self.on_state_rows(sql, values).await? else {
            return Err(Error::internal("a query returned no result"));
        };
        while let Some(batch) = rows.query.next().await {
            let batch = batch?;
            let columns = batch.columns().iter().map(|column| {
                let is_integer = matches!(column.data_type(), DataType::Int64 | DataType::Timestamp(..));
                cast(column, if is_integer { &DataType::Int64 } else { &DataType::Binary })
            });
            let columns = columns.collect::<Result<Vec<_>, _>>().map_err(Error::internal)?;
            (0..batch.num_rows()).try_for_each(|row| read(Cells { columns: columns.iter(), row }))?;
        }
        Ok(())
    }
}

/// The error for a row that the server has not written.
pub(crate) fn damaged(table: &str, key: i64) -> Error {
    Error::with(Code::Damaged, format_args!("invalid row in {DATABASE}.{table}: row_key={key}"))
        .hint(format!("run DELETE FROM {DATABASE}.{table} WHERE row_key = {key}"))
}
