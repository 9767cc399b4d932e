//! Splits text into tokens, one at a time, because only the parser knows whether a `/` starts a regular expression.

use std::sync::LazyLock;

use super::ast::{Literal, Place};
use super::duration;

/// Sorted. As names, these words need double quotes.
const KEYWORDS: &str = "ALL ALTER ANALYZE AND ANY AS ASC BEGIN BY CARDINALITY CONTINUOUS CREATE DATABASE DATABASES DEFAULT \
    DELETE DESC DESTINATIONS DIAGNOSTICS DISTINCT DROP DURATION END EVERY EXACT EXPLAIN FIELD FOR FROM \
    GRANT GRANTS GROUP GROUPS IN INF INSERT INTO KEY KEYS KILL LIMIT MEASUREMENT MEASUREMENTS NAME \
    OFFSET ON OR ORDER PASSWORD POLICIES POLICY PRIVILEGES QUERIES QUERY READ REPLICATION RESAMPLE \
    RETENTION REVOKE SELECT SERIES SET SHARD SHARDS SHOW SLIMIT SOFFSET STATS SUBSCRIPTION SUBSCRIPTIONS \
    TAG TO USER USERS VALUES WHERE WITH WRITE";
/// A symbol comes before those that it starts with.
const SYMBOLS: [&str; 24] = [
    "=~", "!~", "!=", "<>", "<=", ">=", "::", "=", "<", ">", "+", "-", "*", "/", "%", "&", "|", "^", "(",
    ")", ",", ";", ".", ":",
];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token {
    /// A symbol, or a keyword in upper case.
    Fixed(&'static str),
    Name(String),
    Literal(Literal),
    /// `$name`. The parser replaces it with its value.
    Parameter(String),
    /// The value of a parameter. In the text, a regular expression starts with the symbol `/`.
    Regex(String),
    /// Text that is no token.
    Illegal {
        hint: &'static str,
    },
    /// A token without a valid value.
    Invalid {
        problem: String,
        hint: &'static str,
    },
    End,
}

/// A position in the text.
#[derive(Clone, Copy)]
pub(super) struct Lexer<'a> {
    pub rest: &'a str,
    pub place: Place,
}

impl<'a> Lexer<'a> {
    pub const fn new(text: &'a str) -> Self {
        Self { rest: text, place: Place { line: 1, column: 1 } }
    }

    /// Skips white space and comments. Returns whether there were any.
    pub fn skip_space(&mut self) -> bool {
        let length = self.rest.len();
        loop {
            self.take_while(char::is_whitespace);
            if self.rest.starts_with("--") {
                self.take_while(|c| !is_line_end(c));
            } else if let Some(inside) = self.rest.strip_prefix("/*").and_then(|rest| rest.find("*/")) {
                self.take(inside + "/**/".len());
            } else {
                return self.rest.len() < length;
            }
        }
    }

    /// The token that starts here.
    pub fn token(&mut self) -> Token {
        match self.rest.as_bytes() {
            [] => Token::End,
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(),
            [b'a'..=b'z' | b'A'..=b'Z' | b'_', ..] => word(self.take_while(is_name_character)),
            [b'"', ..] => self.quoted('"', Token::Name),
            [b'\'', ..] => self.quoted('\'', |text| Token::Literal(Literal::String(text))),
            [b'$', b'"', ..] => {
                self.take(1);
                self.quoted('"', Token::Parameter)
            }
            [b'$', ..] => {
                self.take(1);
                Token::Parameter(self.take_while(is_name_character).to_owned())
            }
            [b'/', b'*', ..] => {
                self.take(self.rest.len());
                Token::Illegal { hint: "end the comment with */" }
            }
            _ => self.symbol(),
        }
    }

    /// The regular expression after a `/`, or `None` if its line has no closing `/`. A `/` after any backslash is part
    /// of the expression, also after an escaped backslash.
    pub fn regex(&mut self) -> Option<String> {
        let mut text = String::new();
        loop {
            let part = self.take_while(|c| c != '/' && !is_line_end(c));
            self.character().filter(|c| *c == '/')?;
            match part.strip_suffix('\\') {
                Some(before) => text.extend([before, "/"]),
                None => return Some(text + part),
            }
        }
    }

    pub fn take_while(&mut self, accepts: fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|c| !accepts(c)).unwrap_or(self.rest.len()))
    }

    /// `length` ends at a character boundary.
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        let mut characters = self.rest.chars();
        while characters.as_str().len() > rest.len() {
            match characters.next() {
                Some('\r') if characters.as_str().starts_with('\n') => {}
                Some('\r' | '\n') => self.place = Place { line: self.place.line + 1, column: 1 },
                _ => self.place.column += 1,
            }
        }
        self.rest = rest;
        taken
    }

    fn character(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.take(character.len_utf8());
        Some(character)
    }

    fn symbol(&mut self) -> Token {
        let Some(symbol) = SYMBOLS.into_iter().find(|symbol| self.rest.starts_with(*symbol)) else {
            self.character();
            return Token::Illegal { hint: "put names in double quotes, and strings in single quotes" };
        };
        self.take(symbol.len());
        Token::Fixed(if symbol == "<>" { "!=" } else { symbol })
    }

    fn quoted(&mut self, quote: char, token: fn(String) -> Token) -> Token {
        self.take(1);
        let (mut text, mut is_valid) = (String::new(), true);
        while let Some(character) = self.character().filter(|c| !is_line_end(*c)) {
            match character {
                '\\' => match self.character() {
                    Some('n') => text.push('\n'),
                    Some(escaped @ ('\\' | '"' | '\'')) => text.push(escaped),
                    _ => is_valid = false,
                },
                _ if character != quote => text.push(character),
                _ if is_valid => return token(text),
                _ => return Token::Illegal { hint: r#"the escapes in quotes are \\, \', \" and \n"# },
            }
        }
        Token::Illegal { hint: r"close the quotes in the same line, and write a line feed as \n" }
    }

    /// A number has no exponent: `1e3` is an invalid duration.
    fn number(&mut self) -> Token {
        let is_unit = |c: char| c.is_ascii_alphabetic() || c == 'µ';
        let mut ahead = *self;
        ahead.take_while(|c| c.is_ascii_digit());
        let (literal, hint) = if ahead.rest.starts_with('.') {
            ahead.take(1);
            ahead.take_while(|c| c.is_ascii_digit());
            let text = self.take(self.rest.len() - ahead.rest.len());
            (float(text).ok_or_else(|| "unable to parse number".to_owned()), "use a smaller number")
        } else if ahead.rest.starts_with(is_unit) {
            let text = self.take_while(|c| c.is_ascii_alphanumeric() || c == 'µ');
            (duration::parse(text).map(Literal::Duration), duration::HINT)
        } else {
            let text = self.take_while(|c| c.is_ascii_digit());
            (integer(text).ok_or_else(|| "unable to parse integer".to_owned()), "append .0 for a float")
        };
        literal.map_or_else(|problem| Token::Invalid { problem, hint }, Token::Literal)
    }
}

pub(super) fn integer(text: &str) -> Option<Literal> {
    text.parse().map(Literal::Integer).or_else(|_| text.parse().map(Literal::Unsigned)).ok()
}

pub(super) fn float(text: &str) -> Option<Literal> {
    text.parse::<f64>().ok().filter(|value| value.is_finite()).map(Literal::Float)
}

/// Whether `name` can be written without quotes.
pub(super) fn is_bare_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(is_name_character)
        && matches!(word(name), Token::Name(_))
}

fn word(text: &str) -> Token {
    static SORTED: LazyLock<Vec<&str>> = LazyLock::new(|| KEYWORDS.split(' ').collect());
    let upper = text.to_ascii_uppercase();
    let keyword = SORTED.binary_search_by(|keyword| str::cmp(keyword, &upper)).ok();
    match (keyword.and_then(|index| SORTED.get(index).copied()), upper.as_str()) {
        (Some(keyword), _) => Token::Fixed(keyword),
        (None, "TRUE") => Token::Literal(Literal::Boolean(true)),
        (None, "FALSE") => Token::Literal(Literal::Boolean(false)),
        (None, _) => Token::Name(text.to_owned()),
    }
}

const fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

const fn is_line_end(character: char) -> bool {
    matches!(character, '\n' | '\r')
}
