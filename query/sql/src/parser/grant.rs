//! GRANT and REVOKE.

use model::Result;

use super::{NameKind, Parser};
use crate::ast::{Right, Statement};
use crate::lexer::TokenKind;

/// Rights of the dialect that Tidemark has no check for: granting them would promise something.
const UNSUPPORTED: &[&[&str]] = &[
    &["ALTER"],
    &["ROLE"],
    &["SELECT"],
    &["INSERT"],
    &["DELETE"],
    &["CREATE"],
    &["DROP"],
    &["USE"],
    &["SHOW"],
    &["FLUSH"],
    &["COMPACT"],
    &["TRIM"],
    &["ROLLUP"],
    &["SCAN"],
    &["SSMIGRATE"],
    &["START"],
    &["STOP"],
    &["RECALCULATE"],
    &["KILL"],
    &["LOCK"],
    &["UNLOCK"],
    &["SET"],
    &["UPDATE"],
    &["GRANT"],
    &["REVOKE"],
];

const PRIVILEGES: &str =
    "grant READ or WRITE on db.*, or SUBSCRIBE on a topic; ALTER USER .. CREATEDB 1 allows CREATE DATABASE";

/// A name as it has to be written.
fn shown(name: &str) -> String {
    let plain = name.chars().all(|c| c == '_' || c.is_ascii_lowercase() || c.is_ascii_digit());
    if plain { name.to_owned() } else { model::quote_name(name) }
}

impl Parser<'_> {
    /// `{GRANT | REVOKE} {right ON object | CREATE INTEGRATION} {TO | FROM} user`; `toward` is the word before the user.
    pub(super) fn grant(&mut self, toward: &str) -> Result<Statement> {
        self.bump();
        let right = if self.take_word("SUBSCRIBE") {
            self.topic_right()?
        } else if self.at_words(&["CREATE", "INTEGRATION"]) {
            self.bump();
            self.bump();
            Right::CreateIntegration
        } else {
            self.database_right()?
        };
        if self.at_word("WITH") {
            return Err(self
                .unsupported("GRANT .. WITH a condition on tags")
                .hint("grant SUBSCRIBE on a topic with that condition"));
        }
        self.expect_word(toward)?;
        Ok(Statement::Grant { give: toward == "TO", right, user: self.name(NameKind::User)? })
    }

    /// `ON [TOPIC] [db.]topic`.
    fn topic_right(&mut self) -> Result<Right> {
        self.expect_word("ON")?;
        self.take_word("TOPIC");
        let first = self.name(NameKind::Topic)?;
        let topic = if self.take(TokenKind::Dot) { self.name(NameKind::Topic)? } else { first };
        Ok(Right::Subscribe(topic))
    }

    /// `{ALL [PRIVILEGES] | READ [, WRITE] ..} ON {*.* | db.*}`.
    fn database_right(&mut self) -> Result<Right> {
        let (mut read, mut write) = (false, false);
        loop {
            if let Some(words) = UNSUPPORTED.iter().find(|words| self.at_words(words)) {
                return Err(self.unsupported(format_args!("GRANT {}", words.join(" "))).hint(PRIVILEGES));
            }
            if self.take_word("ALL") {
                self.take_word("PRIVILEGES");
                (read, write) = (true, true);
            } else if self.take_word("WRITE") {
                write = true;
            } else {
                self.expect_word("READ")?;
                read = true;
            }
            if !self.take(TokenKind::Comma) {
                break;
            }
        }
        if !self.take_word("ON") {
            return Err(self.unexpected().hint("add ON db.*, or ON *.* for all databases"));
        }
        let is_kind = self.peek_at(1).kind != TokenKind::Dot && !self.is_word(self.peek_at(1), "TO");
        if let Some(kind) = ["TABLE", "VIEW", "STREAM", "INDEX", "TSMA", "RSMA"]
            .iter()
            .find(|kind| is_kind && self.at_word(kind))
        {
            return Err(self.unsupported(format_args!("GRANT .. ON {kind}")).hint(PRIVILEGES));
        }
        self.take_word("DATABASE");
        let name = if self.take(TokenKind::Star) { None } else { Some(self.name(NameKind::Database)?) };
        let whole = name.as_ref().map_or_else(|| "*.*".to_owned(), |name| format!("{}.*", shown(name)));
        if !self.take(TokenKind::Dot) {
            return Err(self
                .unexpected()
                .hint(format!("privileges apply to a whole database: write {whole}")));
        }
        if name.is_some() && self.at_name() {
            let hint = format!("privileges apply to a whole database: write {whole}");
            return Err(self.unsupported("GRANT on a single table").hint(hint));
        }
        self.expect(TokenKind::Star)?;
        Ok(Right::Database { name, read, write })
    }
}
