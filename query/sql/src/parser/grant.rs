//! GRANT and REVOKE.

use model::Result;

use super::{NameKind, Parser};
use crate::ast::{Right, Statement};
use crate::lexer::TokenKind;

/// Rights of the dialect that Tidemark has no check for: granting them would promise something.
const UNSUPPORTED: &[&[&str]] = &[
    &["ALTER"],
    &["ROLE"],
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

const PRIVILEGES: &str = "grant READ or WRITE on db.*, READ on db.table, or SUBSCRIBE on a topic; ALTER USER .. CREATEDB 1 allows CREATE DATABASE";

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
            self.data_right(toward)?
        };
        if self.at_word("WITH") {
            return Err(self
                .unsupported("a condition on this privilege")
                .hint("only READ has a condition; to filter a topic, put the condition into its query"));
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

    /// `privileges ON [TABLE] {*.* | db.* | db.table} [WITH condition]`.
    fn data_right(&mut self, toward: &str) -> Result<Right> {
        let (first, give) = (self.peek(), toward == "TO");
        let (read, write) = self.accesses()?;
        let (database, table) = self.grant_object(toward)?;
        let with = self.peek();
        let condition = self.take_word("WITH").then(|| self.grant_condition(toward)).transpose()?;
        if table.is_none() && condition.is_none() {
            return Ok(Right::Database { name: database, read, write });
        }
        let is_public = self.is_word(self.peek_at(1), "PUBLIC");
        if !give && table.is_none() && !is_public {
            return Ok(Right::Database { name: database, read, write });
        }
        let Some(database) = database else {
            return Err(self.unsupported_at("a condition on *.*", with).hint("name one database: db.*"));
        };
        if write && (give || !read) {
            return Err(self
                .unsupported_at("WRITE on a single table or with a condition", first)
                .hint(format!("grant READ, or grant WRITE on {}.* without a condition", shown(&database))));
        }
        Ok(Right::Tables { database, table, condition: condition.filter(|_| give), is_public })
    }

    /// `{ALL [PRIVILEGES] | READ | SELECT | WRITE}, ..`: whether it has READ, and whether WRITE.
    fn accesses(&mut self) -> Result<(bool, bool)> {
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
                if !self.take_word("SELECT") {
                    self.expect_word("READ")?;
                }
                read = true;
            }
            if self.at(TokenKind::LeftParen) {
                let hint = "grant the whole table, or a materialized view of those columns";
                return Err(self.unsupported("GRANT on columns").hint(hint));
            }
            if !self.take(TokenKind::Comma) {
                return Ok((read, write));
            }
        }
    }

    /// `ON [DATABASE | TABLE] {*.* | db.* | db.table}`: the database and the table, each `None` for `*`.
    fn grant_object(&mut self, toward: &str) -> Result<(Option<String>, Option<String>)> {
        if !self.take_word("ON") {
            return Err(self.unexpected().hint("add ON db.*, or ON *.* for all databases"));
        }
        let is_kind = self.peek_at(1).kind != TokenKind::Dot && !self.is_word(self.peek_at(1), toward);
        if let Some(kind) =
            ["VIEW", "STREAM", "INDEX", "TSMA", "RSMA"].iter().find(|kind| is_kind && self.at_word(kind))
        {
            return Err(self.unsupported(format_args!("GRANT .. ON {kind}")).hint(PRIVILEGES));
        }
        if !(is_kind && self.take_word("TABLE")) {
            self.take_word("DATABASE");
        }
        let database = if self.take(TokenKind::Star) { None } else { Some(self.name(NameKind::Database)?) };
        if !self.take(TokenKind::Dot) {
            return Err(self.unexpected().hint(match database.as_deref().map(shown) {
                Some(name) => format!("write {name}.* for a database, or db.{name} for a table"),
                None => "write *.* for all databases".to_owned(),
            }));
        }
        if database.is_some() && !self.at(TokenKind::Star) {
            return Ok((database, Some(self.name(NameKind::Table)?)));
        }
        self.expect(TokenKind::Star)?;
        Ok((database, None))
    }
}
