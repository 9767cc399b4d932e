//! A compact set of the primary keys of one table.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use model::{Error, Result};

/// A change decodes and encodes one block.
const BLOCK_KEYS_MAX: usize = 256;
/// The memory of a block in the tree, without its contents.
const BLOCK_BYTES: usize = 96;

/// A timestamp and the composite key, ordered as the rows of a table are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub ticks: i64,
    pub number: i64,
    pub text: String,
}

/// Consecutive keys with equal distances and one composite key, as (count, distance, number, text).
type Run<'a> = (usize, i64, i64, &'a str);

/// Sorted blocks of run-length encoded distances. A key takes under a byte at a regular interval, and else about six.
#[derive(Debug, Default)]
pub(super) struct KeySet {
    /// By first key.
    blocks: BTreeMap<Key, Box<[u8]>>,
    bytes: usize,
}

impl KeySet {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds `keys`, which ascend strictly, and tells for each whether it was in the set.
    pub fn insert(&mut self, mut keys: &[Key]) -> Result<Vec<bool>> {
        let mut were_known = Vec::with_capacity(keys.len());
        while let Some(first) = keys.first() {
            let next_block = self.blocks.range((Excluded(first), Unbounded)).next();
            let count = next_block.map_or(keys.len(), |(next, _)| keys.partition_point(|key| key < next));
            let (inside, rest) = keys.split_at(count.max(1));
            let mut block = self.take_block(first)?;
            were_known.extend(inside.iter().map(|key| block.binary_search(key).is_ok()));
            block.extend_from_slice(inside);
            block.sort();
            block.dedup();
            for part in block.chunks(block.len().div_ceil(block.len().div_ceil(BLOCK_KEYS_MAX))) {
                self.put_block(part)?;
            }
            keys = rest;
        }
        Ok(were_known)
    }

    /// Removes the last block that starts at or before `key`, and returns its keys.
    fn take_block(&mut self, key: &Key) -> Result<Vec<Key>> {
        let first = self.blocks.range(..=key).next_back().map(|(first, _)| first.clone());
        let Some((first, encoded)) = first.and_then(|first| self.blocks.remove_entry(&first)) else {
            return Ok(Vec::new());
        };
        self.bytes -= BLOCK_BYTES + first.text.len() + encoded.len();
        let runs: Vec<Run<'_>> = postcard::from_bytes(&encoded).map_err(Error::internal)?;
        let (mut keys, mut ticks) = (Vec::new(), 0_i64);
        for (count, distance, number, text) in runs {
            for _ in 0..count {
                ticks = ticks.wrapping_add(distance);
                keys.push(Key { ticks, number, text: text.to_owned() });
            }
        }
        Ok(keys)
    }

    fn put_block(&mut self, keys: &[Key]) -> Result<()> {
        let Some(first) = keys.first() else { return Ok(()) };
        let (mut runs, mut previous) = (Vec::<Run<'_>>::new(), 0);
        for key in keys {
            let distance = key.ticks.wrapping_sub(std::mem::replace(&mut previous, key.ticks));
            match runs.last_mut() {
                Some(run) if (run.1, run.2, run.3) == (distance, key.number, key.text.as_str()) => run.0 += 1,
                _ => runs.push((1, distance, key.number, &key.text)),
            }
        }
        let encoded = postcard::to_vec(&runs).map_err(Error::internal)?;
        self.bytes += BLOCK_BYTES + first.text.len() + encoded.len();
        self.blocks.insert(first.clone(), encoded.into());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn it_answers_as_a_plain_set() {
        for seed in 0..20 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut compact, mut plain) = (KeySet::default(), BTreeSet::new());
            for _ in 0..30 {
                let start: i64 = [i64::MIN, -500, 0, 700, i64::MAX - 1_000][random.random_range(0..5)];
                let count = random.random_range(0..600);
                let key = |_| Key {
                    ticks: start + random.random_range(0..=1_000_i64),
                    number: random.random_range(0..=(seed % 2).cast_signed()),
                    text: "k".repeat(random.random_range(0..=usize::from(seed % 3 == 0))),
                };
                let keys = Vec::from_iter((0..count).map(key).collect::<BTreeSet<_>>());
                let expected = Vec::from_iter(keys.iter().map(|key| !plain.insert(key.clone())));
                assert_eq!(compact.insert(&keys).unwrap(), expected, "seed={seed}");
            }
        }
    }

    #[test]
    fn regular_timestamps_take_under_a_byte_each() {
        let mut set = KeySet::default();
        let key = |row: i64| Key { ticks: 1_700_000_000_000 + row * 10_000, number: 0, text: String::new() };
        for rows in Vec::from_iter((0..100_000).map(key)).chunks(50) {
            set.insert(rows).unwrap();
        }
        assert!(set.bytes() < 100_000, "{}", set.bytes());
    }
}
