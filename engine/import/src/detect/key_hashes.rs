//! Tells whether any two rows have the same key, so that a file without repeats needs no pass to compare its lines.

use hashbrown::HashSet;

/// Each part is searched by itself, within the CPU's cache.
const PART_BITS: u32 = 8;

pub enum KeyHashes {
    /// The hashes so far, by their highest bits, and how many more may be added.
    Open {
        parts: Vec<Vec<u64>>,
        room: usize,
    },
    Distinct,
    /// Some are equal, or there were too many to tell.
    MayRepeat,
}

impl KeyHashes {
    pub fn new(bytes_max: usize) -> Self {
        Self::Open { parts: vec![Vec::new(); 1 << PART_BITS], room: bytes_max / size_of::<u64>() }
    }

    pub fn add(&mut self, hashes: &[u64]) {
        match self {
            Self::Open { parts, room } if hashes.len() <= *room => {
                *room -= hashes.len();
                for &hash in hashes {
                    if let Some(part) = parts.get_mut((hash >> (u64::BITS - PART_BITS)) as usize) {
                        part.push(hash);
                    }
                }
            }
            _ => *self = Self::MayRepeat,
        }
    }

    /// Compares the hashes of all threads, and frees them.
    pub fn finish(threads: Vec<Self>) -> Self {
        let parts = |hashes| if let Self::Open { parts, .. } = hashes { Some(parts) } else { None };
        let Some(threads) = threads.into_iter().map(parts).collect::<Option<Vec<_>>>() else {
            return Self::MayRepeat;
        };
        let mut seen = HashSet::new();
        let is_distinct = |part: usize| {
            seen.clear();
            threads.iter().filter_map(|parts| parts.get(part)).flatten().all(|hash| seen.insert(*hash))
        };
        if (0..1 << PART_BITS).all(is_distinct) { Self::Distinct } else { Self::MayRepeat }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_distinct_only_if_all_threads_kept_theirs_and_share_none() {
        let is_distinct = |bytes_max, threads: [&[u64]; 2]| {
            let threads = threads.map(|hashes| {
                let mut kept = KeyHashes::new(bytes_max);
                kept.add(hashes);
                kept
            });
            matches!(KeyHashes::finish(threads.into()), KeyHashes::Distinct)
        };
        assert!(is_distinct(16, [&[1, u64::MAX], &[2]]));
        assert!(!is_distinct(16, [&[1, u64::MAX], &[u64::MAX]]));
        assert!(!is_distinct(8, [&[1, u64::MAX], &[2]]));
    }
}
