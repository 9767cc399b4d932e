//! A bounded cache with one lock for each originator.

use std::collections::HashMap;
use std::sync::Arc;

use model::rules::{Originator, Uuid};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// The most originators that a node remembers, apart from those with a message in the node.
const ORIGINATORS_MAX: usize = 50_000;

/// The state of each originator. The least recently used ones are evicted.
#[derive(Default)]
pub(crate) struct States<T>(parking_lot::Mutex<Table<T>>);

#[derive(Default)]
struct Table<T> {
    entries: HashMap<Uuid, Entry<T>>,
    uses: usize,
    /// The entries that the last eviction had to keep because they were locked.
    locked: usize,
}

#[derive(Default)]
struct Entry<T> {
    state: Arc<Mutex<T>>,
    last_use: usize,
}

impl<T: Default> States<T> {
    /// Waits for the earlier messages of the originator.
    pub(crate) async fn lock(&self, originator: &Originator) -> OwnedMutexGuard<T> {
        let state = self.0.lock().state(originator.id());
        // A task that has used up its budget would yield before it joins the lock's queue, and could be overtaken.
        tokio::task::unconstrained(state.lock_owned()).await
    }
}

impl<T: Default> Table<T> {
    fn state(&mut self, id: Uuid) -> Arc<Mutex<T>> {
        if self.entries.len() >= ORIGINATORS_MAX + self.locked && !self.entries.contains_key(&id) {
            self.evict();
        }
        self.uses += 1;
        let entry = self.entries.entry(id).or_default();
        entry.last_use = self.uses;
        Arc::clone(&entry.state)
    }

    fn evict(&mut self) {
        let oldest_kept = self.uses.saturating_sub(ORIGINATORS_MAX / 2);
        let is_locked = |entry: &Entry<T>| Arc::strong_count(&entry.state) > 1;
        self.entries.retain(|_, entry| entry.last_use > oldest_kept || is_locked(entry));
        self.locked = self.entries.values().filter(|entry| is_locked(entry)).count();
    }
}

#[cfg(test)]
mod tests {
    use model::rules::EntityType;

    use super::*;

    fn device(n: usize) -> Originator {
        Originator {
            entity: EntityType::Device,
            database: "d".into(),
            name: n.to_string(),
            stable: "m".into(),
        }
    }

    #[tokio::test]
    async fn eviction_keeps_locked_and_recent_states() {
        let states = States::<usize>::default();
        let mut held = states.lock(&device(0)).await;
        *held = 7;
        let last = ORIGINATORS_MAX + 10;
        for n in 1..=last {
            *states.lock(&device(n)).await = n;
        }
        drop(held);
        assert!(states.0.lock().entries.len() < ORIGINATORS_MAX);
        assert_eq!(*states.lock(&device(0)).await, 7);
        assert_eq!(*states.lock(&device(last - 100)).await, last - 100);
        assert_eq!(*states.lock(&device(1)).await, 0);
    }
}
