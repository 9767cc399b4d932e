//! The message that passes through rule chains.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::{Code, Error, Result};

/// The type of a message with telemetry.
pub const POST_TELEMETRY: &str = "POST_TELEMETRY_REQUEST";
/// The type of a message with attributes.
pub const POST_ATTRIBUTES: &str = "POST_ATTRIBUTES_REQUEST";
/// The longest message type.
pub const MESSAGE_TYPE_BYTES_MAX: usize = 255;
const NS_PER_MS: i64 = 1_000_000;

/// The id of a message, a queue, a chain or an alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// A version 7 UUID.
    #[must_use]
    pub fn at(now_ns: i64, random: [u8; 10]) -> Self {
        let ms = u64::try_from(now_ns / NS_PER_MS).unwrap_or(0);
        Self(uuid::Builder::from_unix_timestamp_millis(ms, &random).into_uuid().into_bytes())
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        uuid::Uuid::from_bytes(self.0).fmt(f)
    }
}

impl FromStr for Uuid {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let id = uuid::Uuid::try_parse(text).map(|id| Self(id.into_bytes()));
        id.map_err(|_| Error::with(Code::InvalidParameters, format_args!("not a UUID: id={text}")))
    }
}

/// The kind of an [`Originator`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EntityType {
    /// A table.
    Device,
    /// A query topic that does not select `tbname`.
    EntityView,
    /// A node that makes messages by itself.
    RuleNode,
    /// A chain.
    RuleChain,
    /// A database.
    Tenant,
}

impl EntityType {
    /// Every type.
    pub const ALL: [Self; 5] =
        [Self::Device, Self::EntityView, Self::RuleNode, Self::RuleChain, Self::Tenant];

    /// As JSON spells it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Device => "DEVICE",
            Self::EntityView => "ENTITY_VIEW",
            Self::RuleNode => "RULE_NODE",
            Self::RuleChain => "RULE_CHAIN",
            Self::Tenant => "TENANT",
        }
    }
}

/// What a message is about. `entity`, `database` and `name` identify it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Originator {
    /// Its kind.
    pub entity: EntityType,
    /// Empty for a node or a chain.
    pub database: String,
    /// The name of the table, topic, node, chain or database.
    pub name: String,
    /// The super table of a child table, and otherwise empty.
    pub stable: String,
}

impl Originator {
    /// A hash of its identity, as a version 8 UUID. It is stored, so it must not change.
    #[must_use]
    pub fn id(&self) -> Uuid {
        let parts = [self.entity.name(), &self.database, &self.name];
        // 128-bit FNV-1a. No UTF-8 text contains the separator.
        let bytes = parts.into_iter().flat_map(|part| part.bytes().chain([0xff]));
        let hash = bytes.fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, |hash: u128, byte| {
            (hash ^ u128::from(byte)).wrapping_mul(0x0100_0000_0000_0000_0000_013b)
        });
        Uuid(uuid::Builder::from_custom_bytes(hash.to_be_bytes()).into_uuid().into_bytes())
    }
}

/// The key-value pairs of a message. Clones share them until one is changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata(Arc<BTreeMap<String, String>>);

impl Metadata {
    /// The value of `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Adds or replaces a pair.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        Arc::make_mut(&mut self.0).insert(key.into(), value.into());
    }

    /// Removes a pair and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<String> {
        Arc::make_mut(&mut self.0).remove(key)
    }

    /// The pairs in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Metadata {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Self(Arc::new(pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect()))
    }
}

/// A message. Cloning it copies no text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Identifies it.
    pub id: Uuid,
    /// The time of the reading, or else when the message was made.
    pub ts_ns: i64,
    /// Such as [`POST_TELEMETRY`].
    pub kind: Arc<str>,
    /// Change it with [`Self::with_originator`].
    pub originator: Arc<Originator>,
    /// Usually JSON. Change it with [`Self::with_data`].
    pub data: Arc<str>,
    /// Its key-value pairs.
    pub metadata: Metadata,
    /// Whether a topic has read `data` from the originator's table, so that it must not be saved there again.
    pub is_stored: bool,
}

impl Message {
    /// The same message with other data.
    #[must_use]
    pub fn with_data(self, data: impl Into<Arc<str>>) -> Self {
        let data = data.into();
        Self { is_stored: self.is_stored && data == self.data, data, ..self }
    }

    /// The same message about something else.
    #[must_use]
    pub fn with_originator(self, originator: Arc<Originator>) -> Self {
        Self { is_stored: self.is_stored && originator == self.originator, originator, ..self }
    }

    /// [`Self::ts_ns`] in milliseconds, rounded down.
    #[must_use]
    pub const fn ts_ms(&self) -> i64 {
        self.ts_ns.div_euclid(NS_PER_MS)
    }

    /// The time of the event: the metadata `ts` if it is an integer of milliseconds other than [`Self::ts_ms`], and
    /// otherwise [`Self::ts_ns`].
    #[must_use]
    pub fn event_ns(&self) -> i64 {
        let changed = self.metadata.get("ts").and_then(|ms| ms.parse().ok()).filter(|ms| *ms != self.ts_ms());
        changed.map_or(self.ts_ns, |ms: i64| ms.saturating_mul(NS_PER_MS))
    }
}
