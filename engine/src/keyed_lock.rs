//! A first-come, first-served lock for each key. A key takes memory only while it is held or awaited.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

#[derive(Clone, Debug)]
pub(crate) struct KeyedLock<K>(Arc<Mutex<BTreeMap<K, Entry>>>);

#[derive(Debug, Default)]
struct Entry {
    lock: Arc<AsyncMutex<()>>,
    guards: usize,
}

/// Holds the lock of one key until it is dropped.
#[derive(Debug)]
pub struct Guard<K: Ord> {
    locks: KeyedLock<K>,
    key: K,
    held: Option<OwnedMutexGuard<()>>,
}

impl<K: Clone + Ord> KeyedLock<K> {
    pub fn new() -> Self {
        Self(Arc::default())
    }

    /// Waits for those who asked for `key` earlier. A caller that needs several keys locks them in ascending order.
    pub async fn lock(&self, key: K) -> Guard<K> {
        let lock = {
            let mut entries = self.0.lock();
            let entry = entries.entry(key.clone()).or_default();
            entry.guards += 1;
            Arc::clone(&entry.lock)
        };
        // Created before the wait, so that a cancelled waiter cleans up too.
        let mut guard = Guard { locks: self.clone(), key, held: None };
        guard.held = Some(lock.lock_owned().await);
        guard
    }
}

impl<K: Ord> Drop for Guard<K> {
    fn drop(&mut self) {
        let mut entries = self.locks.0.lock();
        let Some(entry) = entries.get_mut(&self.key) else { return };
        entry.guards -= 1;
        if entry.guards == 0 {
            entries.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn keys_are_independent_and_leave_no_state() {
        let locks = KeyedLock::new();
        let held = locks.lock(1).await;
        assert!(locks.lock(1).now_or_never().is_none());
        assert!(locks.lock(2).now_or_never().is_some());
        drop(held);
        assert!(locks.0.lock().is_empty());
    }
}
