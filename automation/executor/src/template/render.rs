//! Fills in templates with the values of an item.

use std::borrow::Cow;
use std::fmt::Display;
use std::sync::OnceLock;

use model::fields::Fields;
use model::template::topic_level;
use model::{Code, Error, Result, path};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Piece, Template};
use crate::envelope::{full_metadata, write_payload};
use crate::item::{Content, Item};
use crate::sink_context::{Metadata, OpenContext};
use crate::work::Work as _;

/// The longest result, besides twice the size of its item. It bounds a template that repeats a large payload.
const RENDERED_BYTES_MAX: usize = 1 << 20;

/// Reads `templateMissing`: whether a missing value is replaced with nothing.
pub(crate) fn parse_missing(fields: &mut Fields) -> Result<bool> {
    Ok(fields.choice("templateMissing", &[("fail", false), ("empty", true)])?.unwrap_or(false))
}

/// Renders the templates of one integration.
pub(crate) struct Renderer {
    name: String,
    metadata: Metadata,
    is_missing_empty: bool,
}

/// The values of the placeholders for one item. In its methods, `key` names the template in errors.
pub(crate) struct Scope<'a> {
    renderer: &'a Renderer,
    item: Option<&'a Item>,
    /// Parsed for the first `$[field]` that needs it.
    payload: OnceLock<Value>,
}

impl Renderer {
    pub(crate) fn new(is_missing_empty: bool, context: &OpenContext<'_>) -> Self {
        Self { name: context.name.to_owned(), metadata: full_metadata(context), is_missing_empty }
    }

    /// Without an item, as in a connection check, the placeholders that need one are empty.
    pub(crate) const fn scope<'a>(&'a self, item: Option<&'a Item>) -> Scope<'a> {
        Scope { renderer: self, item, payload: OnceLock::new() }
    }
}

impl Scope<'_> {
    /// Fills in the placeholders with their values as they are.
    pub(crate) fn render(&self, key: &dyn Display, template: &Template) -> Result<String> {
        self.render_with(key, template, |_, value, text| {
            text.push_str(value);
            Ok(())
        })
    }

    /// Fills in the placeholders. `append` gets each placeholder, its value and the result so far. It encodes the value,
    /// or refuses it with a problem for [`Self::unusable`].
    pub(crate) fn render_with(
        &self,
        key: &dyn Display,
        template: &Template,
        mut append: impl FnMut(&Piece, &str, &mut String) -> Result<(), &'static str>,
    ) -> Result<String> {
        self.fill(key, template, |piece, text| match self.required(key, piece, self.value(piece))? {
            Some(value) => append(piece, &value, text).map_err(|problem| self.unusable(key, problem)),
            None => Ok(()),
        })
    }

    /// Copies the literal text, and calls `append` for each placeholder.
    pub(super) fn fill(
        &self,
        key: &dyn Display,
        template: &Template,
        mut append: impl FnMut(&Piece, &mut String) -> Result<()>,
    ) -> Result<String> {
        let mut text = String::new();
        for piece in template.pieces() {
            match piece {
                Piece::Literal(literal) => text.push_str(literal),
                _ => append(piece, &mut text)?,
            }
            if text.len() > RENDERED_BYTES_MAX
                && text.len() - RENDERED_BYTES_MAX > 2 * self.item.map_or(0, Item::bytes)
            {
                return Err(self.unusable(key, "is too long"));
            }
        }
        Ok(text)
    }

    /// The error for a result that the sink cannot use. `problem` continues "the result of a template".
    pub(crate) fn unusable(&self, key: &dyn Display, problem: &str) -> Error {
        let text =
            format!("the result of a template {problem}: integration={} template={key}", self.renderer.name);
        Error::text(Code::TemplateField, text).hint("correct the template or the message's values")
    }

    /// The text of one piece. `None` if its value is absent, null, an object or an array.
    pub(crate) fn value<'a>(&'a self, piece: &'a Piece) -> Option<Cow<'a, str>> {
        match piece {
            Piece::Literal(text) => Some(text.into()),
            Piece::Variable(name) if name == "*" => {
                serde_json::to_string(&self.renderer.metadata).ok().map(Cow::from)
            }
            Piece::Variable(name) => {
                let origin = self.item.and_then(|item| origin(item, name));
                origin.or_else(|| self.renderer.metadata.get(name).map(String::as_str)).map(Cow::from)
            }
            Piece::Field(path) if path == "*" => payload_text(self.item?),
            Piece::Field(path) => self.field(self.item?, path),
        }
    }

    /// A placeholder as one JSON value. A field keeps its type, and may be null, an object or an array. `None` if it is absent.
    pub(super) fn json<'a>(&'a self, piece: &'a Piece) -> Option<Cow<'a, str>> {
        match piece {
            Piece::Field(path) if path != "*" => Some(self.member(self.item?, path)?.to_string().into()),
            _ => {
                let text = self.value(piece)?;
                let is_whole = matches!(piece, Piece::Field(name) | Piece::Variable(name) if name == "*");
                let is_json = is_whole && serde_json::from_str::<IgnoredAny>(&text).is_ok();
                Some(if is_json { text } else { Value::from(text).to_string().into() })
            }
        }
    }

    /// Fails if `piece` has no `value`, unless that is allowed.
    pub(super) fn required<T>(
        &self,
        key: &dyn Display,
        piece: &Piece,
        value: Option<T>,
    ) -> Result<Option<T>> {
        match piece {
            _ if value.is_some() || self.renderer.is_missing_empty || self.item.is_none() => Ok(value),
            Piece::Variable(name) => Err(self.missing(key, format_args!("${{{name}}}"))),
            Piece::Field(path) => Err(self.missing(key, format_args!("$[{path}]"))),
            Piece::Literal(_) => Ok(value),
        }
    }

    fn missing(&self, key: &dyn Display, field: impl Display) -> Error {
        let detail = format_args!("integration={} template={key} field={field}", self.renderer.name);
        Error::with(Code::TemplateField, detail)
    }

    fn field<'a>(&'a self, item: &'a Item, path: &str) -> Option<Cow<'a, str>> {
        // The usual case needs no JSON.
        if let Content::Row(row) = item.content()
            && let Some(index) = row.columns().iter().position(|column| column.name == path)
            && row.columns().get(index)?.data_type != model::DataType::Json
            && let Some(text) = row.text(index)
        {
            return Some(text.into());
        }
        match self.member(item, path)? {
            Value::String(text) => Some(text.into()),
            scalar @ (Value::Number(_) | Value::Bool(_)) => Some(scalar.to_string().into()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        }
    }

    fn member(&self, item: &Item, path: &str) -> Option<&Value> {
        let parse = || payload_text(item).and_then(|text| text.parse().ok()).unwrap_or_default();
        path::find(self.payload.get_or_init(parse), path)
    }
}

fn origin<'a>(item: &'a Item, name: &str) -> Option<&'a str> {
    match (item.mqtt(), name) {
        (Some(message), "topic") => Some(message.topic),
        (Some(message), "clientId") => Some(message.client_id),
        (Some(message), _) => message.topic.split('/').nth(topic_level(name)?),
        (None, "topic") => Some(item.position().topic),
        (None, "db") => Some(item.database()),
        (None, "stable") => item.stable(),
        (None, "table") => item.table(),
        (None, _) => None,
    }
}

/// The payload of an MQTT message if it is UTF-8, and any other as JSON.
fn payload_text(item: &Item) -> Option<Cow<'_, str>> {
    if let Some(message) = item.mqtt() {
        return std::str::from_utf8(message.payload).ok().map(Cow::from);
    }
    let mut json = Vec::new();
    write_payload(item, &mut json);
    String::from_utf8(json).ok().map(Cow::from)
}
