//! Who has sent a message.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use engine::{IngestProtocol, RejectedSource};
use mnode::MqttDevice;
use model::mqtt::{DATABASE, Message};

use super::routes::Target;

/// The client of one connection.
#[derive(Debug)]
pub struct Publisher {
    pub(super) device: Option<Arc<MqttDevice>>,
    user: Option<Arc<str>>,
    has_progressed: AtomicBool,
}

impl Publisher {
    pub(crate) const fn new(device: Option<Arc<MqttDevice>>, user: Option<Arc<str>>) -> Self {
        Self { device, user, has_progressed: AtomicBool::new(false) }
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
            (Target::Mapping(mapping), _) => (mapping.destination().database, mapping.destination().stable),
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
