//! SET, which changes a setting of the session.

use model::{Code, Error, Place, Result, SqlDialect, Zone};

use super::{NEAR_BYTES_MAX, Parser, clip};
use crate::ast::Statement;
use crate::lexer::TokenKind;
use crate::literal::posix_zone;

const HINT: &str = "write SET sql_dialect = 'standard' or 'tdengine', or SET TIMEZONE 'Europe/Berlin'";

impl Parser<'_> {
    /// `SET [SESSION] sql_dialect {= | TO} name` or `SET [SESSION] {TIMEZONE | TIME ZONE} [= | TO] zone`.
    pub(super) fn set(&mut self) -> Result<Statement> {
        let set = self.bump();
        self.take_word("SESSION");
        if self.take_word("TIMEZONE") || self.take_words(&["TIME", "ZONE"]) {
            self.take_assignment();
            return self.zone().map(Statement::SetZone);
        }
        if !self.take_word("sql_dialect") {
            return Err(match self.dialect {
                SqlDialect::Tdengine => self.unexpected_at(set),
                SqlDialect::Standard => self.unsupported("SET of anything but sql_dialect and TIMEZONE"),
            }
            .hint(HINT));
        }
        if !self.take_assignment() {
            return Err(self.unexpected().hint(HINT));
        }
        let start = self.peek().start;
        SqlDialect::parse(&self.session_value()?)
            .map(Statement::SetDialect)
            .map_err(|error| error.at(Place::of(self.sql, start)))
    }

    fn take_assignment(&mut self) -> bool {
        self.take(TokenKind::Eq) || self.take_word("TO")
    }

    /// A name or a string.
    fn session_value(&mut self) -> Result<String> {
        if !matches!(self.peek().kind, TokenKind::Word | TokenKind::Quoted) {
            return self.string().map_err(|error| error.hint(HINT));
        }
        let token = self.bump();
        Ok(self.name_of(token))
    }

    /// `None` for the server's zone.
    fn zone(&mut self) -> Result<Option<Zone>> {
        if self.take_word("DEFAULT") || self.take_word("LOCAL") {
            return Ok(None);
        }
        let start = self.peek().start;
        let text = self.session_value()?;
        // PostgreSQL reads a plain number as hours east of UTC, and any other offset as POSIX does.
        let zone = match text.parse::<i16>() {
            Ok(hours) if self.dialect == SqlDialect::Standard => {
                (-14..=14).contains(&hours).then(|| Zone::Fixed(i32::from(hours) * 3_600))
            }
            _ => posix_zone(&text),
        };
        zone.map(Some).ok_or_else(|| {
            Error::with(Code::InvalidZone, format_args!("'{}'", clip(&text, NEAR_BYTES_MAX)))
                .at(Place::of(self.sql, start))
        })
    }
}
