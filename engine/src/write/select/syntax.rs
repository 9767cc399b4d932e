//! Divides `INSERT .. SELECT` into its target and its query, which have separate parsers.

use model::SqlDialect;
use query::ast::ObjectName;
use query::lexer::{Lexer, Token, TokenKind, unquote_name, with_dialect_quotes};

/// The text of `INSERT INTO [db.]table [(name, ..)] query`.
#[derive(Debug)]
pub(crate) struct InsertSelect<'a> {
    pub(super) table: ObjectName,
    target: &'a str,
    query: &'a str,
    dialect: SqlDialect,
}

impl<'a> InsertSelect<'a> {
    /// `None` for any other INSERT, of which this reads no more than the first column list.
    pub(crate) fn of(sql: &'a str, dialect: SqlDialect) -> Option<Self> {
        let text = |token: Token| sql.get(token.start..token.end).unwrap_or_default();
        let is_word = |token: Token, word: &str| text(token).eq_ignore_ascii_case(word);
        let name = |token: Token| match token.kind {
            TokenKind::Word => Some(text(token).to_ascii_lowercase()),
            TokenKind::Quoted => Some(unquote_name(text(token))),
            _ => None,
        };
        let begins_query = |mut token: Token, lexer: &Lexer<'_>| {
            let mut ahead = lexer.clone();
            while token.kind == TokenKind::LeftParen {
                token = ahead.next_token();
            }
            // `(with, ..)` is a column list.
            let is_column = matches!(ahead.next_token().kind, TokenKind::Comma | TokenKind::RightParen);
            is_word(token, "select") || (is_word(token, "with") && !is_column)
        };

        let mut lexer = Lexer::in_dialect(sql, dialect);
        lexer.next_token();
        if !is_word(lexer.next_token(), "into") {
            return None;
        }
        let (mut database, mut table) = (None, lexer.next_token());
        let mut next = lexer.next_token();
        if next.kind == TokenKind::Dot {
            database = Some(table);
            table = lexer.next_token();
            next = lexer.next_token();
        }
        if next.kind == TokenKind::LeftParen && !begins_query(next, &lexer) {
            while !matches!(next.kind, TokenKind::RightParen | TokenKind::End) {
                next = lexer.next_token();
            }
            next = lexer.next_token();
        }
        if !begins_query(next, &lexer) {
            return None;
        }
        let database = match database {
            Some(token) => Some(name(token)?),
            None => None,
        };
        let (target, query) = sql.split_at_checked(next.start)?;
        Some(Self { table: ObjectName::new(database.as_deref(), name(table)?), target, query, dialect })
    }

    /// The query, padded so that errors have their line and column in the whole statement.
    pub(crate) fn query_text(&self) -> String {
        let padding = self.target.chars().map(|c| if matches!(c, '\n' | '\r') { c } else { ' ' });
        padding.chain(self.query.chars()).collect()
    }

    /// An INSERT into the same columns, with one parameter for each column of the query.
    pub(super) fn template_text(&self, columns: usize) -> String {
        format!(
            "{} VALUES ({})",
            with_dialect_quotes(self.target, self.dialect),
            vec!["?"; columns].join(",")
        )
    }
}
