//! Splits a script into tokens.

use std::fmt::{self, Write};

use model::Result;

use super::Position;

/// Longer symbols come first.
const SYMBOLS: &[&str] = &[
    ">>>=", "===", "!==", ">>>", "<<=", ">>=", "==", "!=", "<=", ">=", "&&", "||", "++", "--", "+=", "-=",
    "*=", "/=", "%=", "&=", "|=", "^=", "<<", ">>", "**", "~=", ".?", "+", "-", "*", "/", "%", "=", "<", ">",
    "!", "~", "&", "|", "^", "?", ":", ";", ",", ".", "(", ")", "[", "]", "{", "}",
];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token<'a> {
    Word(&'a str),
    Symbol(&'static str),
    Int(i32),
    Long(i64),
    Double(f64),
    /// A string, as a JavaScript literal.
    Text(String),
    End,
}

impl fmt::Display for Token<'_> {
    /// A literal is not shown, because it may be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(text) | Self::Symbol(text) => write!(f, "`{text}`"),
            Self::Int(_) | Self::Long(_) | Self::Double(_) => f.write_str("a number"),
            Self::Text(_) => f.write_str("a string"),
            Self::End => f.write_str("the end of the script"),
        }
    }
}

/// The last token is [`Token::End`].
pub(super) fn tokenize(source: &str) -> Result<Vec<(Token<'_>, Position)>> {
    let mut lexer = Lexer { rest: source, at: Position { line: 1, column: 1 } };
    let mut tokens = Vec::new();
    loop {
        lexer.skip_blanks()?;
        let at = lexer.at;
        let Some(first) = lexer.rest.chars().next() else {
            tokens.push((Token::End, at));
            return Ok(tokens);
        };
        tokens.push((lexer.token(first)?, at));
    }
}

struct Lexer<'a> {
    rest: &'a str,
    at: Position,
}

impl<'a> Lexer<'a> {
    fn advance(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.rest = rest;
        for c in taken.chars() {
            let Position { line, column } = self.at;
            self.at = if c == '\n' {
                Position { line: line + 1, column: 1 }
            } else {
                Position { line, column: column + 1 }
            };
        }
        taken
    }

    fn take_while(&mut self, is_part: impl Fn(char) -> bool) -> &'a str {
        self.advance(self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len()))
    }

    fn next_char(&mut self) -> Option<char> {
        self.rest.chars().next().inspect(|c| {
            self.advance(c.len_utf8());
        })
    }

    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            self.take_while(char::is_whitespace);
            if self.rest.starts_with("//") {
                self.take_while(|c| c != '\n');
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let len = comment.find("*/").ok_or_else(|| self.at.error("the comment is not closed"))?;
                self.advance(len + "/**/".len());
            } else {
                return Ok(());
            }
        }
    }

    fn token(&mut self, first: char) -> Result<Token<'a>> {
        let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
        if self.rest.strip_prefix('.').unwrap_or(self.rest).starts_with(|c: char| c.is_ascii_digit()) {
            return self.number();
        }
        if first == '"' || first == '\'' {
            return self.text(first);
        }
        if is_word(first) {
            return Ok(Token::Word(self.take_while(is_word)));
        }
        let symbol = SYMBOLS.iter().find(|symbol| self.rest.starts_with(**symbol));
        let symbol = symbol.ok_or_else(|| self.at.unsupported(format_args!("`{}`", first.escape_debug())))?;
        self.advance(symbol.len());
        Ok(Token::Symbol(symbol))
    }

    fn number(&mut self) -> Result<Token<'a>> {
        let at = self.at;
        let is_hex = self.rest.starts_with("0x") || self.rest.starts_with("0X");
        let bytes = self.rest.as_bytes();
        let continues = |(index, byte): (usize, &u8)| match byte {
            b'.' => bytes.get(index + 1).is_some_and(u8::is_ascii_digit),
            b'+' | b'-' => !is_hex && matches!(bytes.get(index.wrapping_sub(1)), Some(b'e' | b'E')),
            _ => byte.is_ascii_alphanumeric(),
        };
        let text = self.advance(bytes.iter().enumerate().take_while(|item| continues(*item)).count());
        let digits = text.strip_suffix(['l', 'L']).unwrap_or(text);
        let integer = |value: i64| match i32::try_from(value) {
            Ok(int) if digits.len() == text.len() => Token::Int(int),
            _ => Token::Long(value),
        };
        let token = match digits {
            // MVEL reads these two literals as negative numbers.
            "0x80000000" if digits == text => Some(Token::Int(i32::MIN)),
            "0x8000000000000000" => Some(Token::Long(i64::MIN)),
            _ if is_hex => i64::from_str_radix(digits.get(2..).unwrap_or(""), 16).ok().map(integer),
            _ if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                i64::from_str_radix(digits, if digits.starts_with('0') { 8 } else { 10 }).ok().map(integer)
            }
            _ => {
                let value = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text).parse::<f64>().ok();
                value.filter(|value| value.is_finite()).map(Token::Double)
            }
        };
        token.ok_or_else(|| at.unsupported("this form of number"))
    }

    fn text(&mut self, quote: char) -> Result<Token<'a>> {
        let start = self.at;
        self.next_char();
        let mut units = Vec::new();
        loop {
            let at = self.at;
            match self.next_char().ok_or_else(|| start.error("the string is not closed"))? {
                '\\' => units.push(self.escape().ok_or_else(|| at.unsupported("this escape sequence"))?),
                c if c == quote => break,
                c => units.extend_from_slice(c.encode_utf16(&mut [0; 2])),
            }
        }
        let mut literal = String::from('"');
        for unit in units {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') if byte != b'"' && byte != b'\\' => literal.push(byte.into()),
                _ => _ = write!(literal, "\\u{unit:04x}"),
            }
        }
        literal.push('"');
        Ok(Token::Text(literal))
    }

    fn escape(&mut self) -> Option<u16> {
        Some(match self.next_char()? {
            'b' => 0x08,
            't' => 0x09,
            'n' => 0x0a,
            'f' => 0x0c,
            'r' => 0x0d,
            '"' => 0x22,
            '\'' => 0x27,
            '\\' => 0x5c,
            'u' => u16::from_str_radix(self.advance(4), 16).ok()?,
            _ => return None,
        })
    }
}
