//! What an integration reads.

use serde_json::Value;

/// The name of the control that chooses between topics, MQTT filters and alerts. Its value is one of [`Source::KEYS`].
pub(super) const SOURCE: &str = "source";
pub(super) const TOPICS: &str = "topics";
pub(super) const FILTERS: &str = "topicFilters";
pub(super) const ALERTS: &str = "alerts";

pub(in super::super) struct Source<'a> {
    pub is_mqtt: bool,
    pub is_alerts: bool,
    /// The topics or the filters.
    pub names: Vec<&'a str>,
}

impl<'a> Source<'a> {
    /// The members of a configuration that can hold the source.
    pub const KEYS: [&'static str; 3] = [TOPICS, FILTERS, ALERTS];

    pub fn of(entity: &'a Value) -> Self {
        let list = |key: &str| entity.get("configuration")?.get(key)?.as_array();
        let names = list(FILTERS).or_else(|| list(TOPICS)).into_iter().flatten().filter_map(Value::as_str);
        let is_alerts = entity.pointer("/configuration/alerts") == Some(&Value::Bool(true));
        Self { is_mqtt: list(FILTERS).is_some(), is_alerts, names: names.collect() }
    }

    pub const fn key(&self) -> &'static str {
        match (self.is_mqtt, self.is_alerts) {
            (true, _) => FILTERS,
            (_, true) => ALERTS,
            _ => TOPICS,
        }
    }
}
