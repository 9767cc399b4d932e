//! Statements that the server runs for itself. The names and values of a query are put into the syntax tree, never into
//! the text.

use futures::future::BoxFuture;
use model::{Error, Result, Value, Zone};
use query::ast::{Expr, ObjectName, SelectItem, SetExpr, Statement, TableRef};
use query::engine::QueryStream;
use query::parser::parse_prepared;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;

/// The column that [`Engine::select_column`] replaces.
const PLACEHOLDER: &str = "v";

impl Engine {
    /// Runs DDL as root.
    #[inline(never)]
    pub fn run_as_system<'a>(&'a self, sql: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (session, cx) = (self.executor_session(), self.context(None, Zone::UTC));
            self.execute(&session, &cx, sql).await.map(drop)
        })
    }

    /// Runs a query as the system. It reads `table` in place of the table in its text.
    #[inline(never)]
    pub fn select_as_system<'a>(
        &'a self,
        sql: &'a str,
        table: ObjectName,
        values: Vec<Value>,
    ) -> BoxFuture<'a, Result<QueryStream>> {
        Box::pin(async move { self.select_column(sql, table, PLACEHOLDER, values).await })
    }

    /// Like [`Self::select_as_system`]. It also reads `column` in place of `v` in the select list and the filter.
    #[inline(never)]
    pub fn select_column<'a>(
        &'a self,
        sql: &'a str,
        table: ObjectName,
        column: &'a str,
        values: Vec<Value>,
    ) -> BoxFuture<'a, Result<QueryStream>> {
        Box::pin(async move {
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
            let (session, cx) = (self.executor_session(), self.context(None, Zone::UTC).with_all_policies());
            match self.execute_parsed(&session, &cx, statement).await? {
                Outcome::Rows(rows) => Ok(rows.query),
                _ => Err(Error::internal("a query returned no result")),
            }
        })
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
