//! The values of formats that do not say which column type they want: JSON, CSV and plain text.

use std::borrow::Cow;

use serde_json::Value as Json;

use super::marker::is_missing_marker;

/// A loosely typed value that is not null.
#[derive(Clone, Debug)]
pub enum Datum<'a> {
    /// A JSON boolean.
    Bool(bool),
    /// In JSON syntax.
    Number(&'a str),
    /// A JSON string, or an object or array as JSON. `type_cast` decides whether it may count as a number.
    Text(Cow<'a, str>),
    /// From a format without types. It is a number or a bool if it spells one.
    Untyped(Cow<'a, str>),
    /// A name, such as a topic level. Like `Untyped`, but a new column for it is always text.
    Label(Cow<'a, str>),
    /// A payload that is not UTF-8.
    Bytes(&'a [u8]),
}

impl<'a> Datum<'a> {
    /// `None` for null.
    #[must_use]
    pub fn of_json(value: &'a Json) -> Option<Self> {
        Some(match value {
            Json::Null => return None,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => Self::Number(number.as_str()),
            Json::String(text) => Self::Text(text.into()),
            Json::Array(_) | Json::Object(_) => Self::Text(value.to_string().into()),
        })
    }

    /// `None` unless it is UTF-8.
    #[inline]
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Bool(value) => Some(if *value { "true" } else { "false" }),
            Self::Number(text) => Some(text),
            Self::Text(text) | Self::Untyped(text) | Self::Label(text) => Some(text),
            Self::Bytes(_) => None,
        }
    }

    /// As it was sent, without the quotes and escapes of a string.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            _ => self.text().unwrap_or_default().as_bytes(),
        }
    }

    /// Whether it is text that stands in for a reading, such as `n/a`.
    #[must_use]
    pub fn is_missing_marker(&self) -> bool {
        match self {
            Self::Text(text) => is_missing_marker(text),
            Self::Untyped(text) | Self::Label(text) => is_missing_marker(text.trim()),
            Self::Bool(_) | Self::Number(_) | Self::Bytes(_) => false,
        }
    }
}
