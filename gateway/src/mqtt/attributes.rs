//! Tells devices about changes of their shared attributes.
//!
//! One task polls the tags of all subscribed devices, and runs only while there are any. Polling also sees changes that
//! were made through another node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value};
use services::{MqttDevice, MqttStore};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

type Attributes = Map<String, Value>;
type Notify = Box<dyn Fn(Vec<u8>) + Send + Sync>;

pub(super) struct Watcher {
    store: MqttStore,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    subscriptions: BTreeMap<u64, Arc<Subscription>>,
    next_id: u64,
    has_task: bool,
}

struct Subscription {
    device: Arc<MqttDevice>,
    notify: Notify,
    /// What the device was last told, or the attributes when it subscribed.
    known: Mutex<Attributes>,
}

/// Ends a subscription when it is dropped.
pub(super) struct WatchGuard {
    state: Arc<Mutex<State>>,
    id: u64,
}

impl Watcher {
    pub(super) fn new(store: MqttStore) -> Self {
        Self { store, state: Arc::default() }
    }

    /// Calls `notify` with a JSON object of the attributes that change after this returns. A removed one is `null`.
    pub(super) async fn watch(&self, device: Arc<MqttDevice>, notify: Notify) -> WatchGuard {
        // If they cannot be read now, all are reported later, so that no change is missed.
        let current = self.store.shared_attributes(std::slice::from_ref(&device)).await;
        let known = Mutex::new(current.ok().and_then(|mut all| all.pop()).unwrap_or_default());
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.subscriptions.insert(id, Arc::new(Subscription { device, notify, known }));
        if !std::mem::replace(&mut state.has_task, true) {
            tokio::spawn(poll(self.store.clone(), Arc::clone(&self.state)));
        }
        WatchGuard { state: Arc::clone(&self.state), id }
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.state.lock().subscriptions.remove(&self.id);
    }
}

async fn poll(store: MqttStore, state: Arc<Mutex<State>>) {
    loop {
        sleep(POLL_INTERVAL).await;
        // By database, so that one that is offline does not hold back the devices of the others.
        let mut by_database = BTreeMap::<String, Vec<(u64, Arc<Subscription>)>>::new();
        {
            let mut state = state.lock();
            if state.subscriptions.is_empty() {
                state.has_task = false;
                return;
            }
            for (id, subscription) in &state.subscriptions {
                let group = by_database.entry(subscription.device.database.clone()).or_default();
                group.push((*id, Arc::clone(subscription)));
            }
        }
        futures::future::join_all(by_database.values().map(|group| report(&store, &state, group))).await;
    }
}

async fn report(store: &MqttStore, state: &Mutex<State>, subscriptions: &[(u64, Arc<Subscription>)]) {
    let devices: Vec<_> = subscriptions.iter().map(|(_, entry)| Arc::clone(&entry.device)).collect();
    let all = match store.shared_attributes(&devices).await {
        Ok(all) => all,
        Err(error) => return tracing::debug!(%error, "cannot read the shared attributes of MQTT devices"),
    };
    for ((id, subscription), current) in subscriptions.iter().zip(all) {
        let changed = update(&mut subscription.known.lock(), current);
        let is_subscribed = || state.lock().subscriptions.contains_key(id);
        if !changed.is_empty() && is_subscribed() {
            (subscription.notify)(Value::Object(changed).to_string().into_bytes());
        }
    }
}

/// Replaces `known`, and returns the attributes that differ.
fn update(known: &mut Attributes, mut current: Attributes) -> Attributes {
    current.retain(|_, value| !value.is_null());
    let removed = known.keys().filter(|key| !current.contains_key(*key)).map(|key| (key, &Value::Null));
    let set = current.iter().filter(|(key, value)| known.get(*key) != Some(value));
    let changed = set.chain(removed).map(|(key, value)| (key.clone(), value.clone())).collect();
    *known = current;
    changed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_new_changed_and_removed_attributes_are_reported() {
        let mut known = Attributes::new();
        let mut step = |current| Value::Object(update(&mut known, serde_json::from_value(current).unwrap()));
        assert_eq!(step(json!({"a": 1, "b": "x", "c": null})), json!({"a": 1, "b": "x"}));
        assert_eq!(step(json!({"a": 1, "b": "x"})), json!({}));
        assert_eq!(step(json!({"a": 2, "c": true})), json!({"a": 2, "b": null, "c": true}));
    }
}
