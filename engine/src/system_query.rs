//! Queries that the server runs for itself. Names and values are put into the syntax tree, never into the text.

use model::{Error, Result, Value, Zone};
use query::ast::{Expr, ObjectName, SelectItem, SetExpr, Statement, TableRef};
use query::engine::QueryStream;
use query::parser::parse_prepared;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;

/// The column that [`Engine::select_column`] replaces.
const PLACEHOLDER: &str = "v";

impl Engine {
    /// Runs a query as the system. It reads `table` in place of the table in its text.
    pub async fn select_as_system(
        &self,
        sql: &str,
        table: ObjectName,
        values: Vec<Value>,
    ) -> Result<QueryStream> {
        self.select_column(sql, table, PLACEHOLDER, values).await
    }

    /// Like [`Self::select_as_system`]. It also reads `column` in place of `v` in the select list and the filter.
    pub async fn select_column(
        &self,
        sql: &str,
        table: ObjectName,
        column: &str,
        values: Vec<Value>,
    ) -> Result<QueryStream> {
        let mut statement = parse_prepared(sql, Some(values.into_iter().map(Expr::Literal).collect()))?;
        if let Statement::Query(query) = &mut statement
            && let SetExpr::Select(select) = &mut query.body
        {
            select.from = Some(TableRef::Table { name: table, alias: None });
            let items = select.items.iter_mut().filter_map(|item| match item {
                SelectItem::Expr { expr, .. } => Some(expr),
                _ => None,
            });
            items.chain(&mut select.filter).for_each(|expr| rename(expr, column));
        }
        let (session, cx) = (self.executor_session(), self.context(None, Zone::UTC));
        match Box::pin(self.execute_parsed(&session, &cx, statement)).await? {
            Outcome::Rows(rows) => Ok(rows.query),
            _ => Err(Error::internal("a query returned no result")),
        }
    }
}

fn rename(expr: &mut Expr, column: &str) {
    match expr {
        Expr::Column { name, quoted, .. } if name == PLACEHOLDER => {
            (*name, *quoted) = (column.to_owned(), true)
        }
        Expr::Binary { left, right, .. } => [left, right].into_iter().for_each(|side| rename(side, column)),
        Expr::IsNull { expr, .. } => rename(expr, column),
        Expr::Function { args, .. } => args.iter_mut().for_each(|arg| rename(arg, column)),
        _ => {}
    }
}
