//! A cache of the dictionary keys of short text values. A hit compares two integers instead of hashing and comparing
//! bytes.

use std::ops::Range;

/// A value of up to 15 bytes, padded with zeros. The last byte is its length plus one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShortValue(u128);

impl ShortValue {
    /// The value at `range` of `data`. `None` if it is too long, or starts within the last 15 bytes.
    #[inline]
    pub(super) fn at(data: &[u8], range: Range<usize>) -> Option<Self> {
        let length = range.len();
        let bytes = data.get(range.start..)?.first_chunk::<16>().filter(|_| length < 16)?;
        let value = u128::from_le_bytes(*bytes) & !(u128::MAX << (8 * length));
        Some(Self(value | ((length as u128 + 1) << 120)))
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "the halves are folded")]
    fn slot(self) -> usize {
        let folded = (self.0 ^ (self.0 >> 64)) as u64;
        usize::from(folded.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes()[0])
    }
}

/// Each value has one slot, and replaces the value that was there.
pub(super) struct RecentKeys {
    values: [ShortValue; 256],
    keys: [u32; 256],
}

impl RecentKeys {
    pub(super) fn new() -> Self {
        // No value is zero, because of its length byte.
        Self { values: [ShortValue(0); 256], keys: [0; 256] }
    }

    #[inline]
    pub(super) fn get(&self, value: ShortValue) -> Option<u32> {
        let slot = value.slot();
        (self.values[slot] == value).then_some(self.keys[slot])
    }

    #[inline]
    pub(super) fn insert(&mut self, value: ShortValue, key: u32) {
        let slot = value.slot();
        self.values[slot] = value;
        self.keys[slot] = key;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn a_hit_is_the_key_of_the_same_bytes() {
        let mut rng = ChaCha8Rng::seed_from_u64(3);
        // Mostly zeros, which look like padding.
        let data: Vec<u8> = (0..500).map(|_| u8::from(rng.random_bool(0.2))).collect();
        let mut known: BTreeMap<&[u8], u32> = BTreeMap::new();
        let (mut recent, mut hits) = (RecentKeys::new(), 0);
        for next in 0..10_000_u32 {
            let start = rng.random_range(0..data.len());
            let end = data.len().min(start + rng.random_range(0..20_usize));
            let key = *known.entry(&data[start..end]).or_insert(next);
            let Some(value) = ShortValue::at(&data, start..end) else { continue };
            if let Some(found) = recent.get(value) {
                assert_eq!(found, key);
                assert_ne!(found, next);
                hits += 1;
            }
            recent.insert(value, key);
        }
        assert!(hits > 1_000, "{hits}");
    }
}
