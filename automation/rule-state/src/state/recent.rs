//! A map of bounded size that forgets its oldest entries.

use std::collections::HashMap;
use std::hash::Hash;

/// Keeps at least the newest entries that weigh `WEIGHT` together, and about twice that at most. Unlike a cache, it never
/// prefers an old entry to a new one.
pub(crate) struct Recent<K, V, const WEIGHT: usize> {
    newer: HashMap<K, V>,
    older: HashMap<K, V>,
    newer_weight: usize,
}

impl<K, V, const WEIGHT: usize> Default for Recent<K, V, WEIGHT> {
    fn default() -> Self {
        Self { newer: HashMap::new(), older: HashMap::new(), newer_weight: 0 }
    }
}

impl<K: Eq + Hash, V, const WEIGHT: usize> Recent<K, V, WEIGHT> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }

    /// A value that replaces another must weigh the same.
    pub fn insert(&mut self, key: K, value: V, weight: usize) {
        if self.newer.insert(key, value).is_none() {
            self.newer_weight += weight;
        }
        if self.newer_weight >= WEIGHT {
            (self.older, self.newer_weight) = (std::mem::take(&mut self.newer), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_entries_stay_and_the_size_is_bounded() {
        let mut recent = Recent::<u32, u32, 10>::default();
        for key in 0..100_u32 {
            recent.insert(key, 0, 2);
            recent.insert(key, key, 2);
            assert!((key.saturating_sub(2)..=key).all(|kept| recent.get(&kept) == Some(&kept)), "{key}");
            assert!(recent.newer.len() + recent.older.len() <= 10);
        }
    }
}
