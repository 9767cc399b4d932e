//! Respells the strings and names of standard mode for the parts of the dialect that both modes share.

use std::borrow::Cow;

use model::{SqlDialect, quote_name};

use super::{Lexer, TokenKind, unquote_name};

/// A string token of `dialect`, spelled so that the dialect reads the same text.
pub(crate) fn dialect_string(token: &str, dialect: SqlDialect) -> Cow<'_, str> {
    match dialect {
        SqlDialect::Standard if token.contains('\\') => Cow::Owned(token.replace('\\', r"\\")),
        _ => Cow::Borrowed(token),
    }
}

/// As [`dialect_string`], where a value is expected. `'\x0102'` means bytes in both modes.
pub(crate) fn dialect_literal(token: &str, dialect: SqlDialect) -> Cow<'_, str> {
    let digits = token.strip_prefix(r"'\x").and_then(|rest| rest.strip_suffix('\''));
    if digits.is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit())) {
        return Cow::Borrowed(token);
    }
    dialect_string(token, dialect)
}

/// An INSERT of `dialect` with the dialect's quotes, which are the only ones that the INSERT parser knows.
#[must_use]
pub fn with_dialect_quotes(sql: &str, dialect: SqlDialect) -> Cow<'_, str> {
    if dialect == SqlDialect::Tdengine || !sql.contains(['\\', '"']) {
        return Cow::Borrowed(sql);
    }
    let text = |start: usize, end: usize| sql.get(start..end).unwrap_or_default();
    let (mut respelled, mut copied) = (String::with_capacity(sql.len()), 0);
    let mut lexer = Lexer::in_dialect(sql, dialect);
    loop {
        let token = lexer.next_token();
        let source = text(token.start, token.end);
        let spelling = match token.kind {
            TokenKind::End => return Cow::Owned(respelled + text(copied, sql.len())),
            TokenKind::Text => dialect_literal(source, dialect),
            // An unclosed string must stay unclosed.
            TokenKind::Illegal => dialect_string(source, dialect),
            TokenKind::Quoted => Cow::Owned(quote_name(&unquote_name(source))),
            _ => continue,
        };
        respelled.extend([text(copied, token.start), &spelling]);
        copied = token.end;
    }
}
