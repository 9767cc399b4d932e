//! A JSON document that borrows its keys and values from the payload. Only objects, arrays and escaped text allocate.

use std::borrow::Cow;
use std::fmt;

use model::Result;
use model::path::Tree;
use serde_json::Value as Json;

use super::json;
use super::rejections::Rejections;
use super::tolerant_json::DEPTH_MAX;
use crate::Datum;

/// Most objects fit this, and so take one allocation.
const MEMBERS_EXPECTED: usize = 8;

/// A JSON value. It is displayed as compact JSON.
#[derive(Debug, PartialEq, Eq)]
pub enum JsonTree<'a> {
    /// `null`, or a value that was rejected.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// In JSON syntax.
    Number(Cow<'a, str>),
    /// Without its quotes and escapes.
    Text(Cow<'a, str>),
    /// Its items.
    Array(Vec<Self>),
    /// Its members, sorted by their keys, which are distinct.
    Object(Vec<(Cow<'a, str>, Self)>),
}

impl<'a> JsonTree<'a> {
    /// Gives the document and the rejected values of [`json::parse`].
    ///
    /// # Errors
    /// As that function.
    pub fn parse(payload: &'a [u8], rejected: &mut Rejections) -> Result<Self> {
        read(payload).map_or_else(|| json::parse(payload, rejected).map(Self::owning), Ok)
    }

    fn owning(value: Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(value),
            Json::Number(number) => Self::Number(number.as_str().to_owned().into()),
            Json::String(text) => Self::Text(text.into()),
            Json::Array(items) => Self::Array(items.into_iter().map(Self::owning).collect()),
            Json::Object(members) => Self::Object(
                members.into_iter().map(|(key, value)| (key.into(), Self::owning(value))).collect(),
            ),
        }
    }

    /// The value of `key`, if this is an object.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        let Self::Object(members) = self else { return None };
        let position = members.binary_search_by(|(name, _)| (**name).cmp(key)).ok()?;
        members.get(position).map(|(_, value)| value)
    }

    /// `None` for null.
    #[inline]
    #[must_use]
    pub fn datum(&self) -> Option<Datum<'_>> {
        Some(match self {
            Self::Null => return None,
            Self::Bool(value) => Datum::Bool(*value),
            Self::Number(number) => Datum::Number(number),
            Self::Text(text) => Datum::Text(Cow::Borrowed(&**text)),
            Self::Array(_) | Self::Object(_) => Datum::Text(self.to_string().into()),
        })
    }

    /// Whether it is an object.
    #[must_use]
    pub const fn is_object(&self) -> bool {
        matches!(self, Self::Object(_))
    }

    /// Like [`Self::is_object`], but rejects it if it is neither an object nor null.
    pub fn require_object(&self, rejected: &mut Rejections) -> bool {
        if !matches!(self, Self::Object(_) | Self::Null) {
            rejected.payload(self.to_string().as_bytes(), json::not_an_object());
        }
        self.is_object()
    }
}

impl Tree for JsonTree<'_> {
    #[inline]
    fn child(&self, key: &str) -> Option<&Self> {
        match self {
            Self::Array(items) => items.get(key.parse::<usize>().ok()?),
            _ => self.get(key),
        }
    }
}

impl fmt::Display for JsonTree<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index: usize| if index == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(number) => f.write_str(number),
            Self::Text(text) => write!(f, "{}", Json::from(&**text)),
            Self::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", comma(index))?;
                }
                f.write_str("]")
            }
            Self::Object(members) => {
                f.write_str("{")?;
                for (index, (key, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(index), Json::from(&**key))?;
                }
                f.write_str("}")
            }
        }
    }
}

/// `None` unless the payload is strict JSON without a repeated key.
fn read(payload: &[u8]) -> Option<JsonTree<'_>> {
    let mut reader = Reader { text: str::from_utf8(payload).ok()?, at: 0 };
    let document = reader.value(0)?;
    reader.next_token().is_none().then_some(document)
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    /// `depth` counts the objects and arrays around it.
    fn value(&mut self, depth: usize) -> Option<JsonTree<'a>> {
        match self.next_token()? {
            b'"' => self.string().map(JsonTree::Text),
            b'{' if depth < DEPTH_MAX => self.object(depth + 1),
            b'[' if depth < DEPTH_MAX => self.array(depth + 1),
            b't' => self.word("true", JsonTree::Bool(true)),
            b'f' => self.word("false", JsonTree::Bool(false)),
            b'n' => self.word("null", JsonTree::Null),
            _ => self.number(),
        }
    }

    fn object(&mut self, depth: usize) -> Option<JsonTree<'a>> {
        self.at += 1;
        if self.take(b'}') {
            return Some(JsonTree::Object(Vec::new()));
        }
        let mut members = Vec::with_capacity(MEMBERS_EXPECTED);
        loop {
            self.next_token().filter(|byte| *byte == b'"')?;
            let key = self.string()?;
            self.take(b':').then_some(())?;
            members.push((key, self.value(depth)?));
            if !self.take(b',') {
                break;
            }
        }
        members.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let are_distinct = members.is_sorted_by(|(a, _), (b, _)| a != b);
        (are_distinct && self.take(b'}')).then_some(JsonTree::Object(members))
    }

    fn array(&mut self, depth: usize) -> Option<JsonTree<'a>> {
        self.at += 1;
        let mut items = Vec::new();
        while !self.take(b']') {
            (items.is_empty() || self.take(b',')).then_some(())?;
            items.push(self.value(depth)?);
        }
        Some(JsonTree::Array(items))
    }

    /// Starts at the opening quote.
    fn string(&mut self) -> Option<Cow<'a, str>> {
        let (start, mut has_escapes) = (self.at, false);
        loop {
            self.at += 1;
            match self.byte()? {
                b'"' => break,
                b'\\' => (self.at, has_escapes) = (self.at + 1, true),
                0..b' ' => return None,
                _ => {}
            }
        }
        self.at += 1;
        if has_escapes {
            return serde_json::from_str::<String>(self.text.get(start..self.at)?).ok().map(Cow::Owned);
        }
        self.text.get(start + 1..self.at - 1).map(Cow::Borrowed)
    }

    fn number(&mut self) -> Option<JsonTree<'a>> {
        let start = self.at;
        self.at += usize::from(self.byte() == Some(b'-'));
        let is_zero = self.byte() == Some(b'0');
        self.digits().filter(|count| !is_zero || *count == 1)?;
        if self.byte() == Some(b'.') {
            self.at += 1;
            self.digits()?;
        }
        let has_exponent = matches!(self.byte(), Some(b'e' | b'E'));
        if has_exponent {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        let number = self.text.get(start..self.at)?;
        // serde_json may spell these differently, which shows in a text column.
        if has_exponent || number == "-0" {
            return serde_json::from_slice(number.as_bytes()).ok().map(JsonTree::owning);
        }
        Some(JsonTree::Number(Cow::Borrowed(number)))
    }

    /// Skips digits and counts them. `None` if there is none.
    fn digits(&mut self) -> Option<usize> {
        let count = self.text.as_bytes().get(self.at..)?.iter().take_while(|it| it.is_ascii_digit()).count();
        self.at += count;
        (count > 0).then_some(count)
    }

    fn word(&mut self, word: &str, value: JsonTree<'a>) -> Option<JsonTree<'a>> {
        let is_there = self.text.get(self.at..)?.starts_with(word);
        self.at += word.len();
        is_there.then_some(value)
    }

    /// Skips the next token if it is `byte`.
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.next_token() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Skips white space, and returns the byte behind it.
    fn next_token(&mut self) -> Option<u8> {
        while matches!(self.byte(), Some(b' ' | b'\n' | b'\r' | b'\t')) {
            self.at += 1;
        }
        self.byte()
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENTS: [&str; 4] = [
        r#"{"ts":1700000000000,"b":-10.50,"a":true,"n":null}"#,
        " [ {\"é\\n\" :\t\"\\u00e9\\\"\\\\\" , \"\":[ ] } ,\r\n{ }, false , -0, 1E2, 0.5e-3 ] ",
        r#"{"a":{"z":[1,[2,"x"]],"y":"\ud83d\ude00"},"c":123456789012345678901234567890}"#,
        "0",
    ];

    /// Returns whether the fast reader has taken it.
    #[track_caller]
    fn assert_same(payload: &[u8]) -> bool {
        let (mut rejected, text) = (Rejections::default(), String::from_utf8_lossy(payload));
        let Some(tree) = read(payload) else { return false };
        let document = json::parse(payload, &mut rejected).unwrap();
        assert!(rejected.is_empty(), "{text}");
        assert_eq!(tree.to_string(), document.to_string(), "{text}");
        assert_eq!(tree, JsonTree::owning(document), "{text}");
        true
    }

    #[test]
    fn every_damaged_document_is_left_to_the_tolerant_parser_or_read_like_it() {
        for document in DOCUMENTS.map(str::as_bytes) {
            assert!(assert_same(document));
            for at in 0..document.len() {
                let (before, after) = document.split_at(at);
                assert_same(before);
                assert_same(&[before, &after[1..]].concat());
                for byte in b"{}[]\",:\\-+.01eEan \n\x0c\0\xff".chunks(1) {
                    assert_same(&[before, byte, after].concat());
                    assert_same(&[before, byte, &after[1..]].concat());
                }
            }
        }
    }

    #[test]
    fn repeated_keys_and_deep_values_are_rejected() {
        let nested = |depth| format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
        assert!(assert_same(nested(DEPTH_MAX).as_bytes()));
        for (payload, kept) in [(nested(DEPTH_MAX + 1), "null"), (r#"{"a":1,"b":2,"\u0061":3}"#.into(), "3")]
        {
            let mut rejected = Rejections::default();
            let tree = JsonTree::parse(payload.as_bytes(), &mut rejected).unwrap();
            assert_eq!((tree.get("a").unwrap().to_string().as_str(), rejected.entries().len()), (kept, 1));
        }
    }
}
