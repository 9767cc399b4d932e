//! Text with placeholders: `${key}` for a message's metadata, and `$[a.b]` for a field of its data.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::fmt::Display;

use model::fields::Fields;
use model::rules::Message;
use model::template::{Piece, parse};
use model::{Code, Error, Result, path};
use serde_json::Value;

/// The longest result. It bounds a template that repeats a large message.
const RENDERED_BYTES_MAX: usize = 1 << 20;

/// A parsed template. It has no `Debug`, because its text may be a secret.
///
/// `${*}` is all metadata as a JSON object, and `$[*]` is all data. A value is never searched for placeholders.
#[derive(Clone)]
pub struct Template {
    /// The configuration key, for errors.
    key: String,
    pieces: Vec<Piece>,
}

impl Template {
    /// Parses an address or a name. `text` is the value of the member `key`.
    ///
    /// # Errors
    /// A placeholder is empty or not closed.
    pub fn of_field(fields: &Fields, key: &str, text: &str) -> Result<Self> {
        parse(text).map(|pieces| Self::of_pieces(key, pieces)).map_err(|problem| fields.invalid(key, problem))
    }

    /// Reads and parses the member `key`, like [`Self::of_field`].
    ///
    /// # Errors
    /// The member is not a string, or a placeholder is empty or not closed.
    pub fn read(fields: &mut Fields, key: &str) -> Result<Option<Self>> {
        fields.text(key)?.map(|text| Self::of_field(fields, key, &text)).transpose()
    }

    /// Parses free text, in which a placeholder that is empty or not closed is ordinary text.
    #[must_use]
    pub fn of_free_text(key: &str, text: &str) -> Self {
        let pieces = parse(text).unwrap_or_else(|_| {
            let parts = text.split('$').enumerate();
            let parts =
                parts.map(|(index, part)| if index == 0 { part.to_owned() } else { format!("${part}") });
            parts.flat_map(|part| parse(&part).unwrap_or_else(|_| vec![Piece::Literal(part)])).collect()
        });
        Self::of_pieces(key, pieces)
    }

    /// A template that is already parsed. `key` names it in errors.
    #[must_use]
    pub fn of_pieces(key: &str, pieces: Vec<Piece>) -> Self {
        Self { key: key.to_owned(), pieces }
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// Whether the result depends on the message.
    #[must_use]
    pub fn has_placeholders(&self) -> bool {
        self.pieces.iter().any(|piece| !matches!(piece, Piece::Literal(_)))
    }

    /// Renders free text. A placeholder without a value stays as it is.
    ///
    /// # Errors
    /// The result is longer than 1 MiB.
    pub fn render_text(&self, message: &Message) -> Result<String> {
        self.fill(message, |piece, value, text| {
            text.push_str(&value.map_or_else(|| spelling(piece), Cow::from));
            Ok(())
        })
    }

    /// Like [`Self::render_text`], for HTML. The values are escaped, also for quoted attributes.
    pub(crate) fn render_html(&self, message: &Message) -> Result<String> {
        self.fill(message, |piece, value, text| {
            for character in value.map_or_else(|| spelling(piece), Cow::from).chars() {
                match character {
                    '&' => text.push_str("&amp;"),
                    '<' => text.push_str("&lt;"),
                    '>' => text.push_str("&gt;"),
                    '"' => text.push_str("&quot;"),
                    '\'' => text.push_str("&#39;"),
                    _ => text.push(character),
                }
            }
            Ok(())
        })
    }

    /// Renders an address or a name, with the values as they are.
    ///
    /// # Errors
    /// A value is absent, null, an object or an array, or the result is longer than 1 MiB.
    pub fn render(&self, message: &Message) -> Result<String> {
        self.render_with(message, |_, value, text| {
            text.push_str(value);
            Ok(())
        })
    }

    /// Renders an address. `append` gets each placeholder, its value and the result so far. It encodes the value, or
    /// refuses it with a problem for [`Self::unusable`].
    ///
    /// # Errors
    /// Those of [`Self::render`] and of `append`.
    pub fn render_with(
        &self,
        message: &Message,
        mut append: impl FnMut(&Piece, &str, &mut String) -> Result<(), &'static str>,
    ) -> Result<String> {
        self.fill(message, |piece, value, text| {
            let value = value.ok_or_else(|| self.missing(piece))?;
            append(piece, value, text).map_err(|problem| self.unusable(problem))
        })
    }

    /// The error for a result that cannot be used. `problem` continues "the result of a template".
    #[must_use]
    pub fn unusable(&self, problem: impl Display) -> Error {
        Error::text(Code::TemplateField, format!("the result of a template {problem}: template={}", self.key))
            .hint("correct the template or the message's values")
    }

    fn missing(&self, piece: &Piece) -> Error {
        Error::with(Code::TemplateField, format_args!("template={} field={}", self.key, spelling(piece)))
            .hint("correct the template, or filter such messages out before this node")
    }

    fn fill(
        &self,
        message: &Message,
        mut append: impl FnMut(&Piece, Option<&str>, &mut String) -> Result<()>,
    ) -> Result<String> {
        let (mut text, data) = (String::new(), OnceCell::new());
        for piece in &self.pieces {
            match piece {
                Piece::Literal(literal) => text.push_str(literal),
                Piece::Variable(key) => append(piece, variable(message, key).as_deref(), &mut text)?,
                Piece::Field(path) if path == "*" => append(piece, Some(&message.data), &mut text)?,
                Piece::Field(path) => {
                    let data = data.get_or_init(|| message.data.parse::<Value>().unwrap_or_default());
                    append(piece, field(data, path).as_deref(), &mut text)?;
                }
            }
            if text.len() > RENDERED_BYTES_MAX {
                return Err(self.unusable("is longer than 1 MiB"));
            }
        }
        Ok(text)
    }
}

fn spelling(piece: &Piece) -> Cow<'_, str> {
    match piece {
        Piece::Literal(text) => text.into(),
        Piece::Variable(key) => format!("${{{key}}}").into(),
        Piece::Field(path) => format!("$[{path}]").into(),
    }
}

fn variable<'a>(message: &'a Message, key: &str) -> Option<Cow<'a, str>> {
    if key == "*" {
        return Some(Value::from_iter(message.metadata.iter()).to_string().into());
    }
    message.metadata.get(key).map(Cow::from)
}

fn field<'a>(data: &'a Value, path: &str) -> Option<Cow<'a, str>> {
    match path::find(data, path)? {
        Value::String(text) => Some(text.into()),
        scalar @ (Value::Number(_) | Value::Bool(_)) => Some(scalar.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::message;

    fn input() -> Message {
        let data = r#"{"a":{"b":1.50},"x.y":true,"l":[{"o.t":7}],"s":"${site}","none":null}"#;
        Message { metadata: [("site", "north")].into_iter().collect(), ..message(data) }
    }

    #[test]
    fn free_text_keeps_what_it_cannot_resolve() {
        for (text, expected) in [
            ("${site}/$[a.b]/$[x.y]", "north/1.50/true"),
            (r"$[l.0.o.t] $[l.0.o\.t] $[l.1]", "7 7 $[l.1]"),
            ("$[s]", "${site}"),
            ("${*}", r#"{"site":"north"}"#),
            ("$[*]", &input().data),
            ("${other} $[a] $[none]", "${other} $[a] $[none]"),
            ("5$ ${} ${site} $[open", "5$ ${} north $[open"),
        ] {
            assert_eq!(Template::of_free_text("body", text).render_text(&input()).unwrap(), expected);
        }
    }

    #[test]
    fn an_address_needs_every_value() {
        let fields = Fields::parse(Code::NodeConfig, "configuration", "{}").unwrap();
        let address = |text| Template::of_field(&fields, "url", text);
        assert_eq!(address("${open").err().unwrap().code(), Code::NodeConfig);
        let error = address("/$[a]").unwrap().render(&input()).unwrap_err();
        assert_eq!(error.message(), "template field is missing: template=url field=$[a]");
        let encoded = address("/x/${site}").unwrap().render_with(&input(), |_, value, text| {
            text.push_str(&value.to_uppercase());
            Ok(())
        });
        assert_eq!(encoded.unwrap(), "/x/NORTH");
    }

    #[test]
    fn the_result_is_bounded() {
        let template = Template::of_free_text("body", &"$[*]".repeat(2_000));
        assert_eq!(
            template.render_text(&message(&"x".repeat(1_000))).unwrap_err().code(),
            Code::TemplateField
        );
    }
}
