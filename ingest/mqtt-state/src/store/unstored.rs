//! Reports the messages that are acknowledged although they are not stored.

use ingest::messages::Rejections;
use model::mqtt::Message;
use model::{Clock as _, Code, Error};

use super::publisher::Publisher;
use super::state::{MqttStore, Store};

const TOPIC_BYTES_LOGGED: usize = 200;

/// Whether a message is still accepted if its row in `_mqtt` fails with this error.
pub(super) fn may_skip_row(error: &Error, is_refusable: bool) -> bool {
    error.code() == Code::MqttTooLarge || (error.code() == Code::MqttLimit && !is_refusable)
}

impl MqttStore {
    /// Passes a message that was dropped as a whole to the rejected log.
    pub fn reject(&self, publisher: &Publisher, message: &Message, error: Error) {
        self.0.reject(publisher, message, error);
    }
}

impl Store {
    /// Counts and logs a message that `_mqtt` has no room for, and adds it to `rejected`.
    pub(super) fn note_unstored(&self, message: &Message, error: Error, rejected: &mut Rejections) {
        metrics::counter!("tidemark_mqtt_refused_messages_total", "reason" => "limit").increment(1);
        if self.logged_causes.allows_once(error.message(), self.engine.clock().now_ns()) {
            let topic = message.topic.get(..message.topic.floor_char_boundary(TOPIC_BYTES_LOGGED));
            let (client, reason) = (&*message.client_id, error.to_string());
            tracing::warn!(client, topic, reason, "MQTT message accepted but not stored");
        }
        rejected.payload(&message.payload, error);
    }
}
