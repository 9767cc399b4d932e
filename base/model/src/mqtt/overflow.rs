//! What the row of a message holds besides its columns, if the topic or the properties are too long for those.

use serde::{Deserialize, Serialize};

use super::Properties;

/// The BLOB column that holds an [`Overflow`] as JSON, or NULL. The first message that needs it adds it.
pub const OVERFLOW_COLUMN: &str = "_overflow";

/// The value of the column `props` if the properties are in [`OVERFLOW_COLUMN`].
pub const OVERFLOWED_PROPERTIES: &str = r#"{"overflow":true}"#;

/// The longest BLOB in [`DATABASE`](super::DATABASE). It has room for any part of the largest packet.
pub const STORED_BLOB_BYTES_MAX: usize = 32 << 20;

/// The long parts of a stored message. A reader names only the part that it needs, and skips the other as
/// [`IgnoredAny`](serde::de::IgnoredAny).
#[derive(Debug, Serialize, Deserialize)]
pub struct Overflow<Topic, Props> {
    /// The whole topic. The tag `topic` then has its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<Topic>,
    /// The [`Properties`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub props: Option<Props>,
}

/// The topic in a value of [`OVERFLOW_COLUMN`], if it has one.
#[must_use]
pub fn overflowed_topic(overflow: &[u8]) -> Option<String> {
    serde_json::from_slice::<Overflow<String, serde::de::IgnoredAny>>(overflow).ok()?.topic
}

impl Properties {
    /// Reads them from the columns `props` and [`OVERFLOW_COLUMN`]. Only `props` says where they are, because a write
    /// that does not know the other column yet leaves the value of an overwritten row in it.
    #[must_use]
    pub fn of_columns(props: Option<&str>, overflow: Option<&[u8]>) -> Self {
        let found = match (props, overflow) {
            (Some(OVERFLOWED_PROPERTIES), Some(json)) => {
                let overflow = serde_json::from_slice::<Overflow<serde::de::IgnoredAny, Self>>(json);
                overflow.ok().and_then(|overflow| overflow.props)
            }
            _ => props.and_then(|json| serde_json::from_str(json).ok()),
        };
        found.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overflow_of_an_overwritten_row_gives_no_properties() {
        let long = Properties { content_type: Some("long".into()), ..Properties::default() };
        let json = serde_json::to_vec(&Overflow { topic: Some("a/\"b"), props: Some(&long) }).unwrap();
        assert_eq!(overflowed_topic(&json).as_deref(), Some("a/\"b"));
        assert_eq!(Properties::of_columns(Some(OVERFLOWED_PROPERTIES), Some(&json)), long);
        assert_eq!(Properties::of_columns(None, Some(&json)), Properties::default());
        let short = Properties { is_utf8: true, ..Properties::default() };
        assert_eq!(Properties::of_columns(Some(r#"{"isUtf8":true}"#), Some(&json)), short);
        assert_eq!(overflowed_topic(br#"{"props":{}}"#), None);
    }
}
