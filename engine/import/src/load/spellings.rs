//! Numbers byte strings in the order in which they first occur.

use std::hash::BuildHasher as _;
use std::ops::Range;

use hashbrown::{DefaultHashBuilder, HashTable};

/// About the memory of a spelling besides its bytes.
const ENTRY_BYTES: usize = 64;

/// Devices mostly take turns in a fixed order, or each has many lines in a row. So a lookup first tries the spelling that
/// followed the previous one last time. That reads memory in order, which a hash table of many devices does not.
#[derive(Default)]
pub struct Spellings {
    text: Vec<u8>,
    entries: Vec<Entry>,
    /// Hashes and numbers.
    by_hash: HashTable<(u64, usize)>,
    hasher: DefaultHashBuilder,
    /// The last one that was found or added.
    previous: usize,
}

struct Entry {
    text: Range<usize>,
    successor: usize,
}

impl Spellings {
    /// The number that the next new spelling gets.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn memory_bytes(&self) -> usize {
        self.text.len() + self.entries.len() * ENTRY_BYTES
    }

    #[inline]
    pub fn find(&mut self, spelling: &[u8]) -> Option<usize> {
        let guess = self.entries.get(self.previous)?.successor;
        if self.text(guess) == Some(spelling) {
            self.previous = guess;
            return Some(guess);
        }
        let hash = self.hasher.hash_one(spelling);
        let is_it = |(own, number): &(u64, usize)| *own == hash && self.text(*number) == Some(spelling);
        let (_, number) = *self.by_hash.find(hash, is_it)?;
        self.follow_with(number);
        Some(number)
    }

    /// Adds a spelling that [`Self::find`] has not found.
    pub fn add(&mut self, spelling: &[u8]) -> usize {
        let (number, start, hash) = (self.entries.len(), self.text.len(), self.hasher.hash_one(spelling));
        self.text.extend_from_slice(spelling);
        self.entries.push(Entry { text: start..self.text.len(), successor: number });
        self.by_hash.insert_unique(hash, (hash, number), |(hash, _)| *hash);
        self.follow_with(number);
        number
    }

    #[inline]
    fn text(&self, number: usize) -> Option<&[u8]> {
        self.text.get(self.entries.get(number)?.text.clone())
    }

    fn follow_with(&mut self, number: usize) {
        if let Some(previous) = self.entries.get_mut(std::mem::replace(&mut self.previous, number)) {
            previous.successor = number;
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    #[test]
    fn agrees_with_a_search_in_any_order() {
        let (mut random, mut device) = (StdRng::seed_from_u64(1), 0);
        let (mut spellings, mut known) = (Spellings::default(), Vec::new());
        for _ in 0..5_000 {
            device = (device + [0, 1, 1, 1, 1, 37].choose(&mut random).unwrap()) % 120;
            let text = if device == 7 { String::new() } else { format!("{device}") };
            let found = spellings.find(text.as_bytes());
            assert_eq!(found, known.iter().position(|known| *known == text));
            if found.is_none() {
                assert_eq!(spellings.add(text.as_bytes()), known.len());
                known.push(text);
            }
        }
        assert_eq!(spellings.count(), 120);
    }
}
