//! An MQTT message, read from its row in [`MESSAGES_TOPIC`](model::mqtt::MESSAGES_TOPIC).

use std::borrow::Cow;

use model::Value;
use model::mqtt::{Properties, overflowed_topic};

use super::Row;

const PAYLOAD: usize = 1;
const QOS: usize = 2;
const RETAIN: usize = 3;
const CLIENT_ID: usize = 4;
const NODE: usize = 5;
const PROPERTIES: usize = 6;
const TOPIC: usize = 7;
/// Missing until a message has needed it.
const OVERFLOW: usize = 8;

/// The whole topic of a row.
pub(super) fn topic(row: Row<'_>) -> Option<Cow<'_, str>> {
    row.binary(OVERFLOW)
        .and_then(overflowed_topic)
        .map(Cow::Owned)
        .or_else(|| row.text(TOPIC).map(Cow::Borrowed))
}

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
    pub(super) fn of_row(row: Row<'a>, topic: &'a str) -> Self {
        let qos = match row.value(QOS) {
            Value::Int(qos) => u8::try_from(qos).ok(),
            Value::UInt(qos) => u8::try_from(qos).ok(),
            _ => None,
        };
        Self {
            topic,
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
        Properties::of_columns(self.row.text(PROPERTIES), self.row.binary(OVERFLOW))
    }
}
