//! A fair lock for each key, which takes memory only while it is in use.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

#[derive(Debug)]
pub(crate) struct Turns<K>(parking_lot::Mutex<BTreeMap<K, Arc<Mutex<()>>>>);

impl<K: Ord + Send> Turns<K> {
    pub fn new() -> Self {
        Self(parking_lot::Mutex::default())
    }

    /// Waits for those who asked for `key` earlier. A caller that needs several keys takes them in ascending order.
    pub async fn take(&self, key: K) -> OwnedMutexGuard<()> {
        let queue = {
            let mut queues = self.0.lock();
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
            Arc::clone(queues.entry(key).or_default())
        };
        queue.lock_owned().await
    }
}
