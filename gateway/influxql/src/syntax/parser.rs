//! The parser's state, and the small parts of the grammar that all statements use. It looks one token ahead.

use std::fmt::Display;
use std::mem;

use model::{Code, Error, Result};
use pattern::Expression;

use super::ast::{LEVELS_MAX, Literal, Place, Refusal, Regex};
use super::lexer::{Lexer, Token};
use super::{Parameters, TEXT_BYTES_MAX};

/// Bounds the time for checking a request's regular expressions, in the bytes that `pattern` charges. A short
/// expression can take long. Those beyond this budget are checked when their statement compiles them.
const REGEX_CHECK_BYTES_MAX: usize = 1 << 20;

pub(super) struct Parser<'a> {
    /// The next token, and where it starts.
    pub token: Token,
    pub start: Lexer<'a>,
    /// Whether white space or a comment comes before it.
    pub is_spaced: bool,
    /// The text after it.
    pub lexer: Lexer<'a>,
    /// The open parentheses of groups, calls and subqueries.
    depth: usize,
    /// The open subqueries.
    pub subqueries: usize,
    pub is_in_select_list: bool,
    /// Set by a clause that is valid, but makes its statement a refused one.
    pub refusal: Option<Refusal>,
    parameters: &'a Parameters,
    parameter_bytes_left: usize,
    regex_bytes_left: usize,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, parameters: &'a Parameters) -> Self {
        let lexer = Lexer::new(text);
        let mut parser = Self {
            token: Token::End,
            start: lexer,
            is_spaced: false,
            lexer,
            depth: 0,
            subqueries: 0,
            is_in_select_list: false,
            refusal: None,
            parameters,
            parameter_bytes_left: TEXT_BYTES_MAX,
            regex_bytes_left: REGEX_CHECK_BYTES_MAX,
        };
        parser.advance();
        parser
    }

    /// Returns the next token, and reads the one after it.
    pub fn advance(&mut self) -> Token {
        self.is_spaced = self.lexer.skip_space();
        self.start = self.lexer;
        let token = match self.lexer.token() {
            Token::Parameter(name) => self.parameters.token(&name, &mut self.parameter_bytes_left),
            token => token,
        };
        mem::replace(&mut self.token, token)
    }

    pub const fn place(&self) -> Place {
        self.start.place
    }

    /// Whether the symbol or keyword `fixed` comes next.
    pub fn is_at(&self, fixed: &str) -> bool {
        matches!(self.token, Token::Fixed(next) if next == fixed)
    }

    /// Skips `fixed` if it comes next.
    pub fn take(&mut self, fixed: &str) -> bool {
        let is_next = self.is_at(fixed);
        if is_next {
            self.advance();
        }
        is_next
    }

    /// Skips `symbol` if it comes next, with no space before it.
    pub fn take_attached(&mut self, symbol: &str) -> bool {
        !self.is_spaced && self.take(symbol)
    }

    pub fn expect(&mut self, fixed: &str) -> Result<()> {
        if self.take(fixed) { Ok(()) } else { Err(self.unexpected(fixed)) }
    }

    /// The error for the next token.
    pub fn unexpected(&self, expected: &str) -> Error {
        let written = self.start.rest.strip_suffix(self.lexer.rest).unwrap_or(self.start.rest);
        let general = "check the spelling and the order of the clauses at this place";
        let (found, hint) = match &self.token {
            Token::Invalid { problem, hint } => return error(problem, self.place(), hint),
            Token::Illegal { hint } => (written, *hint),
            Token::End => ("EOF", "complete the statement"),
            Token::Fixed(word) if is_keyword(word) && expected.contains("identifier") => {
                (*word, "put a name that is also a keyword in double quotes")
            }
            Token::Fixed(fixed) => (*fixed, general),
            Token::Literal(Literal::String(text)) if expected == "identifier" => {
                (text.as_str(), "put a name in double quotes, not in single quotes")
            }
            Token::Name(text) | Token::Literal(Literal::String(text)) => (text.as_str(), general),
            _ => (written, general),
        };
        error(format_args!("found {found}, expected {expected}"), self.place(), hint)
    }

    /// Counts an opening parenthesis. This bounds the parser's recursion.
    pub fn open(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > LEVELS_MAX { Err(too_deep(self.place())) } else { Ok(()) }
    }

    pub fn close(&mut self) -> Result<()> {
        self.depth -= 1;
        self.expect(")")
    }

    /// One or more items with commas between them.
    pub fn list<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        loop {
            items.push(item(self)?);
            if !self.take(",") {
                items.shrink_to_fit();
                return Ok(items);
            }
        }
    }

    /// Reads `item` if `keyword` comes before it.
    pub fn after<T>(&mut self, keyword: &str, item: fn(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.take(keyword) { item(self).map(Some) } else { Ok(None) }
    }

    pub fn name(&mut self) -> Result<String> {
        let Token::Name(name) = &mut self.token else { return Err(self.unexpected("identifier")) };
        let name = mem::take(name);
        self.advance();
        Ok(name)
    }

    /// Unlike InfluxDB, release 0.3.0 accepts any word here: also a keyword, a leading digit, and letters beyond ASCII.
    pub fn database_name(&mut self) -> Result<String> {
        let mut lexer = self.start;
        let word = lexer.take_while(|c| c.is_alphanumeric() || c == '_');
        if word.is_empty() {
            return self.name();
        }
        self.lexer = lexer;
        self.advance();
        Ok(word.to_owned())
    }

    /// The names that follow `first` in `a.b.c` or `a..c`, with `first`. It stops after a dot that no name follows, and
    /// then the last name is `None`.
    pub fn path(&mut self, first: String) -> Result<Vec<Option<String>>> {
        let (place, mut names) = (self.place(), vec![Some(first)]);
        while self.take_attached(".") {
            if names.len() == 3 {
                let hint = "write database.policy.measurement, and put a name with dots in double quotes";
                return Err(error("too many segments in a name", place, hint));
            }
            names.push(if matches!(self.token, Token::Name(_)) { Some(self.name()?) } else { None });
        }
        Ok(names)
    }

    pub fn is_at_regex(&self) -> bool {
        matches!(self.token, Token::Fixed("/") | Token::Regex(_))
    }

    pub fn regex(&mut self) -> Result<Regex> {
        let place = self.place();
        let text = match &self.token {
            Token::Regex(text) => text.clone(),
            Token::Fixed("/") => self
                .lexer
                .regex()
                .ok_or_else(|| error("bad regex", place, "end it with / in the same line"))?,
            _ => return Err(self.unexpected("regex")),
        };
        self.advance();
        let left = &mut self.regex_bytes_left;
        let checked = Expression::parse(&text, &mut |bytes| {
            *left = left.saturating_sub(bytes);
            if *left == 0 { Err(Error::of(Code::RequestTooLarge)) } else { Ok(()) }
        });
        match checked {
            Err(cause) if cause.code() == Code::RegexSyntax => {
                Err(error(format_args!("error parsing regexp: {}", cause.message()), place, cause.help()))
            }
            _ => Ok(Regex { text, place }),
        }
    }

    /// An integer that is not negative. Like InfluxDB, it stops at `i64::MAX`, so the sum of two cannot overflow.
    pub fn count(&mut self) -> Result<u64> {
        let count = match self.token {
            Token::Literal(Literal::Integer(count)) if count >= 0 => count,
            Token::Literal(Literal::Unsigned(_)) => i64::MAX,
            _ => return Err(self.unexpected("integer")),
        };
        self.advance();
        Ok(count.unsigned_abs())
    }
}

pub(super) fn is_keyword(fixed: &str) -> bool {
    fixed.starts_with(|c: char| c.is_ascii_alphabetic())
}

pub(super) fn error(problem: impl Display, place: Place, hint: &str) -> Error {
    Error::text(Code::Syntax, format!("error parsing query: {problem} at {place}")).hint(hint)
}

pub(super) fn too_deep(place: Place) -> Error {
    let hint = "simplify it; each arithmetic operator counts as a level, and a chain of AND or of OR as one";
    error(format_args!("the statement has more than {LEVELS_MAX} levels"), place, hint)
}
