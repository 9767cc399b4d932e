//! CREATE VIEW and DROP VIEW.

use model::Result;

use super::{NameKind, Parser};
use crate::ast::Statement;
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(super) fn create_view(&mut self, or_replace: bool) -> Result<Statement> {
        if self.at_words(&["IF", "NOT", "EXISTS"]) {
            return Err(self.unexpected().hint("write CREATE OR REPLACE VIEW name AS SELECT .."));
        }
        let name = self.object_name(NameKind::Table)?;
        if self.at(TokenKind::LeftParen) {
            return Err(self
                .unsupported("a column list in CREATE VIEW")
                .hint("name the columns with AS in the select list"));
        }
        self.expect_word("AS").map_err(|error| error.hint("write CREATE VIEW name AS SELECT .."))?;
        let start = self.peek().start;
        let query = Box::new(self.outermost_query()?);
        let text = query.standard().map_or_else(|| self.source_from(start), |query| &query.text).to_owned();
        Ok(Statement::CreateView { or_replace, name, query, text })
    }

    pub(super) fn drop_view(&mut self) -> Result<Statement> {
        let if_exists = self.if_exists()?;
        Ok(Statement::DropView {
            if_exists,
            name: self.object_name(NameKind::Table)?,
            cascades: self.cascades(),
        })
    }
}
