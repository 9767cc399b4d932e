//! Shared subscriptions: `$share/GROUP/TOPIC` makes an MQTT client a member of a consumer group on a Tidemark topic.
//!
//! The connection takes rows from a `window` of polled messages and marks them as acknowledged there. A `driver` task
//! fills the window and commits. With QoS 1 it commits after the acknowledgements, and with QoS 0 before the delivery.

mod driver;
mod progress;
mod row;
mod window;

use std::sync::Arc;
use std::task::{Context, Poll};

use client::{AutoOffsetReset, Consumer, ConsumerConfig};
use engine::Engine;
use model::mqtt::{Filter, Message, Properties};
use model::{Clock as _, Code, Error, Result};
use parking_lot::Mutex;
use services::{MqttClient, MqttState};
use tokio::sync::{Notify, oneshot};

use self::driver::Driver;
pub(super) use self::window::Ticket;
use self::window::Window;

/// The most that QoS 0 commits ahead of its delivery, unless one write is larger.
const POLL_ROWS: u32 = 512;
const MESSAGES_AHEAD: u32 = 4;
/// The shortest that a group accepts. It only matters after a crash of the node.
const SESSION_TIMEOUT_MS: u32 = 6_000;
const HEARTBEAT_INTERVAL_MS: u32 = 1_000;
/// The limit of a consumer's `client.id`.
const CLIENT_ID_BYTES_MAX: usize = 255;

/// One client's membership. Dropping it commits what was acknowledged and leaves the group.
pub(super) struct Member {
    shared: Arc<Shared>,
    /// The driver stops when this is dropped.
    _stop: oneshot::Sender<()>,
}

/// What a member and its driver share.
struct Shared {
    engine: Arc<Engine>,
    mqtt: Arc<MqttState>,
    client: MqttClient,
    filter: Filter,
    topic: String,
    /// 0 or 1.
    qos: u8,
    window: Mutex<Window>,
    /// Notified when the window may have room for another message.
    room: Notify,
    /// Notified when there may be something to commit.
    progress: Notify,
}

impl Member {
    /// Joins the group that `filter` names, and waits for an assignment.
    pub(super) async fn join(
        engine: &Arc<Engine>,
        mqtt: &Arc<MqttState>,
        client: &MqttClient,
        client_id: &str,
        filter: &str,
        qos: u8,
    ) -> Result<Self> {
        let (group, topic) = parse(filter)?;
        let filter = filter.parse()?;
        let service = mqtt.subscriptions(client, &filter, group)?;
        let consumer = Consumer::with_service(Arc::new(service), consumer_config(group, client_id))?;
        let shared = Arc::new(Shared {
            engine: Arc::clone(engine),
            mqtt: Arc::clone(mqtt),
            client: client.clone(),
            filter,
            topic: topic.to_owned(),
            qos: qos.min(1),
            window: Mutex::default(),
            room: Notify::new(),
            progress: Notify::new(),
        });
        let ((stop, stopped), (set_joined, joined)) = (oneshot::channel(), oneshot::channel());
        // The task also joins, so that it leaves the group again if this future is dropped.
        tokio::spawn(Driver::new(Arc::clone(&shared), consumer).run(set_joined, stopped));
        joined.await.map_err(Error::internal)??;
        Ok(Self { shared, _stop: stop })
    }

    /// The next row, as a JSON object. With QoS 0 it counts as delivered. After an error the member delivers no more.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<(Ticket, Arc<Message>)>> {
        let Shared { engine, mqtt, client, filter, topic, qos, window, room, .. } = &*self.shared;
        let mut window = window.lock();
        let was_drained = window.is_drained();
        let next = window.poll_row(cx);
        if !was_drained && window.is_drained() {
            room.notify_one();
        }
        let (ticket, block, index) = std::task::ready!(next)?;
        mqtt.may_consume(client, filter)?;
        let message = Message {
            topic: topic.clone(),
            payload: row::to_json(&block, index)?,
            qos: *qos,
            received_ns: engine.clock().now_ns(),
            properties: Properties {
                content_type: Some("application/json".to_owned()),
                is_utf8: true,
                ..Properties::default()
            },
            ..Message::default()
        };
        Poll::Ready(Ok((ticket, Arc::new(message))))
    }

    /// The client has acknowledged a row that it got with QoS 1.
    pub(super) fn acknowledge(&mut self, ticket: Ticket) {
        self.shared.window.lock().acknowledge(ticket);
        self.shared.progress.notify_one();
    }
}

/// The group and the topic.
fn parse(filter: &str) -> Result<(&str, &str)> {
    let is_name = |name: &str| !name.is_empty() && !name.contains(['/', '+', '#']);
    let names = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    names.filter(|(group, topic)| is_name(group) && is_name(topic)).ok_or_else(|| {
        Error::with(Code::MqttTopic, "a shared subscription must be $share/GROUP/TOPIC, without wildcards")
            .hint("TOPIC is a name from SHOW TOPICS, not an MQTT filter")
    })
}

fn consumer_config(group: &str, client_id: &str) -> ConsumerConfig {
    let fitting = client_id.char_indices().take_while(|(at, c)| at + c.len_utf8() <= CLIENT_ID_BYTES_MAX);
    ConsumerConfig {
        client_id: fitting.map(|(_, c)| c).collect(),
        auto_offset_reset: AutoOffsetReset::Earliest,
        enable_auto_commit: false,
        session_timeout_ms: SESSION_TIMEOUT_MS,
        heartbeat_interval_ms: HEARTBEAT_INTERVAL_MS,
        min_poll_rows: POLL_ROWS,
        messages_ahead: MESSAGES_AHEAD,
        ..ConsumerConfig::new(group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_names_one_group_and_one_topic() {
        assert_eq!(parse("$share/g/t").unwrap(), ("g", "t"));
        for bad in ["$share/g", "$share//t", "$share/g/", "$share/+/t", "$share/g/#", "$share/g/a/b", "g/t"] {
            assert_eq!(parse(bad).unwrap_err().code(), Code::MqttTopic, "{bad}");
        }
    }
}
