//! Tells whether any two rows have the same key, so that a file without repeats needs no pass to compare its lines.

use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use hashbrown::HashTable;

/// Each part is searched by itself, within the CPU's cache.
const PART_BITS: u32 = 10;

type Hash = [u8; 8];

pub enum KeyHashes {
    Open(Box<Parts>),
    Distinct,
    /// Some are equal, or there was no room to tell.
    MayRepeat,
}

/// The hashes of one thread, by their highest bits. Those that exceed its memory move to a temporary file.
pub struct Parts {
    hashes_max: usize,
    kept: Vec<Vec<Hash>>,
    kept_count: usize,
    file: Option<File>,
    file_bytes: u64,
    /// Where the file has hashes of each part.
    spilled: Vec<Vec<Range<u64>>>,
}

impl KeyHashes {
    pub fn new(bytes_max: usize) -> Self {
        Self::Open(Box::new(Parts {
            hashes_max: bytes_max / size_of::<Hash>(),
            kept: vec![Vec::new(); 1 << PART_BITS],
            kept_count: 0,
            file: None,
            file_bytes: 0,
            spilled: vec![Vec::new(); 1 << PART_BITS],
        }))
    }

    pub fn add(&mut self, hashes: &[u64]) {
        // Without room on the disk, the lines are compared instead.
        let is_added = if let Self::Open(parts) = self { parts.add(hashes).is_ok() } else { false };
        if !is_added {
            *self = Self::MayRepeat;
        }
    }

    /// Compares the hashes of all threads, and frees them.
    pub fn finish(threads: Vec<Self>) -> Self {
        let parts = |hashes| if let Self::Open(parts) = hashes { Some(*parts) } else { None };
        let Some(threads) = threads.into_iter().map(parts).collect::<Option<Vec<_>>>() else {
            return Self::MayRepeat;
        };
        let (mut hashes, mut seen) = (Vec::new(), HashTable::new());
        let is_distinct = |part: usize| {
            hashes.clear();
            seen.clear();
            threads.iter().all(|parts| parts.read(part, &mut hashes))
                && hashes.iter().all(|hash| insert(&mut seen, u64::from_le_bytes(*hash)))
        };
        if (0..1 << PART_BITS).all(is_distinct) { Self::Distinct } else { Self::MayRepeat }
    }
}

/// Whether `hash` is new. The table reads the highest bits of a hash, which a part has in common.
fn insert(seen: &mut HashTable<u64>, hash: u64) -> bool {
    let mixed = |hash: &u64| hash ^ hash << PART_BITS;
    let is_new = seen.find(mixed(&hash), |other| *other == hash).is_none();
    seen.insert_unique(mixed(&hash), hash, mixed);
    is_new
}

impl Parts {
    fn add(&mut self, hashes: &[u64]) -> io::Result<()> {
        for hash in hashes {
            if let Some(part) = self.kept.get_mut((hash >> (u64::BITS - PART_BITS)) as usize) {
                part.push(hash.to_le_bytes());
            }
        }
        self.kept_count += hashes.len();
        if self.kept_count > self.hashes_max { self.spill() } else { Ok(()) }
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        let file = self.file.insert(file);
        for (part, ranges) in self.kept.iter_mut().zip(&mut self.spilled).filter(|(part, _)| !part.is_empty())
        {
            let (start, bytes) = (self.file_bytes, part.as_flattened());
            file.write_all(bytes)?;
            self.file_bytes += bytes.len() as u64;
            ranges.push(start..self.file_bytes);
            part.clear();
        }
        self.kept_count = 0;
        Ok(())
    }

    /// Appends the hashes of a part. Returns `false` if they cannot be read, or are too many.
    fn read(&self, part: usize, hashes: &mut Vec<Hash>) -> bool {
        let end = hashes.len() + self.hashes_max;
        hashes.extend(self.kept.get(part).into_iter().flatten());
        self.spilled.get(part).into_iter().flatten().all(|range| {
            let start = hashes.len();
            let count = usize::try_from(range.end - range.start).unwrap_or(usize::MAX) / size_of::<Hash>();
            hashes.resize(end.min(start + count), Hash::default());
            let room = hashes.get_mut(start..start + count).zip(self.file.as_ref());
            room.is_some_and(|(room, file)| file.read_exact_at(room.as_flattened_mut(), range.start).is_ok())
        })
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    fn are_distinct(bytes_max: usize, threads: [&[u64]; 2]) -> bool {
        let threads = threads.map(|hashes| {
            let mut kept = KeyHashes::new(bytes_max);
            hashes.chunks(70).for_each(|block| kept.add(block));
            kept
        });
        matches!(KeyHashes::finish(threads.into()), KeyHashes::Distinct)
    }

    #[test]
    fn a_repeat_is_found_wherever_its_hashes_are_kept() {
        for seed in 0..30 {
            let mut random = StdRng::seed_from_u64(seed);
            let mut hashes = Vec::from_iter((0..3_000).map(|_| random.next_u64()));
            let (bytes_max, middle) =
                (*[800, 8_000, 80_000].choose(&mut random).unwrap(), random.random_range(0..3_000));
            assert!(are_distinct(bytes_max, hashes.split_at(middle).into()), "seed={seed}");
            let [one, other] = rand::seq::index::sample_array(&mut random, hashes.len()).unwrap();
            hashes[one] = hashes[other];
            assert!(!are_distinct(bytes_max, hashes.split_at(middle).into()), "seed={seed}");
        }
    }

    #[test]
    fn a_part_that_exceeds_the_memory_may_have_repeats() {
        assert!(are_distinct(24, [&[1, 2, 3], &[4]]));
        assert!(!are_distinct(16, [&[1, 2, 3], &[4]]));
    }
}
