//! An MQTT message, read from its row in [`MESSAGES_TOPIC`](model::mqtt::MESSAGES_TOPIC).

use model::Value;
use model::mqtt::Properties;

use super::Row;

const PAYLOAD: usize = 1;
const QOS: usize = 2;
const RETAIN: usize = 3;
const CLIENT_ID: usize = 4;
const NODE: usize = 5;
const PROPERTIES: usize = 6;
pub(super) const TOPIC: usize = 7;

/// A message that a client published to the listener.
#[derive(Clone, Copy)]
pub(crate) struct MqttMessage<'a> {
    pub topic: &'a str,
    pub payload: &'a [u8],
    pub qos: u8,
    pub retain: bool,
    pub client_id: &'a str,
    row: Row<'a>,
}

impl<'a> MqttMessage<'a> {
    pub(super) fn of_row(row: Row<'a>) -> Self {
        let qos = match row.value(QOS) {
            Value::Int(qos) => u8::try_from(qos).ok(),
            Value::UInt(qos) => u8::try_from(qos).ok(),
            _ => None,
        };
        Self {
            topic: row.text(TOPIC).unwrap_or_default(),
            payload: row.binary(PAYLOAD).unwrap_or_default(),
            qos: qos.unwrap_or(0).min(2),
            retain: row.value(RETAIN) == Value::Bool(true),
            client_id: row.text(CLIENT_ID).unwrap_or_default(),
            row,
        }
    }

    /// The node that received it.
    pub(crate) fn node(&self) -> &'a str {
        self.row.text(NODE).unwrap_or_default()
    }

    /// Parses the properties. Most messages have none.
    pub(crate) fn properties(&self) -> Properties {
        self.row.text(PROPERTIES).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }
}
