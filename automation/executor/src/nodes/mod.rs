//! The rule nodes that call other systems. They use the sinks' clients, which they open at their first message.

mod email;
mod kafka;
mod mqtt;
mod rest;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::sync::Arc;

use model::{Error, Result};
use rules::NodeType;
use tokio::sync::Mutex;

use crate::Settings;
use crate::template::Template;

/// A restore disables the queues if a chain has one of these, so [`model::rules::OUTBOUND_NODES`] must list them too.
pub(crate) const TYPES: &[NodeType<Arc<Settings>>] = &[
    NodeType { class: "rest.TbRestApiCallNode", alias: "rest api call", build: rest::build },
    NodeType { class: "mqtt.TbMqttNode", alias: "mqtt", build: mqtt::build },
    NodeType { class: "kafka.TbKafkaNode", alias: "kafka", build: kafka::build },
    NodeType { class: "mail.TbSendEmailNode", alias: "send email", build: email::build },
];

/// A client that is opened at its first use.
struct Lazy<T>(Mutex<Option<Arc<T>>>);

impl<T: Send + 'static> Lazy<T> {
    fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Runs what `opener` returns on a thread that may block. The lock is fair, so callers keep their order.
    async fn get<F>(&self, opener: impl FnOnce() -> F) -> Result<Arc<T>>
    where
        F: FnOnce() -> Result<T> + Send + 'static,
    {
        let mut slot = self.0.lock().await;
        let client = match slot.take() {
            Some(client) => client,
            None => Arc::new(tokio::task::spawn_blocking(opener()).await.map_err(Error::internal)??),
        };
        Ok(Arc::clone(slot.insert(client)))
    }
}

/// `template` for the messages of chains. `key` names it in errors.
fn for_messages(key: &str, template: &Template) -> rules::Template {
    rules::Template::of_pieces(key, template.pieces().to_vec())
}

/// The data to send. With `is_plain_text`, a JSON string loses its quotes and escapes.
fn payload(data: &str, is_plain_text: bool) -> Cow<'_, str> {
    let text = is_plain_text.then(|| serde_json::from_str::<String>(data).ok()).flatten();
    text.map_or(Cow::Borrowed(data), Cow::Owned)
}
