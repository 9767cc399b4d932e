//! Consumer groups: `$share/GROUP/TOPIC` makes an MQTT client a member of a consumer group on a Tidemark topic.
//!
//! The connection takes rows from a `window` of polled messages and marks them as acknowledged there. A `driver` task
//! fills the window and commits. With QoS 1 it commits after the acknowledgements, and with QoS 0 before the delivery.

mod driver;
mod progress;
mod row;
mod window;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use client::{AutoOffsetReset, Consumer, ConsumerSettings};
use engine::{ClientAccount, Engine};
use futures::FutureExt as _;
use model::mqtt::{Filter, Message, Properties};
use model::{Clock as _, Error, Result};
use parking_lot::Mutex;
use services::{MqttClient, MqttState};
use tokio::sync::{Notify, oneshot};

use self::driver::Driver;
pub(super) use self::window::Ticket;
use self::window::Window;
use super::mailbox::Mailbox;
use super::settings::LISTENER;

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
    /// The result of joining, until it is taken.
    joined: Option<oneshot::Receiver<Result<()>>>,
    /// The driver stops when this is dropped.
    _stop: oneshot::Sender<()>,
}

/// Who joins which group.
#[derive(Clone, Copy)]
pub(super) struct GroupNames<'a> {
    /// `$share/GROUP/TOPIC`.
    pub filter: &'a Filter,
    pub group: &'a str,
    pub topic: &'a str,
    pub client_id: &'a str,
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
    /// Holds the messages of the window, and those that are read ahead.
    account: ClientAccount,
    /// Closes the connection if the account is evicted.
    mailbox: Arc<Mailbox>,
    /// Notified when the window may have room for another message.
    room: Notify,
    /// Notified when there may be something to commit.
    progress: Notify,
}

impl Member {
    /// Begins to join a group. `qos` is 0 or 1.
    pub(super) fn start(
        engine: &Arc<Engine>,
        mqtt: &Arc<MqttState>,
        client: &MqttClient,
        mailbox: &Arc<Mailbox>,
        GroupNames { filter, group, topic, client_id }: GroupNames<'_>,
        qos: u8,
    ) -> Result<Self> {
        let account = engine.client_memory().account(LISTENER);
        let service = mqtt.subscriptions(client, filter, group)?.with_account(account.clone());
        let service = if qos == 0 { service.without_sync() } else { service };
        let consumer = Consumer::in_process(Arc::new(service), consumer_config(group, client_id))?;
        let shared = Arc::new(Shared {
            engine: Arc::clone(engine),
            mqtt: Arc::clone(mqtt),
            client: client.clone(),
            filter: filter.clone(),
            topic: topic.to_owned(),
            qos,
            window: Mutex::default(),
            account,
            mailbox: Arc::clone(mailbox),
            room: Notify::new(),
            progress: Notify::new(),
        });
        let ((stop, stopped), (set_joined, joined)) = (oneshot::channel(), oneshot::channel());
        // The task also joins, so that it leaves the group again if the member is dropped meanwhile.
        tokio::spawn(Driver::new(Arc::clone(&shared), consumer).run(set_joined, stopped));
        Ok(Self { shared, joined: Some(joined), _stop: stop })
    }

    /// Waits for an assignment.
    pub(super) async fn joined(&mut self) -> Result<()> {
        poll_fn(|cx| self.poll_joined(cx)).await
    }

    fn poll_joined(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let Some(joined) = &mut self.joined else { return Poll::Ready(Ok(())) };
        let result = ready!(joined.poll_unpin(cx));
        self.joined = None;
        Poll::Ready(result.map_err(Error::internal).flatten())
    }

    /// The next row, as a JSON object. With QoS 0 it counts as delivered. After an error the member delivers no more.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<(Ticket, Arc<Message>)>> {
        ready!(self.poll_joined(cx))?;
        let Shared { engine, mqtt, client, filter, topic, qos, window, account, room, .. } = &*self.shared;
        let mut window = window.lock();
        let was_drained = window.is_drained();
        let next = window.poll_row(cx);
        if !was_drained && window.is_drained() {
            room.notify_one();
        }
        let (ticket, block, index) = ready!(next)?;
        account.note_progress();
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
        self.shared.account.note_progress();
        self.shared.progress.notify_one();
    }
}

fn consumer_config(group: &str, client_id: &str) -> ConsumerSettings {
    let fitting = client_id.char_indices().take_while(|(at, c)| at + c.len_utf8() <= CLIENT_ID_BYTES_MAX);
    let mut settings = ConsumerSettings::new(group);
    settings.client_id = fitting.map(|(_, c)| c).collect();
    settings.auto_offset_reset = AutoOffsetReset::Earliest;
    settings.enable_auto_commit = false;
    settings.session_timeout_ms = SESSION_TIMEOUT_MS;
    settings.heartbeat_interval_ms = HEARTBEAT_INTERVAL_MS;
    settings.min_poll_rows = POLL_ROWS;
    settings.messages_ahead = MESSAGES_AHEAD;
    settings
}
