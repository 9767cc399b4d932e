//! Sources: integrations that read from a broker and write to tables.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What makes an [`Integration`](crate::integration::Integration) a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inbound {
    /// The database that it writes to. It cannot be dropped before the source.
    pub database: String,
    /// `None` if the payloads are line protocol.
    pub mapping: Option<Mapping>,
    /// Names from [`MAPPING_OPTIONS`](crate::mqtt::MAPPING_OPTIONS), and their values.
    pub options: Vec<(String, String)>,
    /// Identifies the server in default group names and client ids. The mnode sets it, and a restore changes it, so a
    /// restored server does not take messages away from the original.
    pub origin_ns: i64,
    /// MQTT filters that the source once had, and that the broker's session may still have. Oldest first.
    pub retired_filters: Vec<String>,
    /// The names of the MQTT sessions in which it has subscribed. Oldest first. The mnode keeps them, and executors ask
    /// for them with a [`SessionCall`](crate::source_pack::SessionCall).
    #[serde(skip)]
    pub sessions: Vec<String>,
}

/// Turns messages into rows of a super table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mapping {
    /// The super table, which need not exist yet.
    pub stable: String,
    /// The template of the child table's name.
    pub table: String,
    /// Names and templates of the tags.
    pub tags: Vec<(String, String)>,
    /// Names and templates of the columns.
    pub columns: Vec<(String, String)>,
    /// Whether each key that no column or tag names becomes a column.
    pub takes_all_keys: bool,
    /// How the payload is read.
    pub format: PayloadFormat,
}

/// The format of a mapped payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PayloadFormat {
    /// A JSON value.
    #[default]
    Json,
    /// One value as text.
    Text,
    /// Comma-separated values.
    Csv,
}

impl PayloadFormat {
    /// Every format.
    pub const ALL: [Self; 3] = [Self::Json, Self::Text, Self::Csv];

    /// As SQL and JSON spell it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Text => "TEXT",
            Self::Csv => "CSV",
        }
    }
}

/// The items of `topics` or `filters`: an array of strings, a string that holds such an array, or a string in which commas
/// separate them. `None` for any other value.
#[must_use]
pub fn list(value: &Value) -> Option<Vec<String>> {
    match value {
        Value::Array(items) => items.iter().map(|item| item.as_str().map(str::to_owned)).collect(),
        Value::String(text) if text.trim_start().starts_with('[') => serde_json::from_str(text).ok(),
        Value::String(text) => {
            Some(text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_list_is_an_array_or_has_commas() {
        assert_eq!(list(&json!(" a/#, b c,")).unwrap(), ["a/#", "b c"]);
        for array in [json!(["a,b", " c"]), json!(r#"["a,b", " c"]"#)] {
            assert_eq!(list(&array).unwrap(), ["a,b", " c"]);
        }
        for other in [json!(1), json!([1]), json!("[a"), json!({})] {
            assert_eq!(list(&other), None, "{other}");
        }
    }
}
