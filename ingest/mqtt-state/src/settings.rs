//! The settings of the message store.

use ingest::TimeRules;
use row_writer::IngestSettings;

/// How messages become rows.
#[derive(Clone, Debug)]
pub struct MqttStoreSettings {
    /// Whether a message that no mapping or integration matches is stored in `_mqtt.messages`.
    pub store_unmatched: bool,
    /// Whether an unknown telemetry key adds a column. Otherwise it is dropped.
    pub auto_columns: bool,
    /// Whether a JSON string that spells a number counts as that number.
    pub type_cast: bool,
    /// Whether an integer gets a BIGINT column instead of a DOUBLE.
    pub integers_as_bigint: bool,
    /// The longest text value, or 0 for the limit of a column.
    pub max_string_bytes: usize,
    /// The most topics with a retained message.
    pub retained_max: usize,
    /// The most memory that the retained messages of one filter may take.
    pub filter_bytes_max: usize,
    /// The most child tables of topics in `_mqtt`. A topic has one in `messages`, and one in `retained`.
    pub topics_max: usize,
    /// The longest time for which a session outlives its connection.
    pub session_expiry_max_sec: u32,
    /// The most persistent sessions in the cluster.
    pub sessions_max: usize,
    /// The most messages that wait in the queue of one session.
    pub session_queue_max: usize,
    /// The most bytes of messages that wait there.
    pub session_queue_bytes_max: usize,
    /// Whether what devices send goes to the queue Main instead of their tables.
    pub ingests_into_queue: bool,
}

impl Default for MqttStoreSettings {
    fn default() -> Self {
        Self {
            store_unmatched: true,
            auto_columns: true,
            type_cast: true,
            integers_as_bigint: false,
            max_string_bytes: 0,
            retained_max: 100_000,
            filter_bytes_max: 64 << 20,
            topics_max: 1_000_000,
            session_expiry_max_sec: 604_800,
            sessions_max: 100_000,
            session_queue_max: 10_000,
            session_queue_bytes_max: 256 << 20,
            ingests_into_queue: false,
        }
    }
}

impl MqttStoreSettings {
    /// The conversion rules, which also apply to the writes of rule chains.
    #[must_use]
    pub const fn ingest(&self, zone: model::Zone) -> IngestSettings {
        let Self { auto_columns, type_cast, integers_as_bigint, max_string_bytes, .. } = *self;
        IngestSettings {
            auto_columns,
            type_cast,
            integers_as_bigint,
            max_string_bytes,
            time: TimeRules::in_zone(zone),
        }
    }
}
