//! MQTT messages and topic filters, and the names under which the server stores messages.

mod charge;
mod filter;
mod overflow;

use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};

pub use self::charge::MemoryCharge;
pub use self::filter::{Filter, check_client_topic, check_topic, is_system_topic};
pub use self::overflow::{
    OVERFLOW_COLUMN, OVERFLOWED_PROPERTIES, Overflow, STORED_BLOB_BYTES_MAX, overflowed_topic,
};

/// The database that holds MQTT messages. The first message or MQTT integration creates it.
pub const DATABASE: &str = "_mqtt";

/// The topic that integrations with an MQTT source read. Each row is one [`Message`], in the columns `ts`, `payload`,
/// `qos`, `retain`, `client_id`, `node`, `props` and `topic`, in this order. [`OVERFLOW_COLUMN`] follows once it exists.
pub const MESSAGES_TOPIC: &str = "_mqtt_messages";

/// The super table of [`DATABASE`] that has a child table for each persistent session.
pub const SESSIONS_STABLE: &str = "sessions";

/// Ends [`Message::queued_for`] if further sessions may be owed the message. The connected ones get it live.
pub const UNLISTED_SESSIONS: u64 = u64::MAX;

/// The options of a mapping: the unit, the zone and the format of the times in its payloads, and whether a changed
/// value replaces a tag.
pub const MAPPING_OPTIONS: [&str; 4] = ["timeUnit", "timeZone", "timeFormat", "updateTags"];

/// A published message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// A valid topic name.
    pub topic: String,
    /// Any bytes.
    pub payload: Vec<u8>,
    /// 0, 1 or 2.
    pub qos: u8,
    /// Whether the publisher asked to retain it.
    pub retain: bool,
    /// The publisher.
    pub client_id: Arc<str>,
    /// When the listener received it, in nanoseconds since the epoch.
    pub received_ns: i64,
    /// Empty for most messages.
    pub properties: Properties,
    /// The ascending ids of the persistent sessions in whose queues it was put. They do not get it live. The list of a
    /// will ends with [`UNLISTED_SESSIONS`].
    #[serde(skip)]
    pub queued_for: OnceLock<Arc<[u64]>>,
    /// Set once it waits for a slow subscriber, and counts against the node's memory for clients.
    #[serde(skip)]
    pub charge: MemoryCharge,
}

/// What travels with a message besides its payload. The column `props` holds it as JSON, or NULL if it is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Properties {
    /// MQTT 5 user properties, in order. A name may repeat.
    pub user: Vec<(String, String)>,
    /// The MQTT 5 content type.
    pub content_type: Option<String>,
    /// The MQTT 5 response topic.
    pub response_topic: Option<String>,
    /// The MQTT 5 correlation data.
    pub correlation_data: Option<Vec<u8>>,
    /// The MQTT 5 payload format indicator.
    pub is_utf8: bool,
    /// The MQTT 5 message expiry interval, counted from [`Message::received_ns`].
    pub expiry_sec: Option<u32>,
    /// The common name in the publisher's client certificate.
    pub client_cert_cn: Option<String>,
}
