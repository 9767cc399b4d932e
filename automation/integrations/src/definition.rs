//! The part of an integration or a source that its user chooses.

use std::collections::BTreeSet;
use std::fmt;

use model::alert::{EVENTS_TOPIC, is_internal_topic};
use model::integration::{Direction, Integration, SecretJson, SinkType};
use model::mqtt::{Filter, MESSAGES_TOPIC};
use model::source::{self, Inbound};
use model::{Code, Error, Result, secrets};
use query::ast::IntegrationSource;
use serde_json::{Map, Value};

use crate::target;

pub(crate) const CLIENT: &str = "clientConfiguration";
const NAME_BYTES_MAX: usize = 255;
/// The limit for topics, and for filters.
const SOURCES_MAX: usize = 256;
/// The limit for the configuration, for all filters together, for a source's target, and for `additionalInfo`.
const JSON_BYTES_MAX: usize = 64 << 10;

pub(crate) type Object = Map<String, Value>;

/// It has no `Debug`, because it can hold passwords.
pub(crate) struct Definition {
    pub name: String,
    pub sink: SinkType,
    pub is_enabled: bool,
    pub flow: Flow,
    pub configuration: Object,
    pub additional_info: String,
}

/// The end of the messages' way that is in this server.
pub(crate) enum Flow {
    /// What an integration reads.
    Out(IntegrationSource),
    /// Where a source writes.
    In(Inbound),
}

impl Definition {
    /// Its secrets are masked, as in a definition that a client has read.
    pub fn of(integration: &Integration) -> Result<Self> {
        let flow = match (&integration.inbound, integration.filters.as_slice()) {
            (Some(inbound), _) => Flow::In(inbound.clone()),
            (None, []) if integration.reads_alerts() => Flow::Out(IntegrationSource::Alerts),
            (None, []) => Flow::Out(IntegrationSource::Topics(integration.topics.clone())),
            (None, filters) => Flow::Out(IntegrationSource::Mqtt(filters.to_vec())),
        };
        Ok(Self {
            name: integration.name.clone(),
            sink: integration.sink,
            is_enabled: integration.disabled_ms.is_none(),
            flow,
            configuration: masked_configuration(integration)?,
            additional_info: integration.additional_info.clone(),
        })
    }

    /// The topics that its consumer group reads.
    pub fn topics(&self) -> Vec<String> {
        match &self.flow {
            Flow::Out(IntegrationSource::Topics(topics)) => topics.clone(),
            Flow::Out(IntegrationSource::Mqtt(_)) => vec![MESSAGES_TOPIC.to_owned()],
            Flow::Out(IntegrationSource::Alerts) => vec![EVENTS_TOPIC.to_owned()],
            Flow::In(_) => Vec::new(),
        }
    }

    /// Empty unless it forwards the messages of the MQTT listener.
    pub fn filters(&self) -> &[Filter] {
        match &self.flow {
            Flow::Out(IntegrationSource::Topics(_) | IntegrationSource::Alerts) | Flow::In(_) => &[],
            Flow::Out(IntegrationSource::Mqtt(filters)) => filters,
        }
    }

    pub const fn reads_alerts(&self) -> bool {
        matches!(self.flow, Flow::Out(IntegrationSource::Alerts))
    }

    /// Unless its user has chosen otherwise, a notification is retried without a limit, and a missing value does not
    /// fail its templates. Such a notification would hold up those of all alerts.
    pub fn set_alert_defaults(&mut self) {
        if let Some(client) = self.configuration.get_mut(CLIENT).and_then(Value::as_object_mut) {
            client.entry("templateMissing").or_insert("empty".into());
        }
        let delivery = self.configuration.entry("delivery").or_insert_with(|| Object::new().into());
        if let Some(delivery) = delivery.as_object_mut().filter(|keys| !keys.contains_key("ackStrategy")) {
            delivery.insert("ackStrategy".into(), "RETRY_ALL".into());
            delivery.entry("retries").or_insert(0.into());
        }
    }

    pub const fn inbound(&self) -> Option<&Inbound> {
        match &self.flow {
            Flow::Out(_) => None,
            Flow::In(inbound) => Some(inbound),
        }
    }

    pub const fn direction(&self) -> Direction {
        if self.inbound().is_some() { Direction::Source } else { Direction::Sink }
    }

    /// Checks what needs neither the catalog nor an executor, and returns the configuration as it is stored.
    pub fn validate(&self) -> Result<SecretJson> {
        if self.name.is_empty() || self.name.len() > NAME_BYTES_MAX || self.name.contains(char::is_control) {
            return Err(invalid(
                "name",
                format_args!("expected 1 to {NAME_BYTES_MAX} bytes without control characters"),
            ));
        }
        match &self.flow {
            Flow::Out(IntegrationSource::Topics(topics)) => {
                check_sources("configuration.topics", "topic", topics.iter().map(String::as_str))?;
                if let Some(topic) = topics.iter().find(|topic| is_internal_topic(topic)) {
                    return Err(invalid(
                        "configuration.topics",
                        format_args!("{topic:.255} belongs to alerts"),
                    )
                    .hint("use FROM ALERTS, and name the integration after NOTIFY in an alert"));
                }
            }
            Flow::Out(IntegrationSource::Mqtt(filters)) => {
                check_sources("configuration.topicFilters", "filter", filters.iter().map(Filter::as_str))?;
            }
            Flow::In(Inbound { mapping: Some(mapping), .. }) => {
                target::check_variables(self.sink, &client_list(&self.configuration, "filters"), mapping)?;
            }
            Flow::Out(IntegrationSource::Alerts) | Flow::In(_) => {}
        }
        self.starts_at_latest()?;
        self.is_spread()?;
        let text = serde_json::to_string(&self.configuration).map_err(Error::internal)?;
        for (path, bytes) in [
            ("configuration", text.len()),
            ("configuration.topicFilters", self.filters().iter().map(|filter| filter.as_str().len()).sum()),
            ("into", self.inbound().map_or(0, |inbound| target::to_sql(inbound).len())),
            ("additionalInfo", self.additional_info.len()),
        ] {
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
        match self.delivery("from") {
            None => Ok(true),
            Some(Value::String(from)) if from.eq_ignore_ascii_case("latest") => Ok(true),
            Some(Value::String(from)) if from.eq_ignore_ascii_case("earliest") => Ok(false),
            Some(_) if self.sink == SinkType::Email => {
                Err(invalid("delivery.from", "expected latest or earliest")
                    .hint("the keys for an e-mail's addresses are sender and recipients"))
            }
            Some(_) => Err(invalid("delivery.from", "expected latest or earliest")),
        }
    }

    pub fn is_spread(&self) -> Result<bool> {
        let spread = self.delivery("spread").map_or(Some(false), Value::as_bool);
        spread.ok_or_else(|| invalid("delivery.spread", "expected true or false"))
    }

    pub fn delivery(&self, key: &str) -> Option<&Value> {
        self.configuration.get("delivery")?.get(key).filter(|value| !value.is_null())
    }
}

fn check_sources<'a>(path: &str, kind: &str, names: impl ExactSizeIterator<Item = &'a str>) -> Result<()> {
    if !(1..=SOURCES_MAX).contains(&names.len()) {
        return Err(invalid(path, format_args!("expected 1 to {SOURCES_MAX} {kind}s")));
    }
    let mut seen = BTreeSet::new();
    match names.into_iter().find(|name| !seen.insert(*name)) {
        Some(name) => Err(invalid(path, format_args!("{kind}={name:.255} is listed twice"))),
        None => Ok(()),
    }
}

/// The stored configuration as users see it.
pub(crate) fn masked_configuration(integration: &Integration) -> Result<Object> {
    let mut configuration = configuration_of(integration)?;
    secrets::mask(&mut configuration);
    Ok(configuration)
}

/// The stored configuration, with its secrets.
pub(crate) fn configuration_of(integration: &Integration) -> Result<Object> {
    serde_json::from_str(&integration.configuration.0).map_err(|_| {
        Error::internal(format_args!("the stored configuration is not a JSON object: id={}", integration.id))
    })
}

/// The `topics` or `filters` of a source. An executor has validated them, or will.
pub(crate) fn client_list(configuration: &Object, key: &str) -> Vec<String> {
    configuration.get(CLIENT).and_then(|client| client.get(key)).and_then(source::list).unwrap_or_default()
}

/// An error about the member at a JSON path. `problem` must not quote the value, which may be a secret.
pub(crate) fn invalid(path: &str, problem: impl fmt::Display) -> Error {
    Error::with(Code::IntegrationConfig, format_args!("{path}: {problem}"))
}
