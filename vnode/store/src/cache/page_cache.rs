//! A cache of decoded blocks, dictionaries and block sums, so that repeated queries decode them once.
//!
//! `quick_cache` handles eviction: among entries that were used only once, the oldest go first.

use std::any::Any;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arrow_array::{Array as _, ArrayRef};
use metrics::Gauge;
use model::ColumnId;
use parking_lot::Mutex;
use query::memory::MEMORY_BYTES;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};

use super::read_clock::ReadClock;
use crate::format::block_sums_reader::BlockSumsReader;

/// One query may fill at most 1/n of the cache.
const FILL_DIVISOR: usize = 2;
/// The share of the cache for entries that were used again. The rest must hold what one query adds until its next run,
/// or the end of a large read would evict its beginning.
const HOT_SHARE: f64 = 0.5;
/// An entry must fit in the hot share of one shard, so more shards would refuse the largest block sums and chunks.
const SHARDS_MAX: usize = 8;
/// The block sums of one file may take at most 1/n of the cache.
const SUMS_DIVISOR: usize = 16;
/// Typical entry size: a block of 32-bit numbers.
const ENTRY_BYTES: usize = 32 << 10;
/// Memory for each entry besides its value: the key, the cache's links and the headers of shared buffers.
const OVERHEAD_BYTES: usize = 256;

/// How a read uses the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caching {
    /// Ignores it, as compaction does.
    Bypass,
    /// Uses what is cached, and adds only small sparse blocks.
    Read,
    /// Also adds what it decodes.
    Fill,
}

/// The page cache shared by all vnodes of a server.
#[derive(Debug)]
pub(crate) struct PageCache {
    entries: Cache<Key, Entry, Bytes>,
    bytes_max: usize,
    bytes: Arc<AtomicUsize>,
    /// The files that have had entries since they were opened.
    filled: Mutex<HashSet<FileNumber>>,
    gauge: Gauge,
    next_file: AtomicU64,
    clock: ReadClock,
    /// A large read has repeated, so others probably will.
    expects_repeats: AtomicBool,
}

/// Uniquely identifies an open file or a memtable in the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileNumber(u64);

/// A cached part of a file, or of the memtable's chunk whose first and last block have the sequence numbers `seqs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    Block { leaf: usize, first_row: u64 },
    Dictionary { leaf: usize, group: usize },
    Tails { leaf: usize, group: usize, rows: u64 },
    Sums,
    ChunkLayout { seqs: (u64, u64) },
    ChunkColumn { seqs: (u64, u64), column: ColumnId, page: usize },
    ChunkRead { seqs: (u64, u64), column: ColumnId, page: usize },
    ChunkSums { seqs: (u64, u64), column: ColumnId, page: usize },
}

/// A value whose type belongs to a higher layer.
pub(crate) type CachedValue = Arc<dyn Any + Send + Sync>;

type Key = (FileNumber, Part);

/// A value that counts towards the cache's size until it is dropped, however it leaves the cache.
#[derive(Debug)]
struct Entry {
    value: Value,
    bytes: usize,
    /// `None` in the clone that a lookup returns.
    total: Option<Arc<AtomicUsize>>,
}

#[derive(Clone, Debug)]
enum Value {
    Array(ArrayRef),
    Sums(Arc<BlockSumsReader>),
    Other(CachedValue),
}

impl Clone for Entry {
    fn clone(&self) -> Self {
        Self { value: self.value.clone(), bytes: self.bytes, total: None }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(total) = &self.total {
            total.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[derive(Clone, Debug)]
struct Bytes;

impl Weighter<Key, Entry> for Bytes {
    fn weight(&self, _: &Key, entry: &Entry) -> u64 {
        entry.bytes as u64
    }
}

impl PageCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        // The estimate only limits the number of shards.
        let entries = (bytes_max / ENTRY_BYTES).min(1 << 10);
        let options = OptionsBuilder::new()
            .shards(SHARDS_MAX)
            .estimated_items_capacity(entries)
            .weight_capacity(bytes_max as u64)
            .hot_allocation(HOT_SHARE)
            .build();
        let entries = match options {
            Ok(options) => Cache::with_options(
                options,
                Bytes,
                DefaultHashBuilder::default(),
                DefaultLifecycle::default(),
            ),
            // Only options without a capacity are refused.
            Err(_) => Cache::with_weighter(entries, bytes_max as u64, Bytes),
        };
        Self {
            entries,
            clock: ReadClock::new(bytes_max as u64),
            bytes_max,
            bytes: Arc::default(),
            filled: Mutex::default(),
            gauge: metrics::gauge!(MEMORY_BYTES, "holder" => "page_cache"),
            next_file: AtomicU64::new(0),
            expects_repeats: AtomicBool::new(false),
        }
    }

    /// Current size.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The most that one query may add.
    pub(crate) fn fill_bytes_max(&self) -> u64 {
        (self.bytes_max / FILL_DIVISOR) as u64
    }

    /// Records that a query needs `bytes` that are not cached. Returns the period in which it does.
    pub(crate) fn record_miss(&self, bytes: u64) -> u64 {
        self.clock.record_miss(bytes)
    }

    /// Records that rows take `bytes` less in the cache than their miss was estimated at.
    pub(crate) fn record_excess(&self, bytes: u64) {
        self.clock.record_excess(bytes);
    }

    /// Records that a large read has repeated.
    pub(crate) fn expect_repeats(&self) {
        self.expects_repeats.store(true, Ordering::Relaxed);
    }

    /// Whether `bytes` that are read for the first time are worth caching. They never evict anything, and leave room for
    /// what one query may add.
    pub(crate) fn admits_first_read(&self, bytes: u64) -> bool {
        self.expects_repeats.load(Ordering::Relaxed)
            && bytes.saturating_add(self.bytes() as u64) <= self.bytes_max as u64 - self.fill_bytes_max()
    }

    pub(crate) fn file(&self) -> FileNumber {
        FileNumber(self.next_file.fetch_add(1, Ordering::Relaxed))
    }

    /// Whether a part is cached. This does not count as a use.
    pub(crate) fn contains(&self, file: FileNumber, part: Part) -> bool {
        self.entries.contains_key(&(file, part))
    }

    /// A block, a dictionary or tails, if it is cached and `caching` allows its use.
    pub(crate) fn array(&self, file: FileNumber, part: Part, caching: Caching) -> Option<ArrayRef> {
        if caching == Caching::Bypass {
            return None;
        }
        let entry = self.entries.get(&(file, part))?;
        self.clock.record_hit(entry.bytes as u64);
        match &entry.value {
            Value::Array(array) => Some(Arc::clone(array)),
            Value::Sums(_) | Value::Other(_) => None,
        }
    }

    /// Adds a block, a dictionary or tails. Call [`Self::update_gauge`] after the last one.
    pub(crate) fn insert_array(&self, file: FileNumber, part: Part, array: ArrayRef) {
        self.insert((file, part), array.get_array_memory_size(), Value::Array(array));
    }

    pub(crate) fn blocks(&self, file: FileNumber) -> Option<Arc<BlockSumsReader>> {
        match &self.entries.get(&(file, Part::Sums))?.value {
            Value::Sums(blocks) => Some(Arc::clone(blocks)),
            Value::Array(_) | Value::Other(_) => None,
        }
    }

    /// Adds the block sums of a file, unless they are too large.
    pub(crate) fn insert_blocks(&self, file: FileNumber, blocks: &Arc<BlockSumsReader>) {
        if blocks.held_bytes() <= self.bytes_max / SUMS_DIVISOR {
            self.insert((file, Part::Sums), blocks.held_bytes(), Value::Sums(Arc::clone(blocks)));
            self.update_gauge();
        }
    }

    /// A part of a chunk or a sparse block, if it is cached.
    pub(crate) fn value(&self, file: FileNumber, part: Part) -> Option<CachedValue> {
        match &self.entries.get(&(file, part))?.value {
            Value::Other(value) => Some(Arc::clone(value)),
            Value::Array(_) | Value::Sums(_) => None,
        }
    }

    /// Adds a part of a chunk or a sparse block.
    pub(crate) fn insert_value(&self, file: FileNumber, part: Part, value: CachedValue, bytes: usize) {
        self.insert((file, part), bytes, Value::Other(value));
        self.update_gauge();
    }

    fn insert(&self, key: Key, bytes: usize, value: Value) {
        self.filled.lock().insert(key.0);
        let bytes = bytes + OVERHEAD_BYTES;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.entries.insert(key, Entry { value, bytes, total: Some(Arc::clone(&self.bytes)) });
    }

    /// Removes all entries of a closed file.
    pub(crate) fn evict_file(&self, file: FileNumber) {
        // This visits every entry, which would outweigh the compaction of a small file.
        if !self.filled.lock().remove(&file) {
            return;
        }
        self.entries.retain(|(other, _), _| *other != file);
        self.update_gauge();
    }

    /// Publishes the current size as a metric.
    pub(crate) fn update_gauge(&self) {
        #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
        self.gauge.set(self.bytes() as f64);
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::Int64Array;

    use super::*;

    fn block(first_row: u64) -> Part {
        Part::Block { leaf: 1, first_row }
    }

    fn array(rows: i64) -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(0..rows))
    }

    #[test]
    fn size_is_exact_after_eviction_replacement_and_rejection() {
        let cache = PageCache::new(1 << 20);
        let (gone, stays) = (cache.file(), cache.file());
        for number in 0..1_000 {
            let rows = if number % 100 == 0 { 1 << 18 } else { 1_000 };
            cache.insert_array(gone, block(number / 2), array(rows));
            assert_eq!(cache.bytes() as u64, cache.entries.weight());
            assert!(cache.bytes() <= 1 << 20, "{}", cache.bytes());
        }
        assert!(cache.bytes() > 1 << 19, "{}", cache.bytes());
        cache.insert_array(stays, block(499), array(7));
        assert_eq!(cache.array(stays, block(499), Caching::Read).map(|array| array.len()), Some(7));
        assert!(cache.array(stays, block(499), Caching::Bypass).is_none());
        assert!(cache.contains(gone, block(499)));
        cache.evict_file(gone);
        assert!(!cache.contains(gone, block(499)) && cache.contains(stays, block(499)));
        assert_eq!(cache.bytes(), array(7).get_array_memory_size() + OVERHEAD_BYTES);
    }

    #[test]
    fn first_reads_are_admitted_after_a_repeat_and_while_there_is_room() {
        let cache = PageCache::new(1 << 20);
        assert!(!cache.admits_first_read(1));
        cache.expect_repeats();
        assert!(cache.admits_first_read(1 << 19));
        cache.insert_array(cache.file(), block(0), array(1_000));
        assert!(cache.admits_first_read(1 << 18) && !cache.admits_first_read(1 << 19));
    }

    #[test]
    fn a_large_entry_fits_whatever_the_number_of_cores() {
        let cache = PageCache::new(64 << 20);
        let file = cache.file();
        cache.insert_value(file, block(0), Arc::new(()), (64 << 20) / SUMS_DIVISOR - OVERHEAD_BYTES);
        assert!(cache.contains(file, block(0)));
    }

    #[test]
    fn a_full_cache_keeps_what_one_query_adds() {
        let cache = PageCache::new(1 << 20);
        let (old, new) = (cache.file(), cache.file());
        (0..500).for_each(|number| cache.insert_array(old, block(number), array(1_000)));
        (0..50).for_each(|number| cache.insert_array(new, block(number), array(1_000)));
        assert!((0..50).all(|number| cache.contains(new, block(number))));
    }

    #[test]
    fn blocks_that_are_read_once_do_not_evict_blocks_in_use() {
        let cache = PageCache::new(1 << 20);
        let (hot, scanned) = (cache.file(), cache.file());
        for number in 0..50 {
            cache.insert_array(hot, block(number), array(1_000));
            assert!(cache.array(hot, block(number), Caching::Read).is_some());
        }
        (0..2_000).for_each(|number| cache.insert_array(scanned, block(number), array(1_000)));
        assert!((0..50).all(|number| cache.contains(hot, block(number))));
    }
}
