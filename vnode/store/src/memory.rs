//! The memory that all vnodes of a server share: memtables, caches and compaction buffers.
//!
//! BUFFER and CACHESIZE limit each vnode, but a server may have hundreds of vnodes, so the total is limited too.
//! Under memory pressure, vnodes with above-average memtables flush, and writers wait for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;

use super::budget::{Charge, Holder, MemoryBudget};
use super::cache::PageCache;
use super::compaction::CompactionScheduler;

/// Flushing starts at 1/n of the memtable limit, so that one half fills while the other is written.
const FLUSH_DIVISOR: usize = 2;
/// The page cache may use 1/n of the limit.
const PAGE_CACHE_DIVISOR: usize = 8;

/// The memory limit, page cache and compaction scheduler shared by all vnodes of a server.
#[derive(Debug)]
pub struct VnodeMemory {
    pub(crate) budget: Arc<MemoryBudget>,
    pages: Arc<PageCache>,
    vnodes: AtomicUsize,
    /// Counts flushes of all vnodes.
    pub flushes: watch::Sender<u64>,
    /// Bounds compaction memory by limiting the number of concurrent jobs.
    pub scheduler: CompactionScheduler,
}

/// Counts a vnode as open until it is dropped.
#[derive(Debug)]
pub struct Registration(Arc<VnodeMemory>);

impl Default for VnodeMemory {
    /// No memory limit.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl VnodeMemory {
    /// Limits all vnodes together to `bytes_max`.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self {
            budget: Arc::new(MemoryBudget::new(bytes_max)),
            pages: Arc::new(PageCache::new(bytes_max / PAGE_CACHE_DIVISOR)),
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

    /// Bytes in the page cache.
    #[must_use]
    pub fn page_cache_bytes(&self) -> usize {
        self.pages.bytes()
    }

    /// A charge for the buffers of one compaction. It starts at 0.
    #[must_use]
    pub fn compaction_charge(&self) -> Charge {
        self.budget.charge(Holder::Compactions)
    }

    pub(crate) fn pages(&self) -> &Arc<PageCache> {
        &self.pages
    }

    fn rows_bytes_max(&self) -> usize {
        self.budget.bytes_max.saturating_sub(self.last_cache_bytes() + self.page_cache_bytes())
    }

    /// Whether a vnode with a memtable of `own` bytes should flush: the total is over the threshold and this
    /// memtable is at least average, as the largest one always is.
    pub(crate) fn should_flush(&self, own: usize) -> bool {
        let all = self.memtable_bytes();
        let vnodes = self.vnodes.load(Ordering::Relaxed).max(1);
        own > 0 && all > self.rows_bytes_max() / FLUSH_DIVISOR && own >= all / vnodes
    }

    /// Whether writes must wait for a flush.
    pub(crate) fn is_full(&self) -> bool {
        self.memtable_bytes() > self.rows_bytes_max()
    }

    /// Counts a vnode among those that share the memory.
    pub fn register(self: &Arc<Self>) -> Registration {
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
