//! The tokens of a pattern.

use model::{Code, Error, Result};

/// A position in a pattern.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    pub rest: &'a str,
    length: usize,
}

/// How often something repeats.
#[derive(Clone, Copy)]
pub(super) struct Count {
    pub min: u32,
    pub max: Option<u32>,
}

impl<'a> Scanner<'a> {
    pub const fn new(pattern: &'a str) -> Self {
        Self { rest: pattern, length: pattern.len() }
    }

    pub fn error(&self, what: &str) -> Error {
        Error::with(Code::RegexSyntax, format_args!("{what} at byte {}", self.length - self.rest.len()))
            .hint("write the pattern in RE2 syntax")
    }

    pub fn character(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let first = characters.next();
        self.rest = characters.as_str();
        first
    }

    /// Skips `prefix` if it comes next.
    pub fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// The text before `end`, which is skipped too. Nothing is skipped if there is no `end`.
    pub fn until(&mut self, end: &str) -> Option<&'a str> {
        let (before, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(before)
    }

    /// A repetition operator, if one comes next. A brace that does not begin one is an ordinary character.
    pub fn repetition(&mut self) -> Option<Count> {
        let mut ahead = *self;
        let count = match ahead.character()? {
            '*' => Count { min: 0, max: None },
            '+' => Count { min: 1, max: None },
            '?' => Count { min: 0, max: Some(1) },
            '{' => ahead.bounds()?,
            _ => return None,
        };
        // A lazy operator matches the same values.
        ahead.take("?");
        *self = ahead;
        Some(count)
    }

    fn bounds(&mut self) -> Option<Count> {
        let min = self.number()?;
        let max = match (self.take(","), self.rest.starts_with('}')) {
            (false, _) => Some(min),
            (true, true) => None,
            (true, false) => Some(self.number()?),
        };
        self.take("}").then_some(Count { min, max })
    }

    /// A decimal number without leading zeros. It saturates.
    fn number(&mut self) -> Option<u32> {
        let digits = self.digits(10, usize::MAX);
        let is_number = digits == "0" || !(digits.is_empty() || digits.starts_with('0'));
        is_number.then(|| digits.parse().unwrap_or(u32::MAX))
    }

    fn digits(&mut self, radix: u32, count_max: usize) -> &'a str {
        let length = self.rest.chars().take(count_max).take_while(|digit| digit.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        digits
    }

    /// A character, or an escape that stands for one. It can be a surrogate, which no value contains.
    pub fn code_point(&mut self) -> Result<u32> {
        match self.character() {
            Some('\\') => self.escape().ok_or_else(|| self.error("invalid escape sequence")),
            Some(character) => Ok(character.into()),
            None => Err(self.error("the pattern ends too early")),
        }
    }

    fn escape(&mut self) -> Option<u32> {
        let octal = self.digits(8, 3);
        if !octal.is_empty() {
            // A single other digit would be a backreference.
            return u32::from_str_radix(octal, 8).ok().filter(|_| octal == "0" || octal.len() > 1);
        }
        let character = match self.character()? {
            'x' => return self.hexadecimal(),
            'a' => '\x07',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other if other.is_ascii() && !other.is_ascii_alphanumeric() => other,
            _ => return None,
        };
        Some(character.into())
    }

    fn hexadecimal(&mut self) -> Option<u32> {
        let has_braces = self.take("{");
        let digits = self.digits(16, if has_braces { usize::MAX } else { 2 });
        let is_complete = if has_braces { self.take("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|code| is_complete && *code <= u32::from(char::MAX))
    }
}
