//! Measurements, keys and tag values of line protocol.
//!
//! InfluxDB 1.x keeps `\\` as two characters, so a name cannot end in a backslash. Later parsers read it as one. Stored
//! series depend on the first rule, so the second applies only to a name that is otherwise malformed.

use std::borrow::Cow;

use super::reader::{Reader, malformed};
use crate::points::point::PointResult;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Name {
    Measurement,
    Key,
    TagValue,
}

const ESCAPED: &[u8] = b", =";
const ESCAPED_WITH_BACKSLASH: &[u8] = b", =\\";

impl<'a> Reader<'a> {
    /// Reads a name, and the `=` after a key.
    pub fn name(&mut self, kind: Name) -> PointResult<Cow<'a, str>> {
        let (start, mut escaped) = (self.at, ESCAPED);
        self.skip_name(kind, escaped);
        if (self.peek() == Some(b'=')) != (kind == Name::Key) {
            (self.at, escaped) = (start, ESCAPED_WITH_BACKSLASH);
            self.skip_name(kind, escaped);
            while kind == Name::Measurement && self.take(b'=') {
                self.skip_name(kind, escaped);
            }
        }
        let (name, end) = (self.since(start)?, self.at);
        let problem = match (kind, self.take(b'=')) {
            (Name::TagValue, true) => {
                "unescaped = in a tag value: write \\= for it, and \\\\ for a final backslash"
            }
            (Name::Measurement, _) if name.is_empty() => "a measurement is expected",
            (Name::TagValue, _) if name.is_empty() => "a tag value is expected",
            (Name::Key, _) if name.is_empty() => "a name is expected",
            (Name::Key, false) => "= is expected",
            _ => return Ok(unescape(name, escaped)),
        };
        Err(malformed(problem, end))
    }

    /// A tab is part of the name, unless the fields follow it.
    fn skip_name(&mut self, kind: Name, escaped: &[u8]) {
        self.skip_to_separator(escaped);
        while self.peek() == Some(b'\t') && (kind == Name::Key || !self.is_before_fields()) {
            while self.take(b'\t') {}
            self.skip_to_separator(escaped);
        }
    }

    fn is_before_fields(&self) -> bool {
        let mut ahead = *self;
        ahead.skip_blanks();
        ahead.skip_to_separator(ESCAPED);
        ahead.take(b'=')
    }

    fn skip_to_separator(&mut self, escaped: &[u8]) {
        loop {
            self.at += match self.rest() {
                [] | [b',' | b' ' | b'=' | b'\t' | b'\n' | b'\r', ..] => return,
                [b'\\', next, ..] if escaped.contains(next) => 2,
                _ => 1,
            };
        }
    }
}

/// Removes the backslash before each of the ASCII characters in `escaped`.
pub(super) fn unescape<'a>(text: &'a str, escaped: &[u8]) -> Cow<'a, str> {
    if !text.contains('\\') {
        return Cow::Borrowed(text);
    }
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text);
    while let Some((before, after)) = rest.split_once('\\') {
        let is_escape = after.as_bytes().first().is_some_and(|next| escaped.contains(next));
        let (character, after) = if is_escape { after.split_at(1) } else { ("\\", after) };
        plain.extend([before, character]);
        rest = after;
    }
    Cow::Owned(plain + rest)
}
