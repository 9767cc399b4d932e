//! Reads JSON that a strict parser refuses, if only single values are at fault.
//!
//! Firmware prints `nan` for a failed sensor, sends `°C` in Latin-1, and counts the NUL of a C string. Brackets, commas and
//! keys must be right, because a truncated or garbled payload would give wrong values. What counts as right depends on the
//! [`Syntax`].

use model::limits::NAME_BYTES_MAX;
use model::{Error, Result};
use serde_json::{Map, Value as Json};

use super::lenient_tokens;
use super::limits::bad_payload;
use super::rejections::Rejections;
use crate::{Datum, RejectedValue};

/// The most objects and arrays around a value.
pub(super) const DEPTH_MAX: usize = 32;

/// Some servers put it before a document, so that a browser cannot run that as a script.
const SCRIPT_GUARD: &[u8] = b")]}'\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Standard,
    /// ThingsBoard's: also words, single quotes, comments, `=` or `=>` for `:`, `;` for `,`, and gaps in arrays.
    Lenient,
}

/// The document with null for each value that is added to `rejected`. `None` if its structure is broken.
pub(super) fn parse(payload: &[u8], syntax: Syntax, rejected: &mut Rejections) -> Option<Json> {
    let is_lenient = syntax == Syntax::Lenient;
    let rest =
        payload.trim_ascii_start().strip_prefix(SCRIPT_GUARD).filter(|_| is_lenient).unwrap_or(payload);
    let mut reader = Reader { rest, is_lenient, keys: Vec::new(), rejected: Rejections::default() };
    if !matches!(reader.peek()?, b'{' | b'[') {
        // Any other lone word is text in another format, not a document with a bad value.
        return missing_marker(payload.trim_ascii());
    }
    let document = reader.value(1).ok()?;
    reader.peek();
    reader.rest.iter().all(|byte| byte.is_ascii_whitespace() || *byte == 0).then(|| {
        rejected.append(reader.rejected);
        document
    })
}

enum Stop {
    Broken,
    TooDeep,
}

struct Reader<'a> {
    rest: &'a [u8],
    is_lenient: bool,
    /// The path to the current value.
    keys: Vec<String>,
    rejected: Rejections,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Result<Json, Stop> {
        match self.peek() {
            Some(b'{' | b'[') if depth > DEPTH_MAX => Err(Stop::TooDeep),
            Some(b'{') => self.object(depth),
            Some(b'[') => self.array(depth),
            _ => self.token().map(|token| self.leaf(token)),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json, Stop> {
        let mut members = Map::new();
        let mut has_more = self.open(b'}');
        while has_more {
            let token = self.token()?;
            if !(self.is_lenient || token.starts_with(b"\"")) || !self.colon() {
                return Err(Stop::Broken);
            }
            let key = if self.is_lenient {
                lenient_tokens::text(token)
            } else {
                serde_json::from_slice(token).ok()
            };
            self.keys.push(match &key {
                Some(key) => key.clone(),
                None => String::from_utf8_lossy(unquoted(token)).into_owned(),
            });
            match key {
                Some(key) => {
                    let value = self.member(depth)?;
                    if let Some(earlier) = members.get(&key).filter(|old| !old.is_null() && **old != value) {
                        let reason = bad_payload("the key is repeated, and only its last value is stored")
                            .hint("send each key once, and several readings as an array");
                        self.reject(earlier.to_string().as_bytes(), reason);
                    }
                    members.insert(key, value);
                }
                None => self.skip(bad_payload("the key is not a JSON string in UTF-8"))?,
            }
            self.keys.pop();
            has_more = self.separator(b'}')?;
        }
        Ok(Json::Object(members))
    }

    fn array(&mut self, depth: usize) -> Result<Json, Stop> {
        let mut items = Vec::new();
        let mut has_more = self.open(b']');
        while has_more {
            items.push(match self.peek() {
                Some(b',' | b';' | b']') if self.is_lenient => Json::Null,
                _ if depth == 1 => self.member(depth)?,
                _ => self.value(depth + 1)?,
            });
            has_more = self.separator(b']')?;
        }
        Ok(Json::Array(items))
    }

    /// A value in a container at `depth`. Too much nesting costs the whole value of a row's key, so that no document is
    /// stored in part.
    fn member(&mut self, depth: usize) -> Result<Json, Stop> {
        let start = self.rest;
        match self.value(depth + 1) {
            Err(Stop::TooDeep) => {}
            value => return value,
        }
        let is_key_of_row = match self.keys.as_slice() {
            [] | [_] => true,
            [outer, _] => outer == "values",
            _ => false,
        };
        if !is_key_of_row {
            self.keys.pop();
            return Err(Stop::TooDeep);
        }
        self.rest = start;
        self.skip(bad_payload(format_args!("JSON is nested deeper than {DEPTH_MAX} levels")))?;
        Ok(Json::Null)
    }

    fn leaf(&mut self, token: &[u8]) -> Json {
        // The other markers, such as `NULL` and `-`, are syntax or its remains.
        let marker =
            || missing_marker(token).filter(|word| word.as_str().is_some_and(model::is_missing_marker));
        let lenient = || self.is_lenient.then(|| lenient_tokens::value(token)).flatten();
        if let Some(value) = serde_json::from_slice(token).ok().or_else(marker).or_else(lenient) {
            return value;
        }
        let expected = if str::from_utf8(token).is_ok() { "valid JSON" } else { "UTF-8" };
        let reason = bad_payload(format_args!("the value is not {expected}"))
            .hint("send a number, true, false, null, or a quoted string in UTF-8");
        self.reject(unquoted(token), reason);
        Json::Null
    }

    /// Rejects the next value, however deep it is.
    fn skip(&mut self, reason: Error) -> Result<(), Stop> {
        let (start, mut open) = (self.rest.trim_ascii_start(), 0_usize);
        loop {
            match self.peek() {
                Some(byte @ (b'{' | b'[')) => open += usize::from(self.eat(byte)),
                Some(byte @ (b'}' | b']')) if open > 0 => open -= usize::from(self.eat(byte)),
                _ if open > 0 && (self.comma() || self.colon()) => {}
                _ => _ = self.token()?,
            }
            if open == 0 {
                self.reject(start.get(..start.len() - self.rest.len()).unwrap_or_default(), reason);
                return Ok(());
            }
        }
    }

    fn reject(&mut self, value: &[u8], reason: Error) {
        let mut path = String::new();
        for key in &self.keys {
            path.extend((!path.is_empty()).then_some('.'));
            // Only the start is copied, because a long key can hold many bad values.
            let room = NAME_BYTES_MAX.saturating_sub(path.len());
            path.push_str(key.get(..key.floor_char_boundary(room)).unwrap_or_default());
        }
        self.rejected.push("", RejectedValue::new(&path, value, reason));
    }

    /// A string with its quotes, or a word.
    fn token(&mut self) -> Result<&'a [u8], Stop> {
        let quote = self.peek().filter(|first| *first == b'"' || (self.is_lenient && *first == b'\''));
        let length = if let Some(quote) = quote {
            let mut is_escaped = false;
            let is_end = |byte: &u8| {
                let is_end = *byte == quote && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            };
            self.rest.iter().skip(1).position(is_end).map(|length| length + 2)
        } else if self.is_lenient {
            self.rest.iter().position(|byte| lenient_tokens::ends_word(*byte))
        } else {
            self.rest.iter().position(|byte| byte.is_ascii_whitespace() || b"{}[],:\"".contains(byte))
        };
        let length = length.filter(|length| *length > 0).ok_or(Stop::Broken)?;
        self.rest.split_off(..length).ok_or(Stop::Broken)
    }

    /// Takes the opening bracket, and returns whether the container has an element.
    fn open(&mut self, closing: u8) -> bool {
        self.rest.split_off_first();
        !self.eat(closing)
    }

    /// Returns whether another element follows.
    fn separator(&mut self, closing: u8) -> Result<bool, Stop> {
        if self.comma() {
            return Ok(true);
        }
        self.eat(closing).then_some(false).ok_or(Stop::Broken)
    }

    fn comma(&mut self) -> bool {
        self.eat(b',') || (self.is_lenient && self.eat(b';'))
    }

    fn colon(&mut self) -> bool {
        if self.is_lenient && self.eat(b'=') {
            self.rest = self.rest.strip_prefix(b">").unwrap_or(self.rest);
            return true;
        }
        self.eat(b':')
    }

    fn eat(&mut self, byte: u8) -> bool {
        self.peek() == Some(byte) && self.rest.split_off_first().is_some()
    }

    /// Skips white space and comments.
    fn peek(&mut self) -> Option<u8> {
        self.rest = if self.is_lenient {
            lenient_tokens::without_comments(self.rest)
        } else {
            self.rest.trim_ascii_start()
        };
        self.rest.first().copied()
    }
}

fn unquoted(token: &[u8]) -> &[u8] {
    match token {
        [first @ (b'"' | b'\''), text @ .., last] if first == last => text,
        _ => token,
    }
}

/// A missing-value marker without quotes counts as that string.
fn missing_marker(word: &[u8]) -> Option<Json> {
    str::from_utf8(word)
        .ok()
        .filter(|word| Datum::Untyped((*word).into()).is_missing_marker())
        .map(Json::from)
}
