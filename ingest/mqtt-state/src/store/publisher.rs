//! Who has sent a message.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use engine::{IngestProtocol, RejectedSource};
use mnode::MqttDevice;
use model::mqtt::{DATABASE, Message};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::connected::Connected;
use super::routes::Target;
use super::table_name::LastTable;
use crate::device_api::TopicForm;

/// The client of one connection.
#[derive(Debug)]
pub struct Publisher {
    pub(super) device: Option<Arc<MqttDevice>>,
    pub(super) user: Option<Arc<str>>,
    has_progressed: AtomicBool,
    messages: AtomicU64,
    last_message_ns: AtomicI64,
    /// The sub-devices of a gateway.
    pub(super) connected: Connected,
    pub(super) rpc_form: Mutex<TopicForm>,
    /// Closes once the last of its deferred copies are on their way to the sessions.
    pub(super) deferred: Mutex<Option<oneshot::Receiver<()>>>,
    /// `None` until one of its messages goes to `_mqtt.messages`.
    pub(super) last_table: Mutex<Option<Box<LastTable>>>,
}

impl Publisher {
    pub(crate) const fn new(device: Option<Arc<MqttDevice>>, user: Option<Arc<str>>) -> Self {
        Self {
            device,
            user,
            has_progressed: AtomicBool::new(false),
            messages: AtomicU64::new(0),
            last_message_ns: AtomicI64::new(0),
            connected: Connected::new(),
            rpc_form: Mutex::new(TopicForm::Long),
            deferred: Mutex::new(None),
            last_table: Mutex::new(None),
        }
    }

    /// `None` unless the client is a device.
    #[must_use]
    pub fn device_name(&self) -> Option<&str> {
        self.device.as_ref().map(|device| device.name.as_str())
    }

    /// `None` unless the client is a user.
    #[must_use]
    pub fn user_name(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// How many of its messages have reached the store.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// When the last of them arrived.
    #[must_use]
    pub fn last_message_ns(&self) -> Option<i64> {
        Some(self.last_message_ns.load(Ordering::Relaxed)).filter(|ns| *ns != 0)
    }

    pub(super) fn count(&self, messages: &[Arc<Message>]) {
        let Some(last) = messages.last() else { return };
        self.messages.fetch_add(messages.len() as u64, Ordering::Relaxed);
        self.last_message_ns.store(last.received_ns, Ordering::Relaxed);
    }

    /// Whether it may use the gateway API.
    #[must_use]
    pub fn is_gateway(&self) -> bool {
        self.gateway().is_some()
    }

    pub(super) fn gateway(&self) -> Option<&MqttDevice> {
        self.device.as_deref().filter(|device| device.is_gateway)
    }

    /// The form of its last RPC request, in which it expects the responses.
    #[must_use]
    pub fn rpc_form(&self) -> TopicForm {
        *self.rpc_form.lock()
    }

    /// Whether the store has finished a step of its messages since the last call. A batch of many steps may take longer
    /// than the timeout, and would do so again each time that it is sent.
    pub fn take_progress(&self) -> bool {
        self.has_progressed.load(Ordering::Relaxed) && self.has_progressed.swap(false, Ordering::Relaxed)
    }

    pub(super) fn note_progress(&self) {
        self.has_progressed.store(true, Ordering::Relaxed);
    }

    /// What the rejected log says about the values that `message` holds for `target`.
    pub(super) fn source<'a>(&'a self, target: Target<'a>, message: &'a Message) -> RejectedSource<'a> {
        let (database, table) = match (target, self.device.as_deref()) {
            (Target::Mapping(route), _) => {
                (route.definition.database.as_str(), route.definition.stable.as_str())
            }
            (Target::None, _) | (_, None) => (DATABASE, ""),
            (_, Some(device)) => (device.database.as_str(), device.name.as_str()),
        };
        RejectedSource {
            table,
            user: self.user.as_deref().unwrap_or_default(),
            device: self.device.as_ref().map_or("", |device| &device.name),
            client: &message.client_id,
            topic: &message.topic,
            ..RejectedSource::new(IngestProtocol::Mqtt, database)
        }
    }
}
