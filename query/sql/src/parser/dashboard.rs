//! Statements on dashboards.

use model::Result;

use super::Parser;
use crate::ast::DashboardStatement;

const CREATE_USAGE: &str =
    "write CREATE DASHBOARD [IF NOT EXISTS] name AS 'json', or CREATE OR REPLACE DASHBOARD name AS 'json'";

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn dashboard_statement(&mut self) -> Result<Option<DashboardStatement>> {
        let or_replace = self.take_words(&["CREATE", "OR", "REPLACE", "DASHBOARD"]);
        if or_replace || self.take_words(&["CREATE", "DASHBOARD"]) {
            return self.create_dashboard(or_replace).map(Some).map_err(|error| error.hint(CREATE_USAGE));
        }
        if self.take_words(&["DROP", "DASHBOARD"]) {
            return Ok(Some(DashboardStatement::Drop {
                if_exists: self.if_exists()?,
                name: self.name_or_string()?,
            }));
        }
        Ok(None)
    }

    fn create_dashboard(&mut self, or_replace: bool) -> Result<DashboardStatement> {
        let if_not_exists = !or_replace && self.if_not_exists()?;
        let name = self.name_or_string()?;
        self.expect_word("AS")?;
        Ok(DashboardStatement::Create { or_replace, if_not_exists, name, definition: self.string()? })
    }
}
