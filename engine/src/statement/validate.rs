//! Checks statements without running them.

use futures::future::BoxFuture;
use model::{Code, Result};
use query::ast::Statement;
use query::parser;

use crate::engine::Engine;
use crate::session::{Session, StatementContext};
use crate::system;

impl Engine {
    /// Checks the syntax of a statement, and the names and types of a query or an INSERT.
    ///
    /// # Errors
    /// As [`Self::execute`].
    #[inline(never)]
    pub fn validate<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if parser::is_insert(sql) {
                return self.validate_insert(session, cx, sql).await;
            }
            match parser::parse_with(sql, &self.parse_options(cx))? {
                Statement::Query(query) => self.explain(session, cx, false, *query).await.map(drop),
                _ => Ok(()),
            }
        })
    }

    /// Checks that a statement is not refused whatever the statements before it do. With `reads_catalog`, these change no
    /// definition, so the condition of a DELETE is checked too.
    ///
    /// # Errors
    /// Only syntax errors, and those that say what is not supported.
    #[inline(never)]
    pub fn check_supported<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
        reads_catalog: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let checked = match self.parse_delete(cx, sql) {
                Some(written) if reads_catalog => self.check_delete(session, cx, written).await,
                Some(_) => Ok(()),
                None => parser::parse_with(sql, &self.parse_options(cx)).map(drop),
            };
            match checked {
                Err(error)
                    if matches!(error.code(), Code::Syntax | Code::NotSupported | Code::DeleteWhere) =>
                {
                    Err(error)
                }
                _ => Ok(()),
            }
        })
    }

    /// Checks that the session may make `database` its current one.
    ///
    /// # Errors
    /// As the statement USE.
    pub fn check_use(&self, session: &Session, database: &str) -> Result<()> {
        if system::is_system(database) { Ok(()) } else { self.visible_scope(session, database).map(drop) }
    }
}
