//! What MQTT and Kafka sources both use when they are opened.

use model::Result;
use model::fields::Fields;
use model::integration::IntegrationId;

/// What a source is opened with, besides its configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity<'a> {
    pub(crate) id: IntegrationId,
    pub(crate) name: &'a str,
    /// Tells a restored server from the original, whose sources have the same ids.
    pub(crate) origin_ns: i64,
    /// Milliseconds since the epoch.
    pub(crate) created_ms: i64,
    /// The MQTT filters that the broker's session may still have.
    pub(crate) retired_filters: &'a [String],
}

impl Identity<'_> {
    /// The default MQTT client id and Kafka group.
    pub(super) fn broker_name(&self) -> String {
        format!("tidemark-{:x}-{}", self.origin_ns, self.id)
    }
}

/// Reads the required list `key` of up to `count_max` distinct strings.
pub(super) fn list(fields: &mut Fields, key: &str, count_max: usize) -> Result<Vec<String>> {
    let value = fields.value(key).ok_or_else(|| fields.invalid(key, "is required"))?;
    let mut items = model::source::list(&value).unwrap_or_default();
    if items.is_empty() || items.len() > count_max {
        return Err(
            fields.invalid(key, format_args!("must list 1 to {count_max} strings, separated by commas"))
        );
    }
    items.sort();
    items.dedup();
    Ok(items)
}
