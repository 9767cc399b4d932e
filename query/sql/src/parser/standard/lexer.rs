//! Divides a standard query into tokens by PostgreSQL's rules.
//!
//! sqlparser's tokenizer gives no byte offsets, reads `=?` as one operator and `1m` as a number with an alias.

use sqlparser::tokenizer::Token;

use crate::lexer::{blank_at, is_word_byte, leading_comment};

/// Operators and punctuation. Each comes before any that is a prefix of it.
static SYMBOLS: [(&str, Token); 38] = [
    (",", Token::Comma),
    ("(", Token::LParen),
    (")", Token::RParen),
    (".", Token::Period),
    ("*", Token::Mul),
    ("+", Token::Plus),
    ("->>", Token::LongArrow),
    ("->", Token::Arrow),
    ("-", Token::Minus),
    ("/", Token::Div),
    ("%", Token::Mod),
    ("==", Token::DoubleEq),
    ("=>", Token::RArrow),
    ("=", Token::Eq),
    ("<=", Token::LtEq),
    ("<>", Token::Neq),
    ("<<", Token::ShiftLeft),
    ("<", Token::Lt),
    (">=", Token::GtEq),
    (">>", Token::ShiftRight),
    (">", Token::Gt),
    ("!=", Token::Neq),
    ("::", Token::DoubleColon),
    ("||", Token::StringConcat),
    ("|", Token::Pipe),
    ("&", Token::Ampersand),
    ("#", Token::Sharp),
    ("^", Token::Caret),
    ("!~~*", Token::ExclamationMarkDoubleTildeAsterisk),
    ("!~~", Token::ExclamationMarkDoubleTilde),
    ("!~*", Token::ExclamationMarkTildeAsterisk),
    ("!~", Token::ExclamationMarkTilde),
    ("~~*", Token::DoubleTildeAsterisk),
    ("~~", Token::DoubleTilde),
    ("~*", Token::TildeAsterisk),
    ("~", Token::Tilde),
    ("[", Token::LBracket),
    ("]", Token::RBracket),
];

/// The kind of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A keyword, or a name without quotes.
    Word,
    /// `"name"`
    QuotedName,
    /// `'text'`
    Text,
    /// `E'..'`, `N'..'`, `U&'..'`, `X'..'` or `$tag$..$tag$`
    SpecialText,
    /// A number without a sign.
    Number,
    /// `?` or `$1`
    Parameter,
    /// An operator or punctuation.
    Symbol(&'static Token),
    /// `;`
    Semicolon,
    /// Not a token, with a hint for the error.
    Illegal(&'static str),
}

/// A token: `sql[start..end]`.
#[derive(Clone, Copy, Debug)]
pub struct Lexeme {
    /// What it is.
    pub kind: Kind,
    /// Its first byte.
    pub start: usize,
    /// The byte after it.
    pub end: usize,
}

/// The tokens of a text, without blanks and comments.
pub struct Lexer<'a> {
    sql: &'a str,
    at: usize,
}

/// The end of the last token of the query that continues at byte `start`, and the end of its semicolon or the script.
pub(in crate::parser) fn statement_end(script: &str, start: usize) -> (usize, usize) {
    let mut last_end = start;
    for lexeme in Lexer::new(script, start) {
        if lexeme.kind == Kind::Semicolon {
            return (last_end, lexeme.end);
        }
        last_end = lexeme.end;
    }
    (last_end, script.len())
}

impl Iterator for Lexer<'_> {
    type Item = Lexeme;

    fn next(&mut self) -> Option<Lexeme> {
        loop {
            while let Some(length) = blank_at(self.sql, self.at) {
                self.at += length;
            }
            let start = self.at;
            let kind = match leading_comment(self.sql.as_bytes().get(start..)?, true) {
                Some(comment) if comment.is_closed => {
                    self.at += comment.length;
                    continue;
                }
                Some(comment) => {
                    self.take(comment.length, Kind::Illegal("close the comment with */; comments nest"))
                }
                None => self.token(self.peek(0)?, self.peek(1)),
            };
            return Some(Lexeme { kind, start, end: self.at });
        }
    }
}

impl<'a> Lexer<'a> {
    /// Reads `sql` from the byte `start` on.
    #[must_use]
    pub fn new(sql: &'a str, start: usize) -> Self {
        Self { sql, at: start }
    }

    fn peek(&self, ahead: usize) -> Option<u8> {
        self.sql.as_bytes().get(self.at + ahead).copied()
    }

    fn rest(&self) -> &'a str {
        self.sql.get(self.at..).unwrap_or_default()
    }

    fn skip_while(&mut self, keep: impl Fn(u8) -> bool) {
        while self.peek(0).is_some_and(&keep) {
            self.at += 1;
        }
    }

    fn take(&mut self, length: usize, kind: Kind) -> Kind {
        self.at += length;
        kind
    }

    fn token(&mut self, first: u8, second: Option<u8>) -> Kind {
        match (first.to_ascii_lowercase(), second) {
            (b'\'', _) => self.quoted(0, false, Kind::Text),
            (b'"', _) => self.quoted(0, false, Kind::QuotedName),
            (b'`', _) => self.quoted(0, false, Kind::Illegal("quote a name with double quotes")),
            (b'e', Some(b'\'')) => self.quoted(1, true, Kind::SpecialText),
            (b'n' | b'x', Some(b'\'')) => self.quoted(1, false, Kind::SpecialText),
            (b'b', Some(b'\'')) => self.quoted(1, false, Kind::Illegal("bit strings are not supported")),
            (b'u', Some(b'&')) if self.peek(2) == Some(b'\'') => self.quoted(2, false, Kind::SpecialText),
            (b'0'..=b'9', _) | (b'.', Some(b'0'..=b'9')) => self.number(),
            (b'$', Some(b'0'..=b'9')) => {
                self.at += 1;
                self.skip_while(|byte| byte.is_ascii_digit());
                Kind::Parameter
            }
            (b'$', _) => self.dollar_quoted(),
            (b'?', _) => self.take(1, Kind::Parameter),
            (b';', _) => self.take(1, Kind::Semicolon),
            _ if self.skip_word() => Kind::Word,
            _ => match SYMBOLS.iter().find(|(text, _)| self.rest().starts_with(text)) {
                Some((text, token)) => self.take(text.len(), Kind::Symbol(token)),
                None => self.take(1, Kind::Illegal("standard SQL has no such operator")),
            },
        }
    }

    /// Returns whether there was a word.
    fn skip_word(&mut self) -> bool {
        let start = self.at;
        while self.peek(0).is_some_and(|byte| {
            is_word_byte(byte) || byte == b'$' || (!byte.is_ascii() && blank_at(self.sql, self.at).is_none())
        }) {
            self.at += 1;
        }
        self.at > start
    }

    /// A token whose opening quote follows `prefix` bytes.
    fn quoted(&mut self, prefix: usize, has_escapes: bool, kind: Kind) -> Kind {
        let quote = self.peek(prefix);
        self.at += prefix + 1;
        while let Some(byte) = self.peek(0) {
            self.at += 1;
            let is_quote = Some(byte) == quote;
            if is_quote && self.peek(0) != quote {
                return kind;
            }
            if is_quote || (has_escapes && byte == b'\\' && self.peek(0).is_some()) {
                self.at += 1;
            }
        }
        Kind::Illegal("close the quote; write a quote inside it twice, since a backslash escapes nothing")
    }

    fn dollar_quoted(&mut self) -> Kind {
        let rest = self.rest();
        let tag_length = rest.bytes().skip(1).take_while(|byte| is_word_byte(*byte)).count();
        let Some((tag, body)) = rest.split_at_checked(tag_length + 2).filter(|(tag, _)| tag.ends_with('$'))
        else {
            return self.take(tag_length + 1, Kind::Illegal("write a parameter as ? or $1"));
        };
        match body.find(tag) {
            Some(length) => self.take(length + 2 * tag.len(), Kind::SpecialText),
            None => self.take(rest.len(), Kind::Illegal("end the string with the $tag$ that begins it")),
        }
    }

    fn number(&mut self) -> Kind {
        self.skip_digits();
        if self.peek(0) == Some(b'.') {
            self.at += 1;
            self.skip_digits();
        }
        let exponent = 1 + usize::from(matches!(self.peek(1), Some(b'+' | b'-')));
        if matches!(self.peek(0), Some(b'e' | b'E')) && self.is_digit(exponent) {
            self.at += exponent;
            self.skip_digits();
        }
        if self.skip_word() {
            return Kind::Illegal(
                "a number cannot end in letters; write a duration as INTERVAL '10 minutes'",
            );
        }
        Kind::Number
    }

    /// Single underscores may separate the digits.
    fn skip_digits(&mut self) {
        while self.is_digit(0) {
            self.at += 1 + usize::from(self.peek(1) == Some(b'_') && self.is_digit(2));
        }
    }

    fn is_digit(&self, ahead: usize) -> bool {
        self.peek(ahead).is_some_and(|byte| byte.is_ascii_digit())
    }
}
