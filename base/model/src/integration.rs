//! Integrations as the catalog stores them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::error::{Code, Error, Result};
use crate::ids::VgroupId;
use crate::mqtt::Filter;
use crate::source::Inbound;

/// The key of the template that replaces the envelope in the sinks that write to brokers.
pub const PAYLOAD_TEMPLATE: &str = "payloadTemplate";

/// The prefix of an integration's consumer group.
const GROUP_PREFIX: &str = "_ie.";

/// Forwards topics to a sink or, as a source, writes a broker's messages to tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Integration {
    /// Never changes, also not with the name.
    pub id: IntegrationId,
    /// Unique, and at most 255 bytes.
    pub name: String,
    /// Never changes.
    pub sink: SinkType,
    /// The user who created it.
    pub owner: String,
    /// Milliseconds since the epoch.
    pub created_ms: i64,
    /// When it was disabled. `None` while it is enabled.
    pub disabled_ms: Option<i64>,
    /// Rises with every change. An executor then restarts the integration.
    pub revision: u64,
    /// The topics that it reads. With an MQTT source, only [`MESSAGES_TOPIC`](crate::mqtt::MESSAGES_TOPIC).
    pub topics: Vec<String>,
    /// The MQTT messages that it forwards. Empty unless its source is MQTT.
    pub filters: Vec<Filter>,
    /// Whether every eligible executor runs it and takes a share of its vgroups.
    pub is_spread: bool,
    /// Delivery starts at these versions, unless the group has committed later ones. Any other vgroup is read from its
    /// first retained version.
    pub start: Vec<StartOffset>,
    /// Whether its offsets were deleted because it was disabled for too long.
    pub is_backlog_dropped: bool,
    /// An object with the members `clientConfiguration`, `delivery` and `metadata`, each optional.
    pub configuration: SecretJson,
    /// Free JSON text of the user, or empty.
    pub additional_info: String,
    /// Set for a source, which has no `topics`, `filters` or `start`. An integration never becomes a source, or the reverse.
    pub inbound: Option<Inbound>,
}

impl Integration {
    /// Whether it is a source.
    #[must_use]
    pub const fn direction(&self) -> Direction {
        if self.inbound.is_some() { Direction::Source } else { Direction::Sink }
    }
}

/// Which way the messages of an [`Integration`] travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To another system. Users know only these as integrations.
    Sink,
    /// From a broker.
    Source,
}

impl Direction {
    /// The word in statements.
    #[must_use]
    pub const fn keyword(self) -> &'static str {
        match self {
            Self::Sink => "INTEGRATION",
            Self::Source => "SOURCE",
        }
    }

    /// The word in messages, routes and commands.
    #[must_use]
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Sink => "integration",
            Self::Source => "source",
        }
    }

    /// The error for one that does not exist. `which` is its name or id.
    pub fn missing(self, which: impl fmt::Display) -> Error {
        match self {
            Self::Sink => Error::with(Code::IntegrationNotExist, which),
            Self::Source => Error::text(Code::IntegrationNotExist, format!("source does not exist: {which}"))
                .hint("SHOW SOURCES lists them"),
        }
    }
}

/// The first version of a vgroup that an integration delivers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartOffset {
    /// The topic's name.
    pub topic: String,
    /// A vgroup of the topic.
    pub vgroup: VgroupId,
    /// Earlier versions are skipped.
    pub version: u64,
}

/// JSON text that may hold passwords. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretJson(pub String);

impl fmt::Debug for SecretJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// A UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IntegrationId(pub [u8; 16]);

impl IntegrationId {
    /// A version 4 UUID.
    #[must_use]
    pub const fn from_random(mut bytes: [u8; 16]) -> Self {
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
    }

    /// The name of its consumer group.
    #[must_use]
    pub fn group(self) -> String {
        format!("{GROUP_PREFIX}{self}")
    }

    /// The id that a consumer group's name contains, if any.
    #[must_use]
    pub fn of_group(group: &str) -> Option<Self> {
        group.strip_prefix(GROUP_PREFIX)?.parse().ok()
    }
}

impl fmt::Display for IntegrationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&uuid::Uuid::from_bytes(self.0), f)
    }
}

impl FromStr for IntegrationId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let id = uuid::Uuid::try_parse(text).map(|id| Self(id.into_bytes()));
        let id = id.ok().filter(|id| id.to_string().eq_ignore_ascii_case(text));
        id.ok_or_else(|| Error::with(Code::InvalidParameters, "the integration id is not a UUID"))
    }
}

/// The kind of system that an integration writes to, or a source reads from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SinkType {
    /// A webhook.
    Http,
    /// An MQTT broker.
    Mqtt,
    /// A Kafka cluster.
    Kafka,
    /// A PostgreSQL table.
    Postgresql,
    /// A Redis stream or channel.
    Redis,
    /// A RabbitMQ exchange.
    Rabbitmq,
    /// A mail server.
    Email,
}

impl SinkType {
    /// Every type.
    pub const ALL: [Self; 7] =
        [Self::Http, Self::Mqtt, Self::Kafka, Self::Postgresql, Self::Redis, Self::Rabbitmq, Self::Email];

    /// The types that a source can have.
    pub const SOURCES: [Self; 2] = [Self::Mqtt, Self::Kafka];

    /// The type of a source that `text` names, in any case.
    ///
    /// # Errors
    /// [`Code::IntegrationConfig`] unless it is one of [`Self::SOURCES`].
    pub fn of_source(text: &str) -> Result<Self> {
        Self::SOURCES.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            Error::with(Code::IntegrationConfig, format_args!("a source cannot have type={text:.64}"))
                .hint(format!("use {}", Self::SOURCES.map(Self::name).join(" or ")))
        })
    }

    /// As SQL and JSON spell it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Http => "HTTP",
            Self::Mqtt => "MQTT",
            Self::Kafka => "KAFKA",
            Self::Postgresql => "POSTGRESQL",
            Self::Redis => "REDIS",
            Self::Rabbitmq => "RABBITMQ",
            Self::Email => "EMAIL",
        }
    }
}

impl fmt::Display for SinkType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for SinkType {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Self::ALL.into_iter().find(|sink| sink.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            Error::with(Code::IntegrationConfig, format_args!("unknown type={text}"))
                .hint(format!("use one of {}", Self::ALL.map(Self::name).join(", ")))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_standard_uuid_form_names_a_managed_group() {
        let id = IntegrationId::from_random([0xab; 16]);
        assert_eq!(id.group(), "_ie.abababab-abab-4bab-abab-abababababab");
        assert_eq!(IntegrationId::of_group(&id.group()), Some(id));
        for other in ["_ie.", "_ie.ab", "_ie.ababababab-ab-4bab-abab-abababababab", &id.to_string()] {
            assert_eq!(IntegrationId::of_group(other), None, "{other}");
        }
    }
}
