//! The part of an integration that its user chooses.

use std::collections::BTreeSet;

use model::integration::{Integration, SecretJson, SinkType};
use model::{Error, Result};
use serde_json::{Map, Value};

use super::invalid;

const NAME_BYTES_MAX: usize = 255;
const TOPICS_MAX: usize = 256;
/// The limit for the configuration, and for `additionalInfo`.
const JSON_BYTES_MAX: usize = 64 << 10;

pub(super) type Object = Map<String, Value>;

/// It has no `Debug`, because it can hold passwords.
pub(super) struct Definition {
    pub name: String,
    pub sink: SinkType,
    pub is_enabled: bool,
    pub topics: Vec<String>,
    pub configuration: Object,
    pub additional_info: String,
}

impl Definition {
    pub fn of(integration: &Integration) -> Result<Self> {
        Ok(Self {
            name: integration.name.clone(),
            sink: integration.sink,
            is_enabled: integration.disabled_ms.is_none(),
            topics: integration.topics.clone(),
            configuration: configuration_of(integration)?,
            additional_info: integration.additional_info.clone(),
        })
    }

    /// Checks what needs neither the catalog nor an executor, and returns the configuration as it is stored.
    pub fn validate(&self) -> Result<SecretJson> {
        if self.name.is_empty() || self.name.len() > NAME_BYTES_MAX || self.name.contains(char::is_control) {
            return Err(invalid(
                "name",
                format_args!("expected 1 to {NAME_BYTES_MAX} bytes without control characters"),
            ));
        }
        if self.topics.is_empty() || self.topics.len() > TOPICS_MAX {
            return Err(invalid(
                "configuration.topics",
                format_args!("expected 1 to {TOPICS_MAX} topic names"),
            ));
        }
        let mut seen = BTreeSet::new();
        if let Some(topic) = self.topics.iter().find(|topic| !seen.insert(*topic)) {
            return Err(invalid("configuration.topics", format_args!("topic={topic} is listed twice")));
        }
        self.starts_at_latest()?;
        let text = serde_json::to_string(&self.configuration).map_err(Error::internal)?;
        for (path, bytes) in [("configuration", text.len()), ("additionalInfo", self.additional_info.len())] {
            if bytes > JSON_BYTES_MAX {
                return Err(invalid(
                    path,
                    format_args!("{bytes} bytes, at most {JSON_BYTES_MAX} are allowed"),
                ));
            }
        }
        Ok(SecretJson(text))
    }

    /// Whether `delivery.from` skips the rows that a new topic already has.
    pub fn starts_at_latest(&self) -> Result<bool> {
        match self.configuration.get("delivery").and_then(|delivery| delivery.get("from")) {
            None | Some(Value::Null) => Ok(true),
            Some(Value::String(from)) if from.eq_ignore_ascii_case("latest") => Ok(true),
            Some(Value::String(from)) if from.eq_ignore_ascii_case("earliest") => Ok(false),
            Some(_) => Err(invalid("delivery.from", "expected latest or earliest")),
        }
    }
}

/// The stored configuration, with its secrets.
pub(super) fn configuration_of(integration: &Integration) -> Result<Object> {
    serde_json::from_str(&integration.configuration.0).map_err(|_| {
        Error::internal(format_args!("the stored configuration is not a JSON object: id={}", integration.id))
    })
}
