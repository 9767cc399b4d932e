//! Checks statements without running them.

use model::Result;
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
    pub async fn validate(&self, session: &Session, cx: &StatementContext, sql: &str) -> Result<()> {
        if parser::is_insert(sql) {
            return self.validate_insert(session, cx, sql).await;
        }
        match parser::parse_with(sql, &self.parse_options(cx))? {
            Statement::Query(query) => self.explain(session, cx, false, *query).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Checks that the session may make `database` its current one.
    ///
    /// # Errors
    /// As the statement USE.
    pub fn check_use(&self, session: &Session, database: &str) -> Result<()> {
        if system::is_system(database) { Ok(()) } else { self.require_visible(session, database) }
    }
}
