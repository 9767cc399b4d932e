//! The memory that all shards of a server share: rows in memtables, last caches, and what merges of data files hold.
//!
//! Each shard has bounds of its own, BUFFER and CACHESIZE; a server may have hundreds of shards. So what they take together
//! is bounded too: where it is too much, shards that hold more than most write their rows to files, and writers wait for that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;

use super::budget::MemoryBudget;
use super::cache::PageCache;
use super::compaction::CompactionScheduler;

/// Rows are written to files from this part of their share on: one half is filled while the other is written.
const FLUSH_DIVISOR: usize = 2;
/// Pages of data files take this part of the whole at most.
const PAGE_CACHE_DIVISOR: usize = 8;
/// And no more than this where there is no bound.
const PAGE_CACHE_BYTES_MAX: usize = 1 << 30;

/// What the shards of a server hold together, and may hold.
#[derive(Debug)]
pub struct VnodeMemory {
    pub(crate) budget: Arc<MemoryBudget>,
    pages: Arc<PageCache>,
    vnodes: AtomicUsize,
    /// Counts flushes of all shards.
    pub(crate) flushes: watch::Sender<u64>,
    /// Of merges, which hold memory while they go on: what bounds that is how many do at once.
    pub(crate) scheduler: CompactionScheduler,
}

/// A shard that serves.
#[derive(Debug)]
pub(crate) struct Registration(Arc<VnodeMemory>);

impl Default for VnodeMemory {
    /// Without a bound.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl VnodeMemory {
    /// Shards that may hold so many bytes together.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self {
            budget: Arc::new(MemoryBudget::new(bytes_max)),
            pages: Arc::new(PageCache::new(PAGE_CACHE_BYTES_MAX.min(bytes_max / PAGE_CACHE_DIVISOR))),
            vnodes: AtomicUsize::new(0),
            flushes: watch::Sender::new(0),
            scheduler: CompactionScheduler::default(),
        }
    }

    /// Bytes of all rows in memory.
    #[must_use]
    pub fn memtable_bytes(&self) -> usize {
        self.budget.memtable_bytes()
    }

    /// Bytes of all last caches.
    #[must_use]
    pub fn last_cache_bytes(&self) -> usize {
        self.budget.last_cache_bytes()
    }

    /// Bytes of pages of data files that are kept decoded.
    #[must_use]
    pub fn page_cache_bytes(&self) -> usize {
        self.pages.bytes()
    }

    pub(crate) fn pages(&self) -> &Arc<PageCache> {
        &self.pages
    }

    fn rows_bytes_max(&self) -> usize {
        self.budget.bytes_max.saturating_sub(self.last_cache_bytes() + self.page_cache_bytes())
    }

    /// Whether a shard whose memtable holds so many bytes is to write it to files: there are too many in all, and it has no
    /// fewer than the shards have on average. The largest has not.
    pub(crate) fn should_flush(&self, own: usize) -> bool {
        let all = self.memtable_bytes();
        let vnodes = self.vnodes.load(Ordering::Relaxed).max(1);
        own > 0 && all > self.rows_bytes_max() / FLUSH_DIVISOR && own >= all / vnodes
    }

    /// Whether no more rows should come before some are written to files.
    pub(crate) fn is_full(&self) -> bool {
        self.memtable_bytes() > self.rows_bytes_max()
    }

    pub(crate) fn register(self: &Arc<Self>) -> Registration {
        self.vnodes.fetch_add(1, Ordering::Relaxed);
        Registration(Arc::clone(self))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.vnodes.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::budget::Holder;

    #[test]
    fn the_largest_flushes_first() {
        let memory = Arc::new(VnodeMemory::new(100));
        let _members = [memory.register(), memory.register(), memory.register()];
        let mut rows = [0; 3].map(|_| memory.budget.charge(Holder::Memtables));
        for (charge, bytes) in rows.iter_mut().zip([10, 30, 5]) {
            charge.set(bytes);
        }
        assert!(!memory.should_flush(30), "45 of 100");
        rows[0].set(20);
        assert_eq!([20, 30, 5].map(|own| memory.should_flush(own)), [true, true, false]);
        assert!(!memory.is_full());
        rows[1].set(80);
        assert!(memory.is_full());
        drop(rows);
        assert_eq!(memory.memtable_bytes(), 0);
    }

    #[test]
    fn last_caches_reduce_the_memtable_limit() {
        let memory = Arc::new(VnodeMemory::new(100));
        let (mut cache, mut rows) =
            (memory.budget.charge(Holder::LastCaches), memory.budget.charge(Holder::Memtables));
        cache.set(40);
        assert_eq!(memory.budget.last_cache_available(), 10);
        rows.set(61);
        assert!(memory.is_full(), "60 are left to them");
        cache.set(0);
        assert!(!memory.is_full());
    }
}
