//! Decides which results stay within the limits.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{Cut, Tab};

#[derive(Clone, Copy)]
pub(in crate::pages::query) struct Limits {
    pub result_bytes: u64,
    pub session_bytes: u64,
    pub total_bytes: u64,
    pub session_results: usize,
    pub total_results: usize,
}

/// The leased bytes of each session.
type Usage = Arc<Mutex<BTreeMap<String, u64>>>;

/// Values that each hold a [`Lease`].
pub(in crate::pages::query) struct Store<T> {
    limits: Limits,
    /// Least recently used first. This is locked before `usage`, which dropping an entry locks.
    entries: Mutex<Vec<Entry<T>>>,
    usage: Usage,
    last_id: AtomicU64,
}

struct Entry<T> {
    id: u64,
    tab: Tab,
    value: T,
}

/// The bytes of one result. They also count while it is being written, and while a download reads an evicted result.
pub(in crate::pages::query) struct Lease {
    session: String,
    bytes: u64,
    usage: Usage,
}

impl<T: Clone> Store<T> {
    pub fn new(limits: Limits) -> Self {
        Self { limits, entries: Mutex::default(), usage: Usage::default(), last_id: AtomicU64::new(0) }
    }

    pub fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub fn lease(&self, session: &str) -> Lease {
        Lease { session: session.to_owned(), bytes: 0, usage: Arc::clone(&self.usage) }
    }

    /// Evicts other results to make room: the session's own, or at the total limit those of the largest session.
    ///
    /// The first bytes of a lease are never refused, because a statement such as CREATE TOKEN shows its row only once.
    pub fn grow(&self, lease: &mut Lease, bytes: u64) -> Result<(), Cut> {
        if lease.bytes > 0 && lease.bytes + bytes > self.limits.result_bytes {
            return Err(Cut::Bytes(self.limits.result_bytes));
        }
        let mut entries = self.entries.lock();
        loop {
            let mut usage = self.usage.lock();
            let used = |session: &str| usage.get(session).copied().unwrap_or_default();
            let is_session_full = used(&lease.session) + bytes > self.limits.session_bytes;
            if is_session_full || usage.values().sum::<u64>() + bytes > self.limits.total_bytes {
                let sessions = entries.iter().map(|entry| entry.tab.session.as_str()).enumerate();
                let candidates =
                    sessions.filter(|(_, session)| !is_session_full || *session == lease.session);
                if let Some((index, _)) = candidates.min_by_key(|(_, session)| Reverse(used(session))) {
                    drop(usage);
                    entries.remove(index);
                    continue;
                }
                if lease.bytes > 0 {
                    return Err(Cut::NoRoom);
                }
            }
            *usage.entry(lease.session.clone()).or_default() += bytes;
            lease.bytes += bytes;
            return Ok(());
        }
    }

    pub fn insert(&self, id: u64, tab: Tab, value: T) {
        let mut entries = self.entries.lock();
        let is_own = |entry: &Entry<T>| entry.tab.session == tab.session;
        let evicted = if entries.iter().filter(|entry| is_own(entry)).count() >= self.limits.session_results {
            entries.iter().position(is_own)
        } else {
            (entries.len() >= self.limits.total_results).then_some(0)
        };
        if let Some(index) = evicted {
            entries.remove(index);
        }
        entries.push(Entry { id, tab, value });
    }

    pub fn get(&self, id: u64, session: &str) -> Option<T> {
        let mut entries = self.entries.lock();
        let index = entries.iter().position(|entry| entry.id == id && entry.tab.session == session)?;
        entries.get_mut(index..)?.rotate_left(1);
        entries.last().map(|entry| entry.value.clone())
    }

    pub fn remove(&self, id: u64) {
        self.entries.lock().retain(|entry| entry.id != id);
    }

    pub fn release(&self, tab: &Tab) {
        self.entries.lock().retain(|entry| entry.tab != *tab);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut usage = self.usage.lock();
        if let Some(used) = usage.get_mut(&self.session) {
            *used -= self.bytes;
        }
        usage.retain(|_, used| *used > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits =
        Limits { result_bytes: 10, session_bytes: 20, total_bytes: 30, session_results: 3, total_results: 4 };

    fn add(store: &Store<Arc<Lease>>, session: &str, bytes: u64) {
        let mut lease = store.lease(session);
        store.grow(&mut lease, bytes).unwrap();
        store.insert(
            store.next_id(),
            Tab { session: session.to_owned(), id: String::new() },
            Arc::new(lease),
        );
    }

    fn ids(store: &Store<Arc<Lease>>) -> Vec<u64> {
        store.entries.lock().iter().map(|entry| entry.id).collect()
    }

    #[test]
    fn the_least_recently_used_result_of_the_largest_session_makes_room() {
        let store = Store::new(LIMITS);
        [("b", 5), ("a", 10), ("a", 10)].into_iter().for_each(|(session, bytes)| add(&store, session, bytes));
        assert!(store.get(2, "b").is_none());
        assert!(store.get(2, "a").is_some());
        add(&store, "a", 10);
        assert_eq!(ids(&store), [1, 2, 4]);
        add(&store, "c", 10);
        assert_eq!(ids(&store), [1, 4, 5]);
    }

    #[test]
    fn the_number_of_results_is_limited() {
        let store = Store::new(LIMITS);
        ["b", "a", "a", "a", "a"].into_iter().for_each(|session| add(&store, session, 1));
        assert_eq!(ids(&store), [1, 3, 4, 5]);
        add(&store, "c", 1);
        assert_eq!(ids(&store), [3, 4, 5, 6]);
    }

    #[test]
    fn bytes_count_until_their_last_reader_is_done() {
        let store = Store::new(LIMITS);
        (0..2).for_each(|_| add(&store, "a", 10));
        let readers = [1, 2].map(|id| store.get(id, "a"));
        let mut lease = store.lease("a");
        assert_eq!([1, 1].map(|bytes| store.grow(&mut lease, bytes)), [Ok(()), Err(Cut::NoRoom)]);
        drop(readers);
        assert_eq!([9, 1].map(|bytes| store.grow(&mut lease, bytes)), [Ok(()), Err(Cut::Bytes(10))]);
        drop(lease);
        assert!(store.usage.lock().is_empty());
    }
}
