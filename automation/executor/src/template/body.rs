//! A template for a whole document. Its values are escaped for the media type, so they cannot change the structure.

use std::fmt::Display;

use model::Result;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Piece, Scope, Template};

const FORM_VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'*');

/// It has no `Debug`, because its text may be a secret.
#[derive(Clone)]
pub(crate) struct BodyTemplate {
    template: Template,
    /// One for each placeholder.
    escapes: Vec<Escape>,
}

#[derive(Clone, Copy)]
enum Escape {
    JsonString,
    JsonValue,
    Form,
    Xml,
    None,
}

impl BodyTemplate {
    /// The error continues a sentence that starts with the template's key.
    pub(crate) fn new(template: Template, content_type: &str) -> Result<Self, &'static str> {
        let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let placeholders =
            template.pieces().iter().filter(|piece| !matches!(piece, Piece::Literal(_))).count();
        // The last part of `application/soap+xml` names its syntax.
        let escapes = match media_type.rsplit(['/', '+']).next().unwrap_or_default() {
            "json" => json_escapes(&template)?,
            "xml" | "html" => check_xml(&template).map(|()| vec![Escape::Xml; placeholders])?,
            "x-www-form-urlencoded" => vec![Escape::Form; placeholders],
            "plain" | "markdown" => vec![Escape::None; placeholders],
            _ if placeholders == 0 => Vec::new(),
            _ => return Err("cannot have placeholders with this Content-Type"),
        };
        Ok(Self { template, escapes })
    }

    /// `key` names the template in errors.
    pub(crate) fn render(&self, key: &dyn Display, scope: &Scope<'_>) -> Result<String> {
        let mut escapes = self.escapes.iter();
        scope.fill(key, &self.template, |piece, text| {
            let value = || scope.required(key, piece, scope.value(piece)).map(Option::unwrap_or_default);
            match escapes.next() {
                Some(Escape::JsonValue) => {
                    text.push_str(
                        scope.required(key, piece, scope.json(piece))?.as_deref().unwrap_or("null"),
                    );
                }
                Some(Escape::JsonString) => {
                    let quoted = Value::from(value()?).to_string();
                    text.push_str(quoted.get(1..quoted.len() - 1).unwrap_or_default());
                }
                Some(Escape::Form) => text.extend(utf8_percent_encode(&value()?, FORM_VALUE)),
                Some(Escape::Xml) => push_xml(&value()?, text),
                Some(Escape::None) | None => text.push_str(&value()?),
            }
            Ok(())
        })
    }
}

/// Fails unless the result is JSON for any values.
fn json_escapes(template: &Template) -> Result<Vec<Escape>, &'static str> {
    let (mut escapes, mut sample) = (Vec::new(), String::new());
    let (mut is_in_string, mut is_escaped) = (false, false);
    for piece in template.pieces() {
        if let Piece::Literal(text) = piece {
            for byte in text.bytes() {
                is_in_string ^= byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
            }
            sample.push_str(text);
        } else {
            // No escape sequence goes on with `x`, and no token with a bracket.
            let (escape, value) =
                if is_in_string { (Escape::JsonString, "x") } else { (Escape::JsonValue, "[]") };
            escapes.push(escape);
            sample.push_str(value);
        }
    }
    serde_json::from_str::<IgnoredAny>(&sample).map(|_| escapes).map_err(|_| "is not valid JSON")
}

/// A place in an XML document.
#[derive(Clone, Copy)]
enum Place {
    Text,
    Tag,
    /// An attribute's value, which ends with this quote.
    Attribute(char),
    /// A comment or a CDATA section, which ends with this text.
    Verbatim(&'static str),
}

/// Escapes work only in text and in quoted attributes.
fn check_xml(template: &Template) -> Result<(), &'static str> {
    let mut place = Place::Text;
    for piece in template.pieces() {
        match (piece, place) {
            (Piece::Literal(text), _) => {
                place = text.char_indices().fold(place, |place, (at, c)| place.after(c, text.split_at(at).1));
            }
            (_, Place::Text | Place::Attribute(_)) => {}
            _ => return Err("can have placeholders only in text and in quoted attributes"),
        }
    }
    Ok(())
}

impl Place {
    /// `rest` starts with `c`.
    fn after(self, c: char, rest: &str) -> Self {
        match (self, c) {
            (Self::Text, '<') if rest.starts_with("<!--") => Self::Verbatim("-->"),
            (Self::Text, '<') if rest.starts_with("<![CDATA[") => Self::Verbatim("]]>"),
            (Self::Text, '<') => Self::Tag,
            (Self::Tag, '"' | '\'') => Self::Attribute(c),
            (Self::Tag, '>') => Self::Text,
            (Self::Attribute(quote), _) if c == quote => Self::Tag,
            (Self::Verbatim(end), _) if rest.starts_with(end) => Self::Text,
            _ => self,
        }
    }
}

fn push_xml(value: &str, text: &mut String) {
    for character in value.chars() {
        match character {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            '"' => text.push_str("&quot;"),
            '\'' => text.push_str("&#39;"),
            // A parser would turn these into spaces in an attribute.
            '\t' => text.push_str("&#9;"),
            '\n' => text.push_str("&#10;"),
            '\r' => text.push_str("&#13;"),
            // XML 1.0 has no form for these.
            '\0'..='\x1f' | '\u{fffe}' | '\u{ffff}' => text.push(char::REPLACEMENT_CHARACTER),
            _ => text.push(character),
        }
    }
}
