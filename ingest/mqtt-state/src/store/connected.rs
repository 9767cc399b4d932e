//! Which sub-devices are connected through which gateway. It lasts as long as the gateway's connection.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use mnode::MqttDevice;
use model::cold::ColdSort as _;
use parking_lot::Mutex;

use super::known_attributes::KnownAttributes;

/// The sub-devices of one connection, by name.
#[derive(Debug)]
pub(super) struct Connected(Mutex<BTreeMap<String, Entry>>);

/// For each sub-device on this node, the name of the gateway of each connection that has it.
#[derive(Debug, Default)]
pub(super) struct GatewayIndex(Mutex<HashMap<String, Vec<String>>>);

/// Leaves the index when it is dropped.
#[derive(Debug)]
struct Entry {
    known: Arc<KnownAttributes>,
    gateway: String,
    index: Arc<GatewayIndex>,
}

impl Connected {
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// As it was defined when it connected.
    pub fn device(&self, name: &str) -> Option<Arc<MqttDevice>> {
        self.0.lock().get(name).map(|entry| Arc::clone(&entry.known.device))
    }

    pub fn all(&self) -> Vec<Arc<KnownAttributes>> {
        self.0.lock().values().map(|entry| Arc::clone(&entry.known)).collect()
    }

    /// Returns whether the name is new.
    pub fn insert(&self, known: Arc<KnownAttributes>, gateway: &str, index: &Arc<GatewayIndex>) -> bool {
        let name = known.device.name.clone();
        index.0.lock().entry(name.clone()).or_default().push(gateway.to_owned());
        let entry = Entry { known, gateway: gateway.to_owned(), index: Arc::clone(index) };
        self.0.lock().insert(name, entry).is_none()
    }

    pub fn remove(&self, name: &str) -> Option<Arc<MqttDevice>> {
        self.0.lock().remove(name).map(|entry| Arc::clone(&entry.known.device))
    }

    pub fn remove_all(&self) -> Vec<Arc<MqttDevice>> {
        let entries = std::mem::take(&mut *self.0.lock());
        entries.values().map(|entry| Arc::clone(&entry.known.device)).collect()
    }
}

impl GatewayIndex {
    /// Each gateway once.
    pub fn of(&self, device: &str) -> Vec<String> {
        let mut gateways = self.0.lock().get(device).cloned().unwrap_or_default();
        gateways.cold_sort();
        gateways.dedup();
        gateways
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let (mut index, name) = (self.index.0.lock(), &self.known.device.name);
        let Some(gateways) = index.get_mut(name) else { return };
        if let Some(position) = gateways.iter().position(|gateway| *gateway == self.gateway) {
            gateways.swap_remove(position);
        }
        if gateways.is_empty() {
            index.remove(name);
        }
    }
}
