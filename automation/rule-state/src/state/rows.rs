//! Reads the rows of a state table.

use engine::Outcome;
use model::{Code, Error, Result, Value, Zone};
use query::ast::Expr;
use query::parser::parse_prepared;
use system_logs::{CellBatch, Cells};

use super::DATABASE;
use crate::service::RuleState;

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
            CellBatch::new(&batch?)?.rows().try_for_each(&mut read)?;
        }
        Ok(())
    }
}

/// The error for a row that the server has not written.
pub(crate) fn damaged(table: &str, key: i64) -> Error {
    Error::with(Code::Damaged, format_args!("invalid row in {DATABASE}.{table}: row_key={key}"))
        .hint(format!("run DELETE FROM {DATABASE}.{table} WHERE row_key = {key}"))
}
