//! Splits scripts, and reads the first tokens of a statement.

use model::{Code, Error, Place, SqlDialect};
use query::lexer::{self, TokenKind, unquote_name};
use query::parser::{Lexeme, LexemeKind, StandardLexer, string_content};

use crate::errors::{PgError, PgResult};

/// The first statement of `script`, from its first token on, and the text behind it. `None` if it has no statement.
pub(crate) fn split_first(script: &str, dialect: SqlDialect) -> Option<(&str, &str)> {
    let start = marks(script, dialect).find(|token| !token.is_semicolon)?.start;
    let text = script.get(start..)?.trim_end();
    // Most scripts are one statement, which may be megabytes long.
    let alone = text.strip_suffix(';').unwrap_or(text);
    if memchr::memchr(b';', alone.as_bytes()).is_none() {
        return Some((alone, ""));
    }
    match marks(text, dialect).find(|token| token.is_semicolon) {
        Some(semicolon) => Some((text.get(..semicolon.start)?, script.get(start + semicolon.start + 1..)?)),
        None => Some((text, "")),
    }
}

/// `statement` behind a blank for each character of `before`, so that its errors have their place in the whole text.
pub(crate) fn in_place(before: &str, statement: &str) -> String {
    let blanks =
        before.chars().map(|character| if matches!(character, '\r' | '\n') { character } else { ' ' });
    String::from_iter(blanks) + statement
}

/// What splitting needs to know of a token.
struct Mark {
    start: usize,
    is_semicolon: bool,
}

fn marks(script: &str, dialect: SqlDialect) -> impl Iterator<Item = Mark> {
    let (mut standard, mut own) = (StandardLexer::new(script, 0), lexer::Lexer::new(script));
    std::iter::from_fn(move || match dialect {
        SqlDialect::Standard => standard
            .next()
            .map(|token| Mark { start: token.start, is_semicolon: token.kind == LexemeKind::Semicolon }),
        SqlDialect::Tdengine => Some(own.next_token())
            .filter(|token| token.kind != TokenKind::End)
            .map(|token| Mark { start: token.start, is_semicolon: token.kind == TokenKind::Semicolon }),
    })
}

/// Words the syntax error at a token, which is empty at the end.
type Describe = fn(token: &str, expected: &str) -> Error;

/// A position in a statement. Copy it to look ahead.
#[derive(Clone, Copy)]
pub(crate) struct Tokens<'a> {
    sql: &'a str,
    next: Option<Lexeme>,
    describe: Describe,
}

impl<'a> Tokens<'a> {
    pub fn new(sql: &'a str) -> Self {
        Self::with_errors(sql, syntax_error)
    }

    pub fn with_errors(sql: &'a str, describe: Describe) -> Self {
        Self { sql, next: StandardLexer::new(sql, 0).next(), describe }
    }

    /// The byte at which the next token starts.
    pub fn offset(&self) -> usize {
        self.next.map_or(self.sql.len(), |token| token.start)
    }

    /// The next token as it is written. Empty at the end.
    pub fn peek(&self) -> &'a str {
        self.next.and_then(|token| self.sql.get(token.start..token.end)).unwrap_or_default()
    }

    /// Whether the next token is the keyword or symbol `word`.
    pub fn is(&self, word: &str) -> bool {
        self.peek().eq_ignore_ascii_case(word)
    }

    pub fn is_at_end(&self) -> bool {
        self.next.is_none()
    }

    pub fn advance(&mut self) -> &'a str {
        let text = self.peek();
        self.next = self.next.and_then(|token| StandardLexer::new(self.sql, token.end).next());
        text
    }

    /// Takes the keywords or symbols that spaces separate in `words`, or none of them.
    pub fn take(&mut self, words: &str) -> bool {
        let mut ahead = *self;
        let is_there = words.split(' ').all(|word| ahead.advance().eq_ignore_ascii_case(word));
        if is_there {
            *self = ahead;
        }
        is_there
    }

    /// Takes the first of `choices` that is there.
    pub fn take_any(&mut self, choices: &[&'static str]) -> Option<&'static str> {
        choices.iter().copied().find(|words| self.take(words))
    }

    /// An identifier, in lower case unless it is quoted.
    pub fn name(&mut self) -> PgResult<String> {
        match self.next.map(|token| token.kind) {
            Some(LexemeKind::Word) => Ok(self.advance().to_ascii_lowercase()),
            Some(LexemeKind::QuotedName) => Ok(unquote_name(self.advance())),
            _ => Err(self.unexpected("a name")),
        }
    }

    /// Identifiers with commas between them.
    pub fn names(&mut self) -> PgResult<Vec<String>> {
        let mut names = vec![self.name()?];
        while self.take(",") {
            names.push(self.name()?);
        }
        Ok(names)
    }

    /// A number with its sign, if one is there.
    pub fn number(&mut self) -> Option<String> {
        let mut ahead = *self;
        let sign = ahead.take_any(&["-", "+"]).filter(|sign| *sign == "-").unwrap_or_default();
        ahead.next.filter(|token| token.kind == LexemeKind::Number)?;
        let number = format!("{sign}{}", ahead.advance());
        *self = ahead;
        Some(number)
    }

    /// The text of a string, a number or a name.
    pub fn value(&mut self) -> PgResult<String> {
        if let Some(number) = self.number() {
            return Ok(number);
        }
        let Some(kind @ (LexemeKind::Text | LexemeKind::SpecialText)) = self.next.map(|token| token.kind)
        else {
            return self.name().map_err(|_| self.unexpected("a value"));
        };
        let text = string_content(kind, self.peek()).ok_or_else(|| self.unexpected("a string"))?;
        self.advance();
        Ok(text)
    }

    pub fn expect(&mut self, words: &str) -> PgResult<()> {
        if self.take(words) { Ok(()) } else { Err(self.unexpected(words)) }
    }

    pub fn expect_end(&self) -> PgResult<()> {
        if self.is_at_end() { Ok(()) } else { Err(self.unexpected("the end of the statement")) }
    }

    /// A syntax error at the next token.
    pub fn unexpected(&self, expected: &str) -> PgError {
        (self.describe)(self.peek(), expected).at(Place::of(self.sql, self.offset())).into()
    }
}

fn syntax_error(token: &str, expected: &str) -> Error {
    let message = match token {
        "" => "syntax error at end of input".to_owned(),
        _ => format!("syntax error at or near \"{token}\""),
    };
    Error::text(Code::Syntax, message).hint(format!("expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(mut script: &str, dialect: SqlDialect) -> Vec<&str> {
        let mut statements = Vec::new();
        while let Some((statement, rest)) = split_first(script, dialect) {
            statements.push(statement.trim_end());
            script = rest;
        }
        statements
    }

    #[test]
    fn scripts_are_split_at_semicolons_outside_quotes_and_comments() {
        for (script, statements) in [
            ("", &[][..]),
            (" ;; -- ping", &[]),
            ("/* a /* b; */ c; */", &[]),
            ("-- x\nSELECT 1 ; ", &["SELECT 1"]),
            (";a;;b; -- c; d", &["a", "b"]),
            (r"SET a = E'\';'; SET b = '\'; c", &[r"SET a = E'\';'", r"SET b = '\'", "c"]),
            ("INSERT INTO \"a;\" VALUES ($x$;$x$); `;`", &["INSERT INTO \"a;\" VALUES ($x$;$x$)", "`;`"]),
            ("é; 'open; b", &["é", "'open; b"]),
        ] {
            assert_eq!(split(script, SqlDialect::Standard), statements, "{script}");
        }
        assert_eq!(split(r#"a '\';' ";"; b"#, SqlDialect::Tdengine), [r#"a '\';' ";""#, "b"]);
    }

    #[test]
    fn values_are_unquoted() {
        let mut tokens = Tokens::new(r#"Ab "A""b" 'a''\n' E'a\n' $$a'$$ - 1.5 +2"#);
        let values = Vec::from_iter(std::iter::from_fn(|| tokens.value().ok()));
        assert_eq!(values, ["ab", "A\"b", r"a'\n", "a\n", "a'", "-1.5", "2"]);
    }
}
