//! Parses and validates an integration's configuration, without using the network.

mod fields;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use model::integration::{SecretJson, SinkType};
use model::{Code, Error, Result};

pub(crate) use self::fields::Fields;
use crate::sink::SinkConfig;
use crate::{AckStrategy, Settings};

const DAY_SEC: u32 = 86_400;
const DAY_MS: u32 = DAY_SEC * 1000;

/// The user's constants, which envelopes and templates contain.
pub(crate) type Metadata = BTreeMap<String, String>;

/// A valid configuration. It has no `Debug`, because it holds secrets.
pub(crate) struct Config {
    pub delivery: Delivery,
    /// About keys that have no effect.
    pub warnings: Vec<String>,
    pub sink: SinkConfig,
    pub metadata: Metadata,
}

/// How packs are submitted and retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delivery {
    /// `None` is SKIP_ALL.
    pub retry: Option<Retry>,
    pub pack_timeout: Duration,
    /// Whether at most one message of an originator is in flight.
    pub is_ordered: bool,
    /// Whether a message is a block of rows rather than a row.
    pub is_per_block: bool,
}

/// The parameters of RETRY_ALL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retry {
    /// 0 retries for ever.
    pub retries: u32,
    pub pause: Duration,
}

impl Config {
    /// Errors name the JSON path and never quote a value, which may be a secret.
    pub(crate) fn parse(sink: SinkType, configuration: &SecretJson, settings: &Settings) -> Result<Self> {
        let mut root = Fields::parse("configuration", &configuration.0)?;
        if root.has("topicFilters") {
            let text = "configuration.topicFilters: MQTT sources are not supported yet, use a topic";
            return Err(Error::with(Code::IntegrationConfig, text));
        }
        let delivery = root.object("delivery", |fields| Delivery::parse(fields, settings))?;
        let metadata = root.object("metadata", Fields::remaining_texts)?;
        let sink = root
            .object("clientConfiguration", |fields| SinkConfig::parse(sink, fields, delivery, &metadata))?;
        Ok(Self { delivery, warnings: root.finish(), sink, metadata })
    }
}

impl Delivery {
    fn parse(fields: &mut Fields, settings: &Settings) -> Result<Self> {
        let defaults = &settings.integration_msg;
        let is_retried = fields.choice("ackStrategy", &[("SKIP_ALL", false), ("RETRY_ALL", true)])?;
        let retries = fields.integer("retries", 0..=u32::MAX)?.unwrap_or(defaults.retries);
        let pause_sec = fields.integer("pauseBetweenRetriesSec", 0..=DAY_SEC)?;
        let pause = Duration::from_secs(pause_sec.map_or(defaults.pause_between_retries_sec, u64::from));
        let timeout_ms = fields.integer("packProcessingTimeoutMs", 1..=DAY_MS)?;
        let is_ordered = fields.choice("ordering", &[("originator", true), ("none", false)])?;
        let is_per_block = fields.choice("granularity", &[("row", false), ("block", true)])?;
        // Only validated: a write wakes a poll at once, and the server applies `from` when it saves the integration.
        fields.integer("pollIntervalMs", 1..=DAY_MS)?;
        fields.choice("from", &[("latest", ()), ("earliest", ())])?;
        if fields.boolean("spread")? == Some(true) {
            return Err(fields
                .invalid("spread", "is not supported yet")
                .hint("remove it, or set it to false"));
        }
        let is_retried = is_retried.unwrap_or(defaults.ack_strategy == AckStrategy::RetryAll);
        Ok(Self {
            retry: is_retried.then_some(Retry { retries, pause }),
            pack_timeout: Duration::from_millis(
                timeout_ms.map_or(defaults.pack_processing_timeout_ms, u64::from),
            ),
            is_ordered: is_ordered.unwrap_or(true),
            is_per_block: is_per_block.unwrap_or(false),
        })
    }
}
