//! The tokens of a COPY statement.

use std::ops::Range;

use model::{Code, Error, Place};
use query::parser::StandardLexer;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, Tokenizer};

use crate::errors::{PgError, PgResult};

/// A position in a statement.
pub(super) struct Tokens<'a> {
    sql: &'a str,
    rest: StandardLexer<'a>,
    /// Empty at the end.
    next: Range<usize>,
}

impl<'a> Tokens<'a> {
    pub fn new(sql: &'a str) -> Self {
        let mut tokens = Self { sql, rest: StandardLexer::new(sql, 0), next: 0..0 };
        tokens.advance();
        tokens
    }

    /// The text of the next token. Empty at the end.
    pub fn peek(&self) -> &'a str {
        self.sql.get(self.next.clone()).unwrap_or_default()
    }

    /// The byte offset of the next token.
    pub fn offset(&self) -> usize {
        self.next.start
    }

    pub fn advance(&mut self) {
        self.next =
            self.rest.next().map_or(self.sql.len()..self.sql.len(), |lexeme| lexeme.start..lexeme.end);
    }

    /// Whether the next token is the keyword or symbol `text`.
    pub fn is(&self, text: &str) -> bool {
        self.peek().eq_ignore_ascii_case(text)
    }

    /// Skips the keyword or symbol `text` if it is next.
    pub fn take(&mut self, text: &str) -> bool {
        let is_next = self.is(text);
        if is_next {
            self.advance();
        }
        is_next
    }

    pub fn expect(&mut self, text: &str) -> PgResult<()> {
        if self.take(text) { Ok(()) } else { Err(self.error(text)) }
    }

    /// A name. Without quotes it is folded to lower case.
    pub fn name(&mut self) -> PgResult<String> {
        let name = match self.decoded() {
            Some(Token::Word(word)) if word.quote_style.is_none() => word.value.to_ascii_lowercase(),
            Some(Token::Word(word)) => word.value,
            _ => return Err(self.error("a name")),
        };
        self.advance();
        Ok(name)
    }

    /// Names with commas between them.
    pub fn names(&mut self) -> PgResult<Vec<String>> {
        let mut names = vec![self.name()?];
        while self.take(",") {
            names.push(self.name()?);
        }
        Ok(names)
    }

    /// The content of a string, or a number or word.
    pub fn value(&mut self) -> PgResult<String> {
        let value = match self.decoded() {
            Some(
                Token::SingleQuotedString(text)
                | Token::EscapedStringLiteral(text)
                | Token::UnicodeStringLiteral(text)
                | Token::Number(text, _),
            ) => text,
            Some(Token::DollarQuotedString(quoted)) => quoted.value,
            Some(Token::Word(_)) => return self.name(),
            _ => return Err(self.error("a string")),
        };
        self.advance();
        Ok(value)
    }

    fn decoded(&self) -> Option<Token> {
        let tokens = Tokenizer::new(&PostgreSqlDialect {}, self.peek()).tokenize().ok()?;
        <[Token; 1]>::try_from(tokens).ok().map(|[token]| token)
    }

    /// A syntax error at the next token.
    pub fn error(&self, expected: &str) -> PgError {
        let message = match self.peek() {
            "" => "syntax error at the end of COPY".to_owned(),
            near => format!("syntax error at or near \"{near:.64}\""),
        };
        let error = Error::text(Code::Syntax, message).hint(format!("{expected} is expected"));
        error.at(Place::of(self.sql, self.offset())).into()
    }
}
