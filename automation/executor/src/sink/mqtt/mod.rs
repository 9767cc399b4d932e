//! Publishes messages to an MQTT broker, over one connection and without waiting for each acknowledgement.

mod config;
mod driver;
mod loop_guard;
mod publisher;
mod session;
mod suspects;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use async_trait::async_trait;
use model::{Error, Result};
use parking_lot::Mutex;
use percent_encoding::percent_encode_byte;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

pub(super) use self::config::MqttConfig;
use self::config::TOPIC_KEY;
pub(crate) use self::config::{check_topic, is_topic};
use self::driver::{Driver, Running};
pub(crate) use self::publisher::Publisher;
use self::session::{Report, Request, Session};
use super::interface::Sink;
use super::mqtt_client::encode::{self, Publish};
use super::mqtt_client::{Connector, Version, is_forbidden};
use crate::envelope::Encoder;
use crate::item::{Item, Position};
use crate::pack::{Batching, Results};
use crate::sink_context::OpenContext;
use crate::template::{Piece, Renderer, Scope};

/// The attempts that can wait for the connection's task. Further ones wait in `send`.
const ATTEMPTS_QUEUED_MAX: usize = 64;
/// The shortest time for which a broker may acknowledge nothing before it is reconnected.
const STALL_TIMEOUT_MIN: Duration = Duration::from_secs(10);

pub(super) struct MqttSink {
    config: MqttConfig,
    client_id: String,
    connector: Connector,
    encoder: Encoder,
    renderer: Renderer,
    disconnected: watch::Sender<Option<Error>>,
    running: Mutex<Option<Running>>,
}

impl MqttSink {
    pub(super) fn open(config: &MqttConfig, context: &OpenContext<'_>) -> Result<Self> {
        // A broker allows one session for each client id.
        let suffix = if config.is_spread { format!("-{}", context.service_id) } else { String::new() };
        Ok(Self {
            config: config.clone(),
            client_id: format!("{}{suffix}", config.client_id),
            connector: Connector::new(&config.broker, context.settings)?,
            encoder: Encoder::new(config.format, context),
            renderer: Renderer::new(config.is_missing_empty, context),
            disconnected: watch::Sender::new(None),
            running: Mutex::new(None),
        })
    }

    /// `buffer` is scratch space.
    fn message(&self, item: &Item, buffer: &mut Vec<u8>) -> Result<Publish> {
        let (config, source) = (&self.config, item.mqtt());
        let scope = self.renderer.scope(Some(item));
        let topic = self.topic(&scope)?;
        // Validation cannot know every name of this cluster's listeners.
        if source.is_some_and(|source| source.client_id == self.client_id)
            && config.filters.iter().any(|filter| filter.matches(&topic))
        {
            return Err(self
                .connector
                .failed("the message came from this integration's clientId, so sending it would make a loop")
                .hint(
                    "choose a topicName that the filters do not match, or a clientId that no publisher has",
                ));
        }
        buffer.clear();
        match &config.payload {
            Some(template) => template.write(&scope, buffer)?,
            None => self.encoder.encode(item, buffer).map(drop)?,
        }
        // The properties describe the payload, and not an envelope or the result of a template.
        let is_unchanged = config.format.is_payload_only && config.payload.is_none();
        let properties = match source.filter(|_| is_unchanged && config.broker.version == Version::V5) {
            Some(source) => encode::properties(&source.properties()).map_err(Error::internal)?,
            None => Vec::new(),
        };
        let qos = source.filter(|_| config.uses_message_qos).map(|source| config::qos(source.qos.into()));
        let retain = source.filter(|_| config.uses_message_retain).map(|source| source.retain);
        Ok(Publish {
            topic,
            payload: buffer.as_slice().into(),
            qos: qos.unwrap_or(config.qos),
            retain: retain.unwrap_or(config.retain),
            properties,
        })
    }

    fn topic(&self, scope: &Scope<'_>) -> Result<String> {
        let topic = scope.render_with(&TOPIC_KEY, &self.config.topic, |piece, value, topic| {
            match piece {
                Piece::Variable(name) if name == "topic" => topic.push_str(value),
                _ => push_level(value, topic),
            }
            Ok(())
        })?;
        if is_topic(&topic, self.config.is_reserved_topic) {
            Ok(topic)
        } else {
            Err(scope.unusable(&TOPIC_KEY, "is not a valid MQTT topic"))
        }
    }
}

#[async_trait]
impl Sink for MqttSink {
    fn batching(&self) -> Batching {
        Batching::Pipelined
    }

    async fn send(&self, items: &[Item], results: &Results) {
        let (sender, mut receiver) = mpsc::channel::<Report>(items.len().max(1));
        let (mut requests, mut buffer) = (Vec::with_capacity(items.len()), Vec::new());
        #[expect(clippy::disallowed_methods, reason = "a message's age counts from its time of arrival")]
        let (now, now_ms) = (Instant::now(), chrono::Utc::now().timestamp_millis());
        for (index, item) in items.iter().enumerate() {
            match self.message(item, &mut buffer) {
                Ok(message) => {
                    let expires_at = lifetime_left(item, now_ms).and_then(|left| now.checked_add(left));
                    requests.push(Request {
                        message,
                        expires_at,
                        key: key(item),
                        index,
                        reports: sender.clone(),
                    });
                }
                Err(error) => results.set(index, Err(error)),
            }
        }
        drop(sender);
        let queue = self.running.lock().as_ref().map(|running| running.requests.clone());
        match queue {
            Some(queue) => drop(queue.send(requests).await),
            None => drop(requests),
        }
        let mut reports = Vec::new();
        while receiver.recv_many(&mut reports, items.len()).await > 0 {
            for (index, result) in reports.drain(..) {
                results.set(index, result.map_err(|cause| self.connector.failed(&cause)));
            }
        }
        results.set_rest(&Err(self.connector.failed("the client has stopped")));
    }

    /// It uses another client id, because the broker would close a running session with the same one.
    async fn check(&self) -> Result<Vec<String>> {
        let connected = self.connector.connect(&format!("{}-check", self.client_id)).await;
        connected.map_err(|cause| self.connector.check_failed(&cause))?.close().await;
        Ok(Vec::new())
    }

    async fn start(&self) -> Result<()> {
        let driver = Driver {
            connector: self.connector.clone(),
            client_id: self.client_id.clone(),
            reconnect_period: self.config.reconnect_period,
            session: Session::new(
                self.config.broker.version,
                stall_timeout(self.config.pack_timeout),
                Instant::now(),
            ),
            disconnected: self.disconnected.clone(),
        };
        let running = driver.start(ATTEMPTS_QUEUED_MAX).await?;
        *self.running.lock() = Some(running);
        Ok(())
    }

    fn disconnected(&self) -> Option<watch::Receiver<Option<Error>>> {
        Some(self.disconnected.subscribe())
    }

    async fn close(&self) {
        let Some(Running { requests, mut task }) = self.running.lock().take() else { return };
        drop(requests);
        task.join_next().await;
    }
}

/// The disconnect must precede the pack timeout, which would otherwise give up the messages in flight.
fn stall_timeout(pack_timeout: Duration) -> Duration {
    pack_timeout.mul_f64(0.9).max(STALL_TIMEOUT_MIN)
}

/// What is left of an MQTT message's expiry interval. As in the listener, an interval of 0 lasts a second.
fn lifetime_left(item: &Item, now_ms: i64) -> Option<Duration> {
    let lifetime = Duration::from_secs(item.mqtt()?.properties().expiry_sec?.max(1).into());
    let age_ms = u64::try_from(now_ms.saturating_sub(item.timestamp_ms())).unwrap_or(0);
    Some(lifetime.saturating_sub(Duration::from_millis(age_ms)))
}

/// Identifies an item across attempts.
fn key(item: &Item) -> u64 {
    let Position { topic, vgroup, version, index } = item.position();
    BuildHasherDefault::<DefaultHasher>::new().hash_one((topic, vgroup, version, index, item.rows().len()))
}

/// Appends `value` so that it adds no level and no wildcard. `%` is encoded too, so that the receiver can decode it.
pub(crate) fn push_level(value: &str, topic: &mut String) {
    for character in value.chars() {
        if matches!(character, '/' | '+' | '#' | '$' | '%') || is_forbidden(character) {
            topic.extend(character.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
        } else {
            topic.push(character);
        }
    }
}
