//! The `[executor.mqtt]` table of the configuration file.

use std::time::Duration;

use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};
use services::MqttStoreSettings;

use super::rate::Rate;

/// The label of this listener in the metrics of the memory for clients.
pub(super) const LISTENER: &str = "mqtt";
/// The memory that each message of `outbound_queue` stands for.
const OUTBOUND_BYTES_EACH: usize = 64 << 10;
/// This many of the largest packets fit any queue.
const BURST_PACKETS: usize = 8;

/// The settings of the MQTT listener. docs/mqtt.md describes them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MqttSettings {
    /// Whether clients may connect without credentials.
    pub anonymous: bool,
    /// Whether anonymous clients get persistent sessions. They share one namespace of client ids.
    pub anonymous_sessions: bool,
    /// Whether the HTTP port accepts device tokens.
    pub http_devices: HttpDevices,
    /// Whether repeated failed logins block the client's IP address for a while.
    pub ip_limits: bool,
    /// Whether clients may subscribe to `#`.
    pub allow_root_wildcard: bool,
    /// Whether messages that match no mapping and no integration are stored.
    pub store_unmatched: bool,
    /// Where the telemetry and attributes of devices go.
    pub ingest: MqttIngest,
    /// Whether unknown telemetry keys add columns.
    pub auto_columns: bool,
    /// Whether text that parses as a number is stored as one.
    pub type_cast: bool,
    /// The type of a new column for a number.
    pub numbers: MqttNumbers,
    /// Has no effect, because a bad payload is always acknowledged. Existing files may set it.
    pub ack_bad_payload: bool,
    /// The largest packet that a client may send.
    pub max_packet_bytes: u32,
    /// The most open connections, over all MQTT listeners of the node.
    pub max_connections: usize,
    /// The longest client id.
    pub max_client_id_bytes: usize,
    /// The most levels in a topic or filter.
    pub max_levels: usize,
    /// The most unacknowledged messages of a client, in each direction.
    pub receive_maximum: u16,
    /// The highest topic alias that a client may use.
    pub topic_alias_max: u16,
    /// The longest keep alive of an MQTT 5 client.
    pub max_keep_alive_sec: u16,
    /// The most topics with a retained message.
    pub retained_max: usize,
    /// The most topics that are stored in `_mqtt`.
    pub topics_max: usize,
    /// The most subscriptions of one connection.
    pub subscriptions_per_client: usize,
    /// The most bytes that the filters of one connection may have together.
    pub subscription_bytes_per_client: usize,
    /// The longest time for which a session outlives its connection.
    pub session_expiry_max_sec: u32,
    /// The most persistent sessions in the cluster.
    pub sessions_max: usize,
    /// The most messages that wait in the queue of one session.
    pub session_queue_max: usize,
    /// The most bytes of messages that wait there.
    pub session_queue_bytes_max: usize,
    /// The time for the TLS handshake, the WebSocket upgrade and CONNECT.
    pub connect_timeout_ms: u32,
    /// The time for storing a message, or for answering a request.
    pub timeout_ms: u32,
    /// Limits on a connection's publishes, as `MESSAGES:SECONDS,..`. Empty means no limit.
    pub client_rate: String,
    /// The most messages that may stay queued for one subscriber.
    pub outbound_queue: usize,
    /// The longest text value. 0 means the limit of a column.
    pub max_string_bytes: usize,
}

/// The values of [`MqttSettings::http_devices`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HttpDevices {
    /// Only if an MQTT listener admits the same devices.
    Auto,
    /// Whatever the MQTT listeners admit.
    On,
    /// Never.
    Off,
}

/// The values of [`MqttSettings::ingest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MqttIngest {
    /// Into the device's table.
    Table,
    /// Into the queue Main, whose rule chain decides what is saved.
    Queue,
}

/// The values of [`MqttSettings::numbers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MqttNumbers {
    /// DOUBLE for every number.
    Double,
    /// BIGINT for an integer, else DOUBLE.
    Auto,
}

impl Default for MqttSettings {
    fn default() -> Self {
        let store = MqttStoreSettings::default();
        Self {
            anonymous: false,
            anonymous_sessions: false,
            http_devices: HttpDevices::Auto,
            ip_limits: false,
            allow_root_wildcard: true,
            store_unmatched: store.store_unmatched,
            ingest: MqttIngest::Table,
            auto_columns: store.auto_columns,
            type_cast: store.type_cast,
            numbers: MqttNumbers::Double,
            ack_bad_payload: false,
            max_packet_bytes: 1 << 20,
            max_connections: 10_000,
            max_client_id_bytes: 256,
            max_levels: 128,
            receive_maximum: 1_000,
            topic_alias_max: 10,
            max_keep_alive_sec: 600,
            retained_max: store.retained_max,
            topics_max: store.topics_max,
            subscriptions_per_client: 10_000,
            subscription_bytes_per_client: 1 << 20,
            session_expiry_max_sec: store.session_expiry_max_sec,
            sessions_max: store.sessions_max,
            session_queue_max: store.session_queue_max,
            session_queue_bytes_max: store.session_queue_bytes_max,
            connect_timeout_ms: 10_000,
            timeout_ms: 10_000,
            client_rate: String::new(),
            outbound_queue: 1_000,
            max_string_bytes: store.max_string_bytes,
        }
    }
}

impl MqttSettings {
    /// Checks the range of each setting.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`], naming the key.
    pub fn check(&self) -> Result<()> {
        for (key, value, range) in [
            ("max_packet_bytes", u64::from(self.max_packet_bytes), 128..=16 << 20),
            ("max_connections", self.max_connections as u64, 1..=10_000_000),
            ("max_client_id_bytes", self.max_client_id_bytes as u64, 23..=1_024),
            ("max_levels", self.max_levels as u64, 8..=32_768),
            ("receive_maximum", self.receive_maximum.into(), 1..=65_535),
            ("topic_alias_max", self.topic_alias_max.into(), 0..=1_000),
            ("max_keep_alive_sec", self.max_keep_alive_sec.into(), 1..=65_535),
            ("topics_max", self.topics_max as u64, 1..=1_000_000_000),
            ("subscriptions_per_client", self.subscriptions_per_client as u64, 0..=100_000),
            ("subscription_bytes_per_client", self.subscription_bytes_per_client as u64, 1..=1 << 30),
            ("session_expiry_max_sec", self.session_expiry_max_sec.into(), 1..=u32::MAX.into()),
            ("sessions_max", self.sessions_max as u64, 0..=10_000_000),
            ("session_queue_max", self.session_queue_max as u64, 1..=10_000_000),
            ("session_queue_bytes_max", self.session_queue_bytes_max as u64, 1_024..=1 << 40),
            ("connect_timeout_ms", self.connect_timeout_ms.into(), 1..=3_600_000),
            ("timeout_ms", self.timeout_ms.into(), 1..=3_600_000),
            ("outbound_queue", self.outbound_queue as u64, 1..=10_000_000),
        ] {
            if !range.contains(&value) {
                return Err(Error::with(Code::InvalidConfig, format_args!("executor.mqtt.{key}={value}"))
                    .hint(format!("expected {} to {}", range.start(), range.end())));
            }
        }
        if Rate::parse(&self.client_rate).is_none() {
            let detail = format!("executor.mqtt.client_rate={:?}", self.client_rate);
            return Err(Error::with(Code::InvalidConfig, detail)
                .hint("expected positive MESSAGES:SECONDS pairs, such as \"10:1,300:60\""));
        }
        Ok(())
    }

    /// The settings that decide how messages become rows.
    #[must_use]
    pub fn store(&self) -> MqttStoreSettings {
        MqttStoreSettings {
            store_unmatched: self.store_unmatched,
            auto_columns: self.auto_columns,
            type_cast: self.type_cast,
            integers_as_bigint: self.numbers == MqttNumbers::Auto,
            max_string_bytes: self.max_string_bytes,
            retained_max: self.retained_max,
            filter_bytes_max: MqttStoreSettings::default().filter_bytes_max.max(self.burst_bytes()),
            topics_max: self.topics_max,
            session_expiry_max_sec: self.session_expiry_max_sec,
            sessions_max: self.sessions_max,
            session_queue_max: self.session_queue_max,
            session_queue_bytes_max: self.session_queue_bytes_max,
            ingests_into_queue: self.ingest == MqttIngest::Queue,
        }
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.into())
    }

    /// The error of an operation that took longer than `timeout_ms`.
    pub(super) fn timed_out(&self) -> Error {
        let text = format!("the database did not answer in time: timeout_ms={}", self.timeout_ms);
        Error::text(Code::Overloaded, text).hint("check the load and the disks, or raise timeout_ms")
    }

    /// The most memory of a subscriber's queue.
    pub(super) fn outbound_bytes(&self) -> usize {
        self.outbound_queue.saturating_mul(OUTBOUND_BYTES_EACH).max(self.burst_bytes())
    }

    /// The least that a bound on the bytes of waiting messages must allow.
    const fn burst_bytes(&self) -> usize {
        BURST_PACKETS.saturating_mul(self.max_packet_bytes as usize)
    }

    /// Checks the depth of a topic or filter.
    pub(super) fn check_levels(&self, topic: &str) -> Result<()> {
        if topic.bytes().filter(|&byte| byte == b'/').count() < self.max_levels {
            return Ok(());
        }
        Err(Error::with(Code::MqttTopic, format_args!("too many levels: max_levels={}", self.max_levels)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_out_of_range_is_refused_by_name() {
        let default = MqttSettings::default;
        default().check().unwrap();
        for (key, settings) in [
            ("receive_maximum=0", MqttSettings { receive_maximum: 0, ..default() }),
            ("topics_max=0", MqttSettings { topics_max: 0, ..default() }),
            ("session_queue_max=0", MqttSettings { session_queue_max: 0, ..default() }),
            ("session_queue_bytes_max=0", MqttSettings { session_queue_bytes_max: 0, ..default() }),
            ("session_expiry_max_sec=0", MqttSettings { session_expiry_max_sec: 0, ..default() }),
            ("max_packet_bytes", MqttSettings { max_packet_bytes: u32::MAX, ..default() }),
            ("client_rate", MqttSettings { client_rate: "10".into(), ..default() }),
        ] {
            assert!(settings.check().unwrap_err().message().contains(key), "{key}");
        }
    }

    #[test]
    fn memory_bounds_follow_the_packet_size_only_to_fit_a_few_packets() {
        let bounds = |max_packet_bytes| {
            let settings = MqttSettings { max_packet_bytes, ..MqttSettings::default() };
            [settings.outbound_bytes(), settings.store().filter_bytes_max]
        };
        assert_eq!(bounds(1 << 20), bounds(65_536));
        assert_eq!(bounds(16 << 20), [128 << 20; 2]);
    }
}
