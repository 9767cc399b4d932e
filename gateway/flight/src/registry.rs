//! What the server keeps between calls. Flight has no connection whose end could free it, so each user has a quota.

use std::collections::HashMap;

use bytes::Bytes;
use parking_lot::Mutex;

/// Values by user and key. Past a user's quota, that user's least recently used values are dropped.
pub(super) struct Registry<T> {
    users: Mutex<HashMap<String, Entries<T>>>,
    quota: Quota,
}

#[derive(Clone, Copy)]
pub(super) struct Quota {
    pub count: usize,
    pub bytes: usize,
}

struct Entries<T> {
    by_key: HashMap<Vec<u8>, Entry<T>>,
    uses: u64,
}

struct Entry<T> {
    value: T,
    bytes: usize,
    last_use: u64,
}

/// A key that was not issued before, not even before a restart.
pub(super) fn new_key() -> Bytes {
    Bytes::copy_from_slice(&rand::RngExt::random::<[u8; 16]>(&mut rand::rng()))
}

impl<T> Registry<T> {
    pub fn new(quota: Quota) -> Self {
        Self { users: Mutex::default(), quota }
    }

    pub fn insert(&self, user: &str, key: &[u8], value: T, bytes: usize) {
        let mut users = self.users.lock();
        let Entries { by_key, uses } =
            users.entry(user.to_owned()).or_insert_with(|| Entries { by_key: HashMap::new(), uses: 0 });
        by_key.remove(key);
        let mut total = bytes + by_key.values().map(|entry| entry.bytes).sum::<usize>();
        while (by_key.len() >= self.quota.count || total > self.quota.bytes)
            && let Some(oldest) =
                by_key.iter().min_by_key(|(_, entry)| entry.last_use).map(|(key, _)| key.clone())
        {
            total -= by_key.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
        *uses += 1;
        by_key.insert(key.to_vec(), Entry { value, bytes, last_use: *uses });
    }

    pub fn get(&self, user: &str, key: &[u8]) -> Option<T>
    where
        T: Clone,
    {
        let mut users = self.users.lock();
        let Entries { by_key, uses } = users.get_mut(user)?;
        let entry = by_key.get_mut(key)?;
        *uses += 1;
        entry.last_use = *uses;
        Some(entry.value.clone())
    }

    pub fn remove(&self, user: &str, key: &[u8]) -> Option<T> {
        let mut users = self.users.lock();
        let by_key = &mut users.get_mut(user)?.by_key;
        let entry = by_key.remove(key)?;
        if by_key.is_empty() {
            users.remove(user);
        }
        Some(entry.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_evicts_only_their_own_least_recently_used_values() {
        let registry = Registry::new(Quota { count: 2, bytes: 10 });
        registry.insert("bob", b"a", 0, 10);
        registry.insert("ann", b"a", 1, 1);
        registry.insert("ann", b"b", 2, 1);
        registry.get("ann", b"a");
        registry.insert("ann", b"c", 3, 1);
        let held = |user| [b"a", b"b", b"c"].map(|key| registry.get(user, key));
        assert_eq!(held("ann"), [Some(1), None, Some(3)]);
        registry.insert("ann", b"b", 4, 10);
        assert_eq!(held("ann"), [None, Some(4), None]);
        assert_eq!(held("bob"), [Some(0), None, None]);
    }
}
