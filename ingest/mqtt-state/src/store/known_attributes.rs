//! The shared attributes that a device's connection already has, so that it is sent only their changes.

use std::sync::Arc;

use mnode::MqttDevice;
use parking_lot::Mutex;
use serde_json::{Map, Value as Json, json};

pub(super) type Attributes = Map<String, Json>;

/// A device, and the shared attributes that one of its connections is known to have.
#[derive(Debug)]
pub struct KnownAttributes {
    /// As it was defined when it connected.
    pub device: Arc<MqttDevice>,
    pub(super) shared: Mutex<Attributes>,
}

impl KnownAttributes {
    /// Replaces them, and returns what the device is told: the changed ones, and then the names of the removed ones.
    pub(super) fn update(&self, mut current: Attributes) -> Vec<Json> {
        current.retain(|_, value| !value.is_null());
        let mut known = self.shared.lock();
        let changed = current.iter().filter(|(key, value)| known.get(*key) != Some(value));
        let changed = Map::from_iter(changed.map(|(key, value)| (key.clone(), value.clone())));
        let deleted = Vec::from_iter(known.keys().filter(|key| !current.contains_key(*key)).cloned());
        *known = current;
        let changed = (!changed.is_empty()).then_some(Json::Object(changed));
        changed.into_iter().chain((!deleted.is_empty()).then(|| json!({"deleted": deleted}))).collect()
    }
}
