//! A copy-on-write map. Every change of the MQTT catalog is published as a new copy, so copies must be cheap.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Up to 256 shards, none of them empty. A change copies only the shard of its key.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ShardedMap<K, V>(BTreeMap<u8, Arc<BTreeMap<K, V>>>);

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ShardedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.values().flat_map(|shard| shard.iter())).finish()
    }
}

impl<K: Ord + Clone + AsRef<[u8]>, V: Clone> ShardedMap<K, V> {
    pub fn len(&self) -> usize {
        self.0.values().map(|shard| shard.len()).sum()
    }

    /// In an order that depends only on the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.values().flat_map(|shard| shard.iter())
    }

    pub fn get<Q: Ord + AsRef<[u8]> + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(&shard_of(key.as_ref()))?.get(key)
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        Arc::make_mut(self.0.entry(shard_of(key.as_ref())).or_default()).insert(key, value)
    }

    pub fn remove<Q: Ord + AsRef<[u8]> + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let index = shard_of(key.as_ref());
        let shard = self.0.get_mut(&index).filter(|shard| shard.contains_key(key))?;
        let removed = Arc::make_mut(shard).remove(key);
        if shard.is_empty() {
            self.0.remove(&index);
        }
        removed
    }
}

fn shard_of(key: &[u8]) -> u8 {
    let [low, ..] = crc32fast::hash(key).to_le_bytes();
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_copies_one_small_shard() {
        let mut original = ShardedMap::default();
        for n in 0..100_000 {
            original.insert(format!("meter-{n}"), n);
        }
        let mut copy = original.clone();
        assert_eq!(copy.remove("meter-7"), Some(7));
        assert_eq!((original.get("meter-7"), copy.get("meter-7")), (Some(&7), None));
        let copied = copy.0.values().filter(|shard| Arc::strong_count(shard) == 1);
        assert!(copied.map(|shard| shard.len()).sum::<usize>() < 1_000);
    }
}
