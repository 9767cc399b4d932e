//! A cache of decoded pages and block sums. Repeated queries of one time range, such as dashboards, decode them
//! once.
//!
//! `quick_cache` handles eviction: among pages that were used only once, the oldest go first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use arrow_array::{Array, ArrayRef};
use metrics::Gauge;
use query::memory::MEMORY_BYTES;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::store::format::block_sums_reader::BlockSumsReader;

/// One read may fill at most 1/n of the cache, so that large scans do not evict hot pages.
const ADMISSION_DIVISOR: usize = 16;
/// Typical entry size: a page of 4,096 numbers.
const ENTRY_BYTES: usize = 32 << 10;

/// The page cache shared by all vnodes of a server.
#[derive(Debug)]
pub(crate) struct PageCache {
    entries: Cache<Key, Entry, Bytes>,
    bytes_max: usize,
    bytes: AtomicUsize,
    gauge: Gauge,
    next_file: AtomicU64,
}

/// Uniquely identifies an open file in the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileNumber(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Key {
    file: FileNumber,
    part: Part,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Part {
    Page { leaf: usize, first_row: u64 },
    Blocks,
}

#[derive(Clone, Debug)]
enum Entry {
    Page(ArrayRef),
    Blocks(Arc<BlockSumsReader>),
}

#[derive(Clone, Debug)]
struct Bytes;

impl Weighter<Key, Entry> for Bytes {
    fn weight(&self, _: &Key, entry: &Entry) -> u64 {
        let held = match entry {
            Entry::Page(array) => array.get_array_memory_size(),
            Entry::Blocks(blocks) => blocks.held_bytes(),
        };
        (held + size_of::<(Key, Entry)>()) as u64
    }
}

impl PageCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        // Only an initial estimate; the cache grows as needed.
        let entries = (bytes_max / ENTRY_BYTES).min(1 << 10);
        Self {
            entries: Cache::with_weighter(entries, bytes_max as u64, Bytes),
            bytes_max,
            bytes: AtomicUsize::new(0),
            gauge: metrics::gauge!(MEMORY_BYTES, "holder" => "page_cache"),
            next_file: AtomicU64::new(0),
        }
    }

    /// Current size.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Whether a read that decodes `read_bytes` is small enough to be cached.
    pub(crate) fn admits(&self, read_bytes: u64) -> bool {
        read_bytes <= (self.bytes_max / ADMISSION_DIVISOR) as u64
    }

    pub(crate) fn file(&self) -> FileNumber {
        FileNumber(self.next_file.fetch_add(1, Ordering::Relaxed))
    }

    /// The page of a leaf column that begins with this row of the file.
    pub(crate) fn page(&self, file: FileNumber, leaf: usize, first_row: u64) -> Option<ArrayRef> {
        match self.entries.get(&Key { file, part: Part::Page { leaf, first_row } })? {
            Entry::Page(array) => Some(array),
            Entry::Blocks(_) => None,
        }
    }

    pub(crate) fn has_page(&self, file: FileNumber, leaf: usize, first_row: u64) -> bool {
        self.entries.contains_key(&Key { file, part: Part::Page { leaf, first_row } })
    }

    pub(crate) fn insert_page(&self, file: FileNumber, leaf: usize, first_row: u64, page: &ArrayRef) {
        self.insert(Key { file, part: Part::Page { leaf, first_row } }, Entry::Page(Arc::clone(page)));
    }

    pub(crate) fn blocks(&self, file: FileNumber) -> Option<Arc<BlockSumsReader>> {
        match self.entries.get(&Key { file, part: Part::Blocks })? {
            Entry::Blocks(blocks) => Some(blocks),
            Entry::Page(_) => None,
        }
    }

    pub(crate) fn insert_blocks(&self, file: FileNumber, blocks: &Arc<BlockSumsReader>) {
        self.insert(Key { file, part: Part::Blocks }, Entry::Blocks(Arc::clone(blocks)));
    }

    fn insert(&self, key: Key, entry: Entry) {
        self.entries.insert(key, entry);
        self.update_usage();
    }

    /// Removes all entries of a closed file.
    pub(crate) fn evict_file(&self, file: FileNumber) {
        self.entries.retain(|key, _| key.file != file);
        self.update_usage();
    }

    fn update_usage(&self) {
        let bytes = self.entries.weight();
        self.bytes.store(usize::try_from(bytes).unwrap_or(usize::MAX), Ordering::Relaxed);
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        self.gauge.set(bytes as f64);
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::Int64Array;

    use super::*;

    fn page(rows: i64) -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(0..rows))
    }

    #[test]
    fn respects_its_capacity_and_evicts_removed_files() {
        let cache = PageCache::new(1 << 20);
        let (gone, stays) = (cache.file(), cache.file());
        assert!(cache.admits(1 << 16) && !cache.admits((1 << 16) + 1));
        for first_row in 0..1_000 {
            cache.insert_page(gone, 1, first_row, &page(1_000));
            assert!(cache.bytes() <= 1 << 20, "{}", cache.bytes());
        }
        assert!(cache.bytes() > 1 << 19, "{}", cache.bytes());
        cache.insert_page(stays, 1, 999, &page(7));
        assert_eq!(cache.page(stays, 1, 999).map(|page| page.len()), Some(7));
        assert!(cache.page(stays, 2, 999).is_none() && cache.page(gone, 1, 999).is_some());
        cache.evict_file(gone);
        assert!(cache.page(gone, 1, 999).is_none());
        assert!(cache.page(stays, 1, 999).is_some() && cache.bytes() < 1_000, "{}", cache.bytes());
    }
}
