//! A value that is not stored as it was sent.

use model::limits::NAME_BYTES_MAX;
use model::{Code, Error};

use crate::value::{Data, Datum, Scalar};

/// A value, row or message that is not stored as it was sent, and why.
#[derive(Clone, Debug)]
pub struct RejectedValue {
    /// The key, field or tag. Empty for a whole row or message.
    pub key: String,
    /// The start of what was sent. It need not be UTF-8.
    pub value: Vec<u8>,
    /// Its hint is the remedy.
    pub reason: Error,
}

impl RejectedValue {
    /// The most bytes that are kept of a value.
    pub const VALUE_BYTES_MAX: usize = 4 << 10;

    /// Keeps the start of a long key or value.
    #[must_use]
    pub fn new(key: &str, value: &[u8], reason: Error) -> Self {
        let key = key.get(..key.floor_char_boundary(NAME_BYTES_MAX)).unwrap_or_default();
        // A character has at most three continuation bytes. Cutting before it keeps text valid.
        let is_boundary = |at: &usize| value.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
        let end = (Self::VALUE_BYTES_MAX - 3..=Self::VALUE_BYTES_MAX).rev().find(is_boundary);
        let value = value.get(..end.unwrap_or(Self::VALUE_BYTES_MAX)).unwrap_or(value);
        Self { key: key.to_owned(), value: value.to_vec(), reason }
    }

    /// For a loosely typed value.
    #[must_use]
    pub fn of_datum(key: &str, value: &Datum<'_>, reason: Error) -> Self {
        Self::new(key, value.bytes(), reason)
    }

    /// For a typed value.
    #[must_use]
    pub fn of_scalar(key: &str, value: &Scalar<'_>, reason: Error) -> Self {
        match &value.data {
            Data::Bytes(bytes) => Self::new(key, bytes, reason),
            _ => Self::new(key, value.spelling().as_bytes(), reason),
        }
    }

    /// For a tag of a point whose existing `table` has NULL for it.
    pub(crate) fn unset_tag(table: &str, key: &str, text: &str) -> Self {
        let (table, tag) = (model::quote_name(table), model::quote_name(key));
        let reason = Error::text(Code::LineFormat, format!("the point is stored without a tag: key={key}"))
            .hint(format!(
                "its table has NULL for it: run ALTER TABLE {table} SET TAG {tag} = {}, or stop sending the tag",
                model::quote_text(text)
            ));
        Self::new(key, text.as_bytes(), reason)
    }

    /// For a missing-value marker that was written as text, and is left out because its key has no column.
    #[must_use]
    pub fn missing_marker(key: &str, text: &str) -> Self {
        let reason = Error::text(
            Code::LineFormat,
            format!("the text stands for a missing reading, so no column is created: key={key}"),
        )
        .hint("to store it as text, create the column first; any other value creates it too");
        Self::new(key, text.as_bytes(), reason)
    }
}
